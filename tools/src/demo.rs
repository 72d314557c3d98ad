//! `cargo xtask demo`: once the image is built, the story of one node from its first boot to the second, with
//! the real programs around it. Owns the order of the stages, Ctrl-C and the exit; the story is in story.rs.

mod cluster;
mod narrator;
mod story;

use std::os::fd::AsFd;
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;
use qemu_tests::artifacts::Artifacts;
use qemu_tests::net::{RootlessError, again_in_user_namespace};
use qemu_tests::process;
use xtask::demo::Arguments;

use narrator::Narrator;

#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    #[error("no folder of images was given: run `cargo xtask demo`, which builds them")]
    NotBuilt,
    #[error("a private network without root")]
    Rootless(#[from] RootlessError),
    #[error("cannot take over SIGINT and SIGTERM")]
    Signals(#[source] nix::Error),
}

/// How the story ended.
enum End {
    Told,
    Failed,
    Interrupted,
}

pub fn run(arguments: &Arguments) -> Result<bool, DemoError> {
    let folder = arguments.built.as_ref().ok_or(DemoError::NotBuilt)?;
    if let Some(status) = again_in_user_namespace(&[])? {
        return Ok(status.success());
    }
    // Before any thread starts: all of them inherit it.
    let mut wanted = SigSet::empty();
    wanted.add(Signal::SIGINT);
    wanted.add(Signal::SIGTERM);
    wanted.thread_block().map_err(DemoError::Signals)?;
    let signals = SignalFd::new(&wanted).map_err(DemoError::Signals)?;
    let end = tell(folder, arguments, &signals)?;
    Ok(matches!(end, End::Told))
}

/// Tells the story on a thread of its own, so that this one can hear Ctrl-C.
fn tell(folder: &Path, arguments: &Arguments, signals: &SignalFd) -> Result<End, DemoError> {
    let artifacts = Artifacts::at(folder);
    let narrator = Narrator::start();
    std::thread::scope(|scope| {
        let teller = scope.spawn(|| match told(&artifacts, arguments, &narrator) {
            Ok(told) => {
                if !arguments.once {
                    match &told {
                        Told::Node(node) => node.invite_to_try(&narrator),
                        Told::Cluster(cluster) => cluster.invite_to_try(&narrator),
                    }
                    while !process::interrupted() {
                        std::thread::sleep(std::time::Duration::from_millis(100));
                    }
                    println!("\nending the node and its cluster");
                }
                End::Told
            }
            Err(_) if process::interrupted() => {
                println!("\ninterrupted; the node and its cluster are gone");
                End::Interrupted
            }
            Err(failure) => {
                narrator.failed(&failure);
                End::Failed
            }
        });
        while !teller.is_finished() {
            if signalled(signals)? {
                process::interrupt();
            }
        }
        match teller.join() {
            Ok(end) => Ok(end),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}

/// What runs for as long as the demo does.
enum Told {
    Node(Box<story::Told>),
    Cluster(Box<cluster::Told>),
}

fn told(artifacts: &Artifacts, arguments: &Arguments, narrator: &Narrator) -> Result<Told, story::Failure> {
    match arguments.nodes {
        Some(nodes) => {
            cluster::tell(artifacts, nodes, arguments.port, narrator).map(Box::new).map(Told::Cluster)
        }
        None => {
            story::tell(artifacts, arguments.update, arguments.port, narrator).map(Box::new).map(Told::Node)
        }
    }
}

/// Waits a moment for a signal; true when one came.
fn signalled(signals: &SignalFd) -> Result<bool, DemoError> {
    let mut descriptors = [PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
    match poll(&mut descriptors, PollTimeout::from(100_u16)) {
        Ok(0) | Err(nix::Error::EINTR) => Ok(false),
        Ok(_) => signals.read_signal().map(|signal| signal.is_some()).map_err(DemoError::Signals),
        Err(error) => Err(DemoError::Signals(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn xtask_builds_the_images_that_the_stories_boot() {
        let built = |arguments: Arguments| {
            arguments.images().iter().map(|name| crate::images::named(name).unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(built(Arguments::default()), [qemu_tests::artifacts::Image::Node]);
        assert_eq!(built(Arguments { update: true, ..Arguments::default() }), story::UPDATE_IMAGES);
        assert_eq!(built(Arguments { nodes: Some(3), ..Arguments::default() }), [cluster::IMAGE]);
    }
}
