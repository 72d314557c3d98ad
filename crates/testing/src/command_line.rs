//! A program's command line as its `--help` describes it, compared with a snapshot: it may grow, and never shrink.
//!
//! A snapshot has a line for each command: its words, a colon, and its features. These are `--flag` and `-f`,
//! `--flag=` if it takes a value, `--flag=choice`, `argument-N`, `$VARIABLE`, `exit-N`, and `requires:FEATURE`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::releases;

pub(crate) type Commands = BTreeMap<String, BTreeSet<String>>;

const REQUIRES: &str = "requires:";

/// Asserts that every command line of each release's snapshot `expected/NAME.txt` is still accepted.
pub fn assert_nothing_disappeared(name: &str, program: &str) {
    let mut today = Commands::new();
    describe(program, &[], &mut today);
    let line = |(command, features): (&String, &BTreeSet<String>)| {
        features.iter().fold(format!("{command}:"), |line, feature| line + " " + feature)
    };
    for release in releases::ALL {
        let snapshot = release.expected(name, &today.iter().map(line).collect::<Vec<_>>());
        let broken = breaks(&parse(&snapshot), &today);
        assert!(broken.is_empty(), "{name} breaks scripts for {}:\n{}", release.0, broken.join("\n"));
    }
}

/// The exit code of a run that fails before it does anything.
pub fn exit_code(program: &str, arguments: &[&str]) -> Option<i32> {
    Command::new(program).args(arguments).env_clear().output().unwrap().status.code()
}

fn parse(snapshot: &str) -> Commands {
    let lines = snapshot.lines().map(|line| line.split_once(':').unwrap());
    lines
        .map(|(command, rest)| (command.into(), rest.split_whitespace().map(String::from).collect()))
        .collect()
}

pub(crate) fn breaks(before: &Commands, today: &Commands) -> Vec<String> {
    let mut broken = Vec::new();
    for (command, features) in before {
        let Some(now) = today.get(command) else {
            broken.push(format!("`{command}` is gone"));
            continue;
        };
        let gone = features.difference(now).filter(|feature| !feature.starts_with(REQUIRES));
        broken.extend(gone.map(|feature| format!("`{command}` lost {feature}")));
        let required = now.difference(features).filter_map(|feature| feature.strip_prefix(REQUIRES));
        broken.extend(required.map(|feature| format!("`{command}` now requires {feature}")));
    }
    broken
}

fn describe(program: &str, words: &[&str], commands: &mut Commands) {
    let output = Command::new(program).args(words).arg("--help").env_clear().output().unwrap();
    assert!(output.status.success(), "{words:?} --help: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    commands.insert([&["."], words].concat().join(" "), features(&help));
    // A help text may group its commands under several headings.
    let groups = help.split("\n\n").filter(|group| group.starts_with("Commands"));
    for line in groups.flat_map(|group| group.lines().skip(1)).filter(|line| !line.starts_with("   ")) {
        let name = line.split_whitespace().next().unwrap();
        // `orama dev` runs another program, which has its own snapshot.
        if name == "dev" {
            commands.insert(". dev".into(), BTreeSet::new());
        } else if name != "help" {
            for name in [name].into_iter().chain(list(line, "[alias")) {
                describe(program, &[words, &[name]].concat(), commands);
            }
        }
    }
}

pub(crate) fn features(help: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let (mut subject, mut arguments) = (String::new(), 0);
    for line in help.lines() {
        let text = line.trim_start();
        let head = text.split("  ").next().unwrap_or_default();
        let is_entry = (1..=6).contains(&(line.len() - text.len()));
        if let Some(usage) = line.strip_prefix("Usage: ") {
            found.extend(required(usage));
        } else if is_entry && text.starts_with('-') && !text.starts_with("- ") {
            let value = if head.contains('<') { "=" } else { "" };
            let is_optional = head.split('<').next().is_some_and(|before| before.contains('['));
            for flag in head.split([' ', ',', '[']).filter(|word| word.starts_with('-')) {
                subject = format!("{flag}{value}");
                found.insert(subject.clone());
                found.extend(is_optional.then(|| flag.to_owned()));
            }
        } else if is_entry && text.starts_with(['<', '[']) {
            arguments += 1;
            found.insert(format!("argument-{arguments}"));
            subject = format!("argument-{arguments}=");
        } else if let Some((choice, _)) = text.strip_prefix("- ").and_then(|rest| rest.split_once(':')) {
            found.insert(format!("{subject}{choice}"));
        }
        found.extend(list(line, "[possible values").map(|choice| format!("{subject}{choice}")));
        found.extend(list(line, "[alias").filter(|alias| alias.starts_with('-')).map(String::from));
    }
    let words = |text| str::split(text, |letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let variables = words(help).filter(|word| word.starts_with("ORAMA_") || *word == "RUST_LOG");
    found.extend(variables.map(|name| format!("${name}")));
    let exits = help.split_once("Exit codes:").map_or("", |(_, rest)| rest);
    let codes = words(exits).filter(|word| word.parse::<u8>().is_ok());
    found.extend(codes.map(|code| format!("exit-{code}")));
    found
}

/// What a usage line shows outside brackets. A required choice, `<A|--b <B>>`, counts as one feature.
fn required(usage: &str) -> Vec<String> {
    let (mut found, mut depth, mut arguments, mut is_value) = (Vec::new(), 0, 0, false);
    for word in usage.split(' ') {
        if depth == 0 && word.starts_with('-') && word != "--" {
            found.push(format!("{REQUIRES}{word}"));
        } else if depth == 0 && word.starts_with('<') && !is_value {
            arguments += 1;
            found.push(format!("{REQUIRES}argument-{arguments}"));
        }
        is_value = word.starts_with('-') && word != "--";
        depth = depth + word.matches(['<', '[']).count() - word.matches(['>', ']']).count();
    }
    found
}

/// The items of `[label: one, two]` in a line.
fn list<'a>(line: &'a str, label: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let items = line.split_once(label).and_then(|(_, rest)| rest.split_once(": ")?.1.split_once(']'));
    items.into_iter().flat_map(|(items, _)| items.split(", "))
}
