//! Generates text from a seed and the rules in `requests.grammar`, which documents its own format.

use std::collections::BTreeMap;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/host_sql/requests.grammar");

#[derive(Default)]
struct Rule {
    alternatives: Vec<String>,
    /// Alternatives are drawn without replacement, so that a short run has the rare ones too.
    undrawn: Vec<String>,
    exhausted: bool,
    latest: String,
}

pub struct Grammar {
    rules: BTreeMap<String, Rule>,
    state: u64,
}

impl Grammar {
    pub fn new(seed: u64) -> Self {
        let text = std::fs::read_to_string(FILE).expect(FILE).replace("\n    ", " ");
        let (mut rules, mut name) = (BTreeMap::<String, Rule>::new(), "");
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let mut alternatives = line;
            if let Some(header) = line.strip_prefix('[') {
                (name, alternatives) = header.split_once(']').expect(line);
            }
            for alternative in alternatives.split(" | ").map(str::trim).filter(|text| !text.is_empty()) {
                let weighted = alternative.split_once("* ");
                let weighted = weighted.and_then(|(weight, text)| Some((weight.parse().ok()?, text)));
                let (weight, text) = weighted.unwrap_or((1, alternative));
                let copies = std::iter::repeat_n(text.replace("\\n", "\n"), weight);
                rules.entry(name.to_owned()).or_default().alternatives.extend(copies);
            }
        }
        Self { rules, state: seed }
    }

    /// Returns a pseudo-random number below `bound`. The linear congruential generator is our own, so that no
    /// update of a dependency changes what a seed means.
    pub fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) as usize % bound
    }

    pub fn expand(&mut self, name: &str) -> String {
        if name.is_empty() {
            return String::new();
        }
        if let Some(name) = name.strip_prefix('=') {
            return self.rule(name).latest.clone();
        }
        if let Ok(largest) = name.parse() {
            return (1 + self.below(largest)).to_string();
        }
        let (alternative, mut text) = (self.draw(name), String::new());
        let mut rest = alternative.as_str();
        while let Some((before, reference)) = rest.split_once('{') {
            let (inner, after) = reference.split_once('}').expect(&alternative);
            text.push_str(before);
            text.push_str(&self.expand(inner));
            rest = after;
        }
        text.push_str(rest);
        self.rule(name).latest.clone_from(&text);
        text
    }

    /// The rules with an alternative that was never drawn.
    pub fn uncovered(&self) -> Vec<&String> {
        self.rules.iter().filter(|(_, rule)| !rule.exhausted).map(|(name, _)| name).collect()
    }

    fn draw(&mut self, name: &str) -> String {
        let number = self.below(usize::MAX);
        let rule = self.rule(name);
        if rule.undrawn.is_empty() {
            rule.undrawn.clone_from(&rule.alternatives);
        }
        rule.exhausted |= rule.undrawn.len() == 1;
        rule.undrawn.swap_remove(number % rule.undrawn.len())
    }

    fn rule(&mut self, name: &str) -> &mut Rule {
        self.rules.get_mut(name).unwrap_or_else(|| panic!("the grammar has no rule {name}"))
    }
}
