//! Every command that a message or help text suggests must be a valid command line.

use std::fs;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use orama_protocol::errors::ErrorCode;

use super::*;

#[test]
fn hints_get_the_flags_of_this_cluster_once() {
    for (text, expected) in [
        (
            "`orama backup list`, `orama config get`",
            "`orama --env a backup list`, `orama --env a config get`",
        ),
        ("see `orama status`", "see `orama --env a status`"),
        (
            "`orama release finalize`, `orama release sign`",
            "`orama --env a release finalize`, `orama release sign`",
        ),
        (
            "yes: orama node approve n / no: orama node revoke n",
            "yes: orama --env a node approve n / no: orama --env a node revoke n",
        ),
        (
            "`orama node status n --env b`, `orama alarms ack`",
            "`orama node status n --env b`, `orama --env a alarms ack`",
        ),
    ] {
        assert_eq!(with_prefix(text, "orama --env a"), expected);
        assert_eq!(with_prefix(expected, "orama --env a"), expected);
    }
    for text in ["`orama policy check x`", "/etc/orama node files", "`orama login --gateway URL`", "orama "] {
        assert_eq!(with_prefix(text, "orama --env a"), text);
    }
}

/// A command found in a source file.
struct Suggestion {
    words: Vec<String>,
    /// The text names a command ("the file that `orama x` wrote") and does not ask the reader to run it.
    is_mention: bool,
}

fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            sources(&path, found);
        } else if name.ends_with(".rs") && !name.ends_with("tests.rs") && !name.ends_with("reference.rs") {
            found.push(path);
        }
    }
}

/// The source without its tests and comments, and with continued strings joined. The CLI's doc comments are help.
fn product_code(path: &Path) -> String {
    let (source, is_cli) =
        (fs::read_to_string(path).unwrap(), path.to_str().unwrap().contains("cluster/cli/src"));
    let source = source.split("mod tests {").next().unwrap();
    let lines = source
        .lines()
        .map(str::trim_start)
        .filter(|line| !line.starts_with("//") || is_cli && line.starts_with("///"));
    lines.collect::<Vec<_>>().join("\n").replace("\\\n", "")
}

/// Commands in backticks, and those that follow a colon or start a line.
fn in_prose(code: &str, subcommands: &[String]) -> Vec<Suggestion> {
    let mut found = Vec::new();
    for (at, _) in code.match_indices("orama ") {
        let (before, line) = (&code[..at], code[..at].rsplit('\n').next().unwrap());
        let is_quoted = before.ends_with('`');
        if !(is_quoted || before.ends_with(": ") || before.ends_with("\\n  ") || line.is_empty()) {
            continue;
        }
        let ends = ["`", "\"", "\n", "\\n", "  ", ", ", "; ", " / ", " >", " 2>", " | ", " && ", ")"];
        let command = ends.iter().fold(&code[at..], |text, end| text.split(end).next().unwrap());
        let words: Vec<String> = command.split_whitespace().map(String::from).collect();
        if words.get(1).is_none_or(|word| !is_quoted && !subcommands.contains(word))
            || command.contains('…')
            || command.contains("...")
        {
            continue;
        }
        let introduces_name =
            ["that `", "where `", "from `", "by `", "of `"].iter().any(|word| before.ends_with(word));
        found.push(Suggestion { words, is_mention: line.starts_with("///") || introduces_name });
    }
    found
}

/// Calls of `suggest::command` with a literal list; an expression in it stands for one value.
fn in_calls(code: &str) -> Vec<Suggestion> {
    let lists = code.split("suggest::command(&[").skip(1).map(|rest| rest.split("])").next().unwrap());
    let word = |item: &str| {
        item.strip_prefix('"').map_or("VALUE", |literal| literal.trim_end_matches('"')).to_owned()
    };
    let suggestion = |list: &str| {
        let items = list.split(',').map(str::trim).filter(|item| !item.is_empty());
        Suggestion {
            words: ["orama".to_owned()].into_iter().chain(items.map(word)).collect(),
            is_mention: false,
        }
    };
    lists.filter(|list| list.trim_start().starts_with('"')).map(suggestion).collect()
}

const HOLDER: &str = "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf:0479be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798\
                      483ada7726a3c4655da4fbfc0e1108a8fd17b448a68554199c47d08ffb10d4b8";

/// Parses the words, trying each kind of value for each placeholder.
fn parse(cli: &mut clap::Command, words: &[String]) -> Result<(), clap::Error> {
    const VALUES: [&str; 7] =
        ["10.0.0.4", "rqlite", "5m", "8", "read", "0x7E5F4552091A69125d5DfCb7b8C2659029395Bdf", HOLDER];
    let is_placeholder =
        |word: &String| word.contains(['{', '<']) || word.chars().all(|c| c.is_ascii_uppercase());
    let Some(at) = words.iter().position(is_placeholder) else {
        return match cli.try_get_matches_from_mut(words) {
            Err(error) if error.kind() != ErrorKind::DisplayHelp => Err(error),
            _ => Ok(()),
        };
    };
    let mut words = words.to_vec();
    for value in VALUES {
        words[at] = value.to_owned();
        match parse(cli, &words) {
            Err(error) if matches!(error.kind(), ErrorKind::ValueValidation | ErrorKind::InvalidValue) => {}
            parsed => return parsed,
        }
    }
    parse(cli, &words)
}

#[test]
fn every_suggested_command_parses() {
    let (root, mut files) = (Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap(), Vec::new());
    for folder in ["cluster/cli/src", "cluster/gateway/src", "crates/protocol/src"] {
        sources(&root.join(folder), &mut files);
    }
    let mut cli = crate::command();
    let subcommands: Vec<String> = cli.get_subcommands().map(|command| command.get_name().into()).collect();
    let incomplete = [
        ErrorKind::MissingRequiredArgument,
        ErrorKind::MissingSubcommand,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
    ];
    let (mut checked, mut wrong) = (0, Vec::new());
    for file in &files {
        let code = product_code(file);
        for Suggestion { words, is_mention } in
            in_prose(&code, &subcommands).into_iter().chain(in_calls(&code))
        {
            // The subcommand itself is a variable.
            if words.iter().take(3).skip(1).any(|word| word == "{command}" || word == "VALUE") {
                continue;
            }
            checked += 1;
            if let Err(error) = parse(&mut cli, &words)
                && !(is_mention && incomplete.contains(&error.kind()))
            {
                wrong.push(format!(
                    "{}: `{}`: {}",
                    file.strip_prefix(root).unwrap().display(),
                    words.join(" "),
                    error.kind()
                ));
            }
        }
    }
    assert!(checked > 80, "only {checked} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    for name in CLUSTER_COMMANDS {
        assert!(
            name.split(' ').try_fold(&cli, |parent, word| parent.find_subcommand(word)).is_some(),
            "{name}"
        );
    }
}

#[test]
fn the_next_step_of_every_error_code_names_only_valid_commands_and_pages() {
    let (mut cli, root) = (crate::command(), Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    let (mut commands, mut pages) = (0, 0);
    for code in ErrorCode::ALL {
        for command in code.next_step().split('`').skip(1).step_by(2) {
            let words = Vec::from_iter(command.split(' ').map(String::from));
            assert_eq!(words[0], "orama", "{code:?}");
            parse(&mut cli, &words).unwrap_or_else(|error| panic!("{code:?}: `{command}`: {error}"));
            commands += 1;
        }
        for page in code.next_step().split(' ').filter(|word| word.starts_with("docs/")) {
            assert!(root.join(page).is_file(), "{code:?}: {page}");
            pages += 1;
        }
    }
    assert!(commands > 20 && pages > 5, "only {commands} commands and {pages} pages were found");
}
