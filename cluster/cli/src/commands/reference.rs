//! Generates docs/reference/cli.md from the command line definition, and checks that the committed page is current.
//! The same definition must accept every command line that today's manual and that of release 0.6 show.

use std::fmt::Write as _;
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command};
use orama_testing::manual::{self, Page};

const UPDATE: &str = "ORAMA_UPDATE_DOCS=1 cargo xtask test unit --only reference";

/// Help text on one line, with `<` and `*` escaped outside code spans.
fn prose(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.map(ToString::to_string).unwrap_or_default();
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let escaped = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    text.trim_end_matches('.').split('`').enumerate().map(escaped).collect::<Vec<_>>().join("`")
}

fn option(argument: &Arg) -> String {
    let short = argument.get_short().filter(|_| argument.get_long().is_some());
    let short = short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
    let mut line =
        format!("- `{short}{argument}`: {}", prose(argument.get_long_help().or(argument.get_help())));
    if argument.get_action().takes_values() {
        let choices = argument.get_possible_values();
        let choices: Vec<_> =
            choices.iter().filter(|choice| !choice.is_hide_set()).map(|choice| choice.get_name()).collect();
        let defaults: Vec<_> =
            argument.get_default_values().iter().filter_map(|value| value.to_str()).collect();
        let variable = Vec::from_iter(argument.get_env().and_then(|name| name.to_str()));
        for (label, values) in [("one of", choices), ("default", defaults), ("env", variable)] {
            if !values.is_empty() {
                write!(line, " [{label}: {}]", values.join(", ")).unwrap();
            }
        }
    }
    line + "\n"
}

fn is_wallet_option(argument: &Arg) -> bool {
    let wallet = <crate::shared::wallet::WalletArgs as clap::Args>::augment_args(Command::new("wallet"));
    wallet
        .get_arguments()
        .any(|known| known.get_id() == argument.get_id() && known.get_help() == argument.get_help())
}

fn options(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|argument| !argument.is_hide_set() && argument.get_id() != "help")
}

fn describe(command: &Command, path: &str, page: &mut String) {
    let level = if path.split(' ').count() == 2 { "##" } else { "###" };
    writeln!(page, "\n{level} {path}\n\n{}.", prose(command.get_long_about().or(command.get_about())))
        .unwrap();
    let usage = command.clone().render_usage().to_string().replace(" [OPTIONS]", "");
    let lines = usage.trim_start_matches("Usage:").lines().map(str::trim);
    // The heading already shows a usage without arguments.
    for line in lines.filter(|line| *line != path && !line.ends_with("<COMMAND>")) {
        writeln!(page, "\nUsage: `{line}`").unwrap();
    }
    let (wallet, own): (Vec<&Arg>, Vec<&Arg>) = options(command)
        .filter(|argument| !argument.is_global_set())
        .partition(|argument| is_wallet_option(argument));
    let mut list: String = own.into_iter().map(option).collect();
    if !wallet.is_empty() {
        list += "- [Wallet options](#wallet-options)\n";
    }
    if !list.is_empty() {
        write!(page, "\n{list}").unwrap();
    }
    describe_subcommands(command, path, page);
}

fn describe_subcommands(command: &Command, path: &str, page: &mut String) {
    for sub in command.get_subcommands().filter(|sub| !sub.is_hide_set() && sub.get_name() != "help") {
        describe(sub, &format!("{path} {}", sub.get_name()), page);
    }
}

fn page() -> String {
    let mut orama = crate::commands::dev::documented(crate::command());
    orama.build();
    let global: String = options(&orama).map(option).collect();
    let wallet = orama.find_subcommand("wallet").unwrap();
    let wallet: String = options(wallet).filter(|argument| is_wallet_option(argument)).map(option).collect();
    let mut page = format!(
        "# CLI reference\n\nGenerated from the help texts by `{UPDATE}`. Do not edit.\n\n\
         ## Global options\n\n{global}\n## Wallet options\n\nFor commands that sign or decrypt.\n\n{wallet}\n\
         ## Exit codes\n\n```text\n{}\n```\n",
        crate::failure::EXIT_CODES_HELP.trim_start_matches("Exit codes:\n"),
    );
    describe_subcommands(&orama, "orama", &mut page);
    page
}

#[test]
fn the_cli_reference_matches_the_help_texts() {
    let (path, page) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/cli.md"), page());
    if std::env::var_os("ORAMA_UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(&path, &page).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    let first = page.lines().zip(committed.lines()).find(|(generated, committed)| generated != committed);
    assert!(
        page == committed,
        "docs/reference/cli.md is out of date; run `{UPDATE}`. First difference: {first:?}"
    );
}

/// What the parser makes of the command lines of some pages.
#[derive(Default)]
struct Parsed {
    complete: usize,
    /// Sentences that name a command without a required argument, or a flag without its value.
    mentions: usize,
    refused: Vec<String>,
}

fn is_incomplete(error: &clap::Error) -> bool {
    let kinds = [
        ErrorKind::MissingRequiredArgument,
        ErrorKind::MissingSubcommand,
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
    ];
    let lacks_value = error.get(ContextKind::InvalidValue) == Some(&ContextValue::String(String::new()));
    lacks_value || kinds.contains(&error.kind())
}

fn parse_command_lines(pages: &[Page]) -> Parsed {
    let mut orama = crate::commands::dev::documented(crate::command());
    let mut parsed = Parsed::default();
    for line in pages.iter().flat_map(|page| page.command_lines("orama")) {
        let words = ["orama"].into_iter().chain(line.arguments.iter().map(String::as_str));
        match orama.try_get_matches_from_mut(words) {
            Err(error) if line.is_inline && is_incomplete(&error) => parsed.mentions += 1,
            Err(error) if error.use_stderr() => parsed.refused.push(format!("{line:?}: {error}")),
            // clap returns the help and the version as errors.
            Ok(_) | Err(_) => parsed.complete += 1,
        }
    }
    parsed
}

#[test]
fn every_command_line_of_release_0_6_is_accepted() {
    let Parsed { complete, mentions, refused } = parse_command_lines(&manual::frozen());
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    assert_eq!(complete + mentions, 665);
    assert!(mentions <= 96, "a command that was complete now lacks a required argument");
}

#[test]
fn every_command_line_of_the_manual_is_accepted() {
    let mut pages = manual::today();
    // The labels of key derivations begin with `orama` too, and the usage lines come from the parser.
    pages.retain(|page| !page.path.ends_with("formats.md") && !page.path.ends_with("reference/cli.md"));
    let Parsed { complete, refused, .. } = parse_command_lines(&pages);
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    assert!(complete > 100, "only {complete} commands were found");
}

#[test]
fn a_wrong_command_line_in_a_page_is_refused() {
    for text in [
        "`orama nod status`",
        "`orama node statuss`",
        "`orama node status --al`",
        "`orama node status --rolling`",
        "`sudo orama dev power sideways 1`",
        "```text\n$ cat shop.tar | orama deploy -\n```",
    ] {
        let page = Page { path: "page".into(), text: text.into() };
        assert_eq!(parse_command_lines(&[page]).refused.len(), 1, "{text}");
    }
}
