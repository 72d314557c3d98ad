//! How a service is started, joins others, is watched and reloaded: `[[file]]`, `[[prepare]]`, `[cluster]`, `[readiness]`,
//! `[liveness]`, `[reload]`.

use std::ops::Range;

use crate::spanned::Spanned;

use crate::error::Report;
use crate::fields::{bounded, number, one_of, private_template, seconds, service_name, template};
use crate::names::Signal;
use crate::raw;
use crate::spec::{
    Cluster, Filesystem, Liveness, Membership, Prepare, PrivateFile, Probe, RaftPeers, Readiness,
};
use crate::template::{Template, Variable};

/// Most `[[prepare]]` steps of a policy, and most private files.
const MAX_STEPS: usize = 16;

pub(super) fn files(
    report: &mut Report<'_>,
    files: &[raw::PrivateFile],
    filesystem: &Filesystem,
) -> Vec<PrivateFile> {
    if let Some(extra) = files.get(MAX_STEPS) {
        report.add(extra.path.span(), format!("more than {MAX_STEPS} files"));
    }
    let has_data = !filesystem.writable.is_empty();
    let file = |file: &raw::PrivateFile| {
        let mut content = |text: &Option<Spanned<String>>| {
            text.as_ref().map(|text| (private_template(report, text, has_data), text.span()))
        };
        let (text, each, end) = (content(&file.text), content(&file.each), content(&file.end));
        let known = [Variable::NodeId, Variable::WgIp, Variable::Libp2pId];
        if let Some((_, span)) = each.as_ref().filter(|(each, _)| {
            each.variables().any(|it| !known.contains(&it)) || each.credentials().next().is_some()
        }) {
            let hint = "peer variables: node_id, wg_ip, libp2p_id".to_owned();
            report.add_with(span.clone(), "`each` uses a variable that peers do not have", hint);
        }
        if text.is_none() && each.is_none() {
            report.add(file.path.span(), "a file without `text` and `each`");
        }
        PrivateFile {
            path: below_writable(report, "path", &file.path, filesystem),
            text: text.map(|(text, _)| text).unwrap_or_default(),
            each: each.map(|(each, _)| each),
            end: end.map(|(end, _)| end).unwrap_or_default(),
            secret_of: file.secret_of.as_ref().map(|name| service_name(report, "secret_of", name)),
        }
    };
    files.iter().take(MAX_STEPS).map(file).collect()
}

pub(super) fn prepare(
    report: &mut Report<'_>,
    steps: &[Spanned<raw::Prepare>],
    filesystem: &Filesystem,
) -> Vec<Prepare> {
    if let Some(extra) = steps.get(MAX_STEPS) {
        report.add(extra.span(), format!("more than {MAX_STEPS} steps in `prepare`"));
    }
    let has_data = !filesystem.writable.is_empty();
    steps
        .iter()
        .take(MAX_STEPS)
        .map(|step| {
            let raw = step.get_ref();
            Prepare {
                args: bounded(report, &raw.arguments, "arguments")
                    .map(|text| template(report, text, has_data))
                    .collect(),
                unless_exists: raw
                    .unless_exists
                    .as_ref()
                    .map(|text| below_writable(report, "unless_exists", text, filesystem)),
                timeout: seconds(report, "timeout_seconds", &raw.timeout_seconds, 60),
            }
        })
        .collect()
}

/// What the service can change itself: only that says whether a step has run, and only there files can be written for it.
fn below_writable(
    report: &mut Report<'_>,
    field: &str,
    text: &Spanned<String>,
    filesystem: &Filesystem,
) -> Template {
    let parsed = template(report, text, !filesystem.writable.is_empty());
    let written = text.get_ref();
    let below = |root: &str| written.strip_prefix(root).is_some_and(|rest| rest.starts_with('/'));
    let inside = below("${data}") || filesystem.writable.iter().any(|root| root.to_str().is_some_and(below));
    let plain = !written.split('/').skip(1).any(|part| matches!(part, "" | "." | ".."));
    let foreign =
        parsed.variables().any(|it| !matches!(it, Variable::Data | Variable::Name) && !it.is_private());
    if !inside || !plain || foreign {
        report.add_with(
            text.span(),
            format!("`{field}` must name something below a writable path"),
            "as in ${data}/config; of the variables only ${data} and ${name}".to_owned(),
        );
    }
    parsed
}

fn probe(
    report: &mut Report<'_>,
    whole: Range<usize>,
    tcp: &Option<Spanned<String>>,
    http: &Option<Spanned<String>>,
    has_data: bool,
) -> Option<Probe> {
    match (tcp, http) {
        (Some(address), None) => {
            address_shape(report, address, address.get_ref());
            Some(Probe::Tcp(template(report, address, has_data)))
        }
        (None, Some(url)) => {
            match url.get_ref().strip_prefix("http://") {
                Some(rest) => {
                    let authority = rest.split('/').next().unwrap_or("");
                    address_shape(report, url, authority);
                }
                None => report.add(url.span(), "only http:// addresses can be probed"),
            }
            Some(Probe::Http(template(report, url, has_data)))
        }
        _ => {
            report.add(whole, "give exactly one of `tcp` and `http`");
            None
        }
    }
}

/// `host:port`, where the host is an address, `localhost` or `${wg_ip}`.
fn address_shape(report: &mut Report<'_>, field: &Spanned<String>, authority: &str) {
    let plain = authority.replace("${wg_ip}", "127.0.0.1");
    let with_ip = plain.replacen("localhost:", "127.0.0.1:", 1);
    let port = with_ip.parse::<std::net::SocketAddr>().map(|address| address.port());
    if !matches!(port, Ok(1..)) {
        report.add_with(
            field.span(),
            format!("`{authority}` is not an address and port"),
            "as in 127.0.0.1:6001 or ${wg_ip}:4001".to_owned(),
        );
    }
}

pub(super) fn readiness(
    report: &mut Report<'_>,
    table: &Option<Spanned<raw::Readiness>>,
    has_data: bool,
) -> Readiness {
    let Some(table) = table else { return Readiness::None };
    let raw = table.get_ref();
    let timeout = seconds(report, "timeout_seconds", &raw.timeout_seconds, crate::START_TIMEOUT.as_secs());
    match (&raw.notify, &raw.tcp, &raw.http) {
        (Some(notify), None, None) if *notify.get_ref() => return Readiness::Notify { timeout },
        (None, Some(_), None) | (None, None, Some(_)) => {}
        _ => {
            report.add(table.span(), "give exactly one of `tcp`, `http` and `notify = true`");
            return Readiness::None;
        }
    }
    match probe(report, table.span(), &raw.tcp, &raw.http, has_data) {
        Some(probe) => Readiness::Probe { probe, timeout },
        None => Readiness::None,
    }
}

pub(super) fn start_waits(report: &mut Report<'_>, table: &Option<Spanned<raw::Readiness>>) -> bool {
    let Some(raw) = table.as_ref().map(Spanned::get_ref) else { return false };
    let Some(word) = &raw.on_timeout else { return false };
    let waits = one_of(report, "on_timeout", &[("restart", false), ("wait", true)], word) == Some(true);
    if waits && raw.notify.is_some() {
        report.add(word.span(), "`on_timeout = \"wait\"` needs `tcp` or `http`");
    }
    waits
}

pub(super) fn liveness(
    report: &mut Report<'_>,
    table: &Option<Spanned<raw::Liveness>>,
    has_data: bool,
) -> Option<Liveness> {
    let table = table.as_ref()?;
    let raw = table.get_ref();
    let interval = seconds(report, "interval_seconds", &raw.interval_seconds, 10);
    let timeout = seconds(report, "timeout_seconds", &raw.timeout_seconds, 5);
    let failures = number(report, "failures", &raw.failures, 1..=1000, 3) as u32;
    let probe = probe(report, table.span(), &raw.tcp, &raw.http, has_data)?;
    Some(Liveness { probe, interval, timeout, failures })
}

pub(super) fn cluster(report: &mut Report<'_>, raw: &raw::Cluster, filesystem: &Filesystem) -> Cluster {
    let has_data = !filesystem.writable.is_empty();
    let mut words = |words, field| {
        bounded(report, words, field).map(|text| template(report, text, has_data)).collect::<Vec<_>>()
    };
    let (join, replica) = (words(&raw.join, "join"), words(&raw.replica, "replica"));
    let mut url = |text: &Option<Spanned<String>>| {
        let span = text.as_ref()?.span();
        match probe(report, span, &None, text, has_data)? {
            Probe::Http(url) => Some(url),
            Probe::Tcp(_) => None,
        }
    };
    let (members, voters, remove) = (url(&raw.members), url(&raw.voters), url(&raw.remove));
    let raft = match (&raw.raft_peers, &raw.raft_port) {
        (Some(file), Some(_)) => Some(RaftPeers {
            file: below_writable(report, "raft_peers", file, filesystem),
            port: number(report, "raft_port", &raw.raft_port, 1..=65_535, 1) as u16,
        }),
        (None, None) => None,
        (Some(file), None) => {
            report.add(file.span(), "`raft_peers` needs `raft_port`");
            None
        }
        (None, Some(port)) => {
            report.add(port.span(), "`raft_port` needs `raft_peers`");
            None
        }
    };
    let lonely = match (&raw.members, &raw.remove, &raw.raft_peers) {
        (Some(text), None, _) | (None, Some(text), _) | (None, None, Some(text)) => Some(text),
        (Some(_), Some(_), _) | (None, None, None) => None,
    };
    if let Some(text) = lonely {
        report.add(text.span(), "`members` and `remove` belong together: both are needed to remove a node");
    }
    let half = match (&raw.voters, raw.replica.first(), &raw.members) {
        (Some(text), None, _) | (None, Some(text), _) | (Some(text), Some(_), None) => Some(text),
        (Some(_), Some(_), Some(_)) | (None, None, _) => None,
    };
    if let Some(text) = half {
        report.add(
            text.span(),
            "`replica`, `voters` and `members` belong together: all are needed to promote a replica to voter",
        );
    }
    let membership =
        members.zip(remove).map(|(members, remove)| Membership { members, voters, remove, raft });
    Cluster { join, replica, membership }
}

pub(super) fn reload(report: &mut Report<'_>, raw: &Option<raw::Reload>) -> Option<Signal> {
    one_of(report, "signal", &Signal::ALL, &raw.as_ref()?.signal)
}
