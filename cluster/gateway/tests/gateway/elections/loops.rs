//! The gateway's supervised loops: each recovers from a panic, and one that keeps failing costs the leader lease.

use orama_runtime::{State, Task, Tasks};

use super::cluster::{Cluster, KEY, site};

fn tasks(cluster: &Cluster) -> Tasks {
    cluster.gateway.running.as_ref().unwrap().tasks().clone()
}

/// A new term replaces the tasks of the old one.
fn task(cluster: &Cluster, name: &str) -> Task {
    tasks(cluster).all().into_iter().find(|task| task.name() == name).unwrap()
}

async fn until_all_run(cluster: &mut Cluster<'_>) {
    let missing = |cluster: &Cluster| {
        let report = tasks(cluster).report();
        let all_run =
            report.iter().all(|task| task.state == State::Running && task.last_run_seconds.is_some());
        // The last loop that a term starts.
        (!all_run || !report.iter().any(|task| task.name == "task-alarm")).then(|| format!("{report:?}"))
    };
    cluster.wait(missing).await;
}

async fn panic_once(cluster: &mut Cluster<'_>, name: &str) {
    let task = task(cluster, name);
    let before = task.status().restarts;
    task.inject_panic();
    cluster.wait(|_| (task.status().restarts == before).then(|| format!("{name} did not panic"))).await;
}

#[actix_web::test]
async fn every_loop_recovers_from_a_panic() {
    let mut gateway = site();
    let mut cluster = Cluster::start(&mut gateway, &[]).await;
    until_all_run(&mut cluster).await;
    let mut names: Vec<String> = tasks(&cluster).report().into_iter().map(|task| task.name).collect();
    assert!(names.len() >= 13, "{names:?}");
    // Last, as it ends the term.
    names.sort_by_key(|name| name == "leader-lease");
    let first_term = task(&cluster, "audit");
    for name in &names {
        assert_eq!(first_term.status().state, State::Running, "before {name}");
        panic_once(&mut cluster, name).await;
        until_all_run(&mut cluster).await;
    }
    cluster.wait(|_| (first_term.status().state != State::Stopped).then(|| "the term goes on".into())).await;
    until_all_run(&mut cluster).await;

    let request = cluster.gateway.client.get(cluster.gateway.url("/v1/fleet/metrics")).bearer_auth(KEY);
    let body = request.force_close().send().await.unwrap().body().await.unwrap();
    let text = String::from_utf8_lossy(&body);
    for name in names {
        let sample = format!("orama_gateway_task_restarts_total{{program=\"gateway\",task=\"{name}\"}} 1\n");
        assert!(text.contains(&sample), "{sample} is not in {text}");
    }
    cluster.stop().await;
}

#[actix_web::test]
async fn a_loop_that_keeps_failing_costs_the_lease_once_and_then_raises_an_alarm() {
    let mut gateway = site();
    let mut cluster = Cluster::start(&mut gateway, &[]).await;
    until_all_run(&mut cluster).await;
    for _ in 0..6 {
        panic_once(&mut cluster, "rollout").await;
    }
    let is_held = |cluster: &Cluster| !cluster.store.rows("SELECT 1 FROM gateway_turn").is_empty();
    cluster.wait(|cluster| is_held(cluster).then(|| "the lease is not released".into())).await;

    // No other gateway takes it.
    until_all_run(&mut cluster).await;
    assert!(is_held(&cluster));
    let second_term = task(&cluster, "rollout");
    for _ in 0..7 {
        panic_once(&mut cluster, "rollout").await;
    }
    // The seventh panic came after a pause that is longer than those of the checks.
    assert_eq!(second_term.status().state, State::Failing);
    let alarms = cluster.get("/v1/fleet/report", KEY).await["cluster_alarms"].to_string();
    assert!(alarms.contains("the task rollout keeps failing: injected fault"), "{alarms}");
    cluster.stop().await;
}
