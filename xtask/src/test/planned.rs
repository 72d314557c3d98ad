//! The rows that exist, and what a set of them needs to have installed and built. Chooses, builds and runs nothing.

use std::collections::BTreeSet;

use xtask::demo;
use xtask::images::Wanted;
use xtask::setup::Need;
use xtask::workspace::{TestTarget, Workspace};

use super::Tier;
use super::builds::Build;
use super::expected::{self, Expected};
use super::modules;
use super::prose::Pages;
use super::scenarios::{self, ScenarioError};

/// Rows that run `cargo xtask demo --once`, each with its `--nodes`.
pub const DEMOS: [(&str, Option<u8>); 2] = [("demo", None), ("demo_cluster", Some(3))];
/// The host row that takes its tests from the unit executables.
pub const HOST_TOOLS: &str = "host_tools";
/// The host test that compiles a release itself.
pub const HOST_IMAGE: &str = "host_image";
/// The host test that reads the SBOM with other programs.
const HOST_SCANNERS: &str = "host_scanners";
/// How the names of the images of the previous release begin.
const PREVIOUS: &str = "Previous";

/// A row that has not run yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub tier: Tier,
    pub name: String,
    pub work: Work,
    /// Only the tests with this in their name.
    pub filter: Option<String>,
    /// The images that it boots.
    pub images: BTreeSet<String>,
    pub pages: Pages,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    Rustfmt,
    Clippy,
    GoVet,
    Flake8,
    Unit,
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
        // Rows that are made of the unit tests' programs may read any page.
        let pages =
            if matches!(work, Work::Unit | Work::HostTools) { Pages::all() } else { Pages::default() };
        Self { tier, name: name.to_owned(), work, filter: None, images: BTreeSet::new(), pages }
    }

    pub fn unit(filter: Option<&str>) -> Self {
        Self { filter: filter.map(str::to_owned), ..Self::new(Tier::Unit, "unit_tests", Work::Unit) }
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
        self.filter.is_none() && (full || !(self.work == Work::Unit || self.boots_our_kernel()))
    }

    pub fn needs(&self) -> &'static [Need] {
        use Need::{Host, Image, Linters, Machines, Network, Qemu, Scanners, Scenarios};
        match self.work {
            Work::Rustfmt | Work::Clippy | Work::GoVet | Work::Flake8 => &[Linters],
            Work::Unit => &[],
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

    /// What it needs beyond the compiled tests.
    pub fn builds(&self, full: bool) -> Vec<Build> {
        let mut builds = Vec::from_iter(self.images.iter().cloned().map(Build::Image));
        if full && self.uses_release() {
            builds.extend([Build::Release, Build::Kernel]);
        }
        builds.extend(self.images.iter().any(|name| name.starts_with(PREVIOUS)).then_some(Build::Previous));
        builds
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
pub fn wanted(rows: &[Planned], full: bool) -> Wanted {
    let mut wanted = Wanted::default();
    for row in rows {
        wanted.images.extend(row.images.iter().cloned());
        wanted.services.extend(row.expected().services);
        wanted.processes |= row.tier == Tier::Process || !row.expected().guests.is_empty();
        wanted.optimised |= full && row.boots_our_kernel();
    }
    wanted
}

pub fn all(workspace: &Workspace) -> Result<Vec<Planned>, ScenarioError> {
    let mut rows = vec![
        Planned::new(Tier::Style, "rustfmt", Work::Rustfmt),
        Planned::new(Tier::Style, "clippy", Work::Clippy),
        Planned::new(Tier::Style, "go_vet", Work::GoVet),
        Planned::new(Tier::Style, "flake8", Work::Flake8),
        Planned::unit(None),
        Planned::new(Tier::Host, HOST_TOOLS, Work::HostTools),
    ];
    for target in workspace.separate_tests().iter().filter(|target| target.name != scenarios::TARGET) {
        let pages = Pages::named_in(&modules::of(&target.source));
        rows.push(Planned { pages, ..Planned::new(Tier::Host, &target.name, Work::Host(target.clone())) });
    }
    let target = scenarios::target(workspace)?;
    let pages = scenarios::pages(&target);
    for tier in [Tier::Process, Tier::Vm] {
        for name in expected::names(tier) {
            let mut row = Planned::new(tier, name, Work::Scenario(target.clone()));
            if let Some((_, nodes)) = DEMOS.into_iter().find(|(demo, _)| tier == Tier::Vm && *demo == name) {
                let arguments = demo::Arguments { nodes, ..demo::Arguments::default() };
                row.images = arguments.images().iter().map(|name| (*name).to_owned()).collect();
                row.work = Work::Demo { nodes };
            } else {
                row.images = scenarios::images(&target, tier, name)?;
                let guests = row.expected().guests;
                let inside = rows.iter().filter(|host| guests.contains(&host.name));
                let own = pages.get(name).cloned().unwrap_or_default();
                row.pages = inside.fold(own, |read, host| read.and(&host.pages));
            }
            rows.push(row);
        }
    }
    Ok(rows)
}
