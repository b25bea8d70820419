//! Generates objects that differ from a valid one in a single place, guided by the schema: values at and beyond each
//! bound, valid and invalid enum values, wrong types, duplicates, and removed or added fields.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

/// Lists with a larger `maxItems` are not tested at their bound. A shorter list covers that kind of bound.
const MAX_LIST_LEN: u64 = 200;
/// The longest string bound that is tested.
const MAX_STRING_LEN: u64 = 5_000;

/// A mutated object and a description of the mutation.
pub(crate) struct Mutant {
    pub(crate) description: String,
    pub(crate) object: Value,
}

/// Returns the unchanged object, followed by its mutants. A value of the wrong type is invalid in any object, so it is
/// tried once for each field. `wrong_types` has those that were tried.
pub(crate) fn mutants(object: &Value, schema: &Value, wrong_types: &mut BTreeSet<String>) -> Vec<Mutant> {
    let mut all = vec![Mutant { description: "nothing".to_owned(), object: object.clone() }];
    let spec = &schema["properties"]["spec"];
    walk(&object["spec"], spec, "/spec", &mut |pointer, change| {
        let description = format!("{pointer}: {}", brief(change.as_ref()));
        let field: Vec<&str> = pointer
            .split('/')
            .skip(1)
            .map(|name| if name.parse::<u32>().is_ok() { "[]" } else { name })
            .collect();
        let declared = field.iter().fold(schema, |outer, name| {
            if *name == "[]" { &outer["items"] } else { &outer["properties"][*name] }
        });
        if change.as_ref().is_some_and(|value| has_wrong_type(value, declared))
            && !wrong_types.insert(format!("{field:?} {}", brief(change.as_ref())))
        {
            return;
        }
        let mut changed = object.clone();
        match change {
            Some(value) => *changed.pointer_mut(pointer).unwrap() = value,
            None => remove(&mut changed, pointer),
        }
        all.push(Mutant { description, object: changed });
    });
    all
}

fn has_wrong_type(value: &Value, schema: &Value) -> bool {
    let allowed: &[&str] = match value {
        Value::Null => return false,
        Value::Bool(_) => &["boolean"],
        Value::Number(_) => &["integer", "number"],
        Value::String(_) => &["string"],
        Value::Array(_) => &["array"],
        Value::Object(_) => &["object"],
    };
    schema["type"].as_str().is_some_and(|declared| !allowed.contains(&declared))
}

/// Receives each mutation: a JSON pointer and the new value, or `None` to remove the field.
type Emit<'a> = &'a mut dyn FnMut(&str, Option<Value>);

fn walk(value: &Value, schema: &Value, pointer: &str, emit: Emit<'_>) {
    for other in replacements(value, schema) {
        emit(pointer, Some(other));
    }
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let inner = schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]);
                let pointer = format!("{pointer}/{}", name.replace('~', "~0").replace('/', "~1"));
                emit(&pointer, None);
                walk(value, inner, &pointer, emit);
            }
        }
        Value::Array(items) => {
            for (index, value) in items.iter().enumerate() {
                walk(value, &schema["items"], &format!("{pointer}/{index}"), emit);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns valid and invalid replacements for `value`.
fn replacements(value: &Value, schema: &Value) -> Vec<Value> {
    let mut others =
        vec![Value::Null, json!(true), json!(false), json!(7), json!("text"), json!([]), json!({})];
    match value {
        Value::String(_) => others.extend(texts(schema).map(Value::String)),
        Value::Number(_) => others.extend(numbers(schema)),
        Value::Array(items) => others.extend(lists(items, schema)),
        Value::Object(fields) => others.extend(objects(fields, schema)),
        Value::Null | Value::Bool(_) => {}
    }
    others
}

fn texts(schema: &Value) -> impl Iterator<Item = String> {
    let choices = schema["enum"].as_array().into_iter().flatten();
    let choices: Vec<String> = choices.map(|one| one.as_str().unwrap_or_default().to_owned()).collect();
    let max = schema["maxLength"].as_u64().unwrap_or(MAX_STRING_LEN).min(MAX_STRING_LEN);
    let long = [max, max + 1].map(|length| "x".repeat(usize::try_from(length).unwrap()));
    let odd = [
        "",
        " ",
        "Not A Name",
        "-x",
        "x.y",
        "*.x",
        "1",
        "-1",
        "1h",
        "30",
        "90s",
        "1.5",
        "2026-11-23",
        "tuesday",
    ];
    choices.into_iter().chain(long).chain(odd.map(str::to_owned))
}

fn numbers(schema: &Value) -> impl Iterator<Item = Value> {
    let bound = |name: &str| schema[name].as_i64();
    let at = [bound("minimum"), bound("minimum").map(|min| min - 1), bound("maximum")];
    let beyond = bound("maximum").map(|max| max + 1);
    let wide = [json!(0), json!(-1), json!(1.5), json!(5_000_000_000_i64)];
    at.into_iter().chain([beyond]).flatten().map(Value::from).chain(wide)
}

fn lists(items: &[Value], schema: &Value) -> Vec<Value> {
    let Some(first) = items.first() else { return Vec::new() };
    let mut others = vec![json!([first]), json!([first, first])];
    let max = schema["maxItems"].as_u64().filter(|max| *max <= MAX_LIST_LEN);
    for length in max.into_iter().flat_map(|max| [max, max + 1]) {
        others.push((0..length).map(|number| unique_copy(first, schema, number)).collect());
    }
    others
}

/// Copies `first`, appending `number` to the fields that must be unique in the list.
fn unique_copy(first: &Value, schema: &Value, number: u64) -> Value {
    let mut item = first.clone();
    let keys: Vec<&str> = match schema["x-kubernetes-list-map-keys"].as_array() {
        Some(keys) => keys.iter().filter_map(Value::as_str).collect(),
        None => vec!["name", "path", "metadataKey"],
    };
    let differ = |text: &mut Value| {
        if let Value::String(text) = text {
            text.push_str(&number.to_string());
        }
    };
    if let Value::Object(fields) = &mut item {
        for key in keys {
            fields.get_mut(key).into_iter().for_each(differ);
        }
    } else {
        differ(&mut item);
    }
    item
}

fn objects(fields: &Map<String, Value>, schema: &Value) -> Vec<Value> {
    let with = |name: &str, value: Value| {
        let mut more = fields.clone();
        more.insert(name.to_owned(), value);
        Value::Object(more)
    };
    let mut others = vec![with("nonsense", json!(1))];
    if let Some(known) = schema["properties"].as_object() {
        let absent = known.iter().filter(|(name, _)| !fields.contains_key(*name));
        others.extend(absent.map(|(name, schema)| with(name, minimal_value(schema))));
    }
    let max = schema["maxProperties"].as_u64().filter(|_| schema["additionalProperties"].is_object());
    for count in max.into_iter().flat_map(|max| [max, max + 1]) {
        others.push((0..count).map(|number| (format!("k{number}"), json!("v"))).collect());
    }
    others
}

/// Returns the minimal value that satisfies a schema, ignoring rules and patterns.
fn minimal_value(schema: &Value) -> Value {
    let required = || schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    match schema["type"].as_str() {
        Some("object") => {
            let fields = required().map(|name| (name.to_owned(), minimal_value(&schema["properties"][name])));
            Value::Object(fields.collect())
        }
        Some("array") => json!([minimal_value(&schema["items"])]),
        Some("boolean") => json!(true),
        Some("integer" | "number") => schema.get("minimum").cloned().unwrap_or(json!(1)),
        Some(_) | None => schema["enum"].get(0).cloned().unwrap_or(json!("x")),
    }
}

fn remove(object: &mut Value, pointer: &str) {
    let (parent, name) = pointer.rsplit_once('/').unwrap();
    let name = name.replace("~1", "/").replace("~0", "~");
    object.pointer_mut(parent).unwrap().as_object_mut().unwrap().remove(&name);
}

fn brief(change: Option<&Value>) -> String {
    match change {
        None => "nothing there".to_owned(),
        Some(value) => value.to_string().chars().take(120).collect(),
    }
}
