//! The keys of `[logs]` that log in to Loki. Only the settings have them, because an image is not secret.

use orama_protocol::Redacted;
use serde::Deserialize;
use toml::Table;

use super::HIDDEN;

/// Keys whose values are never shown.
pub(super) const SECRETS: &[&str] = &["password", "token"];
const KEYS: [&str; 4] = ["username", "password", "token", "tenant"];
/// Proxies commonly refuse a header of more than 8 KiB.
const VALUE_LIMIT_BYTES: usize = 4096;
/// Loki's own limit.
const TENANT_LIMIT_BYTES: usize = 150;

#[derive(Clone, Debug, Default, Deserialize)]
pub struct LokiLogin {
    /// Sent with `password` by HTTP basic authentication.
    pub username: Option<String>,
    pub password: Option<Redacted>,
    /// Sent as a bearer token.
    pub token: Option<Redacted>,
    /// Sent as the header `X-Scope-OrgID`.
    pub tenant: Option<String>,
}

impl LokiLogin {
    /// Whether the settings name a secret that this node was not given, as on a worker.
    pub fn is_withheld(&self) -> bool {
        self.password.iter().chain(&self.token).any(|secret| secret.expose() == HIDDEN)
    }

    /// Removes the login's keys from a `[logs]` table. Errors never quote a value.
    pub(super) fn take(logs: &mut Table) -> Result<Option<Self>, &'static str> {
        let keys = Table::from_iter(KEYS.iter().filter_map(|key| logs.remove_entry(*key)));
        if keys.is_empty() {
            return Ok(None);
        }
        let is_line = |text: &str| {
            (1..=VALUE_LIMIT_BYTES).contains(&text.len())
                && text.trim() == text
                && !text.contains(char::is_control)
        };
        let are_lines = keys.values().all(|value| value.as_str().is_some_and(is_line));
        let login: Self = keys.try_into().ok().filter(|_| are_lines).ok_or(
            "logs.username, password, token and tenant must each be one line in quotes, of 1 to 4096 bytes \
             and without spaces around it",
        )?;
        let Self { username, password, token, tenant } = &login;
        let is_tenant = |name: &str| {
            name.len() <= TENANT_LIMIT_BYTES
                && !matches!(name, "." | "..")
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!-_.*'()".contains(&byte))
        };
        let rules = [
            (username.is_some() == password.is_some(), "set logs.username and logs.password together"),
            (password.is_none() || token.is_none(), "set either logs.password or logs.token"),
            (username.iter().all(|name| !name.contains(':')), "logs.username cannot contain a colon"),
            (
                token.iter().all(|it| it.expose().bytes().all(|byte| byte.is_ascii_graphic())),
                "logs.token must be one word of ASCII, without `Bearer`",
            ),
            (
                tenant.as_deref().is_none_or(is_tenant),
                "logs.tenant must be up to 150 of A-Z a-z 0-9 ! - _ . * ' ( )",
            ),
        ];
        rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(Some(login)), |(_, rule)| Err(rule))
    }
}
