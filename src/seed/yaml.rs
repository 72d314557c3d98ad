//! Parses YAML from a config drive into a JSON value whose scalars are all strings. The parser's own loader
//! has no limits, and PID 1 must survive deep nesting and aliases that expand exponentially.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use yaml_rust2::parser::{Event, Parser};

const DEPTH_LIMIT: usize = 16;
/// The approximate memory limit for all values, in bytes. Each anchor and alias counts as a copy.
const SIZE_LIMIT_BYTES: usize = 1 << 20;
const VALUE_BYTES: usize = 128;

struct Reader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    /// The value of each anchor, with its size in bytes and its nesting depth.
    anchors: BTreeMap<usize, (Value, usize, usize)>,
    bytes: usize,
}

/// Parses the first document, or returns null if there is none.
pub fn parse(text: &str) -> Result<Value, String> {
    // Text pasted from a web page is often indented with no-break spaces, which YAML treats as part of a key.
    let text = text.replace('\u{a0}', " ");
    let mut reader = Reader { parser: Parser::new_from_str(&text), anchors: BTreeMap::new(), bytes: 0 };
    Ok(reader.value(0)?.unwrap_or_default())
}

impl Reader<'_> {
    /// Reads the next value, or returns `None` at the end of a collection or document.
    fn value(&mut self, depth: usize) -> Result<Option<Value>, String> {
        let before = self.bytes;
        let (value, anchor) = match self.parser.next_token().map_err(|error| error.to_string())?.0 {
            Event::Nothing | Event::StreamStart | Event::DocumentStart => return self.value(depth),
            Event::SequenceEnd | Event::MappingEnd | Event::DocumentEnd | Event::StreamEnd => {
                return Ok(None);
            }
            Event::Scalar(text, _, anchor, _) => {
                self.spend(text.len(), depth)?;
                (Value::String(text), anchor)
            }
            Event::Alias(anchor) => {
                let (value, bytes, height) = self.anchors.get(&anchor).cloned().unwrap_or_default();
                self.spend(bytes, depth + height)?;
                (value, 0)
            }
            Event::SequenceStart(anchor, _) => (Value::Array(self.items(depth)?), anchor),
            Event::MappingStart(anchor, _) => (Value::Object(mapping(self.items(depth)?)), anchor),
        };
        if anchor != 0 {
            let bytes = self.bytes - before;
            self.spend(bytes, depth)?;
            self.anchors.insert(anchor, (value.clone(), bytes, height(&value)));
        }
        Ok(Some(value))
    }

    fn items(&mut self, depth: usize) -> Result<Vec<Value>, String> {
        self.spend(0, depth)?;
        std::iter::from_fn(|| self.value(depth + 1).transpose()).collect()
    }

    fn spend(&mut self, bytes: usize, depth: usize) -> Result<(), String> {
        self.bytes += VALUE_BYTES + bytes;
        if self.bytes > SIZE_LIMIT_BYTES || depth > DEPTH_LIMIT {
            return Err("it has too many values, or is nested too deeply".into());
        }
        Ok(())
    }
}

/// Builds a mapping from alternating keys and values. The key `<<` merges in another mapping.
fn mapping(items: Vec<Value>) -> Map<String, Value> {
    let (mut own, mut merged, mut items) = (Map::new(), Map::new(), items.into_iter());
    while let (Some(key), Some(value)) = (items.next(), items.next()) {
        match (key.as_str().unwrap_or_default(), value) {
            ("<<", Value::Object(other)) => merged.extend(other),
            (key, value) => drop(own.insert(key.into(), value)),
        }
    }
    merged.extend(own);
    merged
}

fn height(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(height).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(height).max().unwrap_or(0),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}
