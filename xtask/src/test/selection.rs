//! Which rows a run has: those of the gate, all of them, or those that `--only` names. Builds and runs nothing.

use std::collections::BTreeSet;

use xtask::demo;
use xtask::images::Wanted;
use xtask::workspace::{TestTarget, Workspace};

use super::Tier;
use super::expected::{self, Expected};
use super::scenarios::{self, ScenarioError};

/// Rows that run `cargo xtask demo --once`, each with its `--nodes`.
pub const DEMOS: [(&str, Option<u8>); 2] = [("demo", None), ("demo_cluster", Some(3))];

/// A row of the tiers host, process or vm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub tier: Tier,
    pub name: String,
    pub work: Work,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    Host(TestTarget),
    /// A module of this target.
    Scenario(TestTarget),
    Demo {
        nodes: Option<u8>,
    },
}

/// What a run is to do.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub rustfmt: bool,
    pub clippy: bool,
    pub go_vet: bool,
    /// Unit tests with this in their name.
    pub unit: Option<String>,
    /// Simulations among them try more seeds.
    pub all_seeds: bool,
    /// Images have the programs of a release.
    pub optimised: bool,
    pub rows: Vec<Planned>,
    /// What `--full` would add.
    pub left: Vec<Planned>,
}

impl Selection {
    pub fn new(
        workspace: &Workspace,
        tier: Tier,
        only: Option<&str>,
        full: bool,
    ) -> Result<Self, ScenarioError> {
        let mut rows = all_rows(workspace)?;
        rows.retain(|row| tier == row.tier || tier == Tier::All);
        let wants = |name: &str| tier == Tier::All && name.contains(only.unwrap_or(""));
        let [rustfmt, clippy, go_vet] = ["rustfmt", "clippy", "go_vet"].map(wants);
        let mut selection = Self { rustfmt, clippy, go_vet, ..Self::default() };
        match only {
            Some(only) => {
                let is_whole_name = rows.iter().any(|row| row.name == only);
                rows.retain(|row| if is_whole_name { row.name == only } else { row.name.contains(only) });
                selection.rows = rows;
            }
            None => {
                (selection.rows, selection.left) =
                    rows.into_iter().partition(|row| full || Expected::of(row.tier, &row.name).gate);
            }
        }
        // The name of a row is meant before a part of some unit test's name.
        if matches!(tier, Tier::All | Tier::Unit) && (only.is_none() || selection == Self::default()) {
            selection.unit = Some(only.unwrap_or("").to_owned());
            selection.all_seeds = full;
        }
        selection.optimised = full;
        Ok(selection)
    }

    /// The test targets of the rows, each once.
    pub fn targets(&self) -> Vec<TestTarget> {
        let mut targets = Vec::new();
        for row in &self.rows {
            if let Work::Host(target) | Work::Scenario(target) = &row.work
                && !targets.contains(target)
            {
                targets.push(target.clone());
            }
        }
        targets
    }

    /// The images and services of the rows, and no others.
    pub fn wanted(&self) -> Result<Wanted, ScenarioError> {
        let mut wanted = Wanted::default();
        for row in &self.rows {
            wanted.images.extend(row.images()?);
            wanted.services.extend(Expected::of(row.tier, &row.name).services);
            wanted.processes |= row.tier == Tier::Process;
        }
        wanted.optimised = self.optimised && !wanted.images.is_empty();
        Ok(wanted)
    }
}

impl Planned {
    fn images(&self) -> Result<BTreeSet<String>, ScenarioError> {
        match &self.work {
            Work::Host(_) => Ok(BTreeSet::new()),
            Work::Scenario(target) => scenarios::images(target, self.tier, &self.name),
            Work::Demo { nodes } => {
                let arguments = demo::Arguments { nodes: *nodes, ..demo::Arguments::default() };
                Ok(arguments.images().iter().map(|name| (*name).to_owned()).collect())
            }
        }
    }
}

/// Every host test of the workspace, and the table's rows for scenarios and demos.
fn all_rows(workspace: &Workspace) -> Result<Vec<Planned>, ScenarioError> {
    let host = workspace.separate_tests().into_iter().filter(|target| target.name != scenarios::TARGET);
    let mut rows: Vec<Planned> = host
        .map(|target| Planned { tier: Tier::Host, name: target.name.clone(), work: Work::Host(target) })
        .collect();
    let target = scenarios::target(workspace)?;
    for tier in [Tier::Process, Tier::Vm] {
        for name in expected::names(tier) {
            let work = match DEMOS.into_iter().find(|(demo, _)| tier == Tier::Vm && *demo == name) {
                Some((_, nodes)) => Work::Demo { nodes },
                None => Work::Scenario(target.clone()),
            };
            rows.push(Planned { tier, name: name.to_owned(), work });
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(tier: Tier, only: Option<&str>, full: bool) -> Selection {
        Selection::new(&Workspace::find().unwrap(), tier, only, full).unwrap()
    }

    fn names(rows: &[Planned]) -> Vec<&str> {
        rows.iter().map(|row| row.name.as_str()).collect()
    }

    #[test]
    fn the_gate_names_all_that_it_leaves_to_a_full_run() {
        let [gate, full] = [false, true].map(|full| selected(Tier::All, None, full));
        assert!(gate.rustfmt && gate.clippy && gate.go_vet && gate.unit.is_some());
        assert_eq!(full.left, []);
        assert!(full.all_seeds && !gate.all_seeds);
        assert_eq!(gate.rows.len() + gate.left.len(), full.rows.len());
        assert!(names(&gate.rows).contains(&"demo_cluster") && names(&gate.left).contains(&"host_image"));
        assert_eq!(full.targets().len(), Workspace::find().unwrap().separate_tests().len());
    }

    #[test]
    fn a_name_selects_rows_in_the_gate_or_not_and_else_unit_tests() {
        assert_eq!(names(&selected(Tier::Vm, Some("secure_b"), false).rows), ["secure_boot"]);
        assert_eq!(names(&selected(Tier::Vm, Some("demo"), false).rows), ["demo"]);
        assert_eq!(names(&selected(Tier::Vm, Some("dem"), false).rows), ["demo", "demo_cluster"]);
        assert_eq!(selected(Tier::All, Some("theft"), false).unit, None);
        let unit = Selection { unit: Some("a_header_is_cut_out".into()), ..Selection::default() };
        assert_eq!(selected(Tier::All, Some("a_header_is_cut_out"), false), unit);
        assert_eq!(selected(Tier::Unit, Some("a_header_is_cut_out"), false), unit);
        assert_eq!(selected(Tier::Vm, Some("a_header_is_cut_out"), false), Selection::default());
    }

    #[test]
    fn every_row_that_boots_something_names_its_images() {
        for row in selected(Tier::All, None, true).rows.iter().filter(|row| row.tier != Tier::Host) {
            let images = row.images().unwrap();
            assert!(
                !images.is_empty(),
                "{}: no `Image::...` in its source and no `images` in its row",
                row.name
            );
        }
    }

    #[test]
    fn only_what_a_row_boots_is_built() {
        let wanted = selected(Tier::Vm, Some("demo_cluster"), false).wanted().unwrap();
        assert_eq!(wanted, Wanted { images: ["Small".to_owned()].into(), ..Wanted::default() });
        assert_eq!(selected(Tier::Unit, None, false).wanted().unwrap(), Wanted::default());
    }

    #[test]
    fn a_full_run_boots_the_programs_of_a_release() {
        assert!(selected(Tier::Vm, Some("leave"), true).wanted().unwrap().optimised);
        assert_eq!(selected(Tier::Unit, None, true).wanted().unwrap(), Wanted::default());
    }

    #[test]
    fn the_gate_compiles_no_release() {
        assert!(!selected(Tier::All, None, false).wanted().unwrap().optimised);
        for row in selected(Tier::All, None, false).rows {
            assert!(
                !row.images().unwrap().contains("Shipped"),
                "{} is in the gate and boots a release",
                row.name
            );
        }
    }
}
