//! `orama mesh serve`: resolves the settings and runs the foreground loop. The interface and the control socket belong to
//! orama-mesh. Linux only.

use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Mutex;

use ipnet::Ipv4Net;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::unistd::Pid;
use orama_mesh::control::{Server, ServerConfig};
use orama_mesh::{Backend, Interface, InterfaceStatus, UpError, Upkeep, WgConfig};
use orama_protocol::{WIREGUARD_PORT, with_prefix};
use serde::Deserialize;

use super::{ServeArgs, key_file};
use crate::failure::{Exit, Failure};
use crate::output::Output;

const CONFIG_LIMIT_BYTES: u64 = 64 * 1024;

/// The `--config` file, which mirrors the flags.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ServeFile {
    interface: Option<String>,
    backend: Option<BackendName>,
    control: PathBuf,
    control_gid: Option<u32>,
    key_file: PathBuf,
    addresses: Vec<String>,
    listen_port: Option<u16>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum BackendName {
    Auto,
    Kernel,
    Userspace,
}

struct Settings {
    interface: String,
    backend: BackendName,
    control: PathBuf,
    control_gid: Option<u32>,
    key_file: PathBuf,
    addresses: Vec<Ipv4Net>,
    listen_port: u16,
}

pub fn run(args: ServeArgs, output: &Output) -> Result<(), Failure> {
    serve(&settings(args)?, output)
}

fn settings(args: ServeArgs) -> Result<Settings, Failure> {
    let file = match &args.config {
        Some(path) => read_config(path)?,
        None => ServeFile {
            interface: args.interface,
            backend: match (args.kernel, args.userspace) {
                (true, _) => Some(BackendName::Kernel),
                (_, true) => Some(BackendName::Userspace),
                (false, false) => None,
            },
            control: args.control.unwrap_or_default(),
            control_gid: args.control_gid,
            key_file: args.key_file.unwrap_or_default(),
            addresses: args.address.iter().map(Ipv4Net::to_string).collect(),
            listen_port: args.listen_port,
        },
    };
    let mut addresses = Vec::new();
    for text in &file.addresses {
        let address = with_prefix(text).map_err(|error| {
            Failure::new(Exit::Usage, format!("cannot parse address {text:?}: {error}"))
                .next("write it as 10.0.0.1/24")
        })?;
        addresses.push(address);
    }
    if addresses.is_empty() {
        return Err(Failure::new(Exit::Usage, "cannot create the interface: it has no address")
            .next("list at least one in `addresses`"));
    }
    Ok(Settings {
        interface: file.interface.unwrap_or_else(|| "orama0".to_owned()),
        backend: file.backend.unwrap_or(BackendName::Auto),
        control: file.control,
        control_gid: file.control_gid,
        key_file: file.key_file,
        addresses,
        listen_port: file.listen_port.unwrap_or(WIREGUARD_PORT),
    })
}

fn read_config(path: &std::path::Path) -> Result<ServeFile, Failure> {
    let text = orama_files::read_text(path, CONFIG_LIMIT_BYTES)
        .map_err(|error| Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display())))?;
    toml::from_str(&text).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot parse {}: {}", path.display(), error.to_string().trim()))
    })
}

fn serve(settings: &Settings, output: &Output) -> Result<(), Failure> {
    if !output.json() {
        log_to_stderr();
    }
    let signals = take_signals()?;
    let config = WgConfig {
        private_key: Some(key_file::load_or_make(&settings.key_file)?),
        addresses: settings.addresses.clone(),
        listen_port: Some(settings.listen_port),
        peers: Vec::new(),
    };
    let (interface, backend) = bring_up(settings, &config, output)?;
    drop(config);
    let tunnel = Mutex::new(interface);
    // The table is written only now: until the interface is ours, it may belong to another process.
    let served = serve_until_signal(settings, &tunnel, backend, &signals, output);
    let interface = tunnel.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    let removed = interface.down().map_err(|error| Failure::because(Exit::Failed, &error));
    served.and(removed.and_then(|()| orama_mesh::unconfine(&settings.interface).map_err(filter_failure)))
}

fn filter_failure(error: std::io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("cannot change the packet filter for mesh addresses: {error}"))
        .next("check that the kernel has nftables: `sudo modprobe nf_tables`")
}

/// Logs peer changes. Records of the `log` crate are left out, because the WireGuard library logs netlink messages that
/// contain keys.
fn log_to_stderr() {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).with_target(false).init();
}

/// Redirects SIGINT and SIGTERM to a descriptor, including for threads that start later.
fn take_signals() -> Result<SignalFd, Failure> {
    let mut wanted = SigSet::empty();
    wanted.add(Signal::SIGINT);
    wanted.add(Signal::SIGTERM);
    wanted
        .thread_block()
        .and_then(|()| SignalFd::new(&wanted))
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot handle SIGINT and SIGTERM: {error}")))
}

fn bring_up(
    settings: &Settings,
    config: &WgConfig,
    output: &Output,
) -> Result<(Interface, Backend), Failure> {
    let up =
        |backend| Interface::up(&settings.interface, config, backend).map(|interface| (interface, backend));
    let result = match settings.backend {
        BackendName::Kernel => up(Backend::Kernel),
        BackendName::Userspace => up(Backend::Userspace),
        BackendName::Auto => match up(Backend::Kernel) {
            Err(UpError::NoKernelSupport(..)) => {
                output.progress("this kernel has no WireGuard; using the userspace implementation");
                up(Backend::Userspace)
            }
            other => other,
        },
    };
    result.map_err(|error| {
        let next = match &error {
            UpError::Permission(..) => "run it as root or with CAP_NET_ADMIN",
            UpError::NoKernelSupport(..) => "use --userspace, or omit --kernel",
            UpError::NameTaken(_) => "choose another --interface, or stop the process that owns it",
            _ => "check whether the port or the interface is in use, then try again",
        };
        Failure::because(Exit::Failed, &error).next(next)
    })
}

fn serve_until_signal(
    settings: &Settings,
    tunnel: &Mutex<Interface>,
    backend: Backend,
    signals: &SignalFd,
    output: &Output,
) -> Result<(), Failure> {
    let upkeep = Upkeep::start(&settings.interface).map_err(filter_failure)?;
    let server = Server::bind(&ServerConfig {
        path: &settings.control,
        group: settings.control_gid,
        allowed_uids: None,
    })
    .map_err(|error| Failure::because(Exit::Failed, &error))?;
    let status = tunnel
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
        .read()
        .map_err(|error| Failure::because(Exit::Failed, &error))?;
    announce(settings, &status, backend, output);
    // Nothing reads the signal, so it ends both loops. A loop that fails ends the other one in the same way.
    let finish = |action: &str, result: std::io::Result<()>| {
        result.map_err(|error| {
            let _cannot_fail_for_oneself = kill(Pid::this(), Signal::SIGTERM);
            Failure::new(Exit::Failed, format!("cannot {action}: {error}")).next("start it again")
        })
    };
    std::thread::scope(|scope| {
        let kept =
            scope.spawn(|| finish("restore the mesh", upkeep.run(tunnel, &settings.addresses, signals)));
        let served = finish("serve the control socket", server.serve(tunnel, signals.as_fd()));
        served.and(kept.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    output.progress(&format!("removing {}", settings.interface));
    Ok(())
}

/// Prints the one line on stdout that scripts wait for, once the interface and the socket both exist.
fn announce(settings: &Settings, status: &InterfaceStatus, backend: Backend, output: &Output) {
    let backend = match backend {
        Backend::Kernel => "kernel",
        Backend::Userspace => "userspace",
    };
    let addresses: Vec<String> = status.addresses.iter().map(Ipv4Net::to_string).collect();
    output.answer_line(
        &serde_json::json!({
            "ready": true,
            "interface": status.name,
            "backend": backend,
            "public_key": status.public_key,
            "listen_port": status.listen_port,
            "addresses": addresses,
            "control": settings.control,
        }),
        &format!(
            "{} is up ({backend}): public key {}, UDP port {}, {}, control socket {}",
            status.name,
            status.public_key,
            status.listen_port,
            addresses.join(" "),
            settings.control.display()
        ),
    );
}
