//! Renders an agent's status as text. All of it comes from a node, so control characters are removed first.

use orama_protocol::agent::{
    FirewallRule, LastRestart, ServiceStatus, Status, UnlockStatus, WireguardStatus,
};
use orama_protocol::alarms::runbook_hint;

use super::update::words;
use crate::output::on_this_cluster;
use crate::text::{self, printable, size, span, table};

/// Longest word or sentence of a node that is shown, in characters.
const WORDS: usize = 300;

pub fn render(status: &Status) -> String {
    let mut shown = String::new();
    let name = status.node_id.as_deref().unwrap_or("a node without an id");
    let health = if status.healthy { "healthy" } else { "NOT healthy" };
    line(&mut shown, "node", &format!("{}, {health}", printable(name, WORDS)));
    let phase = printable(&status.phase, WORDS);
    let reason = printable(&status.reason, WORDS);
    line(&mut shown, "phase", &if reason.is_empty() { phase } else { format!("{phase}: {reason}") });
    line(&mut shown, "up", &span(status.uptime_seconds));
    let slot = printable(&status.slot, 16);
    line(&mut shown, "image", &format!("{} in slot {slot}", printable(&status.version, WORDS)));
    line(&mut shown, "boot", if status.secure_boot { "Secure Boot is on" } else { "Secure Boot is off" });
    if !status.tpm.is_empty() {
        line(&mut shown, "TPM", &printable(&status.tpm, WORDS));
    }
    line(&mut shown, "clock", &printable(&status.clock, WORDS));
    if let Some(percent) = status.disk_percent {
        line(&mut shown, "disk", &format!("{percent} % full"));
    }
    let agent = &status.agent;
    let root = match agent.root_processes {
        1 => "the only root process".to_owned(),
        count => format!("{count} ROOT PROCESSES"),
    };
    line(
        &mut shown,
        "agent",
        &format!("{}, {}, {root}", printable(&agent.version, WORDS), size(agent.rss_bytes)),
    );
    for (actor, restarts) in &agent.actor_restarts {
        line(&mut shown, "", &format!("{} restarted {restarts} times after a panic", printable(actor, 64)));
    }
    let update = status.os_update.as_ref().map_or_else(|| printable(&status.update, WORDS), words::line);
    line(&mut shown, "update", &update);
    if let Some(unlock) = &status.unlock {
        render_unlock(&mut shown, unlock);
    }
    if let Some(held) = &status.held {
        let only = if held.writable { "" } else { "; read-only until the volume is unlocked" };
        line(&mut shown, "guards", &format!("{} key shares for {} nodes{only}", held.secrets, held.owners));
    }
    for alarm in &status.alarms {
        line(&mut shown, "ALARM", &on_this_cluster(&printable(alarm, WORDS)));
        line(&mut shown, "", &status.alarm_name(alarm).map(runbook_hint).unwrap_or_default());
    }
    render_services(&mut shown, status);
    if let Some(wireguard) = &status.wireguard {
        render_wireguard(&mut shown, wireguard);
    }
    shown
}

/// The firewall rules and the mesh.
pub fn render_network(status: &Status) -> String {
    let name = printable(status.node_id.as_deref().unwrap_or("the node"), WORDS);
    let row = |rule: &FirewallRule| {
        let port = rule.port.map_or_else(|| "any".to_owned(), |port| port.to_string());
        [&rule.direction, &rule.protocol, &port, &rule.of].map(|cell| printable(cell, 64)).to_vec()
    };
    let rows: Vec<_> = status.firewall.iter().map(row).collect();
    let mut shown = if rows.is_empty() {
        format!("{name} has no firewall\n")
    } else {
        format!(
            "outside the mesh, {name} allows ICMP and:\n{}",
            table(&["DIRECTION", "PROTOCOL", "PORT", "FOR"], &rows)
        )
    };
    if let Some(wireguard) = &status.wireguard {
        render_wireguard(&mut shown, wireguard);
    }
    shown
}

fn line(shown: &mut String, label: &str, value: &str) {
    if !value.is_empty() {
        shown.push_str(&format!("{label:<8} {value}\n"));
    }
}

/// `2 of 3 shares: node-10.0.0.4 refused: revoked; …`
fn render_unlock(shown: &mut String, unlock: &UnlockStatus) {
    let mut sentence = format!(
        "{} of {} shares since boot, {} guardians, generation {}",
        unlock.good, unlock.needed, unlock.holders, unlock.generation
    );
    let trouble: Vec<String> = unlock
        .guardians
        .iter()
        .filter(|guardian| guardian.answer != "good")
        .map(|guardian| {
            let answer = printable(&guardian.answer, 64);
            let detail = printable(&guardian.detail, WORDS);
            let node = printable(&guardian.node_id, 64);
            if detail.is_empty() { format!("{node} {answer}") } else { format!("{node} {answer}: {detail}") }
        })
        .collect();
    if !trouble.is_empty() {
        sentence.push_str(": ");
        sentence.push_str(&trouble.join("; "));
    }
    if let Some(seconds) = unlock.next_try_seconds {
        sentence.push_str(&format!(", retry in {}", span(seconds)));
    }
    line(shown, "unlock", &sentence);
}

fn render_services(shown: &mut String, status: &Status) {
    if status.services.is_empty() {
        return;
    }
    let rows: Vec<Vec<String>> =
        status.services.iter().map(|(name, service)| service_row(name, service)).collect();
    shown.push('\n');
    shown.push_str(&table(
        &["SERVICE", "STATE", "HEALTHY", "PID", "RESTARTS", "UP", "SECCOMP", "REFUSED", "REASON"],
        &rows,
    ));
    for (name, service) in &status.services {
        if let Some(revision) = &service.revision {
            let (name, revision) = (printable(name, 32), printable(revision, 64));
            shown.push_str(&format!("{name} uses revision {revision} of its profile\n"));
        }
        if let Some(LastRestart { cause, at, .. }) = &service.last_restart {
            let (name, at, cause) = (printable(name, 32), printable(at, 32), printable(cause, WORDS));
            shown.push_str(&format!("{name} was last restarted at {at}: {cause}\n"));
        }
    }
}

fn service_row(name: &str, service: &ServiceStatus) -> Vec<String> {
    vec![
        printable(name, 32),
        service.state.to_string(),
        if service.healthy { "yes" } else { "NO" }.to_owned(),
        service.pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
        service.restarts.to_string(),
        service.uptime_seconds.map_or_else(|| "-".to_owned(), span),
        printable(&service.seccomp, 16),
        service.refusals.to_string(),
        said(service),
    ]
}

/// The reason for its state, and the service's own status message.
fn said(service: &ServiceStatus) -> String {
    let reason = printable(&service.reason, WORDS);
    let message = printable(&service.message, WORDS);
    match (reason.is_empty(), message.is_empty()) {
        (_, true) => reason,
        (true, false) => format!("message: {message}"),
        (false, false) => format!("{reason}; message: {message}"),
    }
}

fn render_wireguard(shown: &mut String, wireguard: &WireguardStatus) {
    shown.push_str(&format!(
        "\nwireguard {}, public key {}\n",
        printable(&wireguard.address, 64),
        printable(&wireguard.public_key, 64)
    ));
    let rows: Vec<Vec<String>> = wireguard
        .peers
        .iter()
        .map(|peer| {
            vec![
                printable(&peer.allowed_ips.join(" "), 100),
                peer.endpoint.as_deref().map_or_else(|| "-".to_owned(), |endpoint| printable(endpoint, 64)),
                peer.last_handshake_seconds
                    .map_or_else(|| "never".to_owned(), |ago| format!("{} ago", span(ago))),
                size(peer.rx_bytes),
                size(peer.tx_bytes),
            ]
        })
        .collect();
    if !rows.is_empty() {
        shown.push_str(&text::table(&["PEER", "ENDPOINT", "HANDSHAKE", "RECEIVED", "SENT"], &rows));
    }
}

#[cfg(test)]
mod tests {
    use orama_protocol::agent::{AgentStatus, GuardianStatus, ServiceState};

    use super::*;

    fn waiting() -> Status {
        let guardian = |number: u8, answer: &str, detail: &str| GuardianStatus {
            node_id: format!("node-10.0.0.{number}"),
            wg_ip: format!("10.0.0.{number}"),
            answer: answer.into(),
            detail: detail.into(),
        };
        Status {
            boot_id: String::new(),
            node_id: Some("node-10.0.0.4".into()),
            version: "1.2.3".into(),
            phase: "waiting-for-peers".into(),
            reason: "one share is missing".into(),
            healthy: false,
            uptime_seconds: 75,
            slot: "a".into(),
            secure_boot: false,
            tpm: String::new(),
            disk_percent: None,
            clock: String::new(),
            firewall: vec![],
            wireguard: None,
            unlock: Some(UnlockStatus {
                generation: 1,
                needed: 3,
                holders: 4,
                good: 2,
                guardians: vec![
                    guardian(1, "good", ""),
                    guardian(2, "good", ""),
                    guardian(3, "refused", "revoked\u{1b}[31m"),
                    guardian(5, "timed-out", ""),
                ],
                next_try_seconds: Some(4),
                attempts: 3,
            }),
            peers_revision: 0,
            custody: None,
            held: None,
            alarms: vec!["early state was edited".into()],
            named_alarms: vec![orama_protocol::alarms::NamedAlarm::new("agent-1", "early state was edited")],
            services: [(
                "rqlite".to_owned(),
                ServiceStatus {
                    state: ServiceState::Waiting,
                    healthy: false,
                    pid: None,
                    restarts: 0,
                    uptime_seconds: None,
                    reason: "volume is closed".into(),
                    seccomp: "audit".into(),
                    revision: Some("0123456789ab".into()),
                    refusals: 4,
                    message: "soon".into(),
                    last_restart: Some(LastRestart {
                        cause: "exit code 1".into(),
                        requested: false,
                        at: "12:00".into(),
                    }),
                    voters: vec![],
                    backup: None,
                },
            )]
            .into(),
            agent: AgentStatus {
                version: "0.1.0".into(),
                rss_bytes: 8 << 20,
                root_processes: 1,
                actor_restarts: Default::default(),
            },
            update: "no update source configured".into(),
            os_update: None,
            trials: Vec::new(),
            source_date: None,
            minimum_age_hours: None,
            own_data: None,
            replicas: Vec::new(),
            sites: Default::default(),
        }
    }

    #[test]
    fn a_waiting_node_says_which_guardians_are_missing() {
        assert_eq!(
            render(&waiting()),
            "\
node     node-10.0.0.4, NOT healthy
phase    waiting-for-peers: one share is missing
up       1m 15s
image    1.2.3 in slot a
boot     Secure Boot is off
agent    0.1.0, 8.0 MiB, the only root process
update   no update source configured
unlock   2 of 3 shares since boot, 4 guardians, generation 1: node-10.0.0.3 refused: revoked [31m; node-10.0.0.5 timed-out, retry in 4s
ALARM    early state was edited
         see docs/operate/diagnosis.md#alarms-about-the-agent (alarm agent-1)

SERVICE  STATE    HEALTHY  PID  RESTARTS  UP  SECCOMP  REFUSED  REASON
rqlite   waiting  NO       -    0         -   audit    4        volume is closed; message: soon
rqlite uses revision 0123456789ab of its profile
rqlite was last restarted at 12:00: exit code 1
"
        );
    }
}
