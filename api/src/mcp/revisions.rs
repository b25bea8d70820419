//! Converts messages between protocol revisions, for a client and a server that use different ones.
//!
//! The *stateless* revision, MCP 2026-07-28, has no sessions. Each request instead carries the client's version and
//! capabilities in `_meta`.

use serde_json::json;

use super::fields::Fields;
use super::message::Message;
use super::{CAPABILITIES_META, CLIENT_META, LOG_LEVEL_META, STATELESS, VERSION_META, list_member};

/// The first revision with `resource_link` content.
const RESOURCE_LINKS: &str = "2025-06-18";

/// Adds the `_meta` fields that a stateless server requires in place of a session. `capabilities` is JSON, or empty.
pub fn add_stateless_meta(message: &mut Message, capabilities: &str) {
    message.edit_meta(|meta| {
        meta.set(VERSION_META, STATELESS);
        meta.set(CLIENT_META, &json!({"name": "tollgate", "version": env!("CARGO_PKG_VERSION")}));
        meta.set(CAPABILITIES_META, &serde_json::from_str::<Fields>(capabilities).unwrap_or_default());
        meta.set(LOG_LEVEL_META, "info"); // Session-based clients get logs without opting in.
    });
}

/// Removes the stateless protocol's fields from a request for a session-based server.
pub fn remove_stateless_meta(message: &mut Message) {
    message.edit_meta(|meta| {
        for name in [VERSION_META, CLIENT_META, CAPABILITIES_META, LOG_LEVEL_META] {
            meta.remove(name);
        }
    });
    message.edit_params(|params| {
        params.remove("inputResponses");
        params.remove("requestState");
    });
}

/// Adds the members that the stateless protocol requires in the result of `method`.
pub fn add_stateless_fields(method: &str, response: &mut Message) {
    response.edit_result(|result| {
        result.set("resultType", "complete");
        if list_member(method).is_some() || method == "resources/read" {
            result.set("ttlMs", &0);
            result.set("cacheScope", "private");
        }
    });
}

/// Replaces the content that a client of `version` would reject: a resource link becomes its JSON as text.
pub fn downgrade_content(version: &str, response: &mut Message) {
    if version >= RESOURCE_LINKS {
        return;
    }
    let downgrade = |block: &mut Fields| {
        if block.text("type").as_deref() == Some("resource_link") {
            let text = serde_json::to_string(&std::mem::take(block)).unwrap_or_default();
            block.set("type", "text");
            block.set("text", &text);
        }
    };
    response.edit_result(|result| {
        result.edit_each("content", downgrade);
        result.edit_each("messages", |message| message.edit_each("content", downgrade));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stateless_fields_are_added_and_removed_without_touching_others() {
        for params in [r#"{"name":"a"}"#, r#"{"name":"a","_meta":{"progressToken":1}}"#] {
            let text = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{params}}}"#);
            let mut message = Message::read(text.as_bytes()).unwrap();
            add_stateless_meta(&mut message, r#"{"roots":{}}"#);
            assert_eq!(message.meta().get(CAPABILITIES_META).unwrap().get(), r#"{"roots":{}}"#);
            remove_stateless_meta(&mut message);
            assert_eq!(message.to_json(), text.as_bytes());
        }
    }

    #[test]
    fn a_resource_link_becomes_text_for_an_old_client() {
        let text = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[{"type":"resource_link","uri":"a:b"}]}}"#;
        for (version, kind) in [("2025-03-26", "text"), ("2025-06-18", "resource_link")] {
            let mut message = Message::read(text.as_bytes()).unwrap();
            downgrade_content(version, &mut message);
            let block = &serde_json::to_value(&message).unwrap()["result"]["content"][0];
            assert_eq!(block["type"], kind);
            assert!(block.to_string().contains("a:b"));
        }
    }
}
