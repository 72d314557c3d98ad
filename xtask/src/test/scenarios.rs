//! Scenarios: the modules of the one test target of qemu-tests. Says which there are and which images each boots, and makes
//! the command that runs one on a backend. When that happens is decided in tiers.rs.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use xtask::build::Executable;
use xtask::images;
use xtask::workspace::{TestTarget, Workspace};

use super::Tier;
use super::expected::Expected;
use super::libtest;
use super::modules::{self, Module};
use super::prose::Pages;

/// Name of the test target.
pub const TARGET: &str = "scenarios";
/// `qemu` or `process`.
const BACKEND: &str = "ORAMA_TEST_BACKEND";

#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    #[error("the workspace has no test target {TARGET}")]
    NoTarget,
    #[error("cannot read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot list the scenarios")]
    List(#[source] io::Error),
    #[error("scenario {0} has no test: is it a module of qemu-tests/tests/scenarios/main.rs?")]
    NoTest(String),
}

pub fn target(workspace: &Workspace) -> Result<TestTarget, ScenarioError> {
    workspace.separate_tests().into_iter().find(|target| target.name == TARGET).ok_or(ScenarioError::NoTarget)
}

/// The images of a row: those that the table gives it, or else those that its source names, such as `Image::Small`.
pub fn images(target: &TestTarget, tier: Tier, name: &str) -> Result<BTreeSet<String>, ScenarioError> {
    match Expected::of(tier, name).images {
        Some(images) => Ok(images),
        None => Ok(images_in(&source(target, name)?)),
    }
}

fn images_in(text: &str) -> BTreeSet<String> {
    let variant = |(at, mark): (usize, &str)| {
        let in_another_name = text[..at].ends_with(char::is_alphanumeric);
        let name = text[at + mark.len()..].split(|character: char| !character.is_alphanumeric()).next()?;
        // Neither a function nor a constant.
        let is_variant = name.starts_with(char::is_uppercase) && name.contains(char::is_lowercase);
        (is_variant && !in_another_name).then(|| name.to_owned())
    };
    text.match_indices("Image::").filter_map(variant).collect()
}

/// The pages that each module reads: itself, through the other modules that it uses, or through the harness.
pub fn pages(target: &TestTarget) -> BTreeMap<String, Pages> {
    let mut by_name = BTreeMap::<String, Vec<Module>>::new();
    for module in modules::of(&target.source) {
        let name = module.prefix.split("::").next().unwrap_or_default();
        by_name.entry(name.to_owned()).or_default().push(module);
    }
    let harness = modules::of(&target.folder.join("src/lib.rs"));
    let shared = Pages::named_in(harness.iter().chain(&by_name.remove("").unwrap_or_default()));
    let own = |(name, modules): (&String, &Vec<Module>)| (name.clone(), Pages::named_in(modules));
    let mut pages = BTreeMap::from_iter(by_name.iter().map(own));
    let mut grown = Vec::from_iter(pages.clone().into_iter().filter(|(_, read)| *read != Pages::default()));
    while let Some((used, read)) = grown.pop() {
        for (name, own) in &mut pages {
            let both = own.clone().and(&read);
            if both != *own && by_name[name].iter().any(|module| module.refers_to(&used)) {
                *own = both.clone();
                grown.push((name.clone(), both));
            }
        }
    }
    pages.into_iter().map(|(name, read)| (name, read.and(&shared))).collect()
}

/// The text of a module and of all its submodules.
fn source(target: &TestTarget, name: &str) -> Result<String, ScenarioError> {
    let folder = target.source.with_file_name(name);
    let file = folder.with_extension("rs");
    [file, folder].iter().filter(|path| path.exists()).map(|path| text_of(path)).collect()
}

fn text_of(path: &Path) -> Result<String, ScenarioError> {
    let failed = |source| ScenarioError::Read { path: path.to_owned(), source };
    if !path.is_dir() {
        return fs::read_to_string(path).map_err(failed);
    }
    fs::read_dir(path).map_err(failed)?.map(|entry| text_of(&entry.map_err(failed)?.path())).collect()
}

/// Every module that has a test.
#[cfg(test)]
pub fn all(target: &TestTarget) -> BTreeSet<String> {
    let files = fs::read_dir(target.source.parent().unwrap()).unwrap().map(|entry| entry.unwrap().path());
    let names = files.map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned());
    names.filter(|name| source(target, name).unwrap().contains("#[test]")).collect()
}

/// Runs the tests of one scenario, and no others, as root.
pub fn command(
    workspace: &Workspace,
    executable: &Executable,
    tier: Tier,
    name: &str,
    more: &[(&str, &OsStr)],
) -> Result<Command, ScenarioError> {
    let list = libtest::list(executable).map_err(ScenarioError::List)?;
    let tests = tests_of(&list, name);
    // Without a name libtest would run them all.
    if tests.is_empty() {
        return Err(ScenarioError::NoTest(name.to_owned()));
    }
    let folder = images::folder(workspace);
    let backend = if tier == Tier::Process { "process" } else { "qemu" };
    let variables = [(images::VARIABLE, folder.as_os_str()), (BACKEND, OsStr::new(backend))];
    let mut command = libtest::as_root(workspace, executable, &[&variables, more].concat());
    command.arg("--exact").args(tests);
    Ok(command)
}

/// Deletes the disks and other large files in a passed scenario's folder, which belongs to root. Logs stay.
pub fn delete_disks(folder: &Path) -> io::Result<()> {
    let mut find = xtask::host::as_root(OsStr::new("find"), &[]);
    find.arg(folder).args(["-xdev", "-type", "f", "-size", "+256k", "!", "-name", "*.log", "-delete"]);
    let status = find.status()?;
    status.success().then_some(()).ok_or_else(|| io::Error::other(format!("find ended with {status}")))
}

/// libtest's own filter matches anywhere in a name: `update::` would also select `rolling_update::`.
fn tests_of<'a>(list: &'a [String], scenario: &str) -> Vec<&'a str> {
    let tests = list.iter().map(String::as_str);
    tests.filter(|test| test.split_once("::").is_some_and(|(module, _)| module == scenario)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scenario_selects_its_own_tests_only() {
        let list =
            &["update::a", "update::inner::b", "rolling_update::c", "six::update::d", "update_unwell::e"]
                .map(String::from);
        assert_eq!(tests_of(list, "update"), ["update::a", "update::inner::b"]);
        assert_eq!(tests_of(list, "date"), [""; 0]);
    }

    #[test]
    fn a_scenario_reads_the_pages_of_the_modules_that_it_uses() {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("main.rs", "mod first;\nmod second;\nmod third;\nmod unrelated;"),
            ("first.rs", "use crate::{\n    other,\n    second,\n};"),
            ("second.rs", "fn f() { super::third::follow(); }"),
            ("third.rs", r#"const PAGE: &str = include_str!("../docs/third.md");"#),
            ("unrelated.rs", "use crate::other;\n// The third time."),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let (folder, source) = (folder.path().to_owned(), folder.path().join("main.rs"));
        let pages = pages(&TestTarget { package: String::new(), name: String::new(), folder, source });
        let readers = pages.iter().filter(|(_, read)| read.contain("docs/third.md"));
        assert_eq!(Vec::from_iter(readers.map(|(name, _)| name)), ["first", "second", "third"]);
    }

    #[test]
    fn only_variants_are_images() {
        let text = "f(Image::Small, Image::SignedNext); Image::ALL; Image::memory_mib; DiskImage::Raw";
        assert_eq!(Vec::from_iter(images_in(text)), ["SignedNext", "Small"]);
    }
}
