//! Narrows the view on another machine to what an image would hold, so that a profile that works here works on a node.
//! It adds no library that the whole view would not show.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use orama_policy::{Spec, Variables};

use super::{CA_BUNDLE, Shown, View, is_library};
use crate::elf;
use crate::error::PrepareError;
use crate::landlock::Rights;

/// A node lacks these, or has other contents in them.
const DIFFERENT: [&str; 4] = ["/etc/hosts", "/etc/localtime", "/etc/nsswitch.conf", "/etc/ssl/certs"];
const OPENSSL_LINKS: [(&str, &str); 2] =
    [("/usr/lib/ssl/cert.pem", CA_BUNDLE), ("/usr/lib/ssl/certs", "/etc/ssl/certs")];
/// Where distributions keep libraries.
const FOLDERS: [&str; 6] =
    ["/usr/lib/x86_64-linux-gnu", "/lib/x86_64-linux-gnu", "/usr/lib64", "/lib64", "/usr/lib", "/lib"];
/// Opened at run time, and in every image: the first two as part of its C library.
const OF_THE_IMAGE: [&str; 7] = [
    "libnss_dns.so.2",
    "libnss_files.so.2",
    "libcrypto.so.3",
    "libgcc_s.so.1",
    "libm.so.6",
    "libudev.so.1",
    "libuuid.so.1",
];
/// A longer hosts file of this machine is left out: the root holds 1 MiB.
const HOSTS_LIMIT_BYTES: usize = 512 << 10;

impl View {
    /// `loader` is that of `binary`, if it is dynamic.
    pub(crate) fn imitate_node(
        &mut self,
        spec: &Spec,
        binary: &Path,
        loader: Option<&Path>,
        variables: &Variables,
    ) -> Result<(), PrepareError> {
        self.shown.retain(|shown| match shown.rights {
            Rights::Read => shown.strict || !DIFFERENT.iter().any(|path| shown.path == Path::new(path)),
            Rights::Map => loader.is_none() || !is_library(&shown.path) || shown.path.starts_with("/etc"),
            Rights::Execute | Rights::Devices | Rights::Write => true,
        });
        let others = fs::read_to_string("/etc/hosts").ok().filter(|text| text.len() <= HOSTS_LIMIT_BYTES);
        let (address, name, others) = (&variables.wg_ip, &spec.hostname, others.unwrap_or_default());
        let mut hosts =
            format!("127.0.0.1 localhost\n{address} {name}\n{address} node.orama.internal\n{others}");
        // A service that its arguments or environment name is taken to run on this machine too.
        let values = spec.expand_env(variables).into_iter().map(|(_, value)| value);
        let text = Vec::from_iter(values.chain(spec.expand_args(variables))).join(" ");
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c));
        let used = BTreeSet::from_iter(words.filter(|word| word.ends_with(".orama.internal")));
        hosts.extend(used.iter().map(|name| {
            format!(
                "
{address} {name}
"
            )
        }));
        self.written.insert("/etc/hosts", hosts);
        self.write_accounts(spec);
        self.show_once(Path::new(CA_BUNDLE), Rights::Read)?;
        if let Some(loader) = loader {
            self.links
                .extend(OPENSSL_LINKS.map(|(link, target)| (PathBuf::from(link), PathBuf::from(target))));
            let listed = spec.filesystem.readable.iter().chain(&spec.filesystem.libraries);
            let wanted = listed.map(PathBuf::as_path).chain([loader]).filter_map(in_real_folder);
            let mut wanted: BTreeSet<PathBuf> = wanted.collect();
            wanted.extend(needed(binary, &spec.filesystem.libraries));
            for path in wanted.iter().filter(|path| is_library(path)) {
                self.show_once(path, Rights::Map)?;
            }
        }
        self.shown.sort_by(|left, right| left.path.cmp(&right.path));
        Ok(())
    }

    /// As in an image, a link is replaced by its target.
    fn show_once(&mut self, path: &Path, rights: Rights) -> Result<(), PrepareError> {
        let covers = |shown: &Shown| shown.rights == rights && path.starts_with(&shown.path);
        if self.shown.iter().any(covers) || !path.exists() {
            return Ok(());
        }
        self.show(path, path, rights, false)
    }
}

/// The program, its plugins, and all libraries that they are linked against.
fn needed(binary: &Path, plugins: &[PathBuf]) -> BTreeSet<PathBuf> {
    let mut folders = BTreeSet::from(FOLDERS.map(PathBuf::from));
    let mut open =
        Vec::from_iter(folders.iter().flat_map(|folder| OF_THE_IMAGE.map(|name| folder.join(name))));
    open.extend(plugins.iter().cloned().chain([binary.to_owned()]));
    let mut found = BTreeSet::new();
    while let Some(path) = open.pop() {
        let Some(path) = in_real_folder(&path) else { continue };
        if path.is_dir() && !path.is_symlink() {
            for entry in fs::read_dir(&path).into_iter().flatten().flatten() {
                // A link may lead out of the folder; an image has its target instead.
                let target = fs::read_link(entry.path()).ok().map(|target| path.join(target));
                open.extend(target.filter(|target| target.is_file()));
                open.push(entry.path());
            }
        } else if let Some((names, run_path)) = elf::dependencies(&path)
            && found.insert(path)
        {
            folders.extend(run_path);
            for folder in &folders {
                open.extend(names.iter().map(|name| folder.join(name)).filter(|path| path.is_file()));
            }
        }
    }
    found
}

/// The same name in a folder that is reached without links, as /usr/lib is for /lib.
fn in_real_folder(path: &Path) -> Option<PathBuf> {
    Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?))
}
