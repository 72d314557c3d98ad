//! What a Go program is made of, from the build information that Go's linker puts into it, and our patches to its modules.
//! It is read without Go, which a machine that builds from parts or adds a service need not have.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use orama_release::Hash;

use super::{Component, SbomError, unreadable};
use crate::{configuration, profiles};

/// Starts the build information of a 64-bit program of Go 1.18 or later, at a multiple of its own length.
const MAGIC: &[u8; 16] = b"\xff Go buildinf:\x08\x02";
/// The toolchain's version and the list of modules follow it.
const HEADER_BYTES: usize = 32;

/// Each with the path that it is imported and vendored under.
type Modules = Vec<(String, Component)>;

/// Nothing for a program in another language.
pub fn go_modules(program: &Path) -> io::Result<Vec<Component>> {
    let modules = modules(&fs::read(program)?).unwrap_or_default();
    Ok(modules.into_iter().map(|(_, module)| module).collect())
}

/// The modules of our services, with the patches in the workspace. Exported parts have no patches.
pub fn services(workspace: &Path, programs: &[PathBuf]) -> Result<BTreeSet<Component>, SbomError> {
    let mut all = BTreeSet::new();
    for program in programs {
        let mut modules = modules(&fs::read(program).map_err(unreadable(program))?).unwrap_or_default();
        let folder = workspace.join("services");
        for patch in patches(&folder, &profiles::program_name(program)).map_err(unreadable(&folder))? {
            let text = fs::read_to_string(&patch).map_err(unreadable(&patch))?;
            let name = patch.strip_prefix(workspace).unwrap_or(&patch).display();
            let url = format!("{name}#sha256={}", Hash::of(text.as_bytes()));
            for file in text.lines().filter_map(|line| line.strip_prefix("+++ b/vendor/")) {
                // One module's folder can be inside another's.
                let around = modules.iter_mut().filter(|(path, _)| Path::new(file).starts_with(path));
                if let Some((_, module)) = around.max_by_key(|(path, _)| path.len()) {
                    module.patches.insert(url.clone());
                }
            }
        }
        all.extend(modules.into_iter().map(|(_, module)| module));
    }
    Ok(all)
}

/// Those in the folder beside the NAME.toml that builds this program.
fn patches(services: &Path, program: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for path in configuration::toml_files(services).map_err(io::Error::other)? {
        let facts: toml::Table = toml::from_str(&fs::read_to_string(&path)?).map_err(io::Error::other)?;
        if facts.get("binary").and_then(toml::Value::as_str) == Some(program) {
            for entry in fs::read_dir(path.with_extension(""))? {
                found.push(entry?.path());
            }
        }
    }
    found.retain(|path| path.extension().is_some_and(|extension| extension == "patch"));
    Ok(found)
}

fn modules(program: &[u8]) -> Option<Modules> {
    let at = program.chunks(MAGIC.len()).position(|chunk| chunk == MAGIC)? * MAGIC.len();
    let (toolchain, rest) = string(program.get(at + HEADER_BYTES..)?)?;
    let version = format!("v{}", toolchain.split(' ').next()?.trim_start_matches("go"));
    let mut modules = vec![(String::from("stdlib"), Component::new("golang", "stdlib", &version))];
    for line in string(rest)?.0.lines() {
        match Vec::from_iter(line.split('\t'))[..] {
            ["mod" | "dep", path, version, ..] => {
                modules.push((path.into(), Component::new("golang", path, version)));
            }
            // The module on the line before is replaced. A folder is a path of the build machine, and is left out.
            ["=>", replacement, version, ..] => {
                let (path, module) = modules.last_mut()?;
                let name = if replacement.starts_with(['.', '/']) { path.as_str() } else { replacement };
                let notes = Some(format!("replaces {path} {}", module.version));
                *module = Component { notes, ..Component::new("golang", name, version) };
            }
            _ => {}
        }
    }
    Some(modules)
}

/// A string behind its length in LEB128, and what follows it.
fn string(bytes: &[u8]) -> Option<(String, &[u8])> {
    let digits = bytes.iter().take(4).position(|byte| *byte < 0x80)? + 1;
    let length = bytes[..digits].iter().rfold(0_usize, |high, byte| (high << 7) | usize::from(*byte & 0x7f));
    let (text, rest) = bytes[digits..].split_at_checked(length)?;
    Some((String::from_utf8_lossy(text).into_owned(), rest))
}
