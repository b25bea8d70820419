//! Handles a Guardrail whose name an earlier Guardrail already has.
//!
//! For other kinds, the later of two resources with the same name is ignored. Ignoring a Guardrail would silently drop
//! its checks, so it is enforced under the name `NAME-duplicate-N` instead.

use serde_json::json;

use super::{Loaded, parse_as_is};

const KIND: &str = "Guardrail";
/// The max number of names to try. Each copy starts its search at 1, so the total time is quadratic.
const MAX_COPIES: usize = 100;

impl Loaded {
    /// The `expected` text of the problem for a duplicate name. It also says how the duplicate is treated.
    pub fn expected_unique_name(&self) -> &'static str {
        if self.kind == KIND {
            "a name that is unique for this kind (both are enforced, and this one as NAME-duplicate-N)"
        } else {
            "a name that is unique for this kind (the first resource is used)"
        }
    }

    /// Returns a copy of this Guardrail with the first name of the form `NAME-duplicate-N` that `is_free` accepts.
    /// `first` is the resource that has the original name. Returns `None` if this is not a Guardrail, or if `first` has
    /// the same spec and so enforces it already.
    pub fn renamed_guardrail(&self, first: Option<&Self>, is_free: impl Fn(&Self) -> bool) -> Option<Self> {
        if self.kind != KIND || self.name.name.is_empty() {
            return None;
        }
        let mut document = self.to_json().into_owned();
        if first.is_some_and(|first| first.to_json()["spec"] == document["spec"]) {
            return None;
        }
        for number in 1..=MAX_COPIES {
            let name = format!("{}-duplicate-{number}", self.name.name);
            document["metadata"] = json!({"namespace": self.name.namespace, "name": name});
            // Any problems have been reported for the original.
            let (mut loaded, _) = parse_as_is(&self.source().file, &document.to_string());
            let copy = loaded.pop()?;
            if is_free(&copy) {
                return Some(copy);
            }
        }
        None
    }
}
