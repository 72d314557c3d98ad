use std::net::Ipv4Addr;

use orama_actors::registry::ActorRegistry;
use orama_actors::shared::facts::{Identity, Member};
use orama_actors::stand_in;
use orama_config::settings::Document;
use orama_config::statement::Authority;
use orama_volume::vault::Vault;

use super::*;

#[actix_web::test]
async fn it_lists_the_nodes_on_which_the_settings_place_a_service_in_one_order() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), ActorRegistry::default());
    let (root, facts, at) = (folder.path(), &registry.facts, |last: u8| Ipv4Addr::new(10, 0, 0, last));
    let text = "version = 1\nname = 'app'\nbinary = '/app'\nuser.uid = 2001\nseccomp.mode = 'audit'\n\
                landlock.tcp_bind = [9998, 8000, 8443]\ntls = { names = ['app.example'], port = 8443 }\n";
    std::fs::write(root.join("app.toml"), text).unwrap();
    let shipped = crate::roster::shipped(orama_policy::load_dir(root).unwrap(), None);
    Vault::at(root).create().unwrap();
    facts.set_identity(Identity { node_id: "node-10.0.0.2".into(), wg_ip: at(2), first: None });
    facts.statements.attach(root, Authority::Gateway);
    stand_in::start_settings(facts, &registry.services, &shipped, root);
    facts.set_volume_ready(true);
    let off = Document::parse("node.'node-10.0.0.3'.services.app.run = false", &Document::default()).unwrap();
    facts.statements.accept(off.draft("ours", 1, &[0; 32]).unwrap()).await.unwrap();
    // Marking the volume ready again reloads the settings, as the next boot would.
    facts.set_volume_ready(true);
    let member = |last, is_node| Member { wg_ip: at(last), node_id: format!("node-{}", at(last)), is_node };
    let members = vec![member(10, true), member(3, true), member(1, true), member(11, false)];
    facts.set_members(members, Default::default());

    let listing = &directory(facts)["app"];
    assert_eq!(listing.nodes, [1, 2, 10].map(at));
    assert_eq!((&listing.ports, listing.tls_port), (&vec![8000, 8443], Some(8443)));
    assert_eq!(listing.names, ["app.example"]);
}
