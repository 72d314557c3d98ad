//! Finds the source files of a program and the names of its tests without compiling it. It relies on rustfmt's layout,
//! and every run of the whole unit tier checks its names against the compiled programs.

use std::fs;
use std::path::Path;

/// One source file.
pub struct Module {
    /// What precedes the names of its items, such as `update::tests::`. It is empty for the program's first file.
    pub prefix: String,
    pub text: String,
}

/// The modules of the program whose first file is `root`, whatever their `cfg`. A missing file is left to the compiler.
pub fn of(root: &Path) -> Vec<Module> {
    let mut found = Vec::new();
    collect(root, &root.with_file_name(""), String::new(), &mut found);
    found
}

/// `folder` has the submodules of `file`.
fn collect(file: &Path, folder: &Path, prefix: String, found: &mut Vec<Module>) {
    let Ok(text) = fs::read_to_string(file) else { return };
    let mut path = None;
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("#[path = \"") {
            path = rest.split('"').next();
        } else if let Some((name, _)) = declared(line).and_then(|rest| rest.split_once(';')) {
            let prefix = format!("{prefix}{name}::");
            if let Some(path) = path.take() {
                let child = file.with_file_name(path);
                collect(&child, &child.with_file_name(""), prefix, found);
            } else {
                let own = folder.join(name);
                let child = Some(own.with_extension("rs")).filter(|child| child.is_file());
                collect(&child.unwrap_or_else(|| own.join("mod.rs")), &own, prefix, found);
            }
        }
    }
    found.push(Module { prefix, text });
}

/// What follows `mod` in a line that declares a module.
fn declared(line: &str) -> Option<&str> {
    let line = if line.starts_with("pub") { line.split_once(' ')?.1 } else { line };
    line.strip_prefix("mod ")
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

impl Module {
    /// The full names of its tests. If a macro names them, every word of the file counts as one.
    pub fn tests(&self) -> Vec<String> {
        let (mut names, mut is_test) = (Vec::new(), false);
        let mut inline: Vec<(usize, &str)> = Vec::new();
        for indented in self.text.lines() {
            let line = indented.trim_ascii_start();
            let depth = indented.len() - line.len();
            if line.ends_with("test]") {
                is_test = true;
            } else if let Some(name) = declared(line).and_then(|rest| rest.strip_suffix(" {")) {
                inline.retain(|(outer, _)| *outer < depth);
                inline.push((depth, name));
            } else if is_test && let Some(rest) = line.trim_start_matches("async ").strip_prefix("fn ") {
                is_test = false;
                let around = inline.iter().filter(|(outer, _)| *outer < depth);
                let prefix = around.fold(self.prefix.clone(), |prefix, (_, name)| prefix + name + "::");
                let (text, count) = if rest.starts_with('$') { (&*self.text, usize::MAX) } else { (rest, 1) };
                let words = text.split(|character| !is_in_name(character)).take(count);
                names.extend(words.map(|word| format!("{prefix}{word}")));
            }
        }
        names
    }

    /// Whether a path that starts at `crate` or `super` may lead into the module with this name.
    pub fn refers_to(&self, name: &str) -> bool {
        let starts = ["crate::", "super::"].into_iter().flat_map(|start| self.text.split(start).skip(1));
        let mut paths = starts.filter_map(|rest| rest.split([';', '(']).next());
        paths.any(|path| path.split(|character| !is_in_name(character)).any(|word| word == name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_found_through_every_form_of_module() {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("lib.rs", "mod a;\npub(crate) mod b; // why\nmod missing;\nfn not_a_test() {}"),
            ("a.rs", "pub mod c;\n#[path = \"a_tests.rs\"]\n#[cfg(test)]\nmod tests;"),
            ("a_tests.rs", "mod beside;\n#[actix::test]\n#[ignore]\nasync fn one() {}"),
            ("beside.rs", "#[test]\nfn two() {}"),
            ("a/c.rs", "mod tests {\n    #[test]\n    fn three() {}\n}\n#[test]\nfn four() {}"),
            ("b/mod.rs", "#[test]\nfn $name() {}\ncases! { five }"),
        ] {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let names = Vec::from_iter(of(&folder.path().join("lib.rs")).iter().flat_map(Module::tests));
        assert_eq!(
            names[..4],
            ["a::c::tests::three", "a::c::four", "a::tests::beside::two", "a::tests::one"]
        );
        assert!(names.contains(&"b::five".to_owned()) && !names.contains(&"not_a_test".to_owned()));
    }
}
