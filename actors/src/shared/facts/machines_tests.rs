use orama_volume::Dismissed;

use super::*;

fn digest(own: &str, others: &[&str], dismissed: &[&str]) -> String {
    let machine = |key: &str| Machine {
        public_key: key.into(),
        admission: None,
        is_leaving: false,
        is_dismissed: false,
    };
    let dismissed =
        dismissed.iter().map(|key| Dismissed { node_id: "node".into(), public_key: (*key).into() });
    let others = others.iter().map(|key| ((*key).to_owned(), machine(key))).collect();
    Machines { own_key: Some(own.into()), door: Some(Door::new(None, "", dismissed.collect())), others }
        .digest()
}

#[test]
fn nodes_agree_on_the_digest_only_while_neither_has_missed_a_join_or_a_dismissal() {
    let own = digest("a", &["b", "c"], &["x", "y"]);
    assert_eq!(own, digest("b", &["a", "c"], &["y", "x"]));
    assert_ne!(own, digest("b", &["a", "c", "d"], &["x", "y"]));
    assert_ne!(own, digest("b", &["a", "c"], &["x", "y", "c"]));
    assert_ne!(own, digest("b", &["a"], &["x", "y", "c"]));
}
