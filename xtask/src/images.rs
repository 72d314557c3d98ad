//! Builds the folder of test images: the Go services beside the Rust programs, then the images beside whatever else the caller
//! has to do. What is in each image is decided in `tools/src/images.rs`; here an image is only a name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::build::{self, BuildError};
use crate::host;
use crate::workspace::Workspace;

/// Tells scenarios where [`folder`] is.
pub const VARIABLE: &str = "ORAMA_TEST_IMAGES";
/// The program of tools/.
pub const TOOLS: &str = "orama-tools";

/// What every image has, and the programs on the hosts around it.
const PROGRAMS: [&str; 5] = ["orama-agent", "orama-init", "orama-gateway", "vault-guardian", "orama"];
/// The image with a program of its own.
const ABUSE: (&str, &str) = ("Abuse", "orama-abuser");
/// Boots an image as processes.
const PROCESS_BACKEND: &str = "orama-dev";

#[derive(Debug, thiserror::Error)]
pub enum ImagesError {
    #[error(transparent)]
    Build(#[from] BuildError),
    #[error("cannot start {TOOLS}")]
    Start(#[source] std::io::Error),
    #[error("cannot build the {0}: see the messages above")]
    Failed(&'static str),
}

/// What to build.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Variants of `qemu_tests::artifacts::Image`, such as `Small`.
    pub images: BTreeSet<String>,
    /// Programs of Go services, beyond those of the images.
    pub services: BTreeSet<String>,
    /// Whether the images are also booted as processes.
    pub processes: bool,
    /// Whether the images have the programs of a release, which take longer to compile and less to emulate.
    pub optimised: bool,
}

/// What was built.
pub struct Built {
    pub tools: PathBuf,
    /// Programs of Go services.
    pub services: Vec<PathBuf>,
}

/// Whether Go and the image builder give way to other work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Normal,
    /// Tests with deadlines run beside them.
    Lowest,
}

pub fn folder(workspace: &Workspace) -> PathBuf {
    workspace.target.join("demo")
}

/// Where crates/image keeps what it downloads and compiles.
pub(crate) fn cache(workspace: &Workspace) -> PathBuf {
    workspace.target.join("image/cache")
}

/// Compiles the optimised programs with which benchmarks boot an image as processes.
pub fn optimised_programs(workspace: &Workspace) -> Result<(), ImagesError> {
    build::programs_folder(workspace, &Wanted { processes: true, ..Wanted::default() }.programs(), true)?;
    Ok(())
}

pub fn build(workspace: &Workspace, wanted: &Wanted) -> Result<Built, ImagesError> {
    build_beside(workspace, wanted, Priority::Normal, || ())?.0
}

/// Calls `meanwhile` as soon as cargo is free again. The outer error means that our programs did not compile, and then it is
/// not called.
pub fn build_beside<T>(
    workspace: &Workspace,
    wanted: &Wanted,
    priority: Priority,
    meanwhile: impl FnOnce() -> T,
) -> Result<(Result<Built, ImagesError>, T), BuildError> {
    let tools = build::program(workspace, TOOLS)?;
    let run = |step, arguments: &[&str], output| run(workspace, &tools, priority, step, arguments, output);
    let images: Vec<&str> = wanted.images.iter().map(String::as_str).collect();
    let more = wanted.services.iter().flat_map(|name| ["--program", name]);
    let all: Vec<&str> = more.chain(images.iter().copied()).collect();
    std::thread::scope(|scope| {
        let services = scope.spawn(|| run("services", &all, Stdio::piped()));
        if !images.is_empty() {
            build::programs(workspace, &wanted.programs())?;
        }
        let built = scope.spawn(|| {
            let services = joined(services)?.lines().map(PathBuf::from).collect();
            let optimised = wanted.optimised.then_some("--optimised");
            run("images", &[&images, optimised.as_slice()].concat(), Stdio::inherit())?;
            Ok(Built { tools: tools.clone(), services })
        });
        let done = meanwhile();
        Ok((joined(built), done))
    })
}

impl Wanted {
    fn programs(&self) -> Vec<&'static str> {
        let mut programs = PROGRAMS.to_vec();
        programs.extend(self.images.iter().any(|name| name.eq_ignore_ascii_case(ABUSE.0)).then_some(ABUSE.1));
        programs.extend(self.processes.then_some(PROCESS_BACKEND));
        programs
    }
}

fn joined<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// One step of the tools' program; gives what it printed when `output` is a pipe.
fn run(
    workspace: &Workspace,
    tools: &Path,
    priority: Priority,
    step: &'static str,
    arguments: &[&str],
    output: Stdio,
) -> Result<String, ImagesError> {
    let mut command = Command::new(tools);
    command.current_dir(&workspace.root).arg(step).args(arguments);
    if priority == Priority::Lowest {
        command = host::patient(&command);
    }
    command.stdin(Stdio::null()).stdout(output).stderr(Stdio::inherit());
    let output = command.output().map_err(ImagesError::Start)?;
    if !output.status.success() {
        return Err(ImagesError::Failed(step));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
