//! Several machines of one image on one segment, with a gateway beside them, and guardians if planned. Owns who
//! is plugged in where; what they do together is in the scenarios.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use crate::artifacts::{Artifacts, Image};
use crate::cluster::{Cluster, Plan};
use crate::net::Namespace;
use crate::operator::Operator;
use crate::scenario::{BOOT_LIMIT, ScenarioError};
use crate::segment::Segment;
use crate::vm::Machine;

pub struct Fleet {
    // Dropped in this order: the machines before what they talk to.
    machines: Vec<Machine>,
    pub operator: Operator,
    segment: Segment,
    pub cluster: Cluster,
    folder: PathBuf,
}

impl Fleet {
    /// What is planned beside them, and as many machines, all switched off.
    pub fn prepare(
        artifacts: &Artifacts,
        name: &str,
        plan: Plan,
        image: Image,
        machines: u8,
    ) -> Result<Self, ScenarioError> {
        let folder = artifacts.run_folder(name)?;
        let cluster = Cluster::start(artifacts, &folder, plan)?;
        let segment = Segment::start(cluster.network(), &folder, machines)?;
        let disk = artifacts.image(image)?;
        let plugged = |index: u8| {
            let own = folder.join(format!("machine-{}", index + 1));
            std::fs::create_dir_all(&own)
                .map_err(|source| ScenarioError::Folder { path: own.clone(), source })?;
            let mut machine = Machine::new(cluster.network().clone(), &own, &disk)?;
            machine.set_memory_mib(image.memory_mib());
            machine.plug_into(segment.port(index.into()));
            Ok::<_, ScenarioError>(machine)
        };
        let machines = (0..machines).map(plugged).collect::<Result<_, _>>()?;
        let operator = Operator::of(&cluster, artifacts)?;
        Ok(Self { machines, operator, segment, cluster, folder })
    }

    pub fn network(&self) -> &Namespace {
        self.cluster.network()
    }

    /// With these further options of dnsmasq.
    pub fn restart_dhcp_with(&mut self, options: &[String]) -> Result<(), ScenarioError> {
        Ok(self.segment.serve_dhcp(self.cluster.network(), &self.folder, options)?)
    }

    pub fn folder(&self) -> &std::path::Path {
        &self.folder
    }

    pub fn machine(&mut self, index: usize) -> &mut Machine {
        &mut self.machines[index]
    }

    /// Slows the clocks of emulated machines that must share a processor. Their heartbeats and probes would
    /// otherwise leave little time for anything else. Call this before any machine is switched on.
    pub fn slow_clocks(&mut self) {
        if self.machines.len() <= std::thread::available_parallelism().map_or(1, usize::from) {
            return;
        }
        let since = SystemTime::now();
        self.machines.iter_mut().for_each(|machine| machine.slow_clock(since));
    }

    /// How long it takes on the host until so much time has passed in the machines.
    pub fn host_time(&self, theirs: Duration) -> Duration {
        self.machines.first().map_or(theirs, |machine| machine.host_time(theirs))
    }

    pub fn public_address(&self, index: usize) -> Ipv4Addr {
        self.machines[index].public_address()
    }

    /// Switches these on at once and waits until each shows a registration code.
    pub fn start_enrolling(&mut self, which: std::ops::Range<usize>) -> Result<(), ScenarioError> {
        for machine in &mut self.machines[which.clone()] {
            machine.power_on()?;
        }
        for machine in &mut self.machines[which] {
            machine.wait_for("orama: registration code", BOOT_LIMIT)?;
        }
        Ok(())
    }

    /// Pulls the plug of every machine that is on, all within a moment.
    pub fn power_cut(&mut self) -> Result<(), ScenarioError> {
        let on: Vec<usize> = (0..self.machines.len()).filter(|index| self.machines[*index].is_on()).collect();
        self.power_cut_of(&on)
    }

    /// The same for these.
    pub fn power_cut_of(&mut self, which: &[usize]) -> Result<(), ScenarioError> {
        which.iter().try_for_each(|index| self.machines[*index].begin_power_cut())?;
        Ok(which.iter().try_for_each(|index| self.machines[*index].power_cut())?)
    }
}
