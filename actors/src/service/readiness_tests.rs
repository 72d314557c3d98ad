//! When a deployed service counts as ready: the request for its site, its name as `Host`, and its probe task. A server of
//! the test answers for whichever version runs.

use std::sync::atomic::{AtomicU16, AtomicUsize};

use actix_web::http::StatusCode;
use actix_web::{App, HttpRequest, HttpResponse, HttpServer, web};

use super::*;

const NAME: &str = "shop.example.com";
const PAGE: &str = "<html>\n<title>Something broke</title>\n</html>";

/// Like Django, it answers 400 to any other `Host` than its name, except at `/by-address`.
#[derive(Default)]
struct Site {
    status: AtomicU16,
    requests: AtomicUsize,
}

impl Site {
    fn start(status: u16) -> (Arc<Self>, u16) {
        let site = Arc::new(Self { status: status.into(), ..Self::default() });
        let shared = Arc::clone(&site);
        let server = HttpServer::new(move || {
            let site = Arc::clone(&shared);
            App::new().default_service(web::to(move |request| std::future::ready(site.answer(request))))
        });
        let server = server.workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = server.addrs()[0].port();
        actix_rt::spawn(server.run());
        (site, port)
    }

    fn answer(&self, request: HttpRequest) -> HttpResponse {
        let has_name = request.headers().get("host").is_some_and(|host| host == NAME);
        let is_known = has_name != (request.path() == "/by-address");
        let status = if is_known { self.status.load(Ordering::SeqCst) } else { 400 };
        self.requests.fetch_add(1, Ordering::SeqCst);
        HttpResponse::build(StatusCode::from_u16(status).unwrap()).body(PAGE)
    }

    fn answers(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }

    async fn was_asked(&self, times: usize) {
        until("the requests", || self.requests.load(Ordering::SeqCst) >= times).await;
    }
}

/// Returns a profile with the TCP probe that `orama deploy` writes.
fn site_profile(port: u16) -> String {
    format!(
        "https = {{ names = ['{NAME}'], port = {port} }}\nstop.grace_seconds = 1\n\
         readiness = {{ tcp = '${{wg_ip}}:{port}', timeout_seconds = 3 }}"
    )
}

fn now() -> i64 {
    orama_runtime::timestamp().as_second()
}

impl Node {
    /// Deploys the last of these versions, all of which are dated `time`.
    async fn deploys(&self, profile: &str, pages: &[&str], time: i64) {
        let images = Vec::from_iter(pages.iter().map(|page| image(page)));
        let versions = images.iter().fold(Vec::new(), |all, it| with_version(&all, it.id(), time, ""));
        let document = Self::document("", &[shop(&format!("root.image = true\n{profile}"))], SIGNER);
        self.hears_document(&document.with_versions("shop", &versions).unwrap()).await;
        self.gets(images.last().unwrap()).await;
    }

    /// Returns why the trial of that version was reverted, or `None` if it was confirmed.
    async fn trial_of(&self, page: &str) -> Option<String> {
        let (file, id) = (self.volume.path().join("agent/profile-shop.json"), image(page).id().to_string());
        let progress = || self.facts().profiles.in_use().remove("shop").unwrap();
        let is_reverted = || progress().change == ProfileChange::Reverted;
        until("the outcome", || is_reverted() || fs::read_to_string(&file).is_ok_and(|it| it.contains(&id)))
            .await;
        progress().detail.filter(|_| is_reverted())
    }

    /// Returns why the first start has failed, or `None` if it became ready.
    async fn first_start(&self) -> Option<String> {
        let status = self.house.wait("shop", |it| it.healthy || it.restarts > 0).await;
        status.last_restart.map(|restart| restart.cause)
    }
}

#[actix::test]
async fn a_version_that_answers_only_500_is_reverted_with_its_answer() {
    let (node, (site, port)) = (Node::new().await, Site::start(404));
    node.deploys(&site_profile(port), &["good"], now()).await;
    assert_eq!(node.first_start().await, None, "only a 5xx is a failure");

    site.answers(500);
    node.deploys(&site_profile(port), &["good", "bad"], now()).await;
    let expected = format!(
        "not ready within 3 s: http://127.0.0.1:{port}/ (Host: {NAME}) answered 500: Something broke"
    );
    assert_eq!(node.trial_of("bad").await, Some(expected));
    // The old version returns although the server still fails, and that is an alarm.
    until("the alarm", || node.alarms().contains(&"http-shop".into())).await;
    assert!(node.facts().states.services()["shop"].healthy);
    assert_eq!(node.facts().states.instances("shop").public_port, Some(port));
    site.answers(200);
    until("the end of the alarm", || !node.alarms().contains(&"http-shop".into())).await;
    node.house.stop_all().await;
}

#[actix::test]
async fn a_first_version_that_answers_only_500_never_becomes_ready() {
    let (node, (_site, port)) = (Node::new().await, Site::start(500));
    node.deploys(&site_profile(port), &["bad"], now()).await;
    assert!(node.first_start().await.is_some_and(|why| why.ends_with("answered 500: Something broke")));
    assert_eq!(node.facts().states.instances("shop").public_port, None);
    node.house.stop_all().await;
}

#[actix::test]
async fn an_older_application_whose_front_page_never_worked_keeps_serving_and_can_be_deployed() {
    let (node, (site, port)) = (Node::new().await, Site::start(500));
    let yesterday = now() - 86_400;
    node.deploys(&site_profile(port), &["one"], yesterday).await;
    assert_eq!(node.first_start().await, None);
    // The second request shows that the agent has seen the answer to the first.
    site.was_asked(2).await;
    node.deploys(&site_profile(port), &["one", "two"], now()).await;
    assert_eq!(node.trial_of("two").await, None);
    assert_eq!(node.facts().states.instances("shop").public_port, Some(port));
    assert_eq!(node.alarms(), [""; 0]);
    node.house.stop_all().await;
}

#[actix::test]
async fn an_http_probe_sends_the_public_name_and_else_the_address() {
    for (path, status, failure) in
        [("up", 200, None), ("by-address", 200, None), ("up", 404, Some("answered 404: Something broke"))]
    {
        let (node, (_site, port)) = (Node::new().await, Site::start(status));
        let profile = site_profile(port)
            .replace("tcp = '", "http = 'http://")
            .replace("', time", &format!("/{path}', time"));
        node.deploys(&profile, &["one"], now()).await;
        let why = node.first_start().await;
        assert_eq!(why.as_deref().map(|why| &why[why.find("answered").unwrap_or(0)..]), failure, "{path}");
        node.house.stop_all().await;
    }
}

#[actix::test]
async fn the_probe_task_decides_readiness_and_only_an_error_quotes_its_output() {
    let (node, folder) = (Node::new().await, tempfile::tempdir().unwrap());
    let marker = folder.path().join("loaded");
    let script = format!("echo still loading; test -e {}", marker.display());
    node.deploys(&format!("task.readiness-probe.command = ['/bin/sh', '-c', '{script}']"), &["one"], now())
        .await;
    let waiting = node.house.wait("shop", |it| it.healthy || it.reason.starts_with("not ready yet: ")).await;
    assert_eq!(
        waiting.reason,
        "not ready yet: the task readiness-probe failed: exit code 1, after: still loading"
    );

    fs::write(&marker, "").unwrap();
    assert_eq!(node.first_start().await, None);
    assert!(!node.house.tail("shop", 100).await.unwrap().contains("still loading"));
    node.house.stop_all().await;
}

#[actix::test]
async fn a_probe_task_that_hangs_or_floods_times_out() {
    for command in ["['/bin/sleep', '60']", "['/usr/bin/yes']"] {
        let node = Node::new().await;
        let profile = format!("task.readiness-probe = {{ command = {command}, timeout_seconds = 1 }}");
        node.deploys(&profile, &["one"], now()).await;
        let waiting =
            node.house.wait("shop", |it| it.healthy || it.reason.starts_with("not ready yet: ")).await;
        assert_eq!(waiting.reason, "not ready yet: the task readiness-probe timed out");
        node.house.stop_all().await;
    }
}
