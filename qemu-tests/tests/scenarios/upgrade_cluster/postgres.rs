//! A client of the deployed PostgreSQL: the image's own `psql`, through `orama connect`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use qemu_tests::net::Namespace;
use qemu_tests::owned::OwnedCluster;
use qemu_tests::process::Process;
use qemu_tests::writer::Store;

use crate::deploy_django::PASSWORD;
use crate::examples::kit;

/// The rows that have the content that was written.
const INTACT: &str = "SELECT name FROM items WHERE content = 'content of ' || name";

#[derive(Clone)]
pub struct Postgres {
    network: Arc<Namespace>,
    /// The files of PostgreSQL's packages.
    root: PathBuf,
    url: String,
    _connect: Arc<Process>,
}

impl Postgres {
    pub fn connect(owned: &OwnedCluster) -> Self {
        let (orama, printed) = kit::connect(owned, &["db", "--listen", "0"]);
        Self {
            network: Arc::clone(owned.fleet.cluster.network()),
            root: owned.fleet.folder().join("db"),
            url: format!("postgresql://postgres@{}/postgres?sslmode=disable", kit::listen(&printed)),
            _connect: Arc::new(orama),
        }
    }

    /// Returns every item that the database has.
    pub fn items(&self) -> Result<BTreeSet<u64>, String> {
        Ok(self.run(INTACT)?.lines().map(|name| name.parse().expect("an item is a number")).collect())
    }

    /// Returns the statement's rows, one on each line. The time limit ends a request whose node has gone.
    fn run(&self, statement: &str) -> Result<String, String> {
        let mut psql = self.network.command("/usr/bin/timeout");
        psql.env_clear().envs([("PATH", "/usr/lib/postgresql/15/bin"), ("PGPASSWORD", PASSWORD)]);
        psql.args(["30", "/usr/sbin/chroot"]).arg(&self.root);
        kit::output(psql.args(["psql", "-XAt", "-d", &self.url, "-c", statement]))
    }
}

impl Store for Postgres {
    fn write(&self, item: u64) -> Result<(), String> {
        self.run(&format!("INSERT INTO items VALUES ('{item}', 'content of {item}')")).map(drop)
    }

    fn has(&self, item: u64) -> Result<bool, String> {
        Ok(self.run(&format!("{INTACT} AND name = '{item}'"))?.trim() == item.to_string())
    }
}
