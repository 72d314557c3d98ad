//! Generates docs/reference/cli.md from the command line definition, and checks that the committed page is current.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Command};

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
    let wallet = <crate::wallet::WalletArgs as clap::Args>::augment_args(Command::new("wallet"));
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
    let mut orama = crate::dev::documented(crate::command());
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
