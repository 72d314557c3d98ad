//! Loads the kernel modules named in /modules.list, in that order; the image build has resolved what
//! depends on what. Nothing is loaded by name or alias later on.

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

const LIST: &str = "/modules.list";

/// Far above what an image lists; bounds the loop over a damaged list.
const MODULES_LIMIT: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum ModulesError {
    #[error("cannot read {LIST}")]
    List(#[source] io::Error),
    #[error("{LIST} has more than {MODULES_LIMIT} lines")]
    TooMany,
    #[error("cannot load {}", path.display())]
    Load { path: PathBuf, source: io::Error },
    #[error("cannot disable module loading")]
    Close(#[source] io::Error),
}

/// One line of the list. `?` in front marks a module for hardware that this machine may lack; behind a space
/// stands a pattern for the `modalias` of a device without which it is not even tried.
#[derive(Debug, PartialEq, Eq)]
struct Listed<'a> {
    path: &'a Path,
    optional: bool,
    device: Option<&'a str>,
}

/// Loads all, then forbids loading for the life of this kernel: the image has no other modules, so only
/// an intruder could bring one.
pub fn load_listed() -> Result<(), ModulesError> {
    let text = fs::read_to_string(LIST).map_err(ModulesError::List)?;
    let mut watched = start_watchdog();
    let devices = devices();
    let command_line = fs::read_to_string("/proc/cmdline").unwrap_or_default();
    for listed in parse(&text)? {
        if listed.device.is_some_and(|pattern| !devices.iter().any(|alias| fits(pattern, alias))) {
            continue;
        }
        match load(listed.path, &parameters(&command_line, listed.path)) {
            Ok(()) => watched = watched || start_watchdog(),
            Err(_) if listed.optional => {}
            Err(source) => return Err(ModulesError::Load { path: listed.path.into(), source }),
        }
    }
    match fs::write("/proc/sys/kernel/modules_disabled", "1") {
        // A kernel that has no modules.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        closed => closed.map_err(ModulesError::Close),
    }
}

/// The `modalias` of each device on the buses that the kernel has searched before it started us.
fn devices() -> Vec<String> {
    let buses = ["/sys/bus/pci/devices", "/sys/bus/acpi/devices"].into_iter().flat_map(fs::read_dir);
    buses.flatten().flatten().flat_map(|device| fs::read_to_string(device.path().join("modalias"))).collect()
}

/// Whether the parts of the pattern, separated by `*`, are in the alias in their order.
fn fits(pattern: &str, alias: &str) -> bool {
    pattern.split('*').try_fold(alias, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

/// Once there is one, a boot that stands still resets the machine and costs a try. Closing the device does not stop it, and
/// its usual minute is enough until the agent feeds it.
fn start_watchdog() -> bool {
    File::options().write(true).open("/dev/watchdog").is_ok()
}

fn parse(text: &str) -> Result<Vec<Listed<'_>>, ModulesError> {
    let lines: Vec<Listed<'_>> = text
        .lines()
        .filter(|line| !line.is_empty())
        .take(MODULES_LIMIT + 1)
        .map(|line| {
            let (path, device) =
                line.split_once(' ').map_or((line, None), |(path, device)| (path, Some(device)));
            Listed { path: Path::new(path.trim_start_matches('?')), optional: path.starts_with('?'), device }
        })
        .collect();
    if lines.len() > MODULES_LIMIT { Err(ModulesError::TooMany) } else { Ok(lines) }
}

/// The kernel applies `MODULE.name=value` of its command line only to what is built in.
fn parameters(command_line: &str, path: &Path) -> String {
    let prefix = format!("{}.", path.file_stem().unwrap_or_default().to_string_lossy().replace('-', "_"));
    let own = command_line.split_whitespace().filter_map(|word| word.strip_prefix(&prefix));
    own.collect::<Vec<_>>().join(" ")
}

fn load(path: &Path, parameters: &str) -> io::Result<()> {
    let module = File::open(path)?;
    let parameters = CString::new(parameters)?;
    // SAFETY: finit_module reads the open file behind a descriptor that `module` keeps valid during the
    // call, and a NUL-terminated string that outlives it. It writes no memory of ours.
    let result = unsafe {
        libc::syscall(libc::SYS_finit_module, module.as_raw_fd(), parameters.as_ptr(), 0 as libc::c_int)
    };
    match io::Error::last_os_error() {
        _ if result == 0 => Ok(()),
        // Built into this kernel or loaded already.
        error if error.raw_os_error() == Some(libc::EEXIST) => Ok(()),
        error => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_and_optional_mark_are_kept() {
        let list = parse("/lib/a.ko\n?/lib/b.ko\n\n/lib/c.ko\n").unwrap();
        let line = |path, optional| Listed { path: Path::new(path), optional, device: None };
        assert_eq!(list, [line("/lib/a.ko", false), line("/lib/b.ko", true), line("/lib/c.ko", false)]);
    }

    #[test]
    fn a_driver_is_for_its_devices_only() {
        let pattern = parse("?/lib/igb.ko pci:v00008086*bc02\n").unwrap()[0].device.unwrap();
        assert!(fits(pattern, "pci:v00008086d000010D3sv00008086sd00000000bc02sc00i00\n"));
        assert!(!fits(pattern, "pci:v00008086d00002922sv00001AF4sd00001100bc01sc06i01\n"));
        assert!(!fits(pattern, "pci:v00001AF4d00001000sv00008086sd00000001bc02sc00i00\n"));
    }

    #[test]
    fn a_module_gets_its_words_of_the_command_line() {
        let of = |path| parameters("panic=10 nvme_core.io_timeout=9 nvme_core.x=1\n", Path::new(path));
        assert_eq!((of("/lib/nvme-core.ko"), of("/lib/nvme.ko")), ("io_timeout=9 x=1".into(), String::new()));
    }

    #[test]
    fn an_endless_list_is_refused() {
        assert!(matches!(parse(&"/a.ko\n".repeat(257)), Err(ModulesError::TooMany)));
    }
}
