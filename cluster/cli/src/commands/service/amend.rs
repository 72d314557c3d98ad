//! Adds what the flags of `orama deploy` ask for to the text of a profile. All other text stays as its author wrote it.

use serde::Deserialize;
use toml::{Spanned, Table};

#[derive(Deserialize)]
struct Profile {
    https: Option<Https>,
    network: Option<Network>,
    #[serde(default)]
    environment: Table,
    secret_environment: Option<Table>,
}

#[derive(Deserialize)]
struct Https {
    names: Spanned<Vec<String>>,
}

#[derive(Deserialize)]
struct Network {
    #[serde(default)]
    ports: Vec<u16>,
}

/// These answer TLS, so they are not chosen for plain HTTP.
const TLS_PORTS: [u16; 2] = [443, 8443];
const VARIABLES: &str = "[secret_environment]";

fn read(text: &str) -> Result<Profile, String> {
    toml::from_str(text).map_err(|error| error.message().to_owned())
}

/// Returns the profile with these public names too.
pub fn with_names(text: &str, names: &[String]) -> Result<String, String> {
    let Profile { https, network, .. } = read(text)?;
    let mut all = https.as_ref().map(|it| it.names.get_ref().clone()).unwrap_or_default();
    let before = all.len();
    for name in names {
        if !all.contains(name) {
            all.push(name.clone());
        }
    }
    if all.len() == before {
        return Ok(text.into());
    }
    let list = toml::Value::from(all);
    if let Some(span) = https.map(|it| it.names.span()) {
        return Ok(format!("{}{list}{}", &text[..span.start], &text[span.end..]));
    }
    let port = network.into_iter().flat_map(|it| it.ports).find(|port| !TLS_PORTS.contains(port));
    let port = port.ok_or("it has no port for HTTP; add the application's to `ports` in [network]")?;
    let comment = "# The gateways get certificates for these names, and send their requests to this port as plain HTTP.";
    Ok(format!("{}\n\n{comment}\n[https]\nnames = {list}\nport = {port}\n", text.trim_end()))
}

pub fn uses_credential(text: &str, name: &str) -> bool {
    ['}', ':'].iter().any(|end| text.contains(&format!("${{credential.{name}{end}")))
}

/// Returns the profile with a variable for each of these credentials, unless it uses that one already.
pub fn with_variables<'a>(text: &str, names: impl Iterator<Item = &'a String>) -> Result<String, String> {
    let (profile, mut lines) = (read(text)?, String::new());
    for name in names.filter(|name| !uses_credential(text, name)) {
        if profile.secret_environment.iter().chain([&profile.environment]).any(|it| it.contains_key(name)) {
            return Err(format!("it gives {name} another value; remove that, or the line of the .env file"));
        }
        lines += &format!("{name} = \"${{credential.{name}}}\"\n");
    }
    match text.split_once(&format!("\n{VARIABLES}\n")) {
        _ if lines.is_empty() => Ok(text.into()),
        Some((before, after)) => Ok(format!("{before}\n{VARIABLES}\n{lines}{after}")),
        None if profile.secret_environment.is_none() => {
            Ok(format!("{}\n\n{VARIABLES}\n{lines}", text.trim_end()))
        }
        None => Err(format!("write its `secret_environment` as a table, below a line {VARIABLES}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_variables_are_added_once_and_the_rest_stays() {
        let [one, two] = ["a.example", "b.example"].map(|name| [name.to_owned()]);
        let first = with_names("# ours\n[network]\nports = [443, 80] # both", &one).unwrap();
        assert!(
            first.starts_with("# ours\n[network]\nports = [443, 80] # both\n")
                && first.ends_with("port = 80\n")
        );
        assert_eq!(with_names(&first, &one).unwrap(), first);
        assert_eq!(
            with_names(&first, &two).unwrap(),
            first.replace("\"a.example\"", "\"a.example\", \"b.example\"")
        );
        assert!(with_names("network.ports = [443]", &one).unwrap_err().contains("no port for HTTP"));

        let [a, b] = ["A", "B"].map(str::to_owned);
        let both = with_variables(&with_variables(&first, [&a].into_iter()).unwrap(), [&a, &b].into_iter());
        let added = "\n[secret_environment]\nB = \"${credential.B}\"\nA = \"${credential.A}\"\n";
        assert_eq!(both.unwrap(), format!("{first}{added}"));
        for text in ["environment.A = 'x'", "secret_environment = { B = 'x' }"] {
            assert!(with_variables(text, [&a].into_iter()).is_err());
        }
        let in_url = "secret_environment.URL = 'db://${credential.A:url}@db'";
        assert_eq!(with_variables(in_url, [&a].into_iter()).unwrap(), in_url);
    }
}
