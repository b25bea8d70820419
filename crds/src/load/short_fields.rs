//! Lists the *short fields*: abbreviations that manifest files may use and that the CRDs do not have, such as `models`
//! in a route's rule. Other modules expand them. This table only describes them, for error messages and for the JSON
//! Schema.

use serde_json::{Value, json};

use crate::providers::PROVIDERS;

/// A field that files may use, and that the CRD does not have.
pub(super) struct ShortField {
    pub(super) kind: &'static str,
    /// The mapping that has the field. `[]` stands for any item of a list.
    pub(super) parent: &'static str,
    pub(super) name: &'static str,
    /// The required fields of the same mapping that may be left out, because this field fills them in.
    pub(super) replaces: &'static [&'static str],
    /// What is expected if the field has a value that cannot be expanded.
    pub(super) usage: &'static str,
    /// Returns the field's JSON Schema.
    pub(super) schema: fn() -> Value,
}

pub(super) const SHORT_FIELDS: [ShortField; 6] = [
    ShortField {
        kind: "AIGatewayRoute",
        parent: "spec.rules[]",
        name: "models",
        replaces: &[],
        usage: "a list of model names, in a rule without matches",
        schema: || {
            json!({
                "description": "The models that the rule serves. `*` matches any text. Short for `matches`.",
                "type": ["array", "string"],
                "items": {"type": "string"},
                "minItems": 1,
            })
        },
    },
    ShortField {
        kind: "AIGatewayRoute",
        parent: "spec.rules[].backendRefs[]",
        name: "model",
        replaces: &[],
        usage: "either model or modelNameOverride, not both",
        schema: || text("The model's name at this backend. Short for `modelNameOverride`."),
    },
    ShortField {
        kind: "AIServiceBackend",
        parent: "spec",
        name: "url",
        replaces: &["backendRef", "schema"],
        usage: "an http:// or https:// URL",
        schema: || {
            json!({
                "description": "The backend's address and path prefix, such as http://localhost:8000/v1. A list names its replicas.",
                "type": ["array", "string"],
                "items": {"type": "string"},
                "minItems": 1,
            })
        },
    },
    ShortField {
        kind: "AIServiceBackend",
        parent: "spec",
        name: "apiKey",
        replaces: &[],
        usage: "a key",
        schema: || text("The backend's API key, usually as a variable: ${NAME}."),
    },
    ShortField {
        kind: "AIServiceBackend",
        parent: "spec",
        name: "provider",
        replaces: &["backendRef", "schema"],
        usage: "the name of a provider",
        schema: || {
            let usable = PROVIDERS.iter().filter(|provider| provider.is_offered());
            json!({
                "description": "A known provider, which gives the backend its URL, its API and the variable of its key.",
                "type": "string",
                "examples": usable.map(crate::providers::Provider::name).collect::<Vec<_>>(),
            })
        },
    },
    ShortField {
        kind: "Consumer",
        parent: "spec.apiKeys[]",
        name: "key",
        replaces: &["name"],
        usage: "either key or hash, not both",
        schema: || json!({"description": "The key itself, usually as a variable: ${NAME}.", "type": ["string", "number"]}),
    },
];

fn text(description: &str) -> Value {
    json!({"description": description, "type": "string"})
}

/// The short fields of the mapping at `path`, such as `spec.rules[2]`.
pub(super) fn at(kind: &str, path: &str) -> impl Iterator<Item = &'static ShortField> {
    // Removing the digits turns `spec.rules[2]` into `spec.rules[]`.
    let parent: String = path.chars().filter(|character| !character.is_ascii_digit()).collect();
    SHORT_FIELDS.iter().filter(move |field| field.kind == kind && field.parent == parent)
}
