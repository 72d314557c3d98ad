//! The examples of the manual: those of today's pages, and those of release 0.6, which must keep working. The latter
//! are frozen in tests/compatibility, whose README describes their form.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::releases::Release;

const FROZEN: Release = Release("2cf464ec");

const ADDRESS: &str = "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf";
/// As `orama owner key` prints it.
const OWNER_KEY: &str = "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf:0479be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798\
                         483ada7726a3c4655da4fbfc0e1108a8fd17b448a68554199c47d08ffb10d4b8";

/// What a reader types for a placeholder. One that is not listed, such as `FILE`, is a valid value as it stands.
const PLACEHOLDERS: &[(&str, &str)] = &[
    ("0x…", ADDRESS),
    ("ADDRESS", ADDRESS),
    ("CODE", "7K2M-9QXD-4TBW-H3ZC"),
    ("IP", "203.0.113.7"),
    ("KEY", OWNER_KEY),
    ("N", "1"),
    ("NAME", "shop"),
    ("NODE", "node-10.0.0.4"),
    ("NUMBER", "1"),
    ("REVISION", "1"),
    ("SERVICE", "shop"),
    ("SHELL", "bash"),
    ("VERSION", "1.1.0"),
    ("YOUR-ADDRESS", ADDRESS),
];

/// Placeholders of several words.
const PHRASES: [(&str, &str); 2] = [
    ("$(for n in 1 2 3; do hcloud server ip orama-$n; done)", "203.0.113.7 203.0.113.8 203.0.113.9"),
    ("inspect …", "inspect disks"),
];

pub struct Page {
    pub path: PathBuf,
    pub text: String,
}

/// A code span, or a command in a fenced block together with the lines that continue it.
pub struct Code {
    pub text: String,
    /// A sentence may name a command without its required arguments. A block may not.
    pub is_inline: bool,
}

/// One call of a program, with values for its placeholders.
#[derive(Debug)]
pub struct CommandLine {
    pub page: PathBuf,
    /// What follows the program's name.
    pub arguments: Vec<String>,
    pub is_inline: bool,
}

/// Today's pages, and the Markdown files at the top of the repository.
pub fn today() -> Vec<Page> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let files = entries(&root).into_iter().chain(files_under(&root.join("docs")));
    files.filter(|path| path.extension() == Some("md".as_ref())).map(Page::read).collect()
}

/// The examples of each page of release 0.6.
pub fn frozen() -> Vec<Page> {
    files_under(&FROZEN.path("manual")).into_iter().map(Page::read).collect()
}

/// The examples of one page of release 0.6, such as `operate/ci`.
pub fn frozen_page(name: &str) -> Page {
    Page::read(FROZEN.path(&format!("manual/{name}.txt")))
}

/// The text outside code fences, and the fenced blocks, each beginning with its language.
pub fn prose_and_blocks(page: &str) -> (String, Vec<&str>) {
    let parts = || page.split("```");
    (parts().step_by(2).collect(), parts().skip(1).step_by(2).collect())
}

/// The cells of each table row, without their backticks.
pub fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let rows = text.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |"));
    rows.map(|row| row.split(" | ").map(|cell| cell.trim_matches('`')).collect())
}

/// Asserts that the program takes the flags and values of each command line that either manual shows for it, and that
/// release 0.6 shows `count` of them. `--help` keeps the program from acting, and from noticing a missing argument;
/// [`crate::command_line`] notices an argument that has become required.
pub fn assert_command_lines_are_accepted(name: &str, program: &str, count: usize) {
    let shown = |pages: Vec<Page>| Vec::from_iter(pages.iter().flat_map(|page| page.command_lines(name)));
    let frozen_lines = shown(frozen());
    assert_eq!(frozen_lines.len(), count);
    for line in frozen_lines.into_iter().chain(shown(today())) {
        let output = Command::new(program).args(&line.arguments).arg("--help").env_clear().output().unwrap();
        assert!(output.status.success(), "{line:?}: {output:?}");
    }
}

impl Page {
    fn read(path: PathBuf) -> Self {
        let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        Self { path, text }
    }

    pub fn code(&self) -> Vec<Code> {
        let joined = self.text.replace("\\\n", " ");
        let (prose, blocks) = prose_and_blocks(&joined);
        let spans = prose.split('`').skip(1).step_by(2).map(|text| Code::new(text, true));
        let lines = blocks.into_iter().flat_map(typed_lines).map(|text| Code::new(text, false));
        spans.chain(lines).collect()
    }

    /// Every call of the program with arguments, also after `sudo`, by its path, or in a pipeline.
    pub fn command_lines(&self, program: &str) -> Vec<CommandLine> {
        let mut found = Vec::new();
        for Code { text, is_inline } in self.code() {
            for command in text.split(" | ").flat_map(|part| part.split(" && ")) {
                let command = command.trim_start_matches("sudo ");
                if let Some((first, rest)) = command.split_once(' ')
                    && (first == program || first.trim_matches('"').ends_with(&format!("/bin/{program}")))
                {
                    found.push(CommandLine {
                        page: self.path.clone(),
                        arguments: arguments(rest),
                        is_inline,
                    });
                }
            }
        }
        found
    }
}

impl Code {
    fn new(text: &str, is_inline: bool) -> Self {
        Self { text: Vec::from_iter(text.split_whitespace()).join(" "), is_inline }
    }
}

/// The lines of a block that the reader types: all of a script, and elsewhere those after a prompt.
fn typed_lines(block: &str) -> Vec<&str> {
    let (language, body) = block.split_once('\n').expect("a fence ends its line");
    let is_script = ["", "sh"].contains(&language);
    let lines = body.lines().map(str::trim);
    lines.filter_map(|line| line.strip_prefix("$ ").or(is_script.then_some(line))).collect()
}

/// The words up to a comment or a redirection. Optional ones, which stand in brackets, are included.
fn arguments(shown: &str) -> Vec<String> {
    let mut text = shown.replace(['[', ']'], "");
    for (phrase, value) in PHRASES {
        text = text.replace(phrase, value);
    }
    let words = shlex::split(&text).unwrap_or_else(|| panic!("a quote is not closed in `{shown}`"));
    let typed = |word: String| match PLACEHOLDERS.iter().find(|(placeholder, _)| *placeholder == word) {
        Some((_, value)) => (*value).to_owned(),
        None => word,
    };
    words
        .into_iter()
        .take_while(|word| !["<", ">", ">>", "…", "..."].contains(&word.as_str()))
        .map(typed)
        .collect()
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn files_under(folder: &Path) -> Vec<PathBuf> {
    let expand = |path: PathBuf| if path.is_dir() { files_under(&path) } else { vec![path] };
    entries(folder).into_iter().flat_map(expand).collect()
}
