//! The generated parts of docs/reference: routes, alarms, configuration keys and limits. Each test fails when its page
//! differs from the code, and rewrites the page when `ORAMA_UPDATE_DOCS` is set. The CLI's tests generate the CLI's page.

use orama_gateway::api::{Access, PUBLIC_ROUTES};
use orama_protocol::alarms::AlarmInfo;
use orama_protocol::errors::ErrorCode;
use orama_protocol::routes::{self, Caller, Route};

use crate::{read, root};

fn check(name: &str, generate: impl FnOnce(&str) -> String) {
    let path = root().join("docs/reference").join(name);
    let page = read(&path);
    let generated = generate(&page);
    if std::env::var_os("ORAMA_UPDATE_DOCS").is_some() {
        std::fs::write(path, generated).unwrap();
    } else {
        let new: Vec<&str> = generated.lines().filter(|line| !page.contains(line)).collect();
        assert!(page == generated, "{name} is outdated: run this test with ORAMA_UPDATE_DOCS=1\n{new:#?}");
    }
}

/// Replaces what follows each `<!-- generated ARGUMENT -->`, up to `<!-- end -->`.
fn fill(page: &str, table: impl Fn(&str) -> String) -> String {
    let (before, rest) = page.split_once("<!-- generated").expect("a generated table");
    let tables = rest.split("<!-- generated").map(|part| {
        let argument = part.split_once("-->").unwrap().0;
        let after = part.split_once("<!-- end -->").unwrap().1;
        format!("<!-- generated{argument}-->\n{}<!-- end -->{after}", table(argument.trim()))
    });
    before.to_owned() + &tables.collect::<String>()
}

#[test]
fn the_api_reference_lists_the_routes_and_the_error_codes() {
    let rows = PUBLIC_ROUTES.iter().map(|route| {
        let access = match route.access {
            Access::Key(role) => format!("`{}`", role.name()),
            Access::Invite => "an invite".to_owned(),
            Access::Anyone => "none".to_owned(),
        };
        format!("| `{} {}` | {access} | {} |\n", route.method, route.path, route.about.trim())
    });
    let table = "| Route | Credential | Purpose |\n|---|---|---|\n".to_owned() + &rows.collect::<String>();
    let rows = ErrorCode::ALL.iter().map(|code| {
        let (name, status, exit) = (code.name(), code.status(), code.exit() as u8);
        format!("| `{name}` | {status} | {exit} | {} | {} |\n", code.meaning(), code.next_step())
    });
    let codes = "| Code | HTTP | Exit | Meaning | Next step |\n|---|---|---|---|---|\n".to_owned();
    let codes = codes + &rows.collect::<String>();
    check("api.md", |page| fill(page, |which| if which == "codes" { codes.clone() } else { table.clone() }));
}

#[test]
fn the_alarm_reference_lists_every_alarm() {
    let mut alarms = AlarmInfo::ALL.to_vec();
    alarms.sort_by_key(|alarm| alarm.name);
    let rows = alarms.into_iter().map(|AlarmInfo { name, cause, clears, next_step, runbook, .. }| {
        let link = runbook.trim_start_matches("docs/");
        let page = link.split('#').next().unwrap();
        format!("| `{name}` | {cause} | {clears} | {next_step} | [{page}](../{link}) |\n")
    });
    let table = "| Alarm | Cause | Clears when | Next step | Runbook |\n|---|---|---|---|---|\n".to_owned();
    let table = table + &rows.collect::<String>();
    check("alarms.md", |page| fill(page, |_| table.clone()));
}

#[test]
fn the_security_reference_lists_the_routes_between_nodes() {
    let terms = |route: &Route| (route.port, route.caller, route.proof, route.effect);
    let rows = routes::ALL.chunk_by(|left, right| terms(left) == terms(right)).map(|alike| {
        let (port, caller, proof, effect) = terms(&alike[0]);
        let name = |route: &Route| {
            let path = route.path.trim_start_matches("/v1/agent/").trim_start_matches("/v2/vault/");
            format!("`{} {path}`", route.method)
        };
        let names = alike.iter().map(name).collect::<Vec<_>>().join(", ");
        let port = port.number().map_or("service".into(), |number| number.to_string());
        let caller = match caller {
            Caller::Mesh => "any peer",
            Caller::Token => "token",
            Caller::TokenUnlocked => "token, unlocked",
            Caller::Gateway => "gateway",
            Caller::Session => "session",
            Caller::GuardianOperator => "operator token",
            Caller::Password => "password",
        };
        format!("| {port} | {names} | {caller} | {proof} | {effect} |\n")
            .replace("|  ", "| ")
            .replace("|  ", "| ")
    });
    let table = "| Port | Routes | Caller | Further proof | Changes |\n|---|---|---|---|---|\n".to_owned();
    let table = table + &rows.collect::<String>();
    check("../../SECURITY.md", |page| fill(page, |_| table.clone()));
}

/// One row for each field of a struct. A field whose type is a struct in one of the files is a section.
fn keys(sources: &str, name: &str, section: &str) -> Option<String> {
    let (before, rest) = sources.split_once(&format!("struct {name} {{\n"))?;
    if let Some((_, form)) = before.trim_end_matches("pub ").lines().last()?.split_once("try_from = \"") {
        return keys(rest, form.split_once('"')?.0, section);
    }
    let body = rest.split_once("\n}")?.0;
    let (mut rows, mut comment) = (String::new(), Vec::new());
    for line in body.lines().map(str::trim).filter(|line| !line.starts_with("#[")) {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
            continue;
        }
        let (field, kind) = line.trim_start_matches("pub ").split_once(": ").expect("a field");
        let kind = kind.trim_end_matches([',', '>']).rsplit(['<', ':']).next().unwrap();
        let key = format!("{section}{field}");
        let inner = keys(sources, kind, &format!("{key}."));
        assert!(inner.is_some() || !comment.is_empty(), "{name}::{field} needs a doc comment");
        if !comment.is_empty() {
            let key = if inner.is_some() { format!("[{key}]") } else { key };
            rows += &format!("| `{key}` | {} |\n", comment.join(" "));
        }
        rows += &inner.unwrap_or_default();
        comment.clear();
    }
    Some(rows)
}

/// The marker names the struct that parses the file, and the source files of it and its sections.
#[test]
fn the_configuration_reference_has_every_key_with_its_doc_comment() {
    let table = |marker: &str| {
        let (name, files) = marker.split_once(' ').unwrap();
        let sources: String = files.split(' ').map(|file| read(&root().join(file))).collect();
        "| Key | Meaning |\n|---|---|\n".to_owned() + &keys(&sources, name, "").expect(name)
    };
    check("configuration.md", |page| fill(page, table));
}

/// The value of a constant that is a product of literals, with the unit that its type or name implies.
fn value(source: &str, name: &str) -> Option<String> {
    let expression = source.split_once(&format!("const {name}: "))?.1.split_once(" = ")?.1.split_once(';')?.0;
    let seconds = expression.strip_prefix("Duration::from_secs(").and_then(|rest| rest.strip_suffix(')'));
    let factors =
        seconds.unwrap_or(expression).split(" * ").map(|factor| factor.replace('_', "").parse::<u64>().ok());
    let number: u64 = factors.product::<Option<u64>>()?;
    let units: &[(u64, &str)] = if seconds.is_some() || name.contains("SECONDS") {
        &[(3600, " h"), (60, " min"), (1, " s")]
    } else if name.ends_with("BYTES") {
        &[(1 << 20, " MiB"), (1 << 10, " KiB"), (1, " bytes")]
    } else {
        &[(1, "")]
    };
    units
        .iter()
        .find(|(size, _)| number.is_multiple_of(*size))
        .map(|(size, unit)| format!("{}{unit}", number / size))
}

/// A row is `| what | [value](source file "CONSTANT") |`.
#[test]
fn the_limits_reference_has_the_values_of_the_constants() {
    let row = |line: &str| match line.split_once(" | [") {
        None => format!("{line}\n"),
        Some((what, rest)) => {
            let link = rest.split_once("](").unwrap().1;
            let (file, rest) = link.split_once(" \"").unwrap();
            let name = rest.split_once('"').unwrap().0;
            let value = value(&read(&root().join("docs/reference").join(file)), name);
            format!(
                "{what} | [{}]({link}\n",
                value.unwrap_or_else(|| panic!("cannot evaluate {name} in {file}"))
            )
        }
    };
    check("limits.md", |page| page.lines().map(row).collect());
}
