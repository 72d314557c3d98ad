//! Tests with many nodes and one update server on a slow link. The pieces are small and the link is slow, so
//! the elapsed time reflects how often the server had to send the same piece.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use actix_web::{App, HttpResponse, HttpServer, web};
use futures_util::future::join_all;
use orama_protocol::update::RELEASE_PORT;
use tokio::sync::Mutex;

use super::*;
use crate::update::serve::serve;
use crate::update::source::client;

const NODES: u8 = 20;
const PIECES: u32 = 200;
/// The time that the server takes to send one piece.
const EACH: Duration = Duration::from_millis(100);

type Line = (HashMap<String, Vec<u8>>, Mutex<u32>);

async fn piece(hash: web::Path<String>, line: web::Data<Line>) -> HttpResponse {
    let (pieces, given) = &**line;
    let mut given = given.lock().await;
    tokio::time::sleep(EACH).await;
    *given += 1;
    pieces
        .get(&*hash)
        .map_or_else(|| HttpResponse::NotFound().finish(), |piece| HttpResponse::Ok().body(piece.clone()))
}

/// Starts the update server. Returns its location, its pieces, and its state, which counts the pieces sent.
fn seed(pieces: u32) -> (Pieces, Vec<Wanted>, web::Data<Line>) {
    let pieces = (0..pieces).map(|number| number.to_le_bytes().repeat(256));
    let pieces: HashMap<String, Vec<u8>> =
        pieces.map(|piece| (Hash::of(&piece).to_string(), piece)).collect();
    let wanted = pieces.iter().map(|(hash, piece)| (hash.parse().unwrap(), piece.len() as u64)).collect();
    let line: web::Data<Line> = web::Data::new((pieces, Mutex::new(0)));
    let shared = line.clone();
    let app = move || App::new().app_data(shared.clone()).route("/{hash}", web::get().to(piece));
    let server = HttpServer::new(app).workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let folder = format!("http://{}", server.addrs()[0]);
    actix_rt::spawn(server.run());
    (Pieces { from: "seed".into(), folder, is_node: false }, wanted, line)
}

#[actix::test]
async fn a_neighbour_that_lists_all_and_gives_nothing_is_left_out() {
    let (seed, wanted, _) = seed(40);
    let list: String = wanted.iter().map(|(hash, _)| format!("{hash}\n")).collect();
    let app = move || {
        let list = list.clone();
        App::new()
            .route("/", web::get().to(move || std::future::ready(HttpResponse::Ok().body(list.clone()))))
    };
    let server = HttpServer::new(app).workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let folder = format!("http://{}", server.addrs()[0]);
    actix_rt::spawn(server.run());
    let liar = Pieces { from: "liar".into(), folder, is_node: true };

    let volume = tempfile::tempdir().unwrap();
    let (store, progress) = (Store::at(volume.path()), RefCell::default());
    store.prepare().unwrap();
    let client = client().unwrap();
    Swarm::new(&client, &store, vec![liar, seed], &progress, "own").fetch(wanted).await.unwrap();
    let progress = progress.borrow();
    let liar = progress.sources.iter().find(|source| source.from == "liar").unwrap();
    assert_eq!(liar.left_out.as_deref(), Some("it lists pieces that it does not serve"));
}

#[actix::test]
async fn a_neighbour_with_one_damaged_piece_gives_the_others() {
    let (seed, wanted, _) = seed(40);
    let neighbour = tempfile::tempdir().unwrap();
    let held = Store::at(neighbour.path());
    held.prepare().unwrap();
    let client = client().unwrap();
    Swarm::new(&client, &held, vec![seed.clone()], &RefCell::default(), "other")
        .fetch(wanted.clone())
        .await
        .unwrap();
    held.put(&wanted[7].0, b"damaged").unwrap();
    let address = orama_testing::net::reserved_address();
    actix_rt::spawn(serve(neighbour.path(), address).unwrap());
    let node = Pieces {
        from: "neighbour".into(),
        folder: format!("http://{address}:{RELEASE_PORT}/pieces"),
        is_node: true,
    };

    let volume = tempfile::tempdir().unwrap();
    let (store, progress) = (Store::at(volume.path()), RefCell::default());
    store.prepare().unwrap();
    let all: u64 = wanted.iter().map(|(_, bytes)| bytes).sum();
    let damaged = wanted[7].1;
    Swarm::new(&client, &store, vec![node, seed], &progress, "own").fetch(wanted).await.unwrap();
    let progress = progress.borrow();
    let neighbour = progress.sources.iter().find(|source| source.from == "neighbour").unwrap();
    assert_eq!((neighbour.bytes, &neighbour.left_out), (all - damaged, &None));
}

#[actix::test]
async fn twenty_nodes_behind_a_thin_line_take_at_most_twice_the_time_of_one() {
    let (seed, wanted, line) = seed(PIECES);
    let network = orama_testing::net::Loopback::reserve();
    let addresses: Vec<Ipv4Addr> = (1..=NODES).map(|last| network.address(last)).collect();
    let node = |address: &Ipv4Addr| Pieces {
        from: address.to_string(),
        folder: format!("http://{address}:{RELEASE_PORT}/pieces"),
        is_node: true,
    };
    let begun = Instant::now();
    let fetches = addresses.iter().map(|own| {
        let sources =
            addresses.iter().filter(|other| *other != own).map(node).chain([seed.clone()]).collect();
        let wanted = wanted.clone();
        async move {
            // The store is in memory, so that the speed of the disk does not affect the result.
            let volume = tempfile::tempdir_in("/dev/shm").unwrap();
            let (store, progress) = (Store::at(volume.path()), RefCell::default());
            store.prepare().unwrap();
            actix_rt::spawn(serve(volume.path(), *own).unwrap());
            let client = client().unwrap();
            Swarm::new(&client, &store, sources, &progress, &own.to_string()).fetch(wanted).await.unwrap();
            volume
        }
    });
    join_all(fetches).await;
    let (took, alone) = (begun.elapsed(), PIECES * EACH);
    let given = *line.1.lock().await;
    println!("{took:?} for all, {alone:?} for one; the server gave {given} of {PIECES} pieces");
    // The test asserts the number of pieces and not the time, which depends on the machine's load.
    assert!(given < 2 * PIECES, "the server gave {given} pieces for {PIECES}");
}
