//! Where the unit's folders lie on a node, and the paths in its arguments and environment that follow them there.

use std::path::{Path, PathBuf};

use super::profile::{Draft, MAX_ENTRIES};
use super::syntax::Escapes;

const DATA: &str = "/opt/orama/.orama/data";
/// The settings that make folders, where they do so, and the variable that tells the program.
const MANAGED: [(&str, &str, &str); 5] = [
    ("StateDirectory", "/var/lib", "STATE_DIRECTORY"),
    ("CacheDirectory", "/var/cache", "CACHE_DIRECTORY"),
    ("LogsDirectory", "/var/log", "LOGS_DIRECTORY"),
    ("RuntimeDirectory", "/run", "RUNTIME_DIRECTORY"),
    ("ConfigurationDirectory", "/etc", "CONFIGURATION_DIRECTORY"),
];
/// Trees that do not move to the data volume, even if the unit may write there.
const FIXED: [&str; 6] = ["/etc", "/usr", "/proc", "/sys", "/dev", "/tmp"];
/// What every sandbox has.
const SHOWN: &str = "/tmp /proc/self /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/shm /dev/fd \
    /dev/stdin /dev/stdout /dev/stderr /etc/resolv.conf /etc/hosts /etc/passwd /etc/group /etc/nsswitch.conf \
    /etc/localtime /etc/ssl/certs";

impl Draft {
    /// Each folder that the unit may write gets one of its own; the first with state becomes `${data}`.
    pub fn folders(&mut self, name: &str) {
        let mut folders = Vec::new();
        for (key, base, variable) in MANAGED {
            let mut paths = Vec::new();
            for entry in self.list(key, Escapes::C) {
                let (folder, link) = entry.split_once(':').unwrap_or((&entry, ""));
                let path = plain(&format!("{base}/{folder}")).filter(|path| path != base);
                let path = path.filter(|path| !folder.starts_with('/') && !paths.contains(path));
                match path {
                    Some(_) if link.is_empty() => {}
                    Some(_) => self.leave((key, &entry), "what follows the colon"),
                    None => self.leave((key, &entry), "systemd ignores it"),
                }
                paths.extend(path);
            }
            if !paths.is_empty() {
                self.environment.insert(variable.to_owned(), paths.join(":"));
            }
            // Configuration stays where it is, and is shown because its variable names it.
            folders.extend(paths.into_iter().filter(|_| base != "/etc").map(|path| (key, path)));
        }
        for entry in self.list("ReadWritePaths", Escapes::Plain) {
            let path = entry.strip_prefix('-').unwrap_or(&entry);
            match plain(path.strip_prefix('+').unwrap_or(path)) {
                Some(path) if path != "/" && !FIXED.iter().any(|tree| Path::new(&path).starts_with(tree)) => {
                    folders.push(("ReadWritePaths", path));
                }
                _ => self.leave(("ReadWritePaths", &entry), "it cannot be written on a node"),
            }
        }
        folders.sort_by_key(|(_, path)| !path.starts_with("/var/lib/"));
        let mut writable = Vec::new();
        for (key, path) in folders {
            if let Err(reason) = self.relocate(name, &path, &mut writable) {
                self.leave((key, &path), &reason);
            }
        }
        for (from, to) in self.moved.clone() {
            self.note("filesystem", &format!("Its configuration must name {to} in place of {from}."));
        }
    }

    fn relocate(&mut self, name: &str, path: &str, writable: &mut Vec<String>) -> Result<(), String> {
        let to = match self.moved.iter().find(|(from, _)| Path::new(path).starts_with(from)) {
            Some((from, _)) if from == path => return Ok(()),
            Some((from, _)) => return Err(format!("it moves with {from}, and the service must create it")),
            // Like a runtime directory, /tmp is empty at each start.
            None if Path::new(path).starts_with("/run") => {
                match self.moved.iter().any(|(_, to)| to == "/tmp") {
                    true => return Err("/tmp stands for another runtime directory already".to_owned()),
                    false => "/tmp".to_owned(),
                }
            }
            None if writable.is_empty() => {
                writable.push(format!("{DATA}/{name}"));
                // If the program lies there, the next check refuses the unit.
                self.put("filesystem", "writable", writable.clone());
                "${data}".to_owned()
            }
            None => {
                // No service has a dot in its name.
                let folder = format!("{DATA}/{name}.{}", path[1..].replace('/', "-"));
                let longer = [writable.as_slice(), std::slice::from_ref(&folder)].concat();
                self.set("filesystem", "writable", longer.clone())?;
                *writable = longer;
                folder.replace('$', "$$")
            }
        };
        self.moved.push((path.to_owned(), to));
        Ok(())
    }

    /// A text as a profile writes it: dollars doubled, and each path where the service will find it.
    pub fn template(&mut self, text: &str) -> String {
        const SEPARATORS: [char; 8] = ['=', ':', ',', ';', ' ', '\n', '"', '\''];
        let mut written = String::new();
        for piece in text.split_inclusive(SEPARATORS) {
            let token = piece.trim_end_matches(SEPARATORS);
            let (before, path) = token.split_at(match token.as_bytes() {
                // `-f/path` and `unix:///path`
                [b'-', _, b'/', ..] | [b'/', b'/', b'/', ..] => 2,
                // `http://host` and `/`
                [b'/', b'/', ..] | [b'/'] => token.len(),
                [b'/', ..] => 0,
                _ => token.len(),
            });
            written.push_str(&before.replace('$', "$$"));
            written.push_str(&self.place(path).unwrap_or_else(|| path.replace('$', "$$")));
            written.push_str(&piece[token.len()..]);
        }
        written
    }

    /// The new name of a path that has moved. One that stays is shown to the service, or else reported.
    fn place(&mut self, written: &str) -> Option<String> {
        let path = plain(written).unwrap_or_default();
        let below = |tree: &str| Path::new(&path).starts_with(tree);
        if let Some((from, to)) = self.moved.iter().find(|(from, _)| below(from)) {
            let slash = if written.ends_with('/') { "/" } else { "" };
            return Some(format!("{to}{}{slash}", path[from.len()..].replace('$', "$$")));
        }
        if written.is_empty() || SHOWN.split(' ').any(below) || self.readable.iter().any(|outer| below(outer))
        {
            return None;
        }
        let is_static = path.starts_with("/etc/") || path.starts_with("/usr/share/");
        if is_static && self.readable.len() < MAX_ENTRIES {
            self.readable.retain(|inner| !Path::new(inner).starts_with(&path));
            self.readable.push(path);
            return None;
        }
        let next = match (below("/sys"), below("/proc")) {
            (true, _) => "set `host_sys` in [filesystem]",
            (_, true) => "set `host_proc` in [filesystem]",
            _ => "if it is a file, move it to a writable path or /tmp, or list it as readable",
        };
        self.ask(&format!("the unit names {written}, which is not in the sandbox: {next}"));
        None
    }
}

/// The one spelling of an absolute path without `..`.
fn plain(path: &str) -> Option<String> {
    if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return None;
    }
    let path: PathBuf = Path::new(path).components().collect();
    // /var/run is a link to /run.
    let linked =
        path.strip_prefix("/var/run").map(|rest| Path::new("/run").join(rest).components().collect());
    Some(linked.unwrap_or(path).to_string_lossy().into_owned())
}
