//! Serves release pieces of random bytes on loopback with a node's real server, for
//! `cargo xtask bench update`. It prints one piece's name per line, and serves until its standard input is
//! closed.

use std::io::Read as _;
use std::net::Ipv4Addr;

use orama_actors::update::{Store, serve};
use orama_release::Hash;

const PIECES: usize = 16;

#[actix::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let volume = tempfile::tempdir()?;
    let store = Store::at(volume.path());
    store.prepare()?;
    let mut names = Vec::new();
    for _ in 0..PIECES {
        let mut piece = vec![0; 1 << 20];
        getrandom::fill(&mut piece)?;
        let hash = Hash::of(&piece);
        store.put(&hash, &piece)?;
        names.push(hash.to_string());
    }
    actix_rt::spawn(serve(volume.path(), Ipv4Addr::LOCALHOST)?);
    println!("{}", names.join("\n"));
    println!();
    tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut vec![])).await??;
    Ok(())
}
