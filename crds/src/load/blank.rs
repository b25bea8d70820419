//! Warns about restrictions that have no value, such as `team:` at the end of a half-written file.
//!
//! YAML reads such a field as null, which counts as absent. The policy then covers everybody, or the caller may use
//! everything.

use serde_json::Value;

use super::Loaded;
use crate::problem::{Problem, ProblemKind};
use crate::schema::push_key;

/// Returns the paths of the blank fields in an object's `match`, `limitedTo` and `userSignIn`.
pub(super) fn fields(object: &Value) -> Vec<String> {
    let spec = &object["spec"];
    let mut found = Vec::new();
    for name in ["match", "limitedTo"] {
        search(spec, "spec", name, &mut found);
    }
    for (index, key) in spec["apiKeys"].as_array().into_iter().flatten().enumerate() {
        if key.get("limitedTo").is_some() {
            search(key, &format!("spec.apiKeys[{index}]"), "limitedTo", &mut found);
        }
    }
    for (index, server) in spec["backendRefs"].as_array().into_iter().flatten().enumerate() {
        if server["securityPolicy"].get("userSignIn").is_some_and(Value::is_null) {
            found.push(format!("spec.backendRefs[{index}].securityPolicy.userSignIn"));
        }
    }
    found
}

/// Returns the warnings for these fields.
pub(super) fn warnings(loaded: &Loaded, fields: &[String]) -> Vec<Problem> {
    let expected =
        || ProblemKind::BlankField.expecting("a value, or no such field (a blank field restricts nothing)");
    fields.iter().map(|field| loaded.ignored(field, expected())).collect()
}

/// Searches the field `name` of `parent`, and the fields within it.
fn search(parent: &Value, parent_path: &str, name: &str, found: &mut Vec<String>) {
    let Some(value) = parent.get(name) else { return };
    let mut path = parent_path.to_owned();
    push_key(&mut path, name);
    for inner in value.as_object().into_iter().flat_map(serde_json::Map::keys) {
        search(value, &path, inner, found);
    }
    if value.is_null() {
        found.push(path);
    }
}
