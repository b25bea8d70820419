//! Maps between an MCP server's names and IDs and those that clients see.
//!
//! A route presents several servers as one, so everything that a client can refer to must identify its server:
//!
//! | server's form | client's form |
//! | --- | --- |
//! | tool, prompt or task ID `search` | `server__search` |
//! | resource `file:///a` | `server+file:///a` |
//! | ID `7` of a request from server 2 to the client | `"2:7"` |
//!
//! A *task* is a long-running request whose result the client fetches later by its ID.

use serde_json::value::RawValue;

use super::fields::{Fields, raw};
use super::list_member;
use super::message::{Kind, Message};

/// Separates the server name from a tool name, prompt name or task ID.
const SEPARATOR: &str = "__";
/// The URI scheme of MCP Apps resources. It must be preserved, because hosts recognize these resources by it.
const UI_SCHEME: &str = "ui://";

/// The object that a request refers to, which determines the server that receives the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A tool, by its name.
    Tool(String),
    /// A prompt, by its name.
    Prompt(String),
    /// A resource, by its URI.
    Resource(String),
    /// A task, by its id.
    Task(String),
}

/// The name mapping for one MCP server.
#[derive(Clone, Debug)]
pub struct Naming {
    /// The server's name.
    pub server: String,
    /// The server's index in the route.
    pub index: usize,
    /// Tool and prompt names are prefixed with the server's name.
    pub is_prefixed: bool,
    /// The route has only this server and uses no prefix, so nothing is rewritten.
    pub is_passthrough: bool,
}

impl Subject {
    /// Extracts the subject of a request.
    pub fn of(message: &Message) -> Option<Self> {
        let params = message.params();
        match message.method() {
            "tools/call" => params.text("name").map(Self::Tool),
            "prompts/get" => params.text("name").map(Self::Prompt),
            "resources/read" | "resources/subscribe" | "resources/unsubscribe" => {
                params.text("uri").map(Self::Resource)
            }
            "completion/complete" => {
                let reference = params.object("ref")?;
                match reference.text("type").as_deref() {
                    Some("ref/prompt") => reference.text("name").map(Self::Prompt),
                    _ => reference.text("uri").map(Self::Resource),
                }
            }
            "tasks/get" | "tasks/result" | "tasks/cancel" | "tasks/update" => {
                params.text("taskId").map(Self::Task)
            }
            _ => None,
        }
    }

    /// Whether requests with this method must have a subject.
    pub fn is_required(method: &str) -> bool {
        matches!(
            method,
            "tools/call" | "prompts/get" | "resources/read" | "resources/subscribe" | "completion/complete"
        ) || method.starts_with("tasks/")
    }

    /// Replaces the subject of a request.
    pub fn write_to(&self, message: &mut Message) {
        let member = match self {
            Self::Tool(_) | Self::Prompt(_) => "name",
            Self::Resource(_) => "uri",
            Self::Task(_) => "taskId",
        };
        if message.method() == "completion/complete" {
            message.edit_params(|params| params.edit("ref", |reference| reference.set(member, self.text())));
        } else {
            message.edit_params(|params| params.set(member, self.text()));
        }
    }

    /// The name, URI or ID.
    pub fn text(&self) -> &str {
        match self {
            Self::Tool(text) | Self::Prompt(text) | Self::Resource(text) | Self::Task(text) => text,
        }
    }
}

impl Naming {
    /// Converts a client-facing subject to the server's form. Returns `None` if the subject belongs to another server.
    /// If this server uses no prefix, any tool name is accepted.
    pub fn server_subject(&self, subject: &Subject) -> Option<Subject> {
        if self.is_passthrough {
            return Some(subject.clone());
        }
        // Returns what follows the server's name and `separator`, or `None` if `text` does not start with them.
        let after = |text: &str, separator: &str| {
            Some(text.strip_prefix(&self.server)?.strip_prefix(separator)?.to_owned())
        };
        // Only tool and prompt names can be without a prefix. Task IDs and URIs always have the server's name.
        let name = |text: &String| if self.is_prefixed { after(text, SEPARATOR) } else { Some(text.clone()) };
        match subject {
            Subject::Tool(text) => name(text).map(Subject::Tool),
            Subject::Prompt(text) => name(text).map(Subject::Prompt),
            Subject::Task(text) => after(text, SEPARATOR).map(Subject::Task),
            Subject::Resource(text) => match text.strip_prefix(UI_SCHEME) {
                Some(rest) => after(rest, "/").map(|rest| format!("{UI_SCHEME}{rest}")),
                None => after(text, "+"),
            }
            .map(Subject::Resource),
        }
    }

    /// Rewrites a server's message to use client-facing names and request IDs. For a response, `request_method` is the
    /// method of its request, or empty if that is unknown.
    pub fn rewrite_for_client(&self, message: &mut Message, request_method: &str) {
        if self.is_passthrough {
            return;
        }
        match message.kind() {
            Kind::Response => message.edit_result(|result| self.rewrite_result(request_method, result)),
            Kind::Request { .. } => {
                if let Some(id) = message.id().map(|id| self.client_id(id)) {
                    message.set_id(&id);
                }
                message.edit_params(|params| {
                    params.edit("_meta", |meta| {
                        if let Some(token) = meta.get("progressToken").map(|token| self.client_id(token)) {
                            meta.set("progressToken", &token);
                        }
                    });
                });
            }
            Kind::Notification { method } => match method.as_str() {
                "notifications/resources/updated" => {
                    message.edit_params(|params| params.edit_text("uri", |uri| self.client_uri(uri)));
                }
                // The parameters of this notification have the same shape as the result of `tasks/get`.
                "notifications/tasks" => message.edit_params(|task| self.rewrite_result("tasks/get", task)),
                "notifications/cancelled" => message.edit_params(|params| {
                    if let Some(id) = params.get("requestId").map(|id| self.client_id(id)) {
                        params.set("requestId", &id);
                    }
                }),
                _ => {}
            },
        }
    }

    /// The server's identifier of a list entry: the name of a tool or prompt, or the URI of a resource.
    pub fn entry_name(method: &str, entry: &Fields) -> String {
        let member = match method {
            "tools/list" | "prompts/list" => "name",
            "resources/templates/list" => "uriTemplate",
            _ => "uri",
        };
        entry.text(member).unwrap_or_default()
    }

    /// Rewrites a list entry to use client-facing names.
    pub fn rewrite_entry(&self, method: &str, entry: &mut Fields) {
        if self.is_passthrough {
            return;
        }
        match method {
            "tools/list" => {
                entry.edit_text("name", |name| self.client_name(name));
                entry.edit("_meta", |meta| {
                    meta.edit("ui", |page| page.edit_text("resourceUri", |uri| self.client_uri(uri)));
                    meta.edit_text("ui/resourceUri", |uri| self.client_uri(uri));
                });
            }
            "prompts/list" => entry.edit_text("name", |name| self.client_name(name)),
            "resources/templates/list" => entry.edit_text("uriTemplate", |uri| self.client_uri(uri)),
            _ => entry.edit_text("uri", |uri| self.client_uri(uri)),
        }
    }

    /// Undoes `client_id`: splits the ID of a client's response into the server index and the server's request ID.
    pub fn server_id(id: &RawValue) -> Option<(usize, Box<RawValue>)> {
        let text: String = serde_json::from_str(id.get()).ok()?;
        let (index, id) = text.split_once(':')?;
        let id = RawValue::from_string(id.to_owned()).ok()?;
        Some((index.parse().ok()?, id))
    }

    /// Adds the server's name to a task ID.
    pub fn client_task_id(&self, id: &str) -> String {
        if self.is_passthrough { id.to_owned() } else { format!("{}{SEPARATOR}{id}", self.server) }
    }

    /// Makes a server's request ID or progress token unique among the servers: `7` of server 2 becomes `"2:7"`.
    fn client_id(&self, id: &RawValue) -> Box<RawValue> {
        raw(&format!("{}:{id}", self.index))
    }

    fn client_name(&self, name: &str) -> String {
        if self.is_prefixed { format!("{}{SEPARATOR}{name}", self.server) } else { name.to_owned() }
    }

    /// Adds the server's name to a URI: `file:///a` becomes `server+file:///a`, and `ui://a` becomes `ui://server/a`.
    fn client_uri(&self, uri: &str) -> String {
        match uri.strip_prefix(UI_SCHEME) {
            Some(rest) => format!("{UI_SCHEME}{}/{rest}", self.server),
            None => format!("{}+{uri}", self.server),
        }
    }

    /// Rewrites the names and URIs in a result. Task IDs are rewritten by the relay, with `client_task_id`.
    fn rewrite_result(&self, request_method: &str, result: &mut Fields) {
        if let Some(member) = list_member(request_method) {
            return result.edit_each(member, |entry| self.rewrite_entry(request_method, entry));
        }
        // Other results are recognized by their members, because the method is unknown on a resumed stream. These are
        // the members of a tool's result, a prompt and a resource.
        result.edit_each("content", |block| self.rewrite_block(block));
        result
            .edit_each("messages", |message| message.edit_each("content", |block| self.rewrite_block(block)));
        result.edit_each("contents", |contents| contents.edit_text("uri", |uri| self.client_uri(uri)));
        // A task has its own result nested inside.
        if result.get("taskId").is_some() {
            result.edit("result", |result| result.edit_each("content", |block| self.rewrite_block(block)));
        }
    }

    /// Rewrites a content block, which can link to a resource or embed one.
    fn rewrite_block(&self, block: &mut Fields) {
        block.edit_text("uri", |uri| self.client_uri(uri));
        block.edit("resource", |resource| resource.edit_text("uri", |uri| self.client_uri(uri)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: fn(bool) -> Naming =
        |is_prefixed| Naming { server: "files".to_owned(), index: 1, is_prefixed, is_passthrough: false };

    #[test]
    fn client_names_map_to_server_names() {
        let tool = |text: &str| Subject::Tool(text.to_owned());
        let uri = |text: &str| Subject::Resource(text.to_owned());
        #[rustfmt::skip]
        let rows = [
            // outside                          inside                        prefixed
            (tool("files__read"),               Some(tool("read")),           true),
            (tool("files__a__b"),               Some(tool("a__b")),           true),
            (tool("web__read"),                 None,                         true),
            (tool("filesystem__read"),          None,                         true),
            (tool("read"),                      Some(tool("read")),           false),
            (uri("files+file:///etc/hosts"),    Some(uri("file:///etc/hosts")), false),
            (uri("ui://files/page"),            Some(uri("ui://page")),       true),
            (uri("file:///etc/hosts"),          None,                         true),
        ];
        for (outside, inside, is_prefixed) in rows {
            assert_eq!(FILES(is_prefixed).server_subject(&outside), inside, "{outside:?}");
        }
    }

    #[test]
    fn names_sent_to_clients_identify_the_server() {
        #[rustfmt::skip]
        let rows = [
            ("tools/list",
             r#"{"id":1,"result":{"tools":[{"name":"a","inputSchema":{"z":1,"b":2},"_meta":{"ui":{"resourceUri":"ui://p"}}}]}}"#,
             r#"{"id":1,"result":{"tools":[{"name":"files__a","inputSchema":{"z":1,"b":2},"_meta":{"ui":{"resourceUri":"ui://files/p"}}}]}}"#),
            ("tools/call",
             r#"{"id":1,"result":{"content":[{"type":"text","text":"file:///a"},{"type":"resource_link","uri":"file:///a"},{"type":"resource","resource":{"uri":"file:///a"}}]}}"#,
             r#"{"id":1,"result":{"content":[{"type":"text","text":"file:///a"},{"type":"resource_link","uri":"files+file:///a"},{"type":"resource","resource":{"uri":"files+file:///a"}}]}}"#),
            ("",
             r#"{"id":7,"method":"elicitation/create","params":{"message":"?","_meta":{"progressToken":"x"}}}"#,
             r#"{"id":"1:7","method":"elicitation/create","params":{"message":"?","_meta":{"progressToken":"1:\"x\""}}}"#),
            ("",
             r#"{"method":"notifications/resources/updated","params":{"uri":"file:///a"}}"#,
             r#"{"method":"notifications/resources/updated","params":{"uri":"files+file:///a"}}"#),
        ];
        for (method, inside, outside) in rows {
            let whole = |text: &str| text.replacen('{', r#"{"jsonrpc":"2.0","#, 1);
            let mut message = Message::read(whole(inside).as_bytes()).unwrap();
            FILES(true).rewrite_for_client(&mut message, method);
            assert_eq!(String::from_utf8(message.to_json()).unwrap(), whole(outside));
        }
    }

    #[test]
    fn request_ids_map_back_to_their_server() {
        for id in ["7", "\"a:b\"", "\"\\\"\""] {
            let id = RawValue::from_string(id.to_owned()).unwrap();
            let (index, back) = Naming::server_id(&FILES(true).client_id(&id)).unwrap();
            assert_eq!((index, back.get()), (1, id.get()));
        }
        assert!(Naming::server_id(&raw("7")).is_none());
    }
}
