//! The API may grow and never shrink: today's OpenAPI description against those of earlier releases.

use std::collections::BTreeSet;

use orama_testing::releases;
use serde_json::{Value, json};

use crate::harness::Gateway;

/// A description flattened to places, such as `post /v1/node/enroll body application/json .token`.
#[derive(Default)]
struct Api {
    /// Routes, parameters, response codes, fields, and the types and constants that fields may have.
    places: BTreeSet<String>,
    /// Place of an object, and a field that a request must have there.
    demanded: BTreeSet<(String, String)>,
    /// Fields that a response always has.
    promised: BTreeSet<(String, String)>,
}

impl Api {
    fn of(description: &Value) -> Self {
        let mut api = Self::default();
        for (path, methods) in members(&description["paths"]) {
            for (method, operation) in members(methods) {
                api.operation(description, format!("{method} {path}"), operation);
            }
        }
        api
    }

    fn operation(&mut self, description: &Value, route: String, operation: &Value) {
        let mut walk = |place: String, schema, is_request| {
            Walk { api: self, description, is_request, inside: Vec::new() }.schema(&place, schema);
        };
        let mut demanded = Vec::new();
        for parameter in items(&operation["parameters"]) {
            let name = format!("{} {}", text(&parameter["in"]), text(&parameter["name"]));
            walk(format!("{route} {name}"), &parameter["schema"], true);
            demanded.extend((parameter["required"] == true).then_some(name));
        }
        for (media, content) in members(&operation["requestBody"]["content"]) {
            walk(format!("{route} body {media}"), &content["schema"], true);
        }
        demanded.extend((operation["requestBody"]["required"] == true).then(|| "body".to_owned()));
        for (status, response) in members(&operation["responses"]) {
            walk(format!("{route} {status}"), &Value::Null, false);
            for (media, content) in members(&response["content"]) {
                walk(format!("{route} {status} {media}"), &content["schema"], false);
            }
        }
        self.demanded.extend(demanded.into_iter().map(|name| (route.clone(), name)));
        self.places.insert(route);
    }

    /// What a client written for `self` would trip over in `today`.
    fn broken_by(&self, today: &Self) -> Vec<String> {
        let gone = self.places.difference(&today.places).map(|place| format!("gone: {place}"));
        // What is new and optional may require anything.
        let demanded = today.demanded.difference(&self.demanded).filter(|(at, _)| self.places.contains(at));
        let unsure = self.promised.difference(&today.promised);
        gone.chain(demanded.map(|(at, name)| format!("now required: {at} {name}")))
            .chain(unsure.map(|(at, name)| format!("no longer in every response: {at} {name}")))
            .collect()
    }
}

/// The routes, parameters and fields of a description.
pub fn places(description: &Value) -> BTreeSet<String> {
    Api::of(description).places
}

struct Walk<'a> {
    api: &'a mut Api,
    description: &'a Value,
    is_request: bool,
    /// References being followed: a type may contain itself.
    inside: Vec<&'a str>,
}

impl<'a> Walk<'a> {
    fn schema(&mut self, place: &str, schema: &'a Value) {
        self.api.places.insert(place.to_owned());
        if let Some(reference) = schema["$ref"].as_str().filter(|reference| !self.inside.contains(reference))
        {
            self.inside.push(reference);
            self.schema(place, self.description.pointer(&reference[1..]).expect(reference));
            self.inside.pop();
        }
        for part in ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|keyword| items(&schema[keyword])) {
            // The variants of a tagged union are places of their own, so that one more changes no other.
            match members(&part["properties"]).find_map(|(name, field)| Some((name, field.get("const")?))) {
                Some((name, tag)) => self.schema(&format!("{place} with {name}={tag}"), part),
                None => self.schema(place, part),
            }
        }
        let types = items(&schema["type"]).chain(schema.get("type")).filter_map(Value::as_str);
        // A response that is never null any more surprises no client.
        let types = types.filter(|name| self.is_request || *name != "null");
        self.api.places.extend(types.map(|name| format!("{place} as {name}")));
        let constants = items(&schema["enum"]).chain(schema.get("const"));
        self.api.places.extend(constants.map(|constant| format!("{place} = {constant}")));
        let required = if self.is_request { &mut self.api.demanded } else { &mut self.api.promised };
        required
            .extend(items(&schema["required"]).map(|name| (place.to_owned(), format!(".{}", text(name)))));
        for (name, field) in members(&schema["properties"]) {
            self.schema(&format!("{place} .{name}"), field);
        }
        let patterns = members(&schema["patternProperties"]).map(|(_, inner)| inner);
        let elements = [&schema["items"], &schema["additionalProperties"]].into_iter().chain(patterns);
        for element in elements.chain(items(&schema["prefixItems"])).filter(|element| element.is_object()) {
            self.schema(&format!("{place} []"), element);
        }
    }
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[actix_web::test]
async fn nothing_of_the_previous_api_has_disappeared() {
    let (status, today) = Gateway::start().await.get("/v1/openapi.json").await;
    assert_eq!(status, 200);
    for release in releases::ALL {
        let before = Api::of(&serde_json::from_str(&release.text("openapi.json")).unwrap());
        assert!(before.places.contains("post /v1/node/enroll body application/json .node_ip as string"));
        let broken = before.broken_by(&Api::of(&today));
        assert!(broken.is_empty(), "the API breaks clients of {}:\n{}", release.0, broken.join("\n"));
    }
}

/// openapi-python-client tries only the first constant of a `oneOf`, and discards a response without a schema.
#[actix_web::test]
async fn generated_clients_can_read_enums_and_text_responses() {
    let (_, api) = Gateway::start().await.get("/v1/openapi.json").await;
    assert!(!api.to_string().contains(r#""const":"#));
    assert!(api["components"]["schemas"]["Status"]["properties"]["trials"].is_object());
    assert_eq!(api["components"]["schemas"]["AlarmForm"]["enum"], json!(["json", "slack", "ntfy", "mail"]));
    for (path, operation) in
        members(&api["paths"]).flat_map(|(path, all)| members(all).map(move |it| (path, it.1)))
    {
        for (media, content) in members(&operation["responses"]["200"]["content"]) {
            assert!(content["schema"].is_object(), "{path} {media}");
        }
    }
}

#[test]
fn the_comparison_accepts_additions_and_reports_removals() {
    let content = json!({ "application/json": { "schema": { "$ref": "#/types/T" } } });
    let before = json!({
        "types": { "T": { "required": ["a"], "properties": { "a": { "enum": [1, 2] }, "b": { "type": "string" } } } },
        "paths": { "/x": { "post": {
            "parameters": [{ "name": "q", "in": "query", "required": false }],
            "requestBody": { "content": content },
            "responses": { "200": { "content": content }, "404": {} },
        } } },
    });
    let check = |pointer: &str, value: Value, expect: Option<&str>| {
        let mut today = before.clone();
        let (parent, name) = pointer.rsplit_once('/').unwrap();
        let parent = today.pointer_mut(parent).unwrap().as_object_mut().unwrap();
        if value.is_null() {
            parent.remove(name)
        } else {
            parent.insert(name.into(), value)
        };
        let broken = Api::of(&before).broken_by(&Api::of(&today));
        match expect {
            Some(expect) => assert!(broken.iter().any(|line| line == expect), "{pointer}: {broken:?}"),
            None => assert!(broken.is_empty(), "{pointer}: {broken:?}"),
        }
    };
    check("/paths/~1y", before["paths"]["/x"].clone(), None);
    check("/types/T/properties/c", json!({ "required": ["d"], "properties": { "d": {} } }), None);
    check("/types/T/properties/a/enum", json!([1, 2, 3]), None);
    check("/paths/~1x/post", Value::Null, Some("gone: post /x"));
    check("/paths/~1x/post/parameters", Value::Null, Some("gone: post /x query q"));
    check("/paths/~1x/post/parameters/0/required", json!(true), Some("now required: post /x query q"));
    check("/paths/~1x/post/responses/404", Value::Null, Some("gone: post /x 404"));
    check("/types/T/properties/b", Value::Null, Some("gone: post /x 200 application/json .b"));
    check(
        "/types/T/properties/b/type",
        json!("integer"),
        Some("gone: post /x 200 application/json .b as string"),
    );
    check("/types/T/properties/a/enum", json!([1]), Some("gone: post /x body application/json .a = 2"));
    check("/types/T/required", json!(["a", "b"]), Some("now required: post /x body application/json .b"));
    check(
        "/types/T/required",
        json!([]),
        Some("no longer in every response: post /x 200 application/json .a"),
    );
}
