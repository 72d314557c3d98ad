//! Every `orama` command and option that the manual shows is in the CLI reference, which is generated from the parser.

use crate::{pages, prose_and_blocks, read, root};

/// What follows `orama ` in code spans and in lines of code blocks.
fn commands(page: &str) -> Vec<String> {
    let (prose, blocks) = prose_and_blocks(page);
    let lines = blocks.iter().flat_map(|block| block.lines()).map(|line| line.split(" # ").next().unwrap());
    let code = prose.split('`').skip(1).step_by(2).chain(lines);
    let bare = code.map(|text| text.trim().trim_start_matches("$ ").trim_start_matches("sudo "));
    bare.filter_map(|text| text.strip_prefix("orama ")).map(str::to_owned).collect()
}

fn is_known(command: &str, reference: &str) -> bool {
    let words: Vec<&str> = command.split_whitespace().collect();
    let section = |count: usize| reference.split_once(&format!("# orama {}\n", words[..count].join(" ")));
    let Some(count) = (1..=words.len()).rfind(|count| section(*count).is_some()) else { return false };
    let own = section(count).unwrap().1.split("\n#").next().unwrap();
    let common = reference.split("# orama ").next().unwrap();
    let is_group = reference.contains(&format!("# orama {} ", words[..count].join(" ")));
    let misspelt = is_group && words.get(count).is_some_and(|word| word.starts_with(char::is_lowercase));
    let listed = |option: &str| {
        [" ", "`"].iter().any(|end| [own, common].concat().contains(&format!("{option}{end}")))
    };
    !misspelt
        && words.iter().filter(|word| word.starts_with("--") && **word != "--help").all(|word| listed(word))
}

#[test]
fn every_command_and_option_in_the_manual_exists() {
    let reference = read(&root().join("docs/reference/cli.md"));
    for wrong in ["nod status", "node statuss", "node status --al", "node status --rolling"] {
        assert!(!is_known(wrong, &reference), "{wrong}");
    }
    // The labels of key derivations in formats.md begin with `orama` too.
    let pages = pages()
        .into_iter()
        .filter(|page| !page.ends_with("formats.md") && !page.ends_with("reference/cli.md"));
    let mut shown: Vec<String> = pages.flat_map(|page| commands(&read(&page))).collect();
    assert!(shown.len() > 100, "only {} commands were found", shown.len());
    shown.retain(|command| !is_known(command, &reference));
    assert!(shown.is_empty(), "{shown:#?}");
}
