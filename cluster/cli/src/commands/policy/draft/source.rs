//! The files of a unit: itself, its drop-ins, and what it names below a root. Without a root nothing that the unit
//! names is opened, as this machine's /etc/default may belong to something else.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Component, Path, PathBuf};

use orama_files::read_text;

use super::syntax::{UnitName, add_settings};
use crate::failure::{Exit, Failure};

/// Largest unit that is read, in bytes. Real ones have 1 to 6 KiB, with all their comments.
const MAX_UNIT_BYTES: u64 = 16 << 10;
/// Most bytes in all drop-ins and environment files of a unit together.
const MAX_FURTHER_BYTES: u64 = 64 << 10;
/// Symbolic links that one path may lead through, as in Linux.
const MAX_LINKS: usize = 40;
/// Where units and drop-ins lie; the first wins.
const UNIT_FOLDERS: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];

#[derive(Default)]
pub struct Source {
    pub name: UnitName,
    /// Of the unit and its drop-ins, in their order.
    pub settings: Vec<(String, String)>,
    pub root: Option<PathBuf>,
    further_bytes: u64,
}

impl Source {
    pub fn read(unit: &Path, root: Option<&Path>, instance: Option<&str>) -> Result<Source, Failure> {
        let unreadable = |path: &Path, error: io::Error| {
            Failure::new(Exit::Usage, format!("cannot read {}: {error}", path.display()))
        };
        let text = read_text(unit, MAX_UNIT_BYTES).map_err(|error| {
            unreadable(unit, error).next("save the unit with `systemctl cat NAME > FILE`")
        })?;
        let unit = std::path::absolute(unit).map_err(|error| unreadable(unit, error))?;
        let folder = unit.parent().unwrap_or(&unit);
        let mut source = Source::parse(&unit.file_name().unwrap_or_default().to_string_lossy(), &text);
        if let Some(root) = root {
            fs::read_dir(root).map_err(|error| unreadable(root, error).next("give --root a directory"))?;
        }
        let known = UNIT_FOLDERS.iter().find(|known| folder.ends_with(known));
        let around = known.and_then(|known| folder.ancestors().nth(known.split('/').count()));
        source.root = root.or(around).map(Path::to_owned);
        if let Some(instance) = instance {
            let allowed = |c: char| c.is_ascii_alphanumeric() || ":-_.\\@".contains(c);
            if source.name.instance.is_none() || !instance.chars().all(allowed) || instance.len() > 200 {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("cannot use {instance:?} as the unit's instance"),
                )
                .next("--instance needs a unit NAME@.service, and a name as `systemd-escape` prints it"));
            }
            source.name.instance = Some(instance.to_owned());
        }
        // `systemctl cat` has printed them already.
        if known.is_some() || text.lines().next().and_then(printed_file).is_none() {
            for (root, path) in source.drop_ins(folder).map_err(|error| unreadable(folder, error))? {
                let text = source.further(&root, &path).map_err(|error| {
                    unreadable(&root.join(&path), error).next("repair or remove this drop-in")
                })?;
                add_settings(&mut source.settings, &text);
            }
        }
        Ok(source)
    }

    /// Of a unit alone, or of the output of `systemctl cat`, which knows the unit's name better than `file` does.
    pub fn parse(file: &str, text: &str) -> Source {
        let mut source = Source { name: UnitName::of(file), ..Source::default() };
        let printed = text.lines().next().and_then(printed_file).filter(|name| name.ends_with(".service"));
        if let Some(printed) = printed.map(UnitName::of)
            && (printed.prefix != source.name.prefix || source.name.instance.is_none())
        {
            source.name = printed;
        }
        let lines: Vec<&str> = text.lines().collect();
        let is_drop_in = |line: &str| printed_file(line).is_some() && line.contains(".d/");
        for file in lines.chunk_by(|before, line| !(before.is_empty() && is_drop_in(line))) {
            add_settings(&mut source.settings, &file.join("\n"));
        }
        source
    }

    /// Each as a root and a path below it, ordered by file name. Of equal names the most specific counts.
    fn drop_ins(&self, beside: &Path) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        let mut folders = Vec::new();
        if let Some(root) = &self.root {
            folders.extend(UNIT_FOLDERS.map(|folder| (root.as_path(), folder)));
        }
        folders.push((beside, ""));
        let mut found = BTreeMap::new();
        for names in [drop_in_folders(&self.name), vec!["service.d".to_owned()]] {
            for ((root, folder), name) in
                folders.iter().flat_map(|it| names.iter().map(move |name| (it, name)))
            {
                let folder = Path::new(folder).join(name);
                let Ok(entries) = fs::read_dir(resolve(root, &folder)?) else { continue };
                for entry in entries {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    let masked = fs::read_link(entry.path()).is_ok_and(|to| to == Path::new("/dev/null"));
                    if name.ends_with(".conf") && !name.starts_with('.') {
                        let file = (!masked).then(|| (root.to_path_buf(), folder.join(&name)));
                        found.entry(name).or_insert(file);
                    }
                }
            }
        }
        Ok(found.into_values().flatten().collect())
    }

    /// A drop-in or an environment file.
    pub fn further(&mut self, root: &Path, path: &Path) -> io::Result<String> {
        let text = read_text(&regular_file(root, path)?, MAX_FURTHER_BYTES)?;
        self.further_bytes += text.len() as u64;
        if self.further_bytes > MAX_FURTHER_BYTES {
            let why = format!("drop-ins and environment files exceed {MAX_FURTHER_BYTES} bytes together");
            return Err(io::Error::other(why));
        }
        Ok(text)
    }
}

pub fn is_elf(root: &Path, program: &Path) -> io::Result<bool> {
    let mut magic = Vec::new();
    File::open(regular_file(root, program)?)?.take(4).read_to_end(&mut magic)?;
    Ok(magic == b"\x7fELF")
}

/// The file name in the comment that `systemctl cat` puts above each file.
fn printed_file(line: &str) -> Option<&str> {
    let path = line.strip_prefix("# /").filter(|path| path.contains("systemd/") && !path.contains(' '))?;
    path.rsplit('/').next().filter(|name| name.ends_with(".service") || name.ends_with(".conf"))
}

/// The most specific first: the instance, its template, and the same for each shorter prefix that ends in a dash.
fn drop_in_folders(name: &UnitName) -> Vec<String> {
    let dashes = name.prefix.rmatch_indices('-').map(|(at, _)| &name.prefix[..=at]);
    let shorter: Vec<&str> = dashes.collect();
    let mut stems = vec![name.stem()];
    stems.extend(name.instance.iter().map(|_| format!("{}@", name.prefix)));
    stems.extend(shorter.iter().map(|prefix| (*prefix).to_owned()));
    if let Some(instance) = &name.instance {
        stems
            .extend(shorter.iter().flat_map(|prefix| [format!("{prefix}@{instance}"), format!("{prefix}@")]));
    }
    stems.into_iter().map(|stem| stem + ".service.d").collect()
}

/// Opening a FIFO or a device could wait for ever.
fn regular_file(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let file = resolve(root, path)?;
    match fs::metadata(&file)?.is_file() {
        true => Ok(file),
        false => Err(io::Error::new(ErrorKind::InvalidInput, "it is not a regular file")),
    }
}

/// Where `path` lies if `root` is `/`: neither `..` nor an absolute link leaves it.
fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let (mut inside, mut rest, mut links) = (PathBuf::new(), path.to_owned(), 0);
    loop {
        let mut parts = rest.components();
        let Some(part) = parts.next() else { return Ok(root.join(inside)) };
        let mut after = parts.as_path().to_owned();
        match part {
            Component::Normal(name) => match fs::read_link(root.join(&inside).join(name)) {
                Ok(_) if links == MAX_LINKS => return Err(io::Error::other("too many symbolic links")),
                Ok(target) => (after, links) = (target.join(after), links + 1),
                Err(_) => inside.push(name),
            },
            Component::ParentDir => _ = inside.pop(),
            Component::RootDir | Component::Prefix(_) => inside.clear(),
            Component::CurDir => {}
        }
        rest = after;
    }
}

#[cfg(all(test, unix))]
#[path = "source_tests.rs"]
mod tests;
