use actix_web::{App, HttpRequest, HttpServer, web};
use orama_policy::Sets;

use super::*;

#[actix_rt::test]
async fn a_node_that_the_others_remove_again_does_not_rejoin_at_once() {
    // It is no voter, and the service lists only 10.0.0.4 as a replica.
    let list = async |request: HttpRequest| match request.query_string().contains("nonvoters") {
        true => r#"["node-10.0.0.3", "node-10.0.0.4"]"#,
        false => r#"["node-10.0.0.3"]"#,
    };
    let without_it = move || App::new().default_service(web::to(list));
    let server =
        HttpServer::new(without_it).workers(1).disable_signals().bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = format!("${{wg_ip}}:{}/", server.addrs()[0].port());
    let _server = actix_rt::spawn(server.run());
    let profile = include_str!("../../../policies/registry.toml").replace("${wg_ip}:4011/", &port);
    let policy = Arc::new(Policy::parse("profile", &profile, &Sets::builtin()).unwrap());
    let volume = tempfile::tempdir().unwrap();
    std::fs::create_dir(volume.path().join(orama_volume::vault::AGENT_DIRECTORY)).unwrap();
    let mut service =
        CommonServices::new(Facts::default(), &[policy], volume.path().into()).services().remove(0);
    let client = crate::peers::client(PATIENCE, None);
    let mut is_promoted = async |node_id: &str, turn| {
        let own = Variables { node_id: node_id.into(), wg_ip: Ipv4Addr::LOCALHOST.into(), joins: None };
        service.seat.set_joined().unwrap();
        let outcome = service.decide(&client, &own, (std::iter::empty(), false), turn).await;
        matches!(outcome.unwrap(), Outcome::Decides)
    };
    assert!(is_promoted("node-10.0.0.2", AGREE_LIMIT).await);
    assert!(!is_promoted("node-10.0.0.2", AGREE_LIMIT).await);
    assert!(is_promoted("node-10.0.0.4", AGREE_LIMIT).await, "a replica does not wait");
    assert!(
        is_promoted("node-10.0.0.2", Duration::ZERO).await,
        "it must return in the end, as the leave may be undone"
    );
}
