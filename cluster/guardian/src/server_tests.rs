use actix_web::test::TestRequest;
use orama_runtime::{State, TaskStatus};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

async fn get(address: SocketAddr, path: &str) -> String {
    let (mut stream, mut response) = (orama_runtime::connect(address).await.unwrap(), String::new());
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: guardian\r\n\r\n").as_bytes()).await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

async fn until(task: &Task, holds: impl Fn(TaskStatus) -> bool) {
    let began = orama_runtime::now();
    while !holds(task.status()) {
        assert!(orama_runtime::elapsed(began) < Duration::from_secs(60), "{:?}", task.status());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// On plain tokio, which `serve` promises to work with.
#[tokio::test]
async fn every_loop_recovers_from_a_panic_and_one_that_keeps_failing_fails_the_probe() {
    let (folder, tasks) = (tempfile::tempdir().unwrap(), Tasks::default());
    let (address, server) =
        serve_with(Config::new(([127, 0, 0, 1], 0).into(), folder.path()), &tasks).unwrap();
    let handle = server.handle();
    tokio::spawn(server);
    for task in tasks.all() {
        task.inject_panic();
        until(&task, |status| (status.state, status.restarts) == (State::Running, 1)).await;
        let expected = format!(r#"{{"name":"{}","state":"running","restarts":1,"#, task.name());
        assert!(get(address, TASKS_PATH).await.contains(&expected));
    }
    assert!(get(address, node::HEALTH_PATH).await.starts_with("HTTP/1.1 200"));
    let task = &tasks.all()[0];
    for restarts in 2..=6 {
        task.inject_panic();
        until(task, |status| status.restarts == restarts).await;
    }
    assert!(get(address, node::HEALTH_PATH).await.starts_with("HTTP/1.1 503"));
    handle.stop(false).await;
}

#[actix_web::test]
async fn other_machines_cannot_list_the_tasks() {
    for (peer, is_served) in [([10, 0, 0, 2], true), ([10, 0, 0, 3], false)] {
        let request = TestRequest::default().peer_addr((peer, 1).into()).to_http_request();
        let response = node::tasks(request, web::Data::default(), [10, 0, 0, 2].into()).await;
        assert_eq!(response.is_ok(), is_served);
    }
}
