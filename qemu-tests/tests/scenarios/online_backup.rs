//! The example `postgres` is backed up while pgbench runs, and restored by its import program. An export or import
//! that fails changes nothing. The database then moves to another node, where `notes` still finds it.
//! With `ORAMA_MEGABYTES`, which `cargo xtask bench postgres` sets, it only measures.

mod measures;

use std::path::PathBuf;

use orama_protocol::gateway::ServiceSecret;
use qemu_tests::artifacts::{Artifacts, Image};
use qemu_tests::outcome::OrFail;
use qemu_tests::owned::OwnedCluster;
use serde_json::Value;

use crate::examples::kit::{self, Client, NODE, output};

const SERVICES: [&str; 2] = ["postgres", "notes"];
/// The size of pgbench's tables for each step of its scale.
const SCALE_MEGABYTES: u32 = 15;

#[test]
fn postgresql_is_backed_up_without_a_stop_and_a_failed_restore_changes_nothing() {
    let megabytes = std::env::var("ORAMA_MEGABYTES").ok().map(|size| size.parse::<u32>().or_fail());
    let artifacts = Artifacts::from_environment().or_fail();
    let owned = &mut OwnedCluster::prepare(&artifacts, "online-backup", Image::Published, 2).or_fail();
    kit::unpack(owned.fleet.folder(), &SERVICES);
    let gibibytes = megabytes.map_or(2, |megabytes| 8 + u64::from(megabytes) / 150);
    kit::boot_with_room(owned, &artifacts.image(Image::Published).or_fail(), &SERVICES, 2, gibibytes);
    kit::healthy(owned, NODE, &SERVICES);
    owned.with_wallet(&["backup", "init"]).or_fail();

    let ServiceSecret { secret } = owned.wait("the password", || owned.orama(&["secret", "postgres"]));
    let (inside, folder) = (owned.fleet.machine(0).inside(), owned.fleet.folder().to_owned());
    let (network, public) = (inside.network().or_fail(), "10.0.0.1:8443".into());
    let password = secret.expose().into();
    let client = &Client {
        network: &network,
        folder: &folder,
        address: "10.0.0.1",
        public,
        token: kit::TOKEN,
        password,
    };
    let scale = megabytes.map_or(1, |megabytes| megabytes.div_ceil(SCALE_MEGABYTES));
    output(&mut client.postgres(&["pgbench", "-iq", &format!("-s{scale}")])).unwrap();
    client.write("notes", "kept").unwrap();

    measures::backup(owned, &inside, client);
    if megabytes.is_none() {
        let staging = inside.data("postgres").join("../../agent/files-postgres");
        let database = Database { owned, client, staging };
        database.a_failing_export_is_a_gap();
        database.a_failing_import_changes_nothing();
        database.a_rehearsal_leaves_the_data_and_a_restore_brings_it_back();
    }
    kit::grow(owned, 2, &SERVICES);
    measures::stop_of_a_move(owned, client, "10.0.0.2");
    assert_eq!(owned.wait("notes after the move", || client.read("notes")), "kept");
}

struct Database<'a> {
    owned: &'a OwnedCluster,
    client: &'a Client<'a>,
    /// Where the agent imports.
    staging: PathBuf,
}

impl Database<'_> {
    #[track_caller]
    fn sql(&self, statement: &str) -> String {
        output(&mut self.client.postgres(&["psql", "-Atc", statement])).unwrap().trim().into()
    }

    fn pid(&self) -> Option<u32> {
        self.owned.status(NODE).or_fail().services["postgres"].pid
    }

    fn back_up(&self, name: &str) -> Result<String, String> {
        let file = kit::path(self.owned.fleet.folder(), name);
        let made = self.owned.orama::<Value>(&["backup", "create", "--output", &file]);
        made.map(|_| file).map_err(|error| error.message().to_owned())
    }

    fn restore(&self, file: &str, flag: &str) -> Result<Value, String> {
        let restored =
            self.owned.with_wallet(&["backup", "restore", flag, "--file", file, "--only", "postgres"]);
        self.owned
            .wait("the removal of the staged data", || if self.staging.exists() { Err(()) } else { Ok(()) });
        restored.map_err(|error| error.message().to_owned())
    }

    fn a_failing_export_is_a_gap(&self) {
        // pg_dumpall has written the roles and template1 when it fails to connect to this database.
        self.sql("CREATE DATABASE unreadable");
        self.sql("ALTER DATABASE unreadable SET session_preload_libraries = 'missing'");
        let error = self.back_up("gap.tar").unwrap_err();
        assert!(error.contains("is incomplete: it lacks postgres"), "{error}");
        let log = self.owned.printed(&["node", "logs", NODE, "--service", "postgres"]);
        assert!(log.contains("pg_dumpall: error"), "{log}");
        self.sql("DROP DATABASE unreadable");
        self.owned.told("a failed export is a gap");
    }

    fn a_failing_import_changes_nothing(&self) {
        // Only the import's server runs without fsync.
        self.sql("CREATE TABLE picky (n int CHECK (current_setting('fsync') = 'on')); INSERT INTO picky VALUES (1)");
        let (file, pid) = (self.back_up("picky.tar").unwrap(), self.pid());
        self.sql("DROP TABLE picky");
        for flag in ["--rehearse", "--yes"] {
            let error = self.restore(&file, flag).unwrap_err();
            assert!(error.contains("the import program failed") && error.contains("picky"), "{error}");
        }
        assert_eq!((&*self.sql("SELECT to_regclass('picky') IS NULL"), self.pid()), ("t", pid));
        self.owned.told("a failed import has changed nothing");
    }

    fn a_rehearsal_leaves_the_data_and_a_restore_brings_it_back(&self) {
        let balances = || self.sql("SELECT count(*), sum(abalance) FROM pgbench_accounts");
        self.sql("ALTER SYSTEM SET work_mem = '7MB'");
        let (file, saved, pid) = (self.back_up("whole.tar").unwrap(), balances(), self.pid());
        self.sql("ALTER SYSTEM RESET work_mem");
        self.sql("DELETE FROM pgbench_accounts WHERE aid > 5");
        self.client.write("notes", "later").unwrap();

        self.restore(&file, "--rehearse").unwrap();
        assert_eq!((self.client.read("notes").unwrap(), self.pid()), ("later".into(), pid));
        self.restore(&file, "--yes").unwrap();
        kit::healthy(self.owned, NODE, &SERVICES);
        assert_eq!((self.client.read("notes").unwrap(), balances()), ("kept".into(), saved));
        assert_eq!(self.sql("SHOW work_mem"), "7MB");
        let owner = "SELECT rolname, rolsuper FROM pg_tables JOIN pg_roles ON rolname = tableowner WHERE tablename = 'notes'";
        assert_eq!(self.sql(owner), "notes|f");
        self.owned.told("a restore has brought the rows and settings back");
    }
}
