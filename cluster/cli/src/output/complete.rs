//! Wire types omit empty fields. This puts them back, so that `.alarms[]` works in a script whether or not there
//! are alarms. Fields that this version does not know are kept.

use schemars::JsonSchema;
use serde_json::{Value, json};

pub fn add_omitted_fields<T: JsonSchema>(json: &mut Value) {
    let root = schemars::schema_for!(T).to_value();
    fill(json, &root, &root);
}

fn fill(json: &mut Value, schema: &Value, root: &Value) {
    if let Some(target) = schema["$ref"].as_str().and_then(|path| root.pointer(path.strip_prefix('#')?)) {
        fill(json, target, root);
    }
    // An `Option` is any of its type and null.
    for variant in schema["anyOf"].as_array().into_iter().flatten() {
        fill(json, variant, root);
    }
    match json {
        Value::Array(items) => items.iter_mut().for_each(|item| fill(item, &schema["items"], root)),
        Value::Object(fields) => {
            for (name, field) in schema["properties"].as_object().into_iter().flatten() {
                fill(fields.entry(name).or_insert_with(|| empty(field)), field, root);
            }
            if let values @ Value::Object(_) = &schema["additionalProperties"] {
                fields.values_mut().for_each(|value| fill(value, values, root));
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

fn empty(schema: &Value) -> Value {
    match (schema.get("default"), schema["type"].as_str()) {
        (Some(default), _) => default.clone(),
        (None, Some("array")) => json!([]),
        (None, Some("object")) => json!({}),
        (None, Some("boolean")) => json!(false),
        (None, _) => Value::Null,
    }
}
