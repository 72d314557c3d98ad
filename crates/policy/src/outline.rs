//! What is missing, unknown or of the wrong kind in a file: all of it at once and in an author's words, by the JSON
//! Schema of the types that parse it. The parser stops at the first, and speaks of its own types.

use serde_json::Value;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::{Report, did_you_mean};

/// Adds everything that keeps `text` from being what `schema` describes. Nothing when it is no TOML at all.
pub(crate) fn errors(report: &mut Report<'_>, schema: &Value, text: &str) {
    if let Ok(root) = DeTable::parse(text) {
        let mut outline = Outline { schema, report };
        outline.table("", outline.resolved(schema), root.get_ref(), 0..0);
    }
}

struct Outline<'a, 'r, 't> {
    schema: &'a Value,
    report: &'r mut Report<'t>,
}

impl<'a> Outline<'a, '_, '_> {
    /// The definition behind a reference.
    fn resolved(&self, schema: &'a Value) -> &'a Value {
        let schema = schema.get("allOf").and_then(|all| all.get(0)).unwrap_or(schema);
        let path = schema.get("$ref").and_then(Value::as_str).map(|path| path.trim_start_matches('#'));
        path.and_then(|path| self.schema.pointer(path)).unwrap_or(schema)
    }

    fn table(&mut self, path: &str, schema: &'a Value, table: &DeTable<'_>, span: std::ops::Range<usize>) {
        let fields = schema.get("properties").and_then(Value::as_object);
        for (key, value) in table {
            if self.report.is_full() {
                return;
            }
            let name = key.get_ref().as_ref();
            match (fields.and_then(|fields| fields.get(name)), schema.get("additionalProperties")) {
                (Some(field), _) => self.value(&joined(path, name), field, value),
                (None, Some(any @ Value::Object(_))) => self.value(&joined(path, name), any, value),
                (None, _) => {
                    let known = || fields.into_iter().flat_map(|fields| fields.keys()).map(String::as_str);
                    let hint = did_you_mean(name, known())
                        .unwrap_or_else(|| format!("known: {}", known().collect::<Vec<_>>().join(", ")));
                    self.report.add_with(key.span(), format!("unknown field `{name}`"), hint);
                }
            }
        }
        self.missing(path, schema, Some(table), &span);
    }

    /// Also what a missing table would have to hold: else that would be the next thing to be told.
    fn missing(
        &mut self,
        path: &str,
        schema: &'a Value,
        table: Option<&DeTable<'_>>,
        span: &std::ops::Range<usize>,
    ) {
        let required = |schema: &'a Value| schema["required"].as_array().into_iter().flatten();
        // Of several ways to be complete, the first is the usual one.
        let ways = schema["anyOf"].as_array().map_or(&[][..], Vec::as_slice);
        let has =
            |name: &Value| name.as_str().zip(table).is_some_and(|(name, table)| table.contains_key(name));
        let usual = ways.first().filter(|_| !ways.iter().any(|way| required(way).all(has)));
        let needed = required(schema).chain(usual.into_iter().flat_map(required));
        for name in needed
            .filter_map(Value::as_str)
            .filter(|name| !table.is_some_and(|table| table.contains_key(*name)))
        {
            let field = &schema["properties"][name];
            let inner = self.resolved(field);
            let path = joined(path, name);
            if inner.get("required").is_some() {
                self.missing(&path, inner, None, span);
                continue;
            }
            let what = format!("`{path}` is missing");
            match field.get("description").and_then(Value::as_str) {
                Some(meaning) => self.report.add_with(span.clone(), what, meaning.replace('\n', " ")),
                None => self.report.add(span.clone(), what),
            }
        }
    }

    /// What a value may be: nearly always one thing.
    fn choices(&self, schema: &'a Value) -> Vec<&'a Value> {
        let schema = self.resolved(schema);
        match schema.get("anyOf").and_then(Value::as_array) {
            Some(choices) => choices.iter().flat_map(|choice| self.choices(choice)).collect(),
            None => vec![schema],
        }
    }

    fn value(&mut self, path: &str, schema: &'a Value, value: &Spanned<DeValue<'_>>) {
        let choices = self.choices(schema);
        let kind = |schema: &Value| schema.get("type").and_then(Value::as_str).map(str::to_owned);
        let given = kind_of(value.get_ref());
        let Some(choice) = choices.iter().find(|choice| kind(choice).is_none_or(|kind| kind == given)) else {
            let mut wanted: Vec<&str> = choices.iter().filter_map(|choice| kind(choice)).map(noun).collect();
            wanted.dedup();
            let what = format!("`{path}` must be {}", wanted.join(" or "));
            match written_right(value.get_ref(), &wanted) {
                Some(right) => self.report.add_with(value.span(), what, format!("write {right}")),
                None => self.report.add(value.span(), what),
            }
            return;
        };
        match value.get_ref() {
            DeValue::Table(table) => self.table(path, choice, table, value.span()),
            DeValue::Array(entries) => {
                for entry in entries.iter().filter(|_| choice.get("items").is_some()) {
                    self.value(path, &choice["items"], entry);
                }
            }
            _ => {}
        }
    }
}

fn joined(path: &str, name: &str) -> String {
    if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") }
}

/// As JSON Schema calls it.
fn kind_of(value: &DeValue<'_>) -> &'static str {
    match value {
        DeValue::String(_) => "string",
        DeValue::Integer(_) => "integer",
        DeValue::Float(_) => "number",
        DeValue::Boolean(_) => "boolean",
        DeValue::Datetime(_) => "date",
        DeValue::Array(_) => "array",
        DeValue::Table(_) => "object",
    }
}

fn noun(kind: String) -> &'static str {
    match kind.as_str() {
        "string" => "text in quotes",
        "integer" => "a whole number",
        "boolean" => "true or false",
        "array" => "a list",
        _ => "a table",
    }
}

/// The same value as it was meant, where that can be told.
fn written_right(value: &DeValue<'_>, wanted: &[&str]) -> Option<String> {
    match (value, wanted) {
        (DeValue::String(text), ["a whole number"]) if text.parse::<i64>().is_ok() => {
            Some(format!("{text} without quotes"))
        }
        (DeValue::String(text), ["true or false"]) if text.parse::<bool>().is_ok() => {
            Some(format!("{text} without quotes"))
        }
        (DeValue::String(text), ["a list"]) => Some(format!("[{text:?}]")),
        (DeValue::Integer(number), ["text in quotes"]) => Some(format!("\"{}\"", number.as_str())),
        _ => None,
    }
}
