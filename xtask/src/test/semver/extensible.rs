//! Refuses a new public type that no later release could extend: an enum, a variant with named fields, or a struct
//! without a private field, unless it is `#[non_exhaustive]`.
//!
//! It reads the sources as rustfmt lays them out, so it needs no compiler and no history, and its unit test checks every
//! change. It does not expand macros, and takes a name in any `pub use` of a library for public.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use crate::audit::cannot;

/// The closed types that were released before this rule, after the folder of their package. The list never grows. A name
/// stands once for each type that has it, and without its module, so that a type can move.
const RELEASED: &str = include_str!("closed.txt");

/// One source file of a library.
#[derive(Default)]
struct Source {
    /// Its public types that cannot be extended, as `Type` or `Enum::Variant`.
    closed: Vec<String>,
    /// The types and modules that it re-exports.
    reexported: Vec<String>,
    children: Vec<Child>,
}

/// A module in another file.
struct Child {
    name: String,
    is_public: bool,
    /// The value of its `#[path]`.
    path: Option<String>,
}

/// Checks the libraries of the workspace in `root`, except those of the `excluded` packages.
pub fn check(root: &Path, excluded: &[&str]) -> Result<(), String> {
    let mut refused = Vec::new();
    for folder in libraries(root, excluded)? {
        let released = RELEASED.lines().filter_map(|line| line.strip_prefix(&format!("{folder} ")));
        refused.extend(new_types(
            &root.join(&folder),
            &Vec::from_iter(released.flat_map(str::split_whitespace)),
        )?);
    }
    if refused.is_empty() {
        return Ok(());
    }
    let next = "mark each #[non_exhaustive], or make it pub(crate)";
    Err(format!("cannot extend these new public types after a release; {next}:\n{}", refused.join("\n")))
}

/// The folders of the packages that have a library.
fn libraries(root: &Path, excluded: &[&str]) -> Result<Vec<String>, String> {
    let manifest = |folder: &str| -> Result<toml::Value, String> {
        let path = root.join(folder).join("Cargo.toml");
        let text = fs::read_to_string(&path).map_err(cannot("read", &path))?;
        toml::from_str(&text).map_err(std::io::Error::other).map_err(cannot("read", &path))
    };
    let (workspace, mut found) = (manifest(".")?, Vec::new());
    let members = workspace["workspace"]["members"].as_array().into_iter().flatten();
    for folder in members.filter_map(toml::Value::as_str) {
        let is_excluded =
            manifest(folder)?["package"]["name"].as_str().is_some_and(|it| excluded.contains(&it));
        found.extend(
            (!is_excluded && root.join(folder).join("src/lib.rs").exists()).then(|| folder.to_owned()),
        );
    }
    Ok(found)
}

/// A line for each name that more closed types have than were released.
fn new_types(package: &Path, released: &[&str]) -> Result<Vec<String>, String> {
    let mut types = closed_types(package)?;
    types.retain(|name, files| files.len() > released.iter().filter(|it| *it == name).count());
    let line = |(name, files): (String, Vec<PathBuf>)| {
        format!("{name} in {}", Vec::from_iter(files.iter().map(|it| it.display().to_string())).join(" or "))
    };
    Ok(types.into_iter().map(line).collect())
}

/// The closed types that another crate can name, with the files that define them.
fn closed_types(package: &Path) -> Result<BTreeMap<String, Vec<PathBuf>>, String> {
    // Each file comes with the folder of its children, and the modules that lead to it.
    let mut unread = vec![(package.join("src/lib.rs"), package.join("src"), Vec::new())];
    let (mut files, mut reexported) = (Vec::new(), BTreeSet::new());
    while let Some((file, folder, modules)) = unread.pop() {
        let source = Source::parse(&fs::read_to_string(&file).map_err(cannot("read", &file))?);
        for Child { name, is_public, path } in source.children {
            let own = folder.join(&name);
            let (child, folder) = match path.map(|path| file.with_file_name(path)) {
                Some(child) => (child.clone(), child.with_file_name("")),
                None if own.join("mod.rs").exists() => (own.join("mod.rs"), own),
                None => (own.with_extension("rs"), own),
            };
            unread.push((child, folder, [&modules[..], &[(name, is_public)]].concat()));
        }
        reexported.extend(source.reexported);
        files.push((file, modules, source.closed));
    }
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for (file, modules, closed) in files {
        let enter =
            |is_open, (name, is_public): &(String, bool)| is_open && *is_public || reexported.contains(name);
        let is_open = modules.iter().fold(true, enter);
        for name in closed {
            if is_open || reexported.contains(identifier(&name)) {
                found.entry(name).or_default().push(file.clone());
            }
        }
    }
    Ok(found)
}

impl Source {
    fn parse(text: &str) -> Self {
        let mut source = Self::default();
        source.add(&Vec::from_iter(text.lines()));
        source
    }

    fn add(&mut self, lines: &[&str]) {
        for item in items(lines) {
            let (is_public, head) = (item.head.starts_with("pub "), without_visibility(item.head));
            let (keyword, rest) = head.split_once(' ').unwrap_or_default();
            let (name, is_closed) = (identifier(rest), !item.has("#[non_exhaustive]"));
            match keyword {
                _ if item.has("#[cfg(test)]") || item.has("#[cfg(all(test,") => {}
                "mod" if item.body.is_empty() && !head.contains('{') => {
                    let path = item
                        .attributes
                        .iter()
                        .find_map(|it| it.strip_prefix("#[path = \"")?.strip_suffix("\"]"));
                    self.children.push(Child { name: name.into(), is_public, path: path.map(String::from) });
                }
                "use" if is_public => self.reexported.extend(last_segments(&item.text())),
                "struct" if is_public => {
                    self.closed.extend((is_closed && !has_private_field(&item)).then(|| name.to_owned()));
                }
                "enum" if is_public => {
                    self.closed.extend(is_closed.then(|| name.to_owned()));
                    let mut variants = items(item.body);
                    variants.retain(|it| it.head.contains(" {") && !it.has("#[non_exhaustive]"));
                    self.closed.extend(variants.iter().map(|it| format!("{name}::{}", identifier(it.head))));
                }
                // The call of a macro may contain types as they are written.
                _ if keyword == "mod" && is_public || keyword.ends_with('!') && keyword != "macro_rules!" => {
                    self.add(item.body);
                }
                _ => {}
            }
        }
    }
}

/// A declaration, a field or a variant.
struct Item<'a> {
    /// The first line of each.
    attributes: Vec<&'a str>,
    head: &'a str,
    /// The lines between the head and the line that closes it.
    body: &'a [&'a str],
}

impl Item<'_> {
    fn has(&self, attribute: &str) -> bool {
        self.attributes.iter().any(|line| line.starts_with(attribute))
    }

    fn text(&self) -> String {
        self.head.to_owned() + &self.body.join(" ")
    }
}

/// Splits the lines into the items that are indented as the first one is.
fn items<'a>(lines: &'a [&'a str]) -> Vec<Item<'a>> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let outer = lines.iter().find(|line| !line.is_empty()).map_or(0, |line| depth(line));
    let continues =
        |text: &str| text.is_empty() || text == "where" || text.starts_with(['}', ')', ']', '>', '{']);
    let is_start = |line: &str| depth(line) == outer && !continues(line.trim_start());
    let (mut found, mut attributes) = (Vec::new(), Vec::new());
    for chunk in lines.chunk_by(|_, next| !is_start(next)) {
        let head = chunk[0].trim_start();
        if head.starts_with("#[") {
            attributes.push(head);
        } else if !head.starts_with("//") {
            let inner = chunk.iter().rposition(|line| depth(line) > outer).unwrap_or_default();
            // After a `where` clause, the brace has a line of its own.
            let brace = chunk[..inner].iter().position(|line| depth(line) == outer && line.trim() == "{");
            let body = &chunk[brace.unwrap_or_default() + 1..=inner];
            found.push(Item { attributes: std::mem::take(&mut attributes), head, body });
        }
    }
    found
}

fn has_private_field(item: &Item<'_>) -> bool {
    if !item.body.is_empty() {
        return items(item.body).iter().any(|field| !field.head.starts_with("pub "));
    }
    let Some((_, tuple)) = item.head.split_once('(') else { return false };
    // Commas inside brackets belong to a field's type or attribute.
    let (mut depth, mut outermost) = (0, String::new());
    for letter in tuple.replace("->", "").chars() {
        depth += i32::from("(<[".contains(letter)) - i32::from(")>]".contains(letter));
        outermost.extend((depth == 0 && !"#]".contains(letter)).then_some(letter));
    }
    outermost.split(',').any(|field| !field.trim_start().starts_with("pub "))
}

/// The names that a `use` imports, before any renaming. A glob counts as its module.
fn last_segments(text: &str) -> Vec<String> {
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    let text = text.replace("::*", "").replace("::{self", ",").replace("::{ self", ",");
    let paths = text.split([',', ';', '}']).filter_map(|path| path.split(" as ").next());
    let names = paths.filter_map(|path| path.rsplit([':', '{', ' ']).next());
    names.filter(|name| !name.is_empty()).map(String::from).collect()
}

fn without_visibility(head: &str) -> &str {
    match head.strip_prefix("pub(") {
        Some(rest) => rest.split_once(") ").unwrap_or_default().1,
        None => head.strip_prefix("pub ").unwrap_or(head),
    }
}

/// The name with which the text begins.
fn identifier(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default()
}

#[cfg(test)]
mod tests;
