//! Alarms and owners from what guardians report, true or not.

use orama_protocol::guardian::OwnerEntry;

use super::*;
use crate::clients::guardians::tame;

fn node() -> Node {
    Node::example(4)
}

fn hold(address: &str, state: &str, requests: u64) -> Hold {
    Hold {
        owner: "a".repeat(64),
        wg_ip: "10.0.0.4".into(),
        address: Some(address.into()),
        usual_wg_ip: Some("10.0.0.4".into()),
        usual_address: Some("203.0.113.4".into()),
        state: state.into(),
        since: format!("2026-01-01T00:0{requests}:00Z"),
        until: format!("2026-01-01T00:1{requests}:00Z"),
        reason: String::new(),
        requests,
    }
}

fn lists(each: &[&[Hold]]) -> Lists {
    let entry =
        OwnerEntry { owner: "a".repeat(64), wg_ip: Some("10.0.0.4".into()), present: false, seen: None };
    let list = |holds: &&[Hold]| HoldList {
        holds: holds.to_vec(),
        old_headers: vec![],
        owners: vec![entry.clone()],
    };
    each.iter().map(list).enumerate().map(|(number, list)| (format!("g{number}"), list)).collect()
}

#[test]
fn in_a_large_cluster_an_alarm_counts_only_the_committee() {
    let mut lists = lists(&[&[hold("198.51.100.7", "held", 3)], &[], &[]]);
    let others = || HoldList { holds: vec![], old_headers: vec![], owners: vec![] };
    lists.extend((0..20).map(|number| (format!("other{number}"), others())));
    let alarm = alarms(&lists, &[node()]).remove(0);
    assert_eq!((alarm.guardians, alarm.of_guardians), (1, 3));
}

#[test]
fn guardians_that_say_the_same_make_one_alarm() {
    let lists = lists(&[
        &[hold("198.51.100.7", "held", 3)],
        &[hold("198.51.100.7", "held", 0), hold("203.0.113.4", "approved", 1)],
        &[],
    ]);
    let alarms = alarms(&lists, &[node()]);
    assert_eq!(alarms.len(), 1, "{alarms:?}");
    assert_eq!(
        alarms[0].text,
        "node-10.0.0.4 asks for its key from 198.51.100.7 (usually 203.0.113.4), held at 2 of 3 guardians until \
         2026-01-01T00:13:00Z: was this you? yes: orama node approve node-10.0.0.4 / no: orama node revoke \
         node-10.0.0.4"
    );
    assert_eq!(alarms[0].since, "2026-01-01T00:00:00Z");
}

#[test]
fn absences_lapsed_holds_and_old_headers_are_told_apart() {
    let mut lists = lists(&[&[hold("203.0.113.4", "held", 1)], &[hold("198.51.100.7", "released", 2)]]);
    let old = OldHeader {
        owner: "b".repeat(64),
        wg_ip: "10.0.0.9".into(),
        address: None,
        asked: 3,
        newest: 5,
        at: "2026-01-01T00:00:00Z".into(),
        requests: 1,
    };
    lists.get_mut("g0").unwrap().old_headers.push(old);
    let texts: Vec<String> = alarms(&lists, &[node()]).into_iter().map(|alarm| alarm.text).collect();
    assert_eq!(texts.len(), 3);
    assert!(texts[0].contains("198.51.100.7 (usually 203.0.113.4), and nobody objected"), "{texts:?}");
    assert!(texts[1].contains("203.0.113.4, its usual address, held"), "{texts:?}");
    assert!(
        texts[2].starts_with("node-10.0.0.9: 1 of 2 guardians were asked from an unknown address"),
        "{texts:?}"
    );
    assert!(texts[2].ends_with("orama node revoke node-10.0.0.9"), "{texts:?}");
}

#[test]
fn a_node_that_only_shows_itself_was_absent_or_has_moved() {
    for (address, expected) in [
        ("203.0.113.4", "is back after an absence, from 203.0.113.4, its usual address; nobody asked"),
        ("198.51.100.7", "is now heard from 198.51.100.7 (usually 203.0.113.4); nobody asked"),
    ] {
        let found = alarms(&lists(&[&[hold(address, "held", 0)]]), &[node()]);
        assert!(found[0].text.contains(expected), "{}", found[0].text);
    }
}

fn at_usual(address: &str, requests: u64) -> Hold {
    Hold { usual_address: Some(address.into()), ..hold(address, "held", requests) }
}

#[test]
fn a_returning_node_is_one_alarm_whichever_address_each_guardian_knows_it_by() {
    for requests in [0, 1] {
        let seen = ["10.0.0.4", "203.0.113.4", "192.168.1.4"].map(|address| [at_usual(address, requests)]);
        let found = alarms(&lists(&[&seen[0], &seen[1], &seen[2]]), &[node()]);
        let [alarm] = &found[..] else { panic!("{found:?}") };
        assert_eq!((alarm.address.as_deref(), alarm.guardians), (Some("203.0.113.4"), 3));
        let first = alarms(&lists(&[&seen[0]]), &[node()]);
        let of_alarm = orama_protocol::troubles::of_alarm;
        assert_eq!(of_alarm(&first[0]), of_alarm(alarm), "it would be notified twice");
    }
    let moved =
        alarms(&lists(&[&[at_usual("192.168.1.4", 0)], &[hold("198.51.100.7", "held", 0)]]), &[node()]);
    let [alarm] = &moved[..] else { panic!("{moved:?}") };
    assert!(
        alarm.text.contains("from 198.51.100.7 (usually 203.0.113.4) and from 192.168.1.4;"),
        "{alarm:?}"
    );
    let stolen = lists(&[&[at_usual("203.0.113.4", 0)], &[hold("198.51.100.7", "held", 1)]]);
    assert_eq!(alarms(&stolen, &[node()]).len(), 2, "a request from elsewhere is an alarm of its own");
}

#[test]
fn one_approval_reaches_each_guardian_with_the_address_that_it_knows() {
    let owner = "a".repeat(64);
    let mut lists = lists(&[&[at_usual("10.0.0.4", 1)], &[at_usual("203.0.113.4", 1)]]);
    assert_eq!(address_to_approve(&lists, &owner, None), Ok(Some("203.0.113.4".into())));
    assert_eq!(address_at(&lists, "g0", &owner, Some("203.0.113.4")).unwrap(), "10.0.0.4");
    lists.get_mut("g0").unwrap().holds = vec![hold("198.51.100.7", "held", 1)];
    assert_eq!(address_at(&lists, "g0", &owner, Some("203.0.113.4")).unwrap(), "203.0.113.4");
    assert_eq!(address_at(&lists, "g1", &owner, Some("198.51.100.7")).unwrap(), "198.51.100.7");
}

#[test]
fn an_owner_is_whom_most_guardians_name() {
    let mut lists = lists(&[&[], &[], &[]]);
    assert_eq!(owner_of(&lists, &node(), &Owners::new()), Ok("a".repeat(64)));
    lists.get_mut("g0").unwrap().owners[0].owner = "b".repeat(64);
    assert_eq!(owner_of(&lists, &node(), &Owners::new()), Ok("a".repeat(64)));
    lists.remove("g2");
    assert!(matches!(owner_of(&lists, &node(), &Owners::new()), Err(OwnerProblem::Disagree(_))));
    lists.values_mut().for_each(|list| list.owners.clear());
    assert!(matches!(owner_of(&lists, &node(), &Owners::new()), Err(OwnerProblem::Unknown(_))));
}

/// A guardian of 5761bc7 would delete that node's shares, whatever address the revocation names.
#[test]
fn a_digest_that_is_remembered_for_another_node_is_never_meant() {
    let claimed = Owners::from([("another node's key".into(), "a".repeat(64))]);
    assert!(matches!(owner_of(&lists(&[&[], &[], &[]]), &node(), &claimed), Err(OwnerProblem::Unknown(_))));
}

#[test]
fn one_guardian_and_the_nodes_own_cannot_name_a_node_that_is_forced_out() {
    let (mut lists, nobody) = (lists(&[&[], &[]]), Owners::new());
    assert_eq!(owner_by_witnesses(&lists, &node(), &nobody), Some("a".repeat(64)));
    let second = lists.remove("g1").unwrap();
    lists.insert(node().node_id, second);
    assert_eq!(owner_by_witnesses(&lists, &node(), &nobody), None);
}

#[test]
fn a_former_node_of_the_address_was_seen_longer_ago() {
    let entry = |digit: &str, seen: Option<&str>| OwnerEntry {
        owner: digit.repeat(64),
        wg_ip: Some("10.0.0.4".into()),
        present: false,
        seen: seen.map(str::to_owned),
    };
    let former = entry("b", Some("2026-01-01T00:00:00Z"));
    let mut lists = lists(&[&[], &[]]);
    for list in lists.values_mut() {
        list.owners = vec![entry("a", Some("2026-01-01T00:00:01Z")), former.clone()];
    }
    assert_eq!(owner_of(&lists, &node(), &Owners::new()), Ok("a".repeat(64)));
    lists.get_mut("g0").unwrap().owners[0].seen = former.seen.clone();
    assert_eq!(
        owner_of(&lists, &node(), &Owners::new()),
        Ok("a".repeat(64)),
        "one that cannot tell says nothing"
    );
    lists.get_mut("g1").unwrap().owners[0].seen = None;
    assert_eq!(owner_of(&lists, &node(), &Owners::new()), Ok("b".repeat(64)));
}

#[test]
fn an_address_is_named_when_several_ask() {
    let owner = "a".repeat(64);
    let one = lists(&[&[hold("198.51.100.7", "held", 1)], &[hold("198.51.100.7", "held", 1)]]);
    assert_eq!(address_to_approve(&one, &owner, None), Ok(Some("198.51.100.7".into())));
    let two = lists(&[&[hold("198.51.100.7", "held", 1)], &[hold("203.0.113.4", "held", 1)]]);
    assert!(matches!(address_to_approve(&two, &owner, None), Err(OwnerProblem::WhichAddress(_))));
    assert_eq!(address_to_approve(&two, &owner, Some("192.0.2.1".into())), Ok(Some("192.0.2.1".into())));
    assert_eq!(address_to_approve(&lists(&[&[]]), &owner, None), Err(OwnerProblem::NothingHeld));
    assert!(address_to_approve(&two, &owner, Some("here".into())).is_err());
}

#[test]
fn what_makes_no_sense_is_dropped() {
    let mut list = HoldList { holds: vec![hold("198.51.100.7", "held", 1)], ..HoldList::default() };
    assert_eq!(tame(list.clone()), list);
    list.holds[0].since = "\u{1b}[2J".into();
    assert_eq!(tame(list.clone()), HoldList::default());
    list.holds = vec![Hold { address: Some("<b>".into()), ..hold("198.51.100.7", "held", 1) }; 5000];
    assert!(tame(list).holds.is_empty());
}

#[test]
fn one_guardian_neither_passes_for_several_nor_floods_the_operators() {
    let repeated = vec![hold("198.51.100.7", "held", 3); 5];
    let found = alarms(&lists(&[&repeated, &[], &[]]), &[node()]);
    assert_eq!((found.len(), found[0].guardians), (1, 1));

    let invented: Vec<_> = (0..250).map(|last| hold(&format!("192.0.2.{last}"), "held", 3)).collect();
    let found = alarms(&lists(&[&invented, &repeated[..1], &repeated[..1]]), &[node()]);
    assert_eq!(found.len(), UNCONFIRMED_MAX + 1);
    assert!(found.iter().any(|alarm| alarm.guardians == 2));
}

#[test]
fn one_guardians_flood_hides_no_alarm_of_another() {
    let invented: Vec<_> = (0..250).map(|last| hold(&format!("192.0.2.{last}"), "held", 3)).collect();
    let found = alarms(&lists(&[&invented, &[hold("198.51.100.7", "held", 3)]]), &[node()]);
    assert!(found.iter().any(|alarm| alarm.address.as_deref() == Some("198.51.100.7")));
    assert_eq!(found.len(), UNCONFIRMED_MAX + 1);
}

#[test]
fn a_nodes_own_guardian_does_not_say_who_it_is() {
    let (node, mut lists) = (node(), lists(&[&[]]));
    lists.insert(node.node_id.clone(), lists["g0"].clone());
    let owner = |holder: &str| {
        let custody = serde_json::json!({ "keeper": "guardians", "generation": 1, "begun": 1, "k": 1, "n": 1,
            "holders": [{ "node_id": holder, "wg_ip": "10.0.0.9" }], "state": "settled", "stale": 0 });
        owner_by_holders(&lists, &node, &serde_json::from_value(custody).unwrap(), &Owners::default())
    };
    assert_eq!((owner("g0"), owner(&node.node_id)), (Some("a".repeat(64)), None));
}
