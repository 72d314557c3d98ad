//! Which pages of the manual a row reads. The row's source says so: it names each page in a string. A row thus cannot
//! read a page and forget to declare it, and a change to any other page leaves its pass valid.

use std::collections::BTreeSet;

use super::modules::Module;

const EXTENSION: &str = ".md";
/// With these, code walks the manual or computes a page's name.
const ANY_PAGE: [&str; 4] = ["docs\"", "docs/\"", "\"md\"", "}.md\""];

/// The endings of the pages' paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pages(BTreeSet<String>);

pub fn is_page(path: &str) -> bool {
    path.ends_with(EXTENSION)
}

impl Pages {
    pub fn all() -> Self {
        Self([EXTENSION.to_owned()].into())
    }

    pub fn named_in<'a>(modules: impl IntoIterator<Item = &'a Module>) -> Self {
        let mut endings = BTreeSet::new();
        for text in modules.into_iter().map(|module| &module.text) {
            if ANY_PAGE.iter().any(|mark| text.contains(mark)) {
                return Self::all();
            }
            for (at, _) in text.match_indices(".md\"") {
                let stem = text[..at].rsplit(['/', '"', ' ']).next().unwrap_or_default();
                endings.insert(format!("{stem}{EXTENSION}"));
            }
        }
        Self(endings)
    }

    pub fn and(mut self, other: &Self) -> Self {
        self.0.extend(other.0.iter().cloned());
        self
    }

    pub fn contain(&self, path: &str) -> bool {
        self.0.iter().any(|ending| path.ends_with(ending))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_read_if_a_string_names_it_or_may() {
        let reads = |text: &str| {
            let pages = Pages::named_in([&Module { prefix: String::new(), text: text.to_owned() }]);
            ["docs/operate/shrink.md", "README.md"].map(|path| pages.contain(path))
        };
        assert_eq!(reads("//! Follows docs/operate/shrink.md."), [false, false]);
        assert_eq!(reads(r#"include_str!("../../docs/operate/shrink.md")"#), [true, false]);
        assert_eq!(reads(r#"read(root.join("README.md"))"#), [false, true]);
        assert_eq!(reads(r#"read(format!("../{name}.md"))"#), [true, true]);
        assert_eq!(reads(r#"read_dir(root.join("docs"))"#), [true, true]);
    }
}
