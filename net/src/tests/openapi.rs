use std::collections::BTreeSet;

use serde_json::Value;

use crate::router::openapi::description;
use crate::router::{Operation, ROUTES};

/// Calls `look` with each value within a value, and its path.
fn walk(value: &Value, place: &str, look: &mut impl FnMut(&str, &Value)) {
    look(place, value);
    match value {
        Value::Object(members) => {
            members
                .iter()
                .for_each(|(name, member)| walk(member, &format!("{place}/{name}"), look));
        }
        Value::Array(elements) => {
            let elements = elements.iter().enumerate();
            elements.for_each(|(at, element)| walk(element, &format!("{place}/{at}"), look));
        }
        _ => (),
    }
}

fn is_of(schema: &Value, name: &str) -> bool {
    let kind = &schema["type"];
    kind == name || kind.as_array().is_some_and(|kinds| kinds.iter().any(|kind| kind == name))
}

#[test]
fn clients_can_be_generated_from_each_description() {
    let documents: Vec<_> = ROUTES.iter().filter_map(|row| description(row.operation)).collect();
    assert_eq!(documents.len(), 5);
    for document in documents {
        check_for_generators(&serde_json::from_slice(&document).expect("it is JSON"));
    }
}

/// Checks for what client generators for Go, TypeScript, Java and others cannot handle.
fn check_for_generators(document: &Value) {
    let schemas = document["components"]["schemas"].as_object().expect("there are schemas");
    for (name, schema) in schemas {
        for made in ["New", "Nullable"] {
            let made = format!("{made}{name}");
            assert!(!schemas.contains_key(&made), "in Go {made} is a function of {name}");
        }
        let own = name.to_ascii_lowercase();
        assert!(schema["properties"][&own].is_null(), "in C# {name} cannot have a member {own}");
    }
    walk(document, "", &mut |place, value| {
        if let Some(to) = value["$ref"].as_str() {
            let to = to.trim_start_matches('#');
            assert!(document.pointer(to).is_some(), "{place}: there is no {to}");
        }
        if is_of(value, "integer") {
            assert_eq!(value["format"], "int64", "{place}: without it a client has 32 bits");
        }
        if is_of(value, "object") {
            let is_said =
                ["properties", "additionalProperties"].iter().any(|name| !value[name].is_null());
            assert!(is_said, "{place}: to a client such an object is empty");
            let members = value["required"].as_array().into_iter().flatten();
            for member in members.filter_map(Value::as_str) {
                assert!(!value["properties"][member].is_null(), "{place}: what is {member}?");
            }
        }
        for one in value["anyOf"].as_array().into_iter().flatten() {
            let has_name = !one["$ref"].is_null() || one["type"] == "null";
            assert!(has_name, "{place}: clients make up a name for what has none");
        }
    });
    let mut ids = BTreeSet::new();
    for (path, operations) in document["paths"].as_object().expect("there are paths") {
        for (method, operation) in operations.as_object().expect("a path has operations") {
            let id = operation["operationId"].as_str().expect("an operation has a name");
            assert!(ids.insert(id.to_owned()), "{id} is there twice");
            assert!(operation["tags"][0].is_string(), "{id} would be in a class called Default");
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let in_path = parameters.clone().filter(|parameter| parameter["in"] == "path").count();
            assert_eq!(in_path, path.matches('{').count(), "{method} {path}");
            for parameter in parameters {
                let name = &parameter["name"];
                assert_ne!(
                    parameter["style"], "deepObject",
                    "{id}: {name} does not compile in Java"
                );
                let is_sent = is_of(&parameter["schema"], "integer")
                    && !parameter["schema"]["default"].is_null();
                assert!(!is_sent, "{id}: clients send {name} beside what excludes it");
            }
            for (status, response) in operation["responses"].as_object().into_iter().flatten() {
                let schema = &response["content"]["application/json"]["schema"]["$ref"];
                let schema =
                    schema.as_str().and_then(|to| document.pointer(to.trim_start_matches('#')));
                let is_one_of_several = schema.is_some_and(|schema| !schema["anyOf"].is_null());
                assert!(
                    !is_one_of_several,
                    "{id} {status}: in Java it is the first of them always"
                );
            }
        }
    }
    assert!(!ids.is_empty());
}

#[test]
fn readers_find_the_newest_events_in_the_description() {
    let document: Value =
        serde_json::from_slice(&description(Operation::Description).unwrap()).expect("it is JSON");
    let named = |path: &str| -> Vec<&str> {
        let parameters = document["paths"][path]["get"]["parameters"].as_array();
        let parameters = parameters.expect("there are parameters").iter();
        parameters.filter_map(|parameter| parameter["name"].as_str()).collect()
    };
    assert_eq!(
        named("/v1/sessions/{id}/events"),
        [
            "id",
            "cursor",
            "last",
            "before",
            "limit",
            "types",
            "join",
            "created_at",
            "join_ignore",
            "max_bytes",
            "exclude_types",
            "join_across"
        ]
    );
    assert_eq!(
        named("/v1/sessions/{id}/tail"),
        [
            "id",
            "cursor",
            "last",
            "batch_size",
            "created_at",
            "types",
            "join",
            "view",
            "join_ignore",
            "lastEventId",
            "cursor_events",
            "exclude_types",
            "join_across"
        ]
    );
    let page = &document["components"]["schemas"]["EventPage"]["properties"];
    assert_eq!(page["previous_cursor"], page_cursor(1));
    assert_eq!(page["next_cursor"], page_cursor(0));
}

fn page_cursor(least: u64) -> Value {
    serde_json::json!({"type": ["integer", "null"], "format": "int64", "minimum": least})
}
