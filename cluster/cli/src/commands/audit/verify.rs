//! `orama audit verify` does not trust the gateway. Each node attests the log's head with its WireGuard key, for this
//! run only. The keys that count are those that the owner admitted and those that this machine pinned earlier.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::Args;
use orama_mesh::PrivateKey;
use orama_protocol::audit::{
    ENTRIES_KEPT, Entry, Head, SEAL_INFO, WITNESSES_PATH, Witness, Witnessed, Witnesses,
};
use orama_wallet::owner::Owner;
use orama_wallet::statement::Admission;
use orama_wallet::{Address, open_between};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::clients::gateway::Gateway;
use crate::failure::{Exit, Failure};
use crate::local::{config_folder, write_private};
use crate::output::Output;
use crate::shared::archive;
use crate::text::printable;

#[derive(Args)]
pub struct VerifyArgs {
    /// Count only nodes that this wallet admitted. Without it, the first run on this machine pins the keys that the gateway lists.
    #[arg(long, value_name = "ADDRESS")]
    owner: Option<Address>,
    /// Accept the current log and nodes as the new baseline, after a restore or after replacing most nodes.
    #[arg(long)]
    accept: bool,
}

/// The baseline from the last successful run.
#[derive(Default, Serialize, Deserialize)]
struct Known {
    head: Head,
    /// By WireGuard key.
    rewrites: BTreeMap<String, u64>,
    /// The keys of the first run, and those that the owner admitted. Pinning more would let a gateway add witnesses until it has a majority.
    pinned: BTreeSet<String>,
}

impl Known {
    fn read(file: &Path) -> Result<Self, Failure> {
        if !file.exists() {
            return Ok(Self::default());
        }
        serde_json::from_str(&archive::read(file)?).map_err(|error| {
            Failure::new(Exit::Usage, format!("cannot read {}: {error}", file.display()))
                .next("delete it to start from a new baseline")
        })
    }
}

/// By WireGuard key: the node's id, and what it says.
type Words = BTreeMap<String, (String, Witnessed)>;

pub fn run(args: &VerifyArgs, gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let challenge = PrivateKey::generate();
    let path = format!("{WITNESSES_PATH}?challenge={}", challenge.public().to_string().replace('+', "%2B"));
    // The nodes must confirm every entry that existed before they were asked.
    let mut entries = super::behind(vec![], gateway, output)?;
    let due = entries.last().map_or(0, |entry| entry.number);
    let Witnesses { nodes } = gateway.read(&path, "cannot ask the nodes")?;
    entries = super::behind(entries, gateway, output)?;
    let owner =
        args.owner.map(|wallet| crate::shared::ownership::at_gateway(gateway, &wallet)).transpose()?;
    let mut words = Words::new();
    for node in &nodes {
        let id = printable(&node.node_id, 64);
        match word(node, &challenge, owner.as_ref()) {
            Ok(word) => drop(words.insert(node.public_key.clone(), (id, word))),
            Err(why) => output.progress(&format!("ignoring {id}: {why}")),
        }
    }
    let file = config_folder()?.join("audit").join(gateway.cluster_name());
    let mut known = Known::read(&file)?;
    if known.pinned.is_empty() || args.accept {
        output.progress(&format!(
            "pinning the {} nodes that the gateway lists: check that none is missing",
            nodes.len()
        ));
        (known.head, known.pinned) =
            (Head::default(), nodes.iter().map(|node| node.public_key.clone()).collect());
    }
    for key in known.pinned.iter().filter(|_| args.accept) {
        let count = known.rewrites.entry(key.clone()).or_default();
        // A node that is down will see the rewrite later.
        *count = words.get(key).map_or(*count + 1, |(_, word)| word.rewrites);
    }
    let vouch = judge(&entries, due, &words, &known).map_err(|why| {
        Failure::new(Exit::Failed, format!("cannot trust the audit log: {why}"))
            .next("if nodes are down, try again later; after a restore, add --accept; otherwise treat the gateway as compromised")
    })?;
    // A node that was away for longer fetches the log again, so older entries may have no witness.
    let first = entries.last().map_or(0, |entry| entry.number).saturating_sub(ENTRIES_KEPT) + 1;
    let range = if first > 1 { format!("from entry {first} to") } else { "up to entry".to_owned() };
    if (1..first - 1).contains(&known.head.number) {
        output.warning(&format!(
            "entries {} to {} left the log before this machine verified them; verify and export more often",
            known.head.number + 1,
            first - 1
        ));
    }
    known.head = entries.last().map(Entry::head).unwrap_or_default();
    known.pinned.extend(words.keys().filter(|_| args.owner.is_some()).cloned());
    write_private(&file, json!(known).to_string().as_bytes())?;
    let json = json!({ "head": known.head, "vouched_from": first, "vouched_up_to": due, "witnesses": vouch, "nodes": nodes.len() });
    let said = format!(
        "the audit log is intact {range} {due}: {vouch} of {} nodes are pinned on this machine and confirm it",
        nodes.len()
    );
    output.answer(&json, &said);
    Ok(())
}

fn word(node: &Witness, challenge: &PrivateKey, owner: Option<&Owner>) -> Result<Witnessed, &'static str> {
    let is_admitted = |owner: &Owner| {
        let admission = node.admission.as_ref()?;
        let statement = Admission {
            node: node.node_id.parse().ok()?,
            wireguard: node.public_key.parse().ok()?,
            cluster: admission.cluster.parse().ok()?,
        };
        statement.is_authorized(&admission.signature, owner).then_some(())
    };
    owner.map_or(Some(()), is_admitted).ok_or("the owner did not admit it")?;
    let sealed = node.sealed.as_ref().ok_or("it is unreachable or locked")?;
    let opened = || {
        serde_json::from_slice(
            &open_between(&*challenge.agree(&node.public_key.parse().ok()?)?, SEAL_INFO, sealed).ok()?,
        )
        .ok()
    };
    opened().ok_or("its answer is forged or replayed")
}

/// Returns how many pinned nodes confirm the entries up to `due`.
fn judge(entries: &[Entry], due: u64, words: &Words, known: &Known) -> Result<usize, String> {
    // Only a full log may have lost its beginning. Its first entry then anchors the chain.
    let (anchor, entries) = match entries {
        [first, rest @ ..] if first.number > 1 && rest.len() as u64 >= ENTRIES_KEPT => (first.head(), rest),
        _ => (Head::default(), entries),
    };
    let (start, mut heads) = (anchor.number, vec![anchor]);
    for (before, entry) in entries.iter().enumerate() {
        heads.push(heads[before].next(&entry.digest()));
        if heads[before + 1] != entry.head() {
            return Err(format!("entry {} was changed or removed", heads[before + 1].number));
        }
    }
    let has = |head: &Head| {
        head.number.checked_sub(start).is_none_or(|place| heads.get(place as usize) == Some(head))
    };
    if !has(&known.head) {
        return Err(format!("up to entry {} it is not what this machine saw before", known.head.number));
    }
    for (key, (id, word)) in words {
        if !has(&word.head) || word.rewrites > known.rewrites.get(key).copied().unwrap_or(0) {
            return Err(format!("{id} has seen another history"));
        }
    }
    // Require a majority: a node that was offline could have been told anything.
    let answer = known
        .pinned
        .iter()
        .filter(|key| words.get(*key).is_some_and(|(_, word)| word.head.number >= due))
        .count();
    if 2 * answer <= known.pinned.len() {
        return Err(format!(
            "only {answer} of the {} nodes pinned on this machine confirm it",
            known.pinned.len()
        ));
    }
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_neither_replays_nor_invents_witnesses() {
        let [node, then, now] = [(); 3].map(|()| PrivateKey::generate());
        let text = json!(Witnessed::default()).to_string();
        let sealed =
            orama_wallet::seal_between(&node.agree(&then.public()).unwrap(), SEAL_INFO, text.as_bytes()).ok();
        let witness =
            Witness { node_id: "n".into(), public_key: node.public().to_string(), admission: None, sealed };
        let owner = orama_wallet::SecretKey::generate().unwrap().public_key().address();
        assert!(word(&witness, &then, None).is_ok());
        assert!(
            word(&witness, &now, None).is_err() && word(&witness, &then, Some(&Owner::from(owner))).is_err()
        );
        let known = Known { pinned: ["a", "b", "c"].map(String::from).into(), ..Known::default() };
        let words = |keys: &str| keys.split(' ').map(|key| (key.into(), Default::default())).collect();
        assert!(
            judge(&[], 0, &words("a b"), &known).is_ok() && judge(&[], 0, &words("a x y z"), &known).is_err()
        );
        assert!(judge(&[], 1, &words("a b c"), &known).is_err(), "it was kept from the nodes");
    }

    #[test]
    fn a_log_may_lose_its_beginning_only_when_it_is_full() {
        let mut head = Head::default();
        let chained = |number| {
            let entry = Entry { number, ..Entry::default() };
            head = head.next(&entry.digest());
            Entry { hash: head.hash.clone(), ..entry }
        };
        let mut log: Vec<Entry> = (1..=ENTRIES_KEPT + 10).map(chained).collect();
        let known = Known { head: log[2].head(), pinned: ["a".into()].into(), ..Known::default() };
        let verdict = |log: &[Entry], head: &Head| {
            let words = [("a".into(), ("a".into(), Witnessed { head: head.clone(), rewrites: 0 }))].into();
            judge(log, ENTRIES_KEPT + 10, &words, &known)
        };
        assert_eq!(verdict(&log[9..], &head), Ok(1));
        assert_eq!(verdict(&log[10..], &head).unwrap_err(), "entry 1 was changed or removed");
        assert!(verdict(&log[9..], &log[2].head()).unwrap_err().starts_with("only 0 of"));
        log[10].what = "forged".into();
        assert_eq!(verdict(&log[9..], &head).unwrap_err(), "entry 11 was changed or removed");
    }
}
