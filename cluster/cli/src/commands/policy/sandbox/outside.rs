//! What a service reaches for beyond its sandbox, without a system call being refused: files of this machine that it is
//! not shown, and programs that it cannot execute. Looked up while the call waits, through the service's own root.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use orama_policy::{Call, address_argument, path_arguments};
use orama_sandbox::locate_in_root;
use serde_json::json;

use crate::text;

/// Paths that are remembered; beyond that nothing new is told.
const MAX_PATHS: usize = 20_000;
/// What the sandbox makes itself, and no profile can list.
const OWN: [&str; 4] = ["/proc", "/sys", "/dev", "/tmp"];
/// Libraries look for these and do without; no profile needs them.
const OPTIONAL: [&str; 4] = ["/etc/localtime", "/etc/nsswitch.conf", "/etc/ssl/certs", "/usr/lib/ssl"];
/// So many files of one folder are told as the folder.
const MANY: usize = 3;

#[derive(Debug, Default)]
pub struct Outside {
    /// Of the program that the sandbox runs.
    binary: Option<(u64, u64)>,
    /// The folder of the service's own root, and what it may execute there, by their paths on this machine.
    root: Option<(PathBuf, Vec<PathBuf>)>,
    known: BTreeSet<String>,
    /// On this machine, and not in the sandbox.
    files: BTreeSet<PathBuf>,
    /// Those of them that it reached through a symbolic link, by the path that it used. `readable` follows no links.
    links: BTreeMap<PathBuf, PathBuf>,
    /// By the key of [filesystem] that would show them: what it looked for in /sys and /proc.
    grants: BTreeMap<&'static str, BTreeSet<String>>,
    /// What it wanted to execute.
    programs: BTreeSet<String>,
    bound: BTreeSet<u16>,
    connected: BTreeSet<u16>,
}

/// One thing found, for the first time.
#[derive(Debug, PartialEq, Eq)]
pub enum Missed {
    File(String),
    Program(String),
}

impl Missed {
    pub fn in_words(&self) -> String {
        match self {
            Missed::File(path) => format!(
                "not in the sandbox: {}; [filesystem] {} would show it",
                text::printable(path, 600),
                if is_library(Path::new(path)) { "libraries" } else { "readable" }
            ),
            Missed::Program(path) => format!(
                "not executed: {}; nothing but the service's own program can be, and `programs` of its [root]",
                text::printable(path, 600)
            ),
        }
    }

    pub fn as_json(&self) -> String {
        match self {
            Missed::File(path) => json!({ "not_shown": path }),
            Missed::Program(path) => json!({ "not_executed": path }),
        }
        .to_string()
    }
}

impl Outside {
    pub fn of(binary: &Path) -> Outside {
        Outside { binary: identity(binary), ..Outside::default() }
    }

    pub fn in_root<'a>(folder: &Path, programs: impl Iterator<Item = &'a PathBuf>) -> Outside {
        let programs = programs.filter_map(|path| locate_in_root(folder, path).ok()).collect();
        Outside { root: Some((folder.into(), programs)), ..Outside::default() }
    }

    /// A path that an own root lacks is not held against the profile: a search of PATH tries many.
    fn may_execute(&self, path: &str, inside: &Path) -> bool {
        match &self.root {
            Some((folder, programs)) => locate_in_root(folder, path.as_ref())
                .map_or(true, |found| programs.iter().any(|program| found.starts_with(program))),
            None => identity(inside).is_some_and(|it| Some(it) == self.binary),
        }
    }

    /// To be called before the call is answered: afterwards its process may be another.
    pub fn look(&mut self, pid: u32, call: &Call) -> Vec<Missed> {
        self.port(call);
        let executes = matches!(call.name().as_str(), "execve" | "execveat");
        let paths = path_arguments(call.number).iter().filter_map(|at| call.texts[usize::from(*at)].as_ref());
        // Relative ones are its own; what is cut off at the end names nothing.
        let absolute = paths.filter(|path| path.starts_with('/') && !path.ends_with('…'));
        absolute.filter_map(|path| self.missed(pid, path, executes)).collect()
    }

    /// Of an address such as `10.0.0.1:53`. Port 0 is any free one.
    fn port(&mut self, call: &Call) {
        let at = address_argument(call.number).and_then(|at| call.texts[usize::from(at)].as_ref());
        let address = at.and_then(|text| text.parse::<SocketAddr>().ok());
        let Some(port) = address.map(|address| address.port()).filter(|port| *port != 0) else { return };
        match call.name().as_str() {
            "bind" => self.bound.insert(port),
            "connect" => self.connected.insert(port),
            _ => false,
        };
    }

    /// For the author of a profile, after a run.
    pub fn as_comments(&self) -> String {
        let mut words = String::new();
        let files = self.files();
        if !files.is_empty() {
            words.push_str(
                "# Its sandbox does not show it these files of this machine. What it needs of them belongs into\n\
                 # `readable` in [filesystem], or into `libraries` if it loads them as code:\n",
            );
        }
        for file in &files {
            words.push_str(&format!("#   {:?},\n", text::printable(&file.to_string_lossy(), 600)));
        }
        for (used, file) in &self.links {
            let [used, file] = [used, file].map(|path| text::printable(&path.to_string_lossy(), 600));
            words.push_str(&format!(
                "# It opened {used}, which leads through a symbolic link: configure it to open {file}.\n"
            ));
        }
        for (key, paths) in &self.grants {
            let first: Vec<String> = paths.iter().take(MANY).map(|path| text::printable(path, 200)).collect();
            let more = if paths.len() > MANY { " and more" } else { "" };
            words.push_str(&format!(
                "# It looked for {}{more}.\n# Most programs do without; else set `{key} = true` in [filesystem].\n",
                first.join(", ")
            ));
        }
        for program in &self.programs {
            words.push_str(&format!("# {}\n", Missed::Program(program.clone()).in_words()));
        }
        for (did, ports, field) in [
            ("listened on or sent from", &self.bound, "tcp_bind"),
            ("connected to", &self.connected, "tcp_connect"),
        ] {
            let ports: Vec<String> = ports.iter().map(ToString::to_string).collect();
            if !ports.is_empty() {
                let ports = ports.join(", ");
                words.push_str(&format!(
                    "# It {did} ports {ports}: those of TCP are for `{field}` in [landlock].\n"
                ));
            }
        }
        words
    }

    pub fn as_json(&self) -> serde_json::Value {
        json!({
            "files": self.files(),
            "grants": self.grants,
            "programs": self.programs,
            "bound_ports": self.bound,
            "connected_ports": self.connected,
        })
    }

    fn missed(&mut self, pid: u32, path: &str, executes: bool) -> Option<Missed> {
        let key = if executes { format!("execute {path}") } else { path.to_owned() };
        if self.known.len() >= MAX_PATHS || !self.known.insert(key) {
            return None;
        }
        let inside = PathBuf::from(format!("/proc/{pid}/root{path}"));
        if executes {
            let is_own = path.starts_with("/proc/") || self.may_execute(path, &inside);
            return (!is_own && self.programs.insert(path.to_owned()))
                .then(|| Missed::Program(path.to_owned()));
        }
        if let Some(key) = grant_for(path) {
            if fs::symlink_metadata(&inside).is_err() && fs::symlink_metadata(path).is_ok() {
                self.grants.entry(key).or_default().insert(path.to_owned());
            }
            return None;
        }
        let is_hidden = self.root.is_none()
            && !OWN.iter().chain(&OPTIONAL).any(|own| Path::new(path).starts_with(own))
            && fs::symlink_metadata(&inside).is_err()
            && fs::symlink_metadata(path).is_ok();
        // The one spelling that a profile accepts: no doubled slash, no `..` and no link.
        let mut file = is_hidden.then(|| fs::canonicalize(path).ok()).flatten()?;
        if file.parent().is_none() || OWN.iter().any(|own| file.starts_with(own)) {
            return None;
        }
        let used: PathBuf = Path::new(path).components().collect();
        let by_name =
            used.parent().and_then(|folder| Some(folder.canonicalize().ok()?.join(used.file_name()?)));
        if let Some(library) = by_name.filter(|path| is_library(path)) {
            file = library;
        } else if used.ancestors().any(Path::is_symlink) {
            self.links.insert(used, file.clone());
        }
        let shown = file.to_string_lossy().into_owned();
        self.files.insert(file).then_some(Missed::File(shown))
    }

    pub fn programs(&self) -> &BTreeSet<String> {
        &self.programs
    }

    /// The files, many of one folder as that folder.
    fn files(&self) -> BTreeSet<PathBuf> {
        let mut files = self.files.clone();
        loop {
            let folders: BTreeSet<PathBuf> =
                files.iter().filter_map(|file| Some(file.parent()?.to_owned())).collect();
            let full = folders.into_iter().find(|folder| {
                // Never a whole /etc or /usr, nor all libraries.
                let inside = files.iter().filter(|file| file.parent() == Some(folder.as_path()));
                folder.components().count() > 2 && inside.filter(|file| !is_library(file)).count() >= MANY
            });
            let Some(folder) = full else { break };
            files.retain(|file| !file.starts_with(&folder));
            files.insert(folder);
        }
        let inner = |file: &PathBuf| file.ancestors().skip(1).any(|outer| files.contains(outer));
        files.iter().filter(|file| !inner(file)).cloned().collect()
    }
}

/// The grant that shows a path. None shows another process.
fn grant_for(path: &str) -> Option<&'static str> {
    let mut parts = path.split('/').filter(|part| !part.is_empty());
    match (parts.next()?, parts.next()) {
        ("sys", _) if !path.starts_with("/sys/fs/cgroup") => Some("host_sys"),
        ("proc", Some(name)) if name.parse::<u32>().is_err() && !name.ends_with("self") => Some("host_proc"),
        _ => None,
    }
}

/// The loader asks for it by the name of a link, so a profile must list that name, and may.
fn is_library(path: &Path) -> bool {
    (path.starts_with("/usr/lib") || path.starts_with("/usr/lib64")) && path.to_string_lossy().contains(".so")
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_files_of_a_folder_are_told_as_the_folder() {
        let check = |files: &[&str], expect: &[&str]| {
            let outside = Outside { files: files.iter().map(PathBuf::from).collect(), ..Outside::default() };
            let expect: BTreeSet<PathBuf> = expect.iter().map(PathBuf::from).collect();
            assert_eq!(outside.files(), expect, "{files:?}");
        };
        check(&["/etc/a", "/etc/b", "/etc/c", "/etc/d"], &["/etc/a", "/etc/b", "/etc/c", "/etc/d"]);
        check(&["/srv/x/a", "/srv/x/b", "/srv/x/c", "/srv/y"], &["/srv/x", "/srv/y"]);
        check(&["/srv/x", "/srv/x/a"], &["/srv/x"]);
    }

    #[test]
    fn suggested_paths_are_spelt_as_a_profile_needs_them() {
        // Not below /tmp, of which the sandbox has its own.
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        let place = fs::canonicalize(folder.path()).unwrap().display().to_string();
        fs::create_dir(format!("{place}/sub")).unwrap();
        fs::write(format!("{place}/file"), "").unwrap();
        std::os::unix::fs::symlink("file", format!("{place}/link")).unwrap();
        for used in ["/{}/file", "{}/.//file", "{}/sub/../file", "{}/link"] {
            let mut outside = Outside::default();
            let missed = outside.missed(u32::MAX, &used.replace("{}", &place), false);
            assert_eq!(missed, Some(Missed::File(format!("{place}/file"))), "{used}");
            let comments = outside.as_comments();
            assert!(comments.contains(&format!("#   \"{place}/file\",")), "{comments}");
            assert_eq!(comments.contains("symbolic link"), used.ends_with("link"), "{comments}");
        }
    }

    #[test]
    fn files_of_the_kernel_lead_to_their_grant() {
        let comments = |path: &str| {
            let mut outside = Outside::default();
            assert_eq!(outside.missed(u32::MAX, path, false), None);
            outside.as_comments()
        };
        assert!(comments("/sys").contains("`host_sys = true`"));
        assert!(comments("/proc/meminfo").contains("`host_proc = true`"));
        for path in ["/proc/1/stat", "/proc/self/stat", "/proc/none", "/sys/fs/cgroup"] {
            assert_eq!(comments(path), "", "{path}");
        }
    }

    #[test]
    fn a_path_is_judged_by_what_the_process_sees() {
        let own = std::env::current_exe().unwrap();
        let mut outside = Outside::of(&own);
        let call = |number: u32, at: usize, path: &str| {
            let mut call = Call::new(number, [0; 6]);
            call.texts[at] = Some(path.to_owned());
            call
        };
        let pid = std::process::id();
        // open and execve; this process sees all there is.
        assert_eq!(outside.look(pid, &call(2, 0, "/etc/passwd")), []);
        assert_eq!(outside.look(pid, &call(59, 0, own.to_str().unwrap())), []);
        let shell = call(59, 0, "/bin/sh");
        assert_eq!(outside.look(pid, &shell), [Missed::Program("/bin/sh".to_owned())]);
        assert_eq!(outside.look(pid, &shell), []);
        // A process without a root of its own sees nothing.
        assert_eq!(
            outside.look(u32::MAX, &call(2, 0, "/etc/group")),
            [Missed::File("/etc/group".to_owned())]
        );
        assert_eq!(outside.look(u32::MAX, &call(2, 0, "/nowhere/at/all")), []);
        let zlib = outside.look(u32::MAX, &call(2, 0, "/lib/x86_64-linux-gnu/libz.so.1"));
        assert!(zlib[0].in_words().contains("/libz.so.1; [filesystem] libraries"), "{zlib:?}");
        // connect and bind.
        outside.look(pid, &call(42, 1, "10.0.0.1:53"));
        outside.look(pid, &call(49, 1, "[::]:0"));
        outside.look(pid, &call(49, 1, "/run/x.sock"));
        assert_eq!((outside.bound, outside.connected), (BTreeSet::new(), BTreeSet::from([53])));
    }
}
