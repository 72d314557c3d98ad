use super::*;

#[test]
fn an_interrupted_removal_is_finished_and_follows_no_link() {
    let folder = tempfile::tempdir().unwrap();
    let [data, other] = ["registry", "rqlite"].map(|name| folder.path().join(name));
    for directory in [&data, &aside(&data), &other] {
        std::fs::create_dir(directory).unwrap();
        std::fs::write(directory.join("db"), "rows").unwrap();
    }
    std::os::unix::fs::symlink(&other, data.join("link")).unwrap();
    remove(&data).unwrap();
    remove(&data).unwrap();
    assert!(!data.exists() && !aside(&data).exists() && other.join("db").exists());
}

#[actix_rt::test]
async fn one_of_several_nodes_cannot_vouch_for_a_service() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let text = include_str!("../../policies/registry.toml");
    let tcp = format!("tcp = \"${{wg_ip}}:{}\"", listener.local_addr().unwrap().port());
    let http = text.lines().find(|line| line.contains("/readyz?sync")).unwrap();
    let policy =
        Policy::parse("registry", &text.replace(http, &tcp), &orama_policy::Sets::builtin()).unwrap();
    let at = |last: &u8| Variables { node_id: "node".into(), wg_ip: [127, 0, 0, *last].into(), joins: None };
    for (others, expected) in
        [(&[][..], false), (&[1], true), (&[1, 2], false), (&[1, 1, 2], true), (&[1, 1, 1, 2, 2, 2, 2], true)]
    {
        let outcome = is_served(&policy, &Vec::from_iter(others.iter().map(at))).await;
        assert_eq!(outcome.is_ok(), expected, "{others:?}: {outcome:?}");
    }
}
