//! `cargo xtask bench fleet`: what an operator waits for, on loopback, with wrk as the client. Fails when an aim is missed.

#[path = "../tests/rig/mod.rs"]
mod rig;

use std::net::{TcpListener, TcpStream};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use actix_web::{App, HttpResponse, HttpServer, web};
use nix::sys::resource::{Resource, setrlimit};
use rig::Cluster;

const RUNS: usize = 5;

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn seconds<T>(work: impl FnOnce() -> T) -> f64 {
    let began = Instant::now();
    work();
    began.elapsed().as_secs_f64()
}

/// Requests a second, and the median in milliseconds.
fn wrk((url, token): &(String, String), connections: u8, seconds: u8) -> (f64, f64) {
    let arguments =
        [format!("-c{connections}"), format!("-d{seconds}"), format!("-HAuthorization: Bearer {token}")];
    let text = String::from_utf8(
        Command::new("wrk").args(["-t1", "--latency", url]).args(arguments).output().unwrap().stdout,
    )
    .unwrap();
    assert!(!text.contains("Non-2xx"), "{text}");
    let behind = |word| text.split_whitespace().skip_while(|found| *found != word).nth(1).expect(&text);
    let (number, unit) = behind("50%").split_at(behind("50%").len() - 2);
    (
        behind("Requests/sec:").parse().unwrap(),
        number.parse::<f64>().unwrap() / if unit == "us" { 1000.0 } else { 1.0 },
    )
}

/// A bare actix-web handler with these bytes, on one worker as the agent.
fn bare(addresses: &[String], body: web::Bytes) {
    let sockets: Vec<_> =
        addresses.iter().map(|address| TcpListener::bind((&**address, 9998)).unwrap()).collect();
    std::thread::spawn(move || {
        let answer = move || {
            std::future::ready(HttpResponse::Ok().content_type("application/json").body(body.clone()))
        };
        let server = HttpServer::new(move || App::new().default_service(web::to(answer.clone())))
            .workers(1)
            .disable_signals();
        actix_rt::System::new().block_on(sockets.into_iter().try_fold(server, HttpServer::listen)?.run())
    });
}

fn main() -> ExitCode {
    setrlimit(Resource::RLIMIT_NOFILE, 4096, 4096).unwrap();
    let (cluster, mut code) = (Cluster::new(103), ExitCode::SUCCESS);
    let mut aim = |what: &str, value: f64, good: std::ops::RangeInclusive<f64>| {
        println!("{what:<62} {value:>8.3}  {}", if good.contains(&value) { "met" } else { "MISSED" });
        code = if good.contains(&value) { code } else { ExitCode::FAILURE };
    };
    let (node, others) =
        (cluster.address(2), (1..=247).map(|last| format!("127.79.0.{last}")).collect::<Vec<_>>());
    let path = format!("/v1/node/status?wg_ip={node}");
    bare(&others, cluster.curl(&path, None).into());
    let token =
        cluster.column(&format!("SELECT agent_token FROM wireguard_peers WHERE wg_ip = '{node}'")).remove(0);
    let direct = |address| (format!("http://{address}:9998/v1/agent/status"), token.clone());
    let gateway = format!("{}:8443", cluster.address(1));
    let targets = [
        direct(&others[0]),
        direct(&node),
        (format!("https://{gateway}{path}"), cluster.read("gateway/admin.key")),
    ];
    let runs =
        [(); RUNS].map(|()| targets.each_ref().map(|target| (wrk(target, 8, 2).0, wrk(target, 1, 1).1)));
    let of = |value: fn([(f64, f64); 3]) -> f64| median(runs.map(value).into());
    println!(
        "requests a second: bare {:.0}, agent {:.0}, gateway {:.0}",
        of(|run| run[0].0),
        of(|run| run[1].0),
        of(|run| run[2].0)
    );
    println!("agent against a bare handler: {:.2}", of(|run| run[1].0 / run[0].0));
    println!("gateway against the agent: {:.2}", of(|run| run[2].0 / run[1].0));
    aim("ms that the gateway adds at the median, at most 1", of(|run| run[2].1 - run[1].1), 0.0..=1.0);

    let (mut slowest, mut missed) = (0.0_f64, 0.0);
    std::thread::scope(|scope| {
        let load = scope.spawn(|| wrk(&targets[2], 8, 40));
        while !load.is_finished() {
            // Anew each time: the gateway does not keep them.
            let _idle: Vec<_> = (0..1000).map(|_| TcpStream::connect(&gateway).unwrap()).collect();
            slowest = slowest
                .max(seconds(|| missed += f64::from(!cluster.orama("status --once").starts_with("3 of 3"))));
            std::thread::sleep(Duration::from_secs(2));
        }
    });
    aim("s for `orama status` beside 1000 idle and full load, at most 1", slowest, 0.0..=1.0);
    aim("times that a node was not seen healthy meanwhile, none", missed, 0.0..=0.0);

    std::fs::write(cluster.path("hook"), &targets[0].0).unwrap();
    cluster.orama("alarms add hook --url-file hook");
    let timed = |line| median([(); RUNS].map(|()| seconds(|| cluster.orama(line))).into());
    aim("s from `orama alarms test` to the webhook's answer, at most 2", timed("alarms test"), 0.0..=2.0);
    for address in &others {
        let row = "INSERT INTO wireguard_peers (node_id, wg_ip, public_key, public_ip, wg_port, agent_token, confirmed_at, role, phase)
                   VALUES ('node-' || ?1, ?1, ?2, ?1, 1, 'x', 1, 'agent', '')";
        cluster
            .registry()
            .execute(row, [address, &orama_mesh::PrivateKey::generate().public().to_string()])
            .unwrap();
    }
    assert!(cluster.orama("status --once").starts_with("250 of 250"));
    aim("s for `orama status --once` of 250 nodes, at most 1", timed("status --once"), 0.0..=1.0);
    code
}
