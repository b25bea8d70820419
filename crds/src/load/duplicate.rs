//! Keeps a Guardrail enforced whose name another one has taken.

use serde_json::json;

use super::{Loaded, parse_as_is};

const KIND: &str = "Guardrail";
/// Finding a free name takes quadratic time.
const MAX_COPIES: usize = 100;

impl Loaded {
    /// What is expected of a resource whose name an earlier one has, and what happens meanwhile.
    pub fn expected_unique_name(&self) -> &'static str {
        if self.kind == KIND {
            "a name that is unique for this kind (both are enforced, and this one as NAME-duplicate-N)"
        } else {
            "a name that is unique for this kind (the first resource is used)"
        }
    }

    /// This Guardrail under the first name of the form `NAME-duplicate-N` that `is_free`. Returns `None` for another
    /// kind, and if `first`, which has taken the name, does the same.
    pub fn renamed_guardrail(&self, first: Option<&Self>, is_free: impl Fn(&Self) -> bool) -> Option<Self> {
        if self.kind != KIND || self.name.name.is_empty() {
            return None;
        }
        let mut document = self.to_json().into_owned();
        if first.is_some_and(|first| first.to_json()["spec"] == document["spec"]) {
            return None;
        }
        let copies = (1..).map_while(|number| {
            document["metadata"] = json!({"namespace": self.name.namespace, "name": format!("{}-duplicate-{number}", self.name.name)});
            // Any problems have been reported for the original.
            parse_as_is(&self.source().file, &document.to_string()).0.pop()
        });
        copies.take(MAX_COPIES).find(is_free)
    }
}
