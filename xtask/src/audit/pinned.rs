//! The checkers that Debian lacks, at the versions whose options and output we rely on. One that is not in `PATH` at that
//! version is compiled into the target directory.

use std::path::{Path, PathBuf};
use std::process::Command;

use xtask::workspace::{Workspace, cargo};

use super::output;

pub struct Tool {
    name: &'static str,
    version: &'static str,
    /// Without one it is a crate.
    go_package: Option<&'static str>,
}

pub const CARGO_DENY: Tool = Tool { name: "cargo-deny", version: "0.22.3", go_package: None };
pub const GOVULNCHECK: Tool =
    Tool { name: "govulncheck", version: "v1.11.0", go_package: Some("golang.org/x/vuln/cmd/govulncheck") };

impl Tool {
    /// The path of its program, if this machine has it.
    pub fn find(&self, workspace: &Workspace) -> Option<PathBuf> {
        let (own, path) = (workspace.target.join("tools/bin"), std::env::var_os("PATH").unwrap_or_default());
        let mut programs = std::env::split_paths(&path).chain([own]).map(|folder| folder.join(self.name));
        programs.find(|program| program.is_file() && self.is(program))
    }

    /// The path of its program, which is compiled if need be.
    pub fn ensure(&self, workspace: &Workspace) -> Result<PathBuf, String> {
        if let Some(program) = self.find(workspace) {
            return Ok(program);
        }
        let (Self { name, version, go_package }, root) = (self, workspace.target.join("tools"));
        let own = root.join("bin");
        let (mut install, line) = match go_package {
            Some(package) => (Command::new("go"), format!("go install {package}@{version}")),
            None => (cargo(), format!("cargo install --locked {name}@{version}")),
        };
        println!("set-up: compiling {name} {version} into {}", own.display());
        install.args(line.split(' ').skip(1)).env("GOBIN", &own).env("CARGO_INSTALL_ROOT", &root);
        output(&mut install).map(|_| own.join(name)).map_err(|error| {
            format!("cannot install {name}: {error}: run `{line}`, and have the program in PATH")
        })
    }

    /// `govulncheck -version` would contact the default database.
    fn is(&self, program: &Path) -> bool {
        let text = match self.go_package {
            Some(_) => output(Command::new("go").args(["version", "-m"]).arg(program)),
            None => output(Command::new(program).arg("--version")),
        };
        text.is_ok_and(|text| text.split_whitespace().any(|word| word == self.version))
    }
}
