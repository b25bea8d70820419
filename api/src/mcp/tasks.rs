//! Rewrites the task IDs in MCP messages (MCP 2025-11-25, "Tasks", and the later tasks extension).
//!
//! A *task* is a long-running request whose result the client fetches later by its ID. Clients see another ID than the
//! server issued, so the ID must be replaced wherever a message can have one.

use super::fields::Fields;
use super::message::{Kind, Message};

/// The `_meta` key that identifies the task to which a message belongs.
const TASK_META: &str = "io.modelcontextprotocol/related-task";

/// Replaces the IDs of the server's tasks in one of its messages.
pub(super) fn rewrite_task_ids(message: &mut Message, change: &dyn Fn(&str) -> String) {
    let rewrite = |fields: &mut Fields| {
        fields.edit_text("taskId", change);
        fields.edit("task", |task| task.edit_text("taskId", change));
        fields.edit("notifications", |subscription| {
            let Some(ids) = subscription.get("taskIds") else { return };
            if let Ok(ids) = serde_json::from_str::<Vec<String>>(ids.get()) {
                let changed: Vec<String> = ids.iter().map(|id| change(id)).collect();
                subscription.set("taskIds", &changed);
            }
        });
    };
    match message.kind() {
        Kind::Response => message.edit_result(rewrite),
        Kind::Notification { .. } => message.edit_params(rewrite),
        Kind::Request { .. } => {} // The `taskId` of a server's request names one of the client's tasks.
    }
    rewrite_related_task(message, change);
}

/// Replaces the ID of the task to which a message belongs.
pub fn rewrite_related_task(message: &mut Message, change: &dyn Fn(&str) -> String) {
    let rewrite = |fields: &mut Fields| {
        fields.edit("_meta", |meta| meta.edit(TASK_META, |task| task.edit_text("taskId", change)));
    };
    if *message.kind() == Kind::Response {
        message.edit_result(rewrite);
    } else {
        message.edit_params(rewrite);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_task_ids_are_replaced() {
        #[rustfmt::skip]
        let rows = [
            r#""id":1,"result":{"task":{"taskId":"@"}}"#,
            r#""id":1,"result":{"taskId":"@","structuredContent":{"taskId":"a"}}"#,
            r#""id":1,"result":{"_meta":{"io.modelcontextprotocol/related-task":{"taskId":"@"}}}"#,
            r#""method":"notifications/tasks/status","params":{"taskId":"@"}"#,
            r#""method":"notifications/subscriptions/acknowledged","params":{"notifications":{"taskIds":["@"]}}"#,
            r#""id":1,"method":"tasks/get","params":{"taskId":"a","_meta":{"io.modelcontextprotocol/related-task":{"taskId":"@"}}}"#,
        ];
        for row in rows {
            let with = |id| format!(r#"{{"jsonrpc":"2.0",{}}}"#, row.replace('@', id));
            let mut message = Message::read(with("a").as_bytes()).unwrap();
            rewrite_task_ids(&mut message, &str::to_uppercase);
            assert_eq!(String::from_utf8(message.to_json()).unwrap(), with("A"));
        }
    }
}
