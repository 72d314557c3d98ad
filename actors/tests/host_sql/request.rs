//! A request to the database, parsed from the grammar's notation.

use serde_json::{Value, json};

/// One element of the request's array.
pub struct Script {
    pub sql: String,
    pub parameters: Vec<Value>,
}

pub struct Request {
    pub path: String,
    pub scripts: Vec<Script>,
}

impl Request {
    pub fn parse(text: &str) -> Self {
        let mut parts = text.split(" @@ ");
        let path = format!("/db/{}", parts.next().unwrap());
        let script = |part: &str| {
            let (sql, parameters) = part.split_once(" <- ").unwrap_or((part, "[]"));
            let parameters = parameters.replace('<', "[{").replace('>', "}]");
            Script { sql: sql.to_owned(), parameters: serde_json::from_str(&parameters).expect(part) }
        };
        Self { path, scripts: parts.map(script).collect() }
    }

    /// Returns whether `word` is the request's endpoint or one of its options.
    pub fn has(&self, word: &str) -> bool {
        self.path.split(['/', '?', '&', '=']).any(|part| part == word)
    }

    pub fn content_type(&self) -> &'static str {
        if self.has("load") { "text/plain" } else { "application/json" }
    }

    pub fn body(&self) -> String {
        if self.has("load") {
            return self.scripts[0].sql.clone();
        }
        let element = |Script { sql, parameters }: &Script| match parameters.is_empty() {
            true => json!(sql),
            false => std::iter::once(json!(sql)).chain(parameters.iter().cloned()).collect(),
        };
        Value::from_iter(self.scripts.iter().map(element)).to_string()
    }
}
