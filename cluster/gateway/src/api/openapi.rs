//! `GET /v1/openapi.json`: OpenAPI 3.1, from the table of routes and the types that parse the requests.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::error::CodedProblem;
use super::{Access, PUBLIC_ROUTES, Route};

pub fn text() -> String {
    description().to_string()
}

fn description() -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    let settings = settings.with_transform(RecursiveTransform(constants_as_enum));
    let (mut types, mut paths) = (settings.into_generator(), json!({}));
    for route in PUBLIC_ROUTES {
        paths[route.path][route.method.to_lowercase()] = operation(route, &mut types);
    }
    let bearer = |about| json!({ "type": "http", "scheme": "bearer", "description": about });
    json!({
        "openapi": "3.1.0",
        "info": { "title": "OramaOS gateway", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        "components": {
            "schemas": types.take_definitions(true),
            "securitySchemes": {
                "operator": bearer("An API key, or the credential of a wallet that signed in"),
                "invite": bearer("An invite token"),
            },
        },
    })
}

/// schemars describes an enum with documented variants as `oneOf` constants, which generated clients cannot parse.
/// Nor can they parse the constant that is the tag of an enum with data.
fn constants_as_enum(schema: &mut Schema) {
    if let Some(constant) = schema.remove("const") {
        schema.insert("enum".into(), json!([constant]));
    }
    let values = |variant: &Value| match (&variant["const"], &variant["enum"]) {
        _ if variant["type"] != "string" => None,
        (Value::Null, values) => values.as_array().cloned(),
        (constant, _) => Some(vec![constant.clone()]),
    };
    let variants = schema.get("oneOf").and_then(Value::as_array);
    let Some(values) = variants.and_then(|all| all.iter().map(values).collect::<Option<Vec<_>>>()) else {
        return;
    };
    schema.remove("oneOf");
    schema.insert("type".into(), "string".into());
    schema.insert("enum".into(), values.concat().into());
}

fn operation(route: &Route, types: &mut SchemaGenerator) -> Value {
    let security = match route.access {
        Access::Key(role) => json!([{ "operator": [role] }]),
        Access::Invite => json!([{ "invite": [] }]),
        Access::Anyone => json!([]),
    };
    let problem = json!({ "application/problem+json": { "schema": types.subschema_for::<CodedProblem>() } });
    let mut operation = json!({
        "operationId": route.method.to_lowercase() + &route.path.replace("/v1", "").replace(['/', '-', '.'], "_"),
        "summary": route.about.trim(),
        "security": security,
        "responses": { "default": { "description": "Rejected, or failed", "content": problem } },
    });
    let done =
        |schema| json!({ "description": "Done", "content": { "application/json": { "schema": schema } } });
    let answers: Vec<_> = route.answers.iter().map(|answer| answer(types)).collect();
    let (status, answer) = match (&answers[..], route.media) {
        ([], []) => ("101", json!({ "description": "A WebSocket" })),
        ([], [media, ..]) => (
            "200",
            json!({ "description": "Done", "content": { *media: { "schema": { "type": "string" } } } }),
        ),
        ([only], _) => ("200", done(json!(only))),
        (several, _) => ("2XX", done(json!({ "anyOf": several }))),
    };
    operation["responses"][status] = answer;
    if let [body] = route.body {
        operation["requestBody"] =
            json!({ "required": true, "content": { "application/json": { "schema": body(types) } } });
    }
    if let [query] = route.query {
        operation["parameters"] = parameters(query(types).as_value());
    }
    operation
}

fn parameters(query: &Value) -> Value {
    let parameter = |(name, schema): (&String, &Value)| {
        let mut schema = schema.as_object().cloned().unwrap_or_default();
        // A query has no null: what is optional is left out.
        schema.retain(|_, value| !value.is_null());
        if let Some(plain) = schema.get("type").and_then(|types| types.get(0)).cloned() {
            schema.insert("type".into(), plain);
        }
        let required = query["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
        json!({ "name": name, "in": "query", "required": required, "schema": schema })
    };
    query["properties"].as_object().into_iter().flatten().map(parameter).collect()
}
