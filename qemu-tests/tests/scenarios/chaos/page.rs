//! The deployed service `page`, which runs on every member. A deployer gives it new versions.

use std::time::Duration;

use qemu_tests::outcome::OrFail;

use super::cluster::Cluster;
use crate::deploy::{PAGE, add_deployer, deploy, on_all_nodes, save_page, version_on, words};
use crate::examples::kit;

/// For a deployment whose node has lost power.
const LIMIT: Duration = Duration::from_secs(900);
const OUTAGE: Duration = Duration::from_secs(4);

pub struct Page {
    key: String,
    version: u32,
}

impl Cluster {
    pub fn deploy_first_page(&mut self) {
        kit::link_packages("bookworm", "busybox", &self.owned.fleet.folder().join("base"));
        deploy(&self.owned, &on_all_nodes(save_page(&self.owned, "/srv", "1")), None).unwrap();
        self.page = Some(Page { key: add_deployer(&self.owned, PAGE), version: 1 });
    }

    pub fn page_has_its_version(&self) {
        let Some(Page { version, .. }) = &self.page else { return };
        for member in &self.members {
            self.owned.wait(&format!("version {version} of page on {}", member.id), || {
                version_on(&self.owned, &member.replica.inside)
                    .and_then(|it| if it == version.to_string() { Ok(()) } else { Err(it) })
            });
        }
    }

    /// The member at this place loses power so long after the command has started. A command that fails is run again.
    pub fn deploy_through_power_cut(&mut self, place: usize, after: Duration) {
        let page = self.page.as_mut().expect("the first version is deployed");
        page.version += 1;
        let (owned, key, machine) = (&mut self.owned, page.key.as_str(), self.members[place].machine);
        let command = save_page(owned, "/srv", &page.version.to_string());
        let with_key = [&words(&command)[..], &["--api-key-file", key]].concat();
        let mut running = owned.start_with_wallet(&with_key, &owned.fleet.folder().join("deploy.log"));
        std::thread::sleep(after);
        owned.fleet.machine(machine).power_cut().or_fail();
        std::thread::sleep(OUTAGE);
        owned.fleet.machine(machine).power_on().or_fail();
        if !running.wait(LIMIT).or_fail().success() {
            owned.told(&qemu_tests::process::tail(running.log(), 1));
            owned.wait_healthy(self.members.len());
            deploy(owned, &command, Some(key)).unwrap();
        }
    }
}
