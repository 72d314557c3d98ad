//! `GET /v1/fleet/metrics`: the report of the fleet in Prometheus's text format.

use actix_web::{HttpResponse, web};
use orama_protocol::gateway::{FleetReport, NodeReport};
use orama_protocol::states::{Keeper, NodePhase, NodeRole};
use orama_protocol::troubles::{self, Kind};
use orama_runtime::Tasks;

use super::ApiError;
use super::request::NoQuery;
use crate::clients::agents::Agents;
use crate::controllers::counters::Counters;
use crate::controllers::fleet::Fleet;

/// Name, help, and the value where it is known.
type Gauge = (&'static str, &'static str, fn(&NodeReport) -> Option<f64>);

const OF_NODES: [Gauge; 6] = [
    ("node_reachable", "Whether the node's agent is reachable.", |node| Some(node.reachable.into())),
    ("node_healthy", "Whether all of the node's services are healthy.", |node| Some(node.healthy.into())),
    ("node_uptime_seconds", "Time since the node booted.", |node| Some(node.uptime_seconds? as f64)),
    ("node_unhealthy_services", "Number of unhealthy services.", |node| {
        node.reachable.then_some(node.unhealthy_services.len() as f64)
    }),
    ("node_disk_used_ratio", "Used share of the data volume.", |node| {
        Some(f64::from(node.disk_percent?) / 100.0)
    }),
    ("node_spare_guardians", "Reachable guardians beyond the unlock threshold.", |node| {
        let key = node.custody.as_ref().filter(|key| key.keeper == Keeper::Guardians)?;
        Some(f64::from(key.reachable) - f64::from(key.k))
    }),
];

pub async fn of_fleet(
    _: NoQuery,
    fleet: web::Data<Fleet>,
    counters: web::Data<Counters>,
    agents: web::Data<Agents>,
    tasks: web::Data<Tasks>,
) -> Result<HttpResponse, ApiError> {
    let report = fleet.report(&agents).await?;
    let tasks = orama_runtime::metrics("orama_gateway_task", &[("gateway", tasks.report())]);
    Ok(HttpResponse::Ok()
        .content_type("text/plain; version=0.0.4; charset=utf-8")
        .body(render(&report) + &counters.render() + &tasks))
}

fn render(report: &FleetReport) -> String {
    let nodes =
        || report.nodes.iter().filter(|node| node.role == NodeRole::Agent && node.phase != NodePhase::Failed);
    let of_nodes = OF_NODES.map(|(name, help, value)| {
        family(name, help, "node", nodes().filter_map(|node| Some((&*node.node_id, value(node)?))))
    });
    let there = troubles::of(report);
    let counts =
        Kind::ALL.map(|kind| (kind.name(), there.iter().filter(|(of, _)| *of == kind).count() as f64));
    let unhealthy =
        nodes().flat_map(|node| node.unhealthy_services.iter().map(|name| (&*node.node_id, &**name)));
    let of_cluster = report.cluster_alarms.iter().map(|alarm| ("", &*alarm.name));
    let alarms = nodes().flat_map(|node| node.alarms.iter().map(|alarm| (&*node.node_id, &*alarm.name)));
    let degraded = u8::from(report.degraded.is_some());
    [
        of_nodes.concat(),
        family("troubles", "Problems that need an operator.", "kind", counts),
        present("service_unhealthy", "1 for each service that does not serve.", "service", unhealthy),
        present("alarm", "1 for each alarm of a node or of the cluster.", "name", alarms.chain(of_cluster)),
        head("degraded", "1 while this gateway cannot reach a leader."),
        format!("orama_fleet_degraded {degraded}\n"),
    ]
    .concat()
}

fn head(name: &str, help: &str) -> String {
    format!("# HELP orama_fleet_{name} {help}\n# TYPE orama_fleet_{name} gauge\n")
}

fn label_value(text: &str) -> String {
    text.replace(['\\', '"', '\n'], "_")
}

/// A sample of 1 for each pair of node and label.
fn present<'a>(
    name: &str,
    help: &str,
    label: &str,
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
) -> String {
    pairs.fold(head(name, help), |text, (node, of)| {
        let (node, of) = (label_value(node), label_value(of));
        text + &format!("orama_fleet_{name}{{node=\"{node}\",{label}=\"{of}\"}} 1\n")
    })
}

fn family<'a>(
    name: &str,
    help: &str,
    label: &str,
    samples: impl IntoIterator<Item = (&'a str, f64)>,
) -> String {
    samples.into_iter().fold(head(name, help), |text, (of, value)| {
        let of = label_value(of);
        text + &format!("orama_fleet_{name}{{{label}=\"{of}\"}} {value}\n")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_nearly_full_disk_is_a_trouble_and_the_dashboard_asks_for_what_there_is() {
        let nodes = [("a", Some(74)), ("b\"", Some(75)), ("c", None)].map(|(id, disk_percent)| NodeReport {
            node_id: id.into(),
            role: "agent".into(),
            disk_percent,
            ..NodeReport::default()
        });
        let text = render(&serde_json::from_value(json!({ "at": "", "nodes": nodes })).unwrap());
        assert!(
            text.contains("_ratio{node=\"b_\"} 0.75\n# ") && text.contains("{kind=\"disk\"} 1\n"),
            "{text}"
        );
        let dashboard: Value = serde_json::from_str(include_str!("../../../../docs/grafana.json")).unwrap();
        let asked: Vec<_> = dashboard["panels"]
            .as_array()
            .unwrap()
            .iter()
            .map(|panel| {
                panel["targets"][0]["expr"]
                    .as_str()
                    .unwrap()
                    .trim_start_matches("rate(")
                    .trim_end_matches("[5m])")
            })
            .collect();
        let text = text + &Counters::default().render();
        let served: Vec<_> =
            text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
        assert_eq!(asked, served);
    }
}
