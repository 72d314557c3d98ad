//! The rows that exist, and what a set of them needs to have installed and built. Chooses, builds and runs nothing.

use std::collections::BTreeSet;

use xtask::demo;
use xtask::images::Wanted;
use xtask::setup::Need;
use xtask::workspace::{TestTarget, Workspace};

use super::Tier;
use super::expected::{self, Expected};
use super::scenarios::{self, ScenarioError};

/// Rows that run `cargo xtask demo --once`, each with its `--nodes`.
pub const DEMOS: [(&str, Option<u8>); 2] = [("demo", None), ("demo_cluster", Some(3))];
/// The host row that takes its tests from the unit executables.
pub const HOST_TOOLS: &str = "host_tools";
/// The host test that compiles a release itself.
pub const HOST_IMAGE: &str = "host_image";
/// The host test that reads the SBOM with other programs.
const HOST_SCANNERS: &str = "host_scanners";

/// A row that has not run yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub tier: Tier,
    pub name: String,
    pub work: Work,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    Rustfmt,
    Clippy,
    GoVet,
    Flake8,
    Semver,
    /// All unit tests, or those with this in their name.
    Unit(Option<String>),
    HostTools,
    Host(TestTarget),
    /// A module of this target.
    Scenario(TestTarget),
    Demo {
        nodes: Option<u8>,
    },
}

impl Planned {
    fn new(tier: Tier, name: &str, work: Work) -> Self {
        Self { tier, name: name.to_owned(), work }
    }

    pub fn unit(filter: Option<&str>) -> Self {
        Self::new(Tier::Unit, "unit_tests", Work::Unit(filter.map(str::to_owned)))
    }

    pub fn expected(&self) -> Expected {
        Expected::of(self.tier, &self.name)
    }

    /// Its name in the record of passes.
    pub fn key(&self) -> String {
        format!("{}/{}", self.tier.name(), self.name)
    }

    /// The name under which this run of the row is recorded. A run with fewer seeds or with debug programs has
    /// a name of its own, so that `--full` does not count it.
    pub fn key_of_run(&self, full: bool) -> String {
        if self.is_complete(full) { self.key() } else { format!("{}/partial", self.key()) }
    }

    /// Whether `--full` compiles a release for it.
    pub fn uses_release(&self) -> bool {
        self.boots_our_kernel() || self.name == HOST_IMAGE
    }

    /// A machine that runs host tests boots Debian, and its nodes are processes.
    fn boots_our_kernel(&self) -> bool {
        self.tier == Tier::Vm && self.expected().guests.is_empty()
    }

    /// Whether this run of the row is all that `--full` asks of it.
    pub fn is_complete(&self, full: bool) -> bool {
        match &self.work {
            Work::Unit(filter) => full && filter.is_none(),
            _ => full || !self.boots_our_kernel(),
        }
    }

    pub fn needs(&self) -> &'static [Need] {
        use Need::{Host, Image, Linters, Machines, Network, Qemu, Scanners, Scenarios};
        match self.work {
            Work::Rustfmt | Work::Clippy | Work::GoVet | Work::Flake8 => &[Linters],
            Work::Semver | Work::Unit(_) => &[],
            Work::Host(_) if self.name == HOST_SCANNERS => &[Image, Scanners],
            Work::HostTools | Work::Host(_) => &[Image, Machines, Network, Qemu, Scenarios, Host],
            Work::Scenario(_) if self.tier == Tier::Process => &[Image, Machines, Network, Scenarios],
            Work::Scenario(_) if !self.boots_our_kernel() => {
                &[Image, Machines, Network, Qemu, Scenarios, Host]
            }
            Work::Scenario(_) => &[Image, Machines, Network, Qemu, Scenarios],
            Work::Demo { .. } => &[Image, Network, Qemu],
        }
    }

    pub fn images(&self) -> Result<BTreeSet<String>, ScenarioError> {
        match &self.work {
            Work::Scenario(target) => scenarios::images(target, self.tier, &self.name),
            Work::Demo { nodes } => {
                let arguments = demo::Arguments { nodes: *nodes, ..demo::Arguments::default() };
                Ok(arguments.images().iter().map(|name| (*name).to_owned()).collect())
            }
            _ => Ok(BTreeSet::new()),
        }
    }
}

/// The test targets of the rows, each once.
pub fn targets(rows: &[Planned]) -> Vec<TestTarget> {
    let mut targets = Vec::new();
    for row in rows {
        if let Work::Host(target) | Work::Scenario(target) = &row.work
            && !targets.contains(target)
        {
            targets.push(target.clone());
        }
    }
    targets
}

/// The host tests that the rows run inside their machines.
pub fn guests(workspace: &Workspace, rows: &[Planned]) -> Vec<TestTarget> {
    let names = Vec::from_iter(rows.iter().flat_map(|row| row.expected().guests));
    workspace.separate_tests().into_iter().filter(|target| names.contains(&target.name)).collect()
}

/// The images and services of the rows, and no others.
pub fn wanted(rows: &[Planned], full: bool) -> Result<Wanted, ScenarioError> {
    let mut wanted = Wanted::default();
    for row in rows {
        wanted.images.extend(row.images()?);
        wanted.services.extend(row.expected().services);
        wanted.processes |= row.tier == Tier::Process || !row.expected().guests.is_empty();
        wanted.optimised |= full && row.boots_our_kernel();
    }
    Ok(wanted)
}

pub fn all(workspace: &Workspace) -> Result<Vec<Planned>, ScenarioError> {
    let mut rows = vec![
        Planned::new(Tier::Style, "rustfmt", Work::Rustfmt),
        Planned::new(Tier::Style, "clippy", Work::Clippy),
        Planned::new(Tier::Style, "go_vet", Work::GoVet),
        Planned::new(Tier::Style, "flake8", Work::Flake8),
        Planned::new(Tier::Style, "semver", Work::Semver),
        Planned::unit(None),
        Planned::new(Tier::Host, HOST_TOOLS, Work::HostTools),
    ];
    for target in workspace.separate_tests().iter().filter(|target| target.name != scenarios::TARGET) {
        rows.push(Planned::new(Tier::Host, &target.name, Work::Host(target.clone())));
    }
    let target = scenarios::target(workspace)?;
    for tier in [Tier::Process, Tier::Vm] {
        for name in expected::names(tier) {
            let work = match DEMOS.into_iter().find(|(demo, _)| tier == Tier::Vm && *demo == name) {
                Some((_, nodes)) => Work::Demo { nodes },
                None => Work::Scenario(target.clone()),
            };
            rows.push(Planned::new(tier, name, work));
        }
    }
    Ok(rows)
}
