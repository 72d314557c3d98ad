//! `orama ps`: the applications, which are the services that the owner has deployed or added. This file collects what
//! the nodes say of each; `sample` asks one node, and `view` prints. The requests depend on the nodes, and not on the
//! number of applications.

mod sample;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use orama_config::settings::declarations::Declaration;
use orama_config::settings::deployments::Version;
use orama_policy::Policy;
use orama_protocol::profiles::{ProfileChange, ProfileInUse};
use serde::Serialize;
use serde_json::json;

use self::sample::{Sample, Usage};
use crate::clients::gateway::Gateway;
use crate::commands::config::placement::{Placed, Placement};
use crate::commands::config::{self, declarations};
use crate::commands::node::several::concurrently;
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::text::printable;

#[derive(Serialize)]
struct Application {
    name: String,
    /// The last version in the settings. A service that was added without an image has none.
    latest_version: Option<u32>,
    /// That of its worst instance.
    health: Health,
    /// `None` if its profile cannot be read.
    addresses: Option<Vec<String>>,
    instances: Vec<Instance>,
}

/// From the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Health {
    /// The application has no instance.
    Off,
    Healthy,
    Unknown,
    Unhealthy,
}

#[derive(Serialize)]
struct Instance {
    node: String,
    health: Health,
    /// Why it is not healthy, or why the node has not finished a rollout. May be empty.
    detail: String,
    /// Whether it has a process, or is a job between two runs. `None` if that is unknown.
    running: Option<bool>,
    /// The image that it runs, and the last version in the settings that has this image.
    image: Option<String>,
    version: Option<u32>,
    /// `None` if the node has sent no metrics.
    usage: Option<Usage>,
}

/// By node id.
type Samples<'a> = BTreeMap<&'a str, Result<Sample, Failure>>;

pub fn run(gateway: &Gateway, output: &Output) -> Result<(), Failure> {
    let placement = Placement::read(gateway)?;
    let declared = declarations::of(&placement.document)?;
    let deployed = placement.document.deployments().map_err(|why| {
        Failure::new(Exit::Failed, printable(&format!("cannot read the deployed versions: {why}"), 1000))
            .next("update the CLI")
    })?;
    let (samples, mut addresses) = std::thread::scope(|scope| {
        let samples = scope.spawn(|| sample_nodes(gateway, &placement, &declared));
        // Parsing the profiles takes a while, which the samples' interval hides.
        let addresses = addresses(gateway, &placement, &declared);
        (samples.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), addresses)
    });

    let mut applications = Vec::new();
    for name in declared.keys() {
        let versions = deployed.get(name).map_or(&[][..], Vec::as_slice);
        let instances = instances(name, versions, &placement, &samples);
        applications.push(Application {
            name: name.clone(),
            latest_version: versions.last().map(|last| last.number),
            health: instances.iter().map(|instance| instance.health).max().unwrap_or(Health::Off),
            addresses: addresses.remove(name.as_str()),
            instances,
        });
    }
    output.answer(&json!({ "applications": applications }), &view::text(&applications));
    Ok(())
}

/// Asks each node that reports an instance, all at once.
fn sample_nodes<'a>(
    gateway: &Gateway,
    placement: &'a Placement,
    declared: &BTreeMap<String, Declaration>,
) -> Samples<'a> {
    let placed = declared.keys().flat_map(|name| placement.of(name));
    let reported = placed.filter(|(_, placed)| matches!(placed, Placed::Reported(_)));
    let ids = Vec::from_iter(BTreeSet::from_iter(reported.map(|(id, _)| id)));
    let samples = concurrently(&ids, |id| Sample::take(gateway, id));
    ids.into_iter().zip(samples).collect()
}

fn instances(
    name: &str,
    versions: &[Version],
    placement: &Placement,
    samples: &Samples<'_>,
) -> Vec<Instance> {
    let sequence = config::sequence(&placement.state);
    let instance = |(id, placed)| match placed {
        Placed::Unknown(why) => Instance::unknown(id, why),
        Placed::Reported(in_use) => match &samples[id] {
            Ok(sample) => {
                Instance::reported(id, name, in_use, sample).with_version(in_use, versions, sequence)
            }
            Err(failure) => Instance::unknown(id, failure.what()),
        },
    };
    placement.of(name).into_iter().map(instance).collect()
}

impl Instance {
    fn unknown(node_id: &str, why: &str) -> Self {
        Self {
            node: node_id.into(),
            health: Health::Unknown,
            detail: why.into(),
            running: None,
            image: None,
            version: None,
            usage: None,
        }
    }

    fn reported(node_id: &str, name: &str, in_use: &ProfileInUse, sample: &Sample) -> Self {
        let status = sample.status.services.get(name);
        let is_healthy = status.is_some_and(|status| status.healthy);
        let mut details = Vec::new();
        match status {
            Some(status) if status.healthy => {}
            Some(status) => details.push(labelled(status.state.name(), &status.reason)),
            None => details.push("not started yet".into()),
        }
        if in_use.change != ProfileChange::Done {
            let rollout = format!("rollout {}", in_use.change.as_str());
            details.push(labelled(&rollout, in_use.detail.as_deref().unwrap_or_default()));
        }
        Self {
            node: node_id.into(),
            health: if is_healthy { Health::Healthy } else { Health::Unhealthy },
            detail: details.join("; "),
            running: Some(is_healthy || status.is_some_and(|status| status.pid.is_some())),
            image: None,
            version: None,
            usage: sample.usage(name),
        }
    }

    /// Adds what it runs. `sequence` is that of the settings which have `versions`.
    fn with_version(self, in_use: &ProfileInUse, versions: &[Version], sequence: u64) -> Self {
        if self.running != Some(true) {
            return self;
        }
        // Nodes and gateways of release 0.6 report no image. A node that is done with these settings has the last one.
        let is_done = in_use.change == ProfileChange::Done && in_use.sequence == sequence;
        let implied = versions.last().filter(|_| is_done).map(|last| last.image.to_string());
        let image = in_use.image.clone().or(implied);
        let version = versions.iter().rfind(|version| image == Some(version.image.to_string()));
        Self { version: version.map(|version| version.number), image, ..self }
    }
}

fn labelled(label: &str, reason: &str) -> String {
    if reason.is_empty() { label.into() } else { format!("{label}: {reason}") }
}

/// Returns the addresses of each application by its profile in the settings. One whose profile cannot be read is left out.
fn addresses<'a>(
    gateway: &Gateway,
    placement: &Placement,
    declared: &'a BTreeMap<String, Declaration>,
) -> BTreeMap<&'a str, Vec<String>> {
    let mut addresses = BTreeMap::new();
    if declared.is_empty() {
        return addresses;
    }
    let Ok(release) = declarations::release(gateway, &placement.state) else { return addresses };
    for (name, declaration) in declared {
        let first_node = placement.of(name).into_keys().next().unwrap_or_default();
        let service = placement.settings.service_on(first_node, name);
        if let Ok(resolved) = service.resolve(&declaration.within(name, &release), &placement.state.cluster) {
            addresses.insert(name.as_str(), addresses_of(&resolved.policy));
        }
    }
    addresses
}

/// Its public names, or else its name in the mesh with the default port.
fn addresses_of(policy: &Policy) -> Vec<String> {
    let names = policy.public_names().iter();
    if policy.https().is_some() {
        return names.map(|name| format!("https://{name}")).collect();
    }
    if policy.tls().is_some() {
        return names.map(|name| format!("{name}:443")).collect();
    }
    Vec::from_iter(policy.client_ports().first().map(|port| format!("{}.orama.internal:{port}", policy.name)))
}
