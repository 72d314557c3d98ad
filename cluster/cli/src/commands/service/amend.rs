//! Adds what the flags of `orama deploy` ask for to the text of a profile. All other text stays as its author wrote it.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Deserialize;
use toml::Spanned;

use super::variables::Plain;
use crate::shared::credentials::credential_name;

type Variables = BTreeMap<String, Spanned<toml::Value>>;

#[derive(Deserialize)]
struct Profile {
    https: Option<Https>,
    network: Option<Network>,
    environment: Option<Variables>,
    secret_environment: Option<Variables>,
}

#[derive(Deserialize)]
struct Https {
    names: Spanned<Vec<String>>,
    port: Spanned<u16>,
}

#[derive(Deserialize)]
struct Network {
    #[serde(default)]
    ports: Vec<u16>,
}

fn read(text: &str) -> Result<Profile, String> {
    toml::from_str(text).map_err(|error| error.message().to_owned())
}

/// Returns the ports from which that of `[https]` must be chosen. There are none if the profile has that table already.
pub fn ports_for_https(text: &str) -> Vec<u16> {
    let profile = read(text).ok().filter(|profile| profile.https.is_none());
    profile.and_then(|it| it.network).map(|it| it.ports).unwrap_or_default()
}

/// Returns the profile with these public names too, and with this port for them. A new `[https]` needs the port.
pub fn with_names(text: &str, names: &[String], port: Option<u16>) -> Result<String, String> {
    let https = read(text)?.https;
    let mut all = https.as_ref().map(|it| it.names.get_ref().clone()).unwrap_or_default();
    let before = all.len();
    for name in names {
        if !all.contains(name) {
            all.push(name.clone());
        }
    }
    let has_new_names = all.len() > before;
    let list = toml::Value::from(all).to_string();
    let Some(https) = https else {
        return if has_new_names { with_https(text, &list, port) } else { Ok(text.into()) };
    };
    let mut edits = Vec::new();
    if has_new_names {
        edits.push((https.names.span(), list));
    }
    if let Some(port) = port.filter(|port| port != https.port.get_ref()) {
        edits.push((https.port.span(), port.to_string()));
    }
    Ok(edited(text, edits))
}

fn edited(text: &str, mut edits: Vec<(Range<usize>, String)>) -> String {
    // A later edit goes first, so that it does not move the place of another.
    edits.sort_by_key(|(span, _)| std::cmp::Reverse(span.start));
    let mut text = text.to_owned();
    for (span, value) in edits {
        text.replace_range(span, &value);
    }
    text
}

fn with_https(text: &str, names: &str, port: Option<u16>) -> Result<String, String> {
    let port = port.ok_or("it has no port for HTTP; name the application's with --port")?;
    let comment = "# The gateways get certificates for these names, and send their requests to this port as plain HTTP.";
    Ok(format!("{}\n\n{comment}\n[https]\nnames = {names}\nport = {port}\n", text.trim_end()))
}

fn uses_credential(text: &str, name: &str) -> bool {
    ['}', ':'].iter().any(|end| text.contains(&format!("${{credential.{name}{end}")))
}

/// Returns the profile with each of these variables set to its credential, unless it uses that credential already.
pub fn with_secret_variables<'a>(
    text: &str,
    names: impl Iterator<Item = &'a String>,
) -> Result<String, String> {
    let profile = read(text)?;
    let mut lines = String::new();
    for name in names {
        let credential = credential_name(name);
        if uses_credential(text, &credential) {
            continue;
        }
        if profile.secret_environment.iter().chain(&profile.environment).any(|it| it.contains_key(name)) {
            return Err(format!("it gives {name} another value; remove that, or the line of the .env file"));
        }
        lines += &line(name, &format!("${{credential.{credential}}}"));
    }
    with_lines(text, "secret_environment", profile.secret_environment.is_some(), &lines)
}

/// Returns the profile with these values in `[environment]`. They replace the earlier ones of the same names.
pub fn with_plain_variables(text: &str, variables: &Plain) -> Result<String, String> {
    let profile = read(text)?;
    let mut lines = String::new();
    let mut edits = Vec::new();
    for (name, value) in variables {
        if profile.secret_environment.as_ref().is_some_and(|it| it.contains_key(name)) {
            return Err(format!(
                "{name} is secret there; to make it plain, remove it from [secret_environment]"
            ));
        }
        // A profile would read `${…}` as one of its own variables.
        let template = value.replace('$', "$$");
        match profile.environment.as_ref().and_then(|it| it.get(name)) {
            Some(old) if old.get_ref().as_str() == Some(&template) => {}
            Some(old) => edits.push((old.span(), quoted(&template))),
            None => lines += &line(name, &template),
        }
    }
    with_lines(&edited(text, edits), "environment", profile.environment.is_some(), &lines)
}

/// Adds the lines to the table, and the table itself unless it `exists`.
fn with_lines(text: &str, table: &str, exists: bool, lines: &str) -> Result<String, String> {
    let header = format!("\n[{table}]\n");
    match text.split_once(&header) {
        _ if lines.is_empty() => Ok(text.into()),
        Some((before, after)) => Ok(format!("{before}{header}{lines}{after}")),
        None if exists => Err(format!("write its `{table}` as a table, below a line [{table}]")),
        None => Ok(format!("{}\n{header}{lines}", text.trim_end())),
    }
}

fn line(name: &str, value: &str) -> String {
    let key = if name.contains('.') { quoted(name) } else { name.to_owned() };
    format!("{key} = {}\n", quoted(value))
}

/// Returns a TOML string on one line. It has only the characters that a wallet can show, as a signed profile must.
fn quoted(text: &str) -> String {
    let escaped = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".to_owned(),
        _ if c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric() => c.to_string(),
        ..='\u{ffff}' => format!("\\u{:04X}", u32::from(c)),
        _ => format!("\\U{:08X}", u32::from(c)),
    };
    format!("\"{}\"", String::from_iter(text.chars().map(escaped)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_variables_are_added_once_and_the_rest_stays() {
        let [one, two] = ["a.example", "b.example"].map(|name| [name.to_owned()]);
        let first = with_names("# ours\n[network]\nports = [443, 80] # both", &one, Some(80)).unwrap();
        assert!(
            first.starts_with("# ours\n[network]\nports = [443, 80] # both\n")
                && first.ends_with("port = 80\n")
        );
        assert_eq!(with_names(&first, &one, None).unwrap(), first);
        assert_eq!(
            with_names(&first, &two, None).unwrap(),
            first.replace("\"a.example\"", "\"a.example\", \"b.example\"")
        );
        assert_eq!(
            with_names("https = { port = 22, names = ['a.example'] }", &two, Some(3000)).unwrap(),
            "https = { port = 3000, names = [\"a.example\", \"b.example\"] }"
        );
        assert!(with_names("network.ports = [443]", &one, None).unwrap_err().contains("no port for HTTP"));

        let [a, b] = ["A", "B"].map(str::to_owned);
        let both = with_secret_variables(
            &with_secret_variables(&first, [&a].into_iter()).unwrap(),
            [&a, &b].into_iter(),
        );
        let added = "\n[secret_environment]\nB = \"${credential.B}\"\nA = \"${credential.A}\"\n";
        assert_eq!(both.unwrap(), format!("{first}{added}"));
        for text in ["environment.A = 'x'", "secret_environment = { B = 'x' }"] {
            assert!(with_secret_variables(text, [&a].into_iter()).is_err());
        }
        let in_url = "secret_environment.URL = 'db://${credential.A:url}@db'";
        assert_eq!(with_secret_variables(in_url, [&a].into_iter()).unwrap(), in_url);
    }

    fn plain(pairs: &[(&str, &str)]) -> Plain {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_plain_variable_is_added_or_replaced_and_the_rest_stays() {
        let before = "# ours\n[environment]\nA = 'old' # why\nB = 'same'\n[firewall]\n";
        let after = with_plain_variables(before, &plain(&[("A", "new"), ("B", "same"), ("c.d", "1")]));
        let expected = "# ours\n[environment]\n\"c.d\" = \"1\"\nA = \"new\" # why\nB = 'same'\n[firewall]\n";
        assert_eq!(after.unwrap(), expected);
        for (text, why) in [("secret_environment.A = 'x'", "A is secret"), ("environment = {}", "as a table")]
        {
            assert!(with_plain_variables(text, &plain(&[("A", "")])).unwrap_err().contains(why));
        }
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..Default::default()
        })]

        #[test]
        fn any_plain_value_can_be_signed_and_arrives_exactly(value in "\\PC{0,9}[\\x01-\\x7f]{0,9}[${}a]{0,9}") {
            let head = "version = 1\nname = 'a'\nuser.uid = 9\nseccomp.mode = 'audit'\nroot.image = true\n";
            let variables = plain(&[("a.b", &value)]);
            let text = with_plain_variables(head, &variables).unwrap();
            assert_eq!(with_plain_variables(&text, &variables).unwrap(), text);
            let signed = orama_config::settings::services::portable(&text).unwrap();
            let policy = orama_policy::Policy::parse("a.toml", &signed, &orama_policy::Sets::none()).unwrap();
            assert_eq!(policy.env["a.b"].literal(), Some(value.as_str()));
        }
    }
}
