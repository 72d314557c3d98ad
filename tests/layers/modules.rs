//! Which module of a crate may import which: the layers of the gateway, the CLI and the actors, and no cycle in the
//! image builder. Paths are read from the source text. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet};

use super::{code, sources};

type Path = Vec<String>;
/// Importer and imported module.
type Imports = BTreeSet<(Path, Path)>;

/// The top-level modules of each layer, separated by spaces, from the top. Every other module is a leaf, below them all.
type Layers = &'static [&'static str];

const GATEWAY_LAYERS: Layers = &["server", "wiring", "api", "controllers", "registry", "clients"];

/// The three in the middle are the folder `shared`; `cluster/cli/src/shared.rs` says what each is for.
const CLI_LAYERS: Layers = &[
    "commands",
    "volumes",
    "archive backup_client cluster_name container credentials instances previous_release recover replicas rotate task_runs",
    "ownership statement wallet",
    "connection consent environment fleet removed selection",
    "clients",
];

/// The modules beside the CLI's `main.rs`, apart from its three folders: the terminal, the operator's files, and tests.
const CLI_LEAVES: &str = "bounded failure local output prerequisites suggest text wait";

/// Actors and their clients lie above the data that they share.
const ACTOR_LAYERS: Layers = &[
    "registry stand_in",
    "boot",
    "enroll health held images membership scheduler serving trials update",
    "secrets settings statements unlock",
    "services",
    "service",
    "custody homes",
    "peers shares wg",
];

/// The product code of each module of the library in `folder`.
fn modules(folder: &str) -> BTreeMap<Path, String> {
    let module = |(path, text): (String, String)| {
        let name = path.strip_prefix(folder)?.strip_suffix(".rs")?;
        // Each module of a `shared` has its own place in the layers, so the folder is left out.
        let name = name.strip_prefix("shared/").unwrap_or(name);
        let is_module = !name.split('/').any(|part| part.ends_with("tests"))
            && !["lib", "main", "shared"].contains(&name);
        let product = text.split("#[cfg(test)]\nmod tests {").next()?;
        is_module.then(|| (name.split('/').map(str::to_owned).collect(), code(product)))
    };
    sources().into_iter().filter_map(module).collect()
}

/// Every path in the code, with `use` groups expanded: `a::{b, c::d}` gives `a::b` and `a::c::d`.
fn paths(code: &str) -> Vec<Path> {
    let spaced = code.replace("::", " § ");
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let spaced: String =
        spaced.chars().flat_map(|c| if is_word(c) { vec![c] } else { vec![' ', c, ' '] }).collect();
    let (mut found, mut groups, mut path, mut continues) = (vec![], Vec::<Path>::new(), Path::new(), false);
    for token in spaced.split_whitespace() {
        if token == "§" {
            continues = true;
            continue;
        }
        if token == "{" && continues {
            groups.push(std::mem::take(&mut path));
        } else if !continues {
            found.push(std::mem::take(&mut path));
        }
        if token == "}" {
            groups.pop();
        } else if token.starts_with(is_word) {
            if !continues {
                path = groups.last().cloned().unwrap_or_default();
            }
            path.push(token.to_owned());
        }
        continues = false;
    }
    found.push(path);
    found.retain(|path| path.len() > 1);
    found
}

/// The module in which `path`, written in `from`, is defined. Follows the names that a module imports for its children.
fn resolve(modules: &BTreeMap<Path, Vec<Path>>, from: &Path, path: &[String], hops: u8) -> Path {
    let mut at = from.clone();
    for segment in path {
        let child = [&at[..], std::slice::from_ref(segment)].concat();
        match segment.as_str() {
            "crate" => at.clear(),
            "super" => drop(at.pop()),
            "self" => {}
            "shared" if at.is_empty() => {}
            _ if modules.contains_key(&child) => at = child,
            _ if at == *from || hops == 0 => break,
            _ => {
                let named =
                    modules.get(&at).into_iter().flatten().filter(|path| path.last() == Some(segment));
                let mut targets = named.map(|path| resolve(modules, &at, path, hops - 1));
                return targets.find(|target| *target != at).unwrap_or_else(|| at.clone());
            }
        }
    }
    at
}

fn imports(modules: &BTreeMap<Path, String>) -> Imports {
    let used = |code: &str| {
        let starts = ["use ", "pub use ", "pub(crate) use "];
        let items =
            code.split(';').map(str::trim).filter(|item| starts.iter().any(|it| item.starts_with(it)));
        items.flat_map(paths).collect()
    };
    let uses = modules.iter().map(|(name, code)| (name.clone(), used(code))).collect();
    let mut imports = Imports::new();
    // The crate's root, if it is given, only leads to what it re-exports.
    for (name, code) in modules.iter().filter(|(name, _)| !name.is_empty()) {
        let targets = paths(code).into_iter().map(|path| resolve(&uses, name, &path, 3));
        imports.extend(targets.filter(|target| !target.is_empty()).map(|target| (name.clone(), target)));
    }
    imports
}

/// Imports between sibling modules, at any depth, that are part of a cycle. A module includes its children.
fn cycles(imports: &Imports) -> Vec<String> {
    let siblings = |(from, to): &(Path, Path)| {
        let fork = from.iter().zip(to).position(|(left, right)| left != right)?;
        Some((from[..=fork].join("::"), to[..=fork].join("::")))
    };
    let mut edges: BTreeSet<(String, String)> = imports.iter().filter_map(siblings).collect();
    loop {
        let before = edges.clone();
        edges.retain(|(from, to)| {
            before.iter().any(|it| it.0 == *to) && before.iter().any(|it| it.1 == *from)
        });
        if edges == before {
            return edges.iter().map(|(from, to)| format!("{from} -> {to}")).collect();
        }
    }
}

/// Fails if a module in `folder` imports one of a higher layer, or if imports form a cycle.
fn check_layers(folder: &str, layers: Layers) {
    let imports = imports(&modules(folder));
    for name in layers.iter().flat_map(|layer| layer.split(' ')) {
        let found = imports.iter().any(|(from, to)| (from[0] == name) != (to[0] == name));
        assert!(
            found,
            "{folder}{name} neither imports nor is imported: it is gone, or this test misreads the sources"
        );
    }
    let depth = |module: &Path| {
        layers.iter().position(|layer| layer.split(' ').any(|name| name == module[0])).unwrap_or(usize::MAX)
    };
    let upward = imports.iter().filter(|(from, to)| depth(from) > depth(to));
    let upward: Vec<_> =
        upward.map(|(from, to)| format!("{} -> {}", from.join("::"), to.join("::"))).collect();
    assert_eq!(upward, [""; 0], "these imports in {folder} point to a higher layer");
    assert_eq!(cycles(&imports), [""; 0], "these imports in {folder} form a cycle");
}

#[test]
fn the_gateways_imports_point_down_and_form_no_cycle() {
    check_layers("cluster/gateway/src/", GATEWAY_LAYERS);
}

#[test]
fn the_clis_imports_point_down_and_form_no_cycle() {
    check_layers("cluster/cli/src/", CLI_LAYERS);
}

#[test]
fn each_module_of_the_cli_is_in_the_folder_of_its_layer() {
    let sources = sources();
    let found = |folder: &str| {
        let names = sources.iter().filter_map(|(path, _)| path.strip_prefix(folder)?.strip_suffix(".rs"));
        BTreeSet::from_iter(names.filter(|name| !name.contains('/') && !name.ends_with("tests")))
    };
    let top = ["main", "commands", "shared", "clients"].into_iter().chain(CLI_LEAVES.split(' '));
    assert_eq!(found("cluster/cli/src/"), top.collect());
    let shared = CLI_LAYERS[1..CLI_LAYERS.len() - 1].iter().flat_map(|layer| layer.split(' '));
    assert_eq!(found("cluster/cli/src/shared/"), shared.collect());
}

#[test]
fn the_actors_imports_point_down_and_form_no_cycle() {
    check_layers("actors/src/", ACTOR_LAYERS);
}

#[test]
fn what_the_actors_share_is_imported_by_its_own_path() {
    let sources = sources();
    let shared =
        sources.iter().filter_map(|(path, _)| path.strip_prefix("actors/src/shared/")?.strip_suffix(".rs"));
    let shared = BTreeSet::from_iter(shared);
    assert!(shared.contains("facts"), "this test misreads the sources");
    for (file, text) in &sources {
        let root = if file.starts_with("actors/src/") { "crate" } else { "orama_actors" };
        if text.contains(root) {
            let short = paths(&code(text)).into_iter().find(|it| it[0] == root && shared.contains(&*it[1]));
            assert_eq!(short, None, "{file} must import this from {root}::shared");
        }
    }
}

#[test]
fn the_image_builders_imports_form_no_cycle() {
    let mut all = modules("crates/image/src/");
    all.insert(Path::new(), code(include_str!("../../crates/image/src/lib.rs")));
    let found = imports(&all);
    assert!(!found.is_empty(), "this test misreads the sources");
    assert_eq!(cycles(&found), [""; 0], "these imports in crates/image form a cycle");
}

#[test]
fn each_top_level_module_of_the_actors_is_an_actor_in_the_registry() {
    const OTHERS: [&str; 9] =
        ["held", "homes", "images", "lib", "registry", "scheduler", "serving", "shared", "stand_in"];
    let sources = BTreeMap::from_iter(sources());
    let registry = &sources["actors/src/registry.rs"];
    for (path, text) in &sources {
        let name = path.strip_prefix("actors/src/").and_then(|name| name.strip_suffix(".rs"));
        let Some(name) = name.filter(|name| !name.contains('/') && !OTHERS.contains(name)) else { continue };
        assert!(text.contains(" Actor for "), "{path} has no actor: move it into actors/src/shared");
        // There is one service actor per service, and the services actor holds their links.
        assert!(name == "service" || registry.contains(&format!("pub {name}: Link<")), "{name} has no link");
    }
}

#[test]
fn a_cycle_is_found_however_it_is_written() {
    let check = |back: &str| {
        let files = [
            ("", "pub use b::B;"),
            ("a", "pub use x::X;"),
            ("a/x", "use super::y::Y;"),
            ("a/y", back),
            ("b", "use crate::a;"),
        ];
        let module = |(name, code): (&str, &str)| {
            (name.split_terminator('/').map(str::to_owned).collect(), code.to_owned())
        };
        cycles(&imports(&files.map(module).into()))
    };
    assert_eq!(check("use std::{fmt, io::Read}; use super::Parent;"), [""; 0]);
    for back in ["use super::x::X;", "use super::{Parent, X};", "fn f() { crate::a::x::g() }"] {
        assert_eq!(check(back), ["a::x -> a::y", "a::y -> a::x"], "{back}");
    }
    assert_eq!(check("use crate::{a::{self}, b::B};"), ["a -> b", "b -> a"]);
    assert_eq!(check("use crate::shared::b::B;"), ["a -> b", "b -> a"]);
    assert_eq!(check("use crate::B;"), ["a -> b", "b -> a"]);
}
