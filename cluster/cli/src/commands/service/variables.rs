//! A service's environment variables: the flags of `orama deploy` for plain ones, and `orama service variables`. A plain
//! value is a part of the profile, which every key can read. This module never asks for the value of a credential.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use orama_policy::Template;
use serde_json::json;

use super::Cluster;
use crate::commands::config;
use crate::commands::config::services::{release_profile, resolve};
use crate::failure::{Exit, Failure};
use crate::output::Output;
use crate::shared::credentials;
use crate::text::{printable, table};

/// Values by name.
pub type Plain = BTreeMap<String, String>;

#[derive(Args)]
pub struct PlainArgs {
    /// Set a plain variable in the profile, where every key can read it. Repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    var: Vec<(String, String)>,
    /// Set a plain variable for each NAME=VALUE in this .env file. Secrets belong in --env-file.
    #[arg(long, value_name = "FILE")]
    var_file: Option<PathBuf>,
}

impl PlainArgs {
    /// `--var` overrides the file.
    pub fn read(self) -> Result<Plain, Failure> {
        let mut variables = match &self.var_file {
            Some(path) => {
                credentials::read_plain_env_file(path).map_err(|why| Failure::new(Exit::Usage, why))?
            }
            None => Plain::new(),
        };
        variables.extend(self.var);
        Ok(variables)
    }
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if orama_policy::is_image_variable_name(name) => Ok((name.into(), value.into())),
        Some(_) | None => Err("write NAME=VALUE, with only letters, digits and _.- in the name"),
    }
}

/// Lists the variables of the profile that the settings give the first selected node.
pub fn list(cluster: &Cluster, name: &str, output: &Output) -> Result<(), Failure> {
    let holders = cluster.holders(name)?;
    let node_id = holders[0].0;
    let release = release_profile(&cluster.gateway, node_id, name)?;
    let service = config::signed(&cluster.state)?.lenient().0.service_on(node_id, name);
    let resolved = resolve(&service, &release, &cluster.state.cluster)?;
    if let Some((other, _)) = holders.iter().find(|(_, in_use)| in_use.revision != resolved.revision) {
        let text = format!("{other} runs another profile; see `orama service status {name}`");
        output.warning(&printable(&text, 300));
    }
    let (mut records, mut rows) = (Vec::new(), Vec::new());
    for (variable, template) in &resolved.policy.env {
        let value = readable(template);
        records.push(json!({ "name": variable, "value": value, "is_secret": template.is_secret() }));
        rows.push(vec![variable.clone(), value.as_deref().map_or_else(|| "<secret>".into(), on_one_line)]);
    }
    output.answer(&json!({ "service": name, "variables": records }), &table(&["NAME", "VALUE"], &rows));
    Ok(())
}

/// Returns `None` for a secret. A value that each node fills in, such as `${node_id}`, stays as the profile has it.
fn readable(template: &Template) -> Option<String> {
    if template.is_secret() {
        return None;
    }
    Some(template.literal().map_or_else(|| template.to_string(), str::to_owned))
}

/// Writes line breaks and other control characters as escapes.
fn on_one_line(value: &str) -> String {
    let shown = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    value.chars().map(shown).collect()
}
