//! Classifies a value in a JSON body by its position, for the walker in `json`.
//!
//! The walker carries a [`Place`] down the body, and updates it at each object and member. The place gives a text's
//! [`Role`], such as user input or a tool's result, and says whether a string is a keyword, a file in base64, or
//! thinking that the provider has signed and that must not change.
//!
//! For `{"messages": [{"role": "user", "content": "Hi"}]}`, the walker calls `object` at the root,
//! `member("messages")`, `inner` for the list, `object` for the message, which finds the role, and `member("content")`.
//!
//! One set of rules covers all dialects, because no member name means different things in two of them.

use std::borrow::Cow;

use super::inline_file::{self, Encoding};
use super::{Origin, Role};
use crate::scan;

/// The max depth at which a thinking part is recognized. The members of `messages[].content[]` are at this depth.
const MAX_PART_DEPTH: usize = 5;
/// The max depth at which a file or a role is recognized. It covers a file in a tool result of a batch, with room to
/// spare. Recognizing scans the object, so the limit keeps the cost linear.
const MAX_OBJECT_DEPTH: usize = 12;
/// Members whose strings are keywords or IDs instead of prose.
#[rustfmt::skip]
const KEYWORDS: [&str; 20] = [
    "object", "status", "finish_reason", "finishReason", "stop_reason", "service_tier", "system_fingerprint", "modelVersion",
    "responseId", "response_id", "event_id", "jsonrpc", "method", "media_type", "mimeType", "tool_choice", "effort", "required",
    "event_type", "mime_type",
];
/// Further members that select one of a few values, by the request types of OpenAI's, Anthropic's and Google's SDKs.
#[rustfmt::skip]
const SETTINGS: [&str; 44] = [
    "reasoning_effort", "summary", "verbosity", "detail", "voice", "voiceName", "voice_name", "format", "response_format",
    "encoding_format", "output_format", "modalities", "output_modalities", "responseModalities", "responseMimeType", "include",
    "truncation", "ttl", "prompt_cache_retention", "language", "languageCode", "size", "quality", "style", "background",
    "moderation", "thinkingLevel", "thinking_level", "category", "threshold", "mode", "mediaResolution", "taskType", "input_type",
    "purpose", "speed", "display", "inference_geo", "require_approval", "search_context_size", "server_label", "phase",
    "anthropic_version", "anthropic_beta",
];
/// The max length of a setting's value.
const MAX_SETTING_BYTES: usize = 40;
/// Members whose content the provider has signed.
const SIGNED: [&str; 3] = ["thinking", "reasoningText", "reasoning_details"];
/// Lists in which an object may be signed thinking.
const THINKING_LISTS: [&str; 4] = ["input", "output", "item", "parts"];
/// Members whose objects have a `role` or a `type` from which a [`Role`] follows.
#[rustfmt::skip]
const ROLE_HOLDERS: [&str; 13] = [
    "messages", "message", "contents", "content", "content_block", "input", "output", "outputs", "item", "items", "step", "steps",
    "data",
];
/// Members whose JSON the caller or the model defines. Nothing in them is opaque, and names and numbers are texts too.
#[rustfmt::skip]
pub(super) const FREE_FORM: [&str; 14] = [
    "args", "arguments", "json", "structuredContent", "metadata", "parameters", "parametersJsonSchema", "schema",
    "input_schema", "inputSchema", "outputSchema", "responseSchema", "responseJsonSchema", "variables",
];
/// Members that hold a URL which the provider fetches or calls. The URL is their value, or the `url` in their object.
#[rustfmt::skip]
const ADDRESSES: [&str; 10] =
    ["image_url", "video_url", "audio_url", "file_url", "fileUri", "file_uri", "server_url", "source", "s3Location", "mcp_servers"];
/// Members of a tool's definition with which the provider signs in to the tool.
const CREDENTIALS: [&str; 6] =
    ["authorization", "authorization_token", "headers", "domain_secrets", "authConfig", "auth_config"];

/// A value's position in the body.
#[derive(Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub(super) struct Place<'n> {
    /// The name of the member that holds the value, or that holds the list in which the value is.
    pub(super) name: &'n str,
    /// The name of the next outer member, such as `image_url` for the value of `image_url.url`.
    parent: &'n str,
    /// The number of arrays and objects around the value.
    pub(super) depth: usize,
    /// What the visitor is told about a text here: its role, its message, and whether it is signed.
    pub(super) origin: Origin,
    /// Whether the value is inside one of the [`FREE_FORM`] members.
    pub(super) is_free_form: bool,
    /// Whether the API is unknown, so that nothing is opaque.
    pub(super) is_foreign: bool,
    /// Whether the enclosing object is a file whose content is base64.
    pub(super) is_in_file: bool,
    /// Whether the value is inside an object that stands for an image.
    pub(super) is_in_image: bool,
    /// Whether the value is inside an object of one of the [`THINKING_LISTS`] lists.
    is_in_thinking_list: bool,
    /// If the enclosing object is a tool's result, the name of its member that holds the result, such as `content`.
    result_member: Option<&'static str>,
}

/// The JSON shape that an API requires of a tool's result. A guardrail may replace a whole result with a *notice*, a
/// text for the model, which must then have this shape.
#[derive(Clone, Copy)]
pub(super) enum ResultShape {
    /// A plain string.
    Text,
    /// The `response` of Gemini.
    Object,
    /// The `content` of Bedrock's Converse API.
    Blocks,
    /// The `result` of MCP's `tools/call`.
    Mcp,
}

impl ResultShape {
    /// A result that has nothing but `notice`.
    pub(super) fn with_notice(self, notice: &str) -> serde_json::Value {
        use serde_json::json;
        match self {
            Self::Text => json!(notice),
            Self::Object => json!({"error": notice}),
            Self::Blocks => json!([{"text": notice}]),
            Self::Mcp => {
                json!({"content": [{"type": "text", "text": notice}], "isError": true, "resultType": "complete"})
            }
        }
    }
}

impl<'n> Place<'n> {
    /// The root of the body of an unknown API.
    pub(super) fn foreign() -> Self {
        Self { is_foreign: true, ..Self::default() }
    }

    /// The root of a JSON file.
    pub(super) fn file() -> Self {
        Self { is_free_form: true, origin: Origin::of(Role::File), ..Self::default() }
    }

    /// The root of the JSON in a string at this place. Its texts are all reported at `offset`, a position of that
    /// string in the body.
    pub(super) fn nested(self, offset: usize) -> Self {
        let origin = Origin { offset: self.origin.offset.or(Some(offset)), ..self.origin };
        Self { is_free_form: true, origin, ..self }
    }

    /// The place of the values in an array or object at this place.
    pub(super) const fn inner(self) -> Self {
        Self { depth: self.depth + 1, result_member: None, ..self }
    }

    /// The place of the members of an object at this place. `json` starts with the object.
    pub(super) fn object(self, json: &[u8]) -> Self {
        let is_shallow = self.depth <= MAX_OBJECT_DEPTH;
        let mut inner =
            Self { is_in_file: is_shallow && inline_file::is_file_object(self.name, json), ..self.inner() };
        if !self.is_free_form {
            inner.mark_if_thinking(json);
        }
        if !self.is_free_form && !self.is_foreign && is_shallow {
            inner.adopt_stated_role(json);
        }
        inner
    }

    /// The place of the member `name` of the object that this place is in. `json` starts with the member's value.
    pub(super) fn member<'m>(self, name: &'m str, json: &[u8]) -> Place<'m>
    where
        'n: 'm,
    {
        // `input` and `response` are free-form only as a tool's arguments and a tool's result. Arguments are a nested
        // object, whereas the top-level `input` is the prompt.
        let is_object = json.first() == Some(&b'{');
        let is_arguments = name == "input" && self.depth > 1 && is_object;
        let is_result =
            self.is_gemini_result(name) || ((self.name, name) == ("input", "result") && is_object);
        let origin = Origin {
            role: self.role_of_member(name, json),
            is_signed: self.origin.is_signed || (!self.is_free_form && SIGNED.contains(&name)),
            ..self.origin
        };
        Place {
            name,
            parent: self.name,
            origin,
            is_free_form: self.is_free_form || is_arguments || is_result || FREE_FORM.contains(&name),
            is_in_image: self.is_in_image || matches!(name, "image" | "image_url"),
            ..self
        }
    }

    /// The shape of the member `name`, if its value is a tool's whole result.
    pub(super) fn result_shape(self, name: &str, json: &[u8]) -> Option<ResultShape> {
        if self.is_free_form || self.is_foreign || self.origin.is_in_result || self.origin.is_signed {
            return None;
        }
        if self.result_member == Some(name) {
            Some(ResultShape::Text)
        } else if self.is_gemini_result(name) {
            Some(ResultShape::Object)
        } else if (self.name, name) == ("toolResult", "content") {
            Some(ResultShape::Blocks)
        } else {
            (self.depth == 1 && name == "result" && has_list(json, "content")).then_some(ResultShape::Mcp)
        }
    }

    /// Whether the API defines a string at this place as base64.
    pub(super) fn encoding(self) -> Encoding {
        if self.is_free_form || !inline_file::MEMBERS.contains(&self.name) {
            return Encoding::Text;
        }
        let is_ambiguous = !self.is_in_file && inline_file::AMBIGUOUS_MEMBERS.contains(&self.name);
        if self.is_foreign || is_ambiguous { Encoding::Unknown } else { Encoding::Base64 }
    }

    /// Whether a string at this place is a keyword or an ID.
    pub(super) fn is_keyword(self) -> bool {
        !self.is_free_form && KEYWORDS.contains(&self.name)
    }

    /// Whether the provider needs a string at this place unchanged: a tool's credential, a setting, or a URL to fetch.
    pub(super) fn is_parameter(self, text: &str) -> bool {
        if self.is_free_form || self.is_foreign {
            return false;
        }
        let is_address = ADDRESSES.contains(&self.name)
            || (matches!(self.name, "url" | "uri") && (ADDRESSES.contains(&self.parent) || self.is_in_file));
        self.origin.role == Role::Parameter || is_setting(self.name, text) || (is_address && is_url(text))
    }

    fn is_gemini_result(self, name: &str) -> bool {
        name == "response" && matches!(self.name, "functionResponse" | "function_response")
    }

    /// Marks the place as signed if its object is thinking.
    fn mark_if_thinking(&mut self, json: &[u8]) {
        // A thinking part of a chat message has its text in `text`, which is not in `SIGNED`.
        if self.name == "content" && self.depth <= MAX_PART_DEPTH && !self.origin.is_signed {
            let kind = scan::members(json).find(|member| member.is("type"));
            self.origin.is_signed = kind.is_some_and(|kind| kind.value == br#""thinking""#);
        }
        // Otherwise, only the outermost object in one of the `THINKING_LISTS` lists can be thinking.
        if !self.is_in_thinking_list && THINKING_LISTS.contains(&self.name) {
            self.is_in_thinking_list = true;
            self.origin.is_signed |= scan::members(json).any(|member| {
                (member.is("type") && member.value == br#""reasoning""#)
                    || (member.is("thought") && member.value == b"true")
            });
        }
    }

    /// Takes the role that the object at the start of `json` states in its `role` or `type`, and notes if it is an
    /// image.
    fn adopt_stated_role(&mut self, json: &[u8]) {
        // Gemini's reference to a file has no `type`. Only its media type shows that it is an image.
        if matches!(self.name, "fileData" | "file_data") {
            self.is_in_image |= scan::members(json).any(|member| member.value.starts_with(br#""image/"#));
            return;
        }
        let Some(word) = self.role_or_type(json) else { return };
        self.is_in_image |= word.contains("image");
        let Some(StatedRole { role, result_member }) = StatedRole::parse(&word) else { return };
        // Everything inside a tool's result keeps that role.
        if self.origin.role != Role::ToolResult {
            self.origin.role = role;
            self.result_member = result_member;
        }
    }

    /// The object's `role` or `type`, whichever comes first. The type `message` implies no role, so it is skipped.
    fn role_or_type(self, json: &[u8]) -> Option<Cow<'_, str>> {
        let is_root = self.name.is_empty();
        let starts_with_type =
            || json.get(1..).is_some_and(|rest| rest.trim_ascii_start().starts_with(br#""type""#));
        // At the root, only the first member is read. An event has its type there. A request has none, and would be
        // scanned to its end.
        let max_members = if is_root && starts_with_type() {
            1
        } else if ROLE_HOLDERS.contains(&self.name) {
            usize::MAX
        } else {
            return None;
        };
        let stated = scan::members(json)
            .take(max_members)
            .find(|member| member.is("role") || (member.is("type") && member.value != br#""message""#))?;
        scan::text(stated.value)
    }

    /// The role of the member `name`, whose value starts `json`. A member inherits the enclosing role unless its name
    /// implies another. `Role::Other` means that no enclosing member has set a role.
    fn role_of_member(self, name: &str, json: &[u8]) -> Role {
        let role = self.origin.role;
        if self.is_free_form || self.is_foreign || role == Role::ToolResult {
            return role;
        }
        match (role, name) {
            // Inside a tool's definition, only credentials get another role.
            (Role::ToolDefinition, _) if CREDENTIALS.contains(&name) => Role::Parameter,
            (Role::ToolDefinition | Role::Parameter, _) => role,
            // Tool calls and their results can be inside a message of any role.
            (_, "tool_calls" | "function_call" | "functionCall" | "toolUse") | (Role::Other, "arguments") => {
                Role::ToolCall
            }
            (_, "functionResponse" | "function_response" | "toolResult")
            | (Role::ToolCall, "output" | "outputs" | "results") => Role::ToolResult,
            // MCP returns a tool's `content`, and a resource's `contents`.
            (Role::Other, "result")
                if self.depth == 1 && (has_list(json, "content") || has_list(json, "contents")) =>
            {
                Role::ToolResult
            }
            (_, "tools") | (Role::Other, "functions" | "mcp_servers" | "toolConfig") => Role::ToolDefinition,
            // The main members of a request or a response set the first role. A message's own `role` overrides it
            // later.
            (Role::Other, "system" | "instructions" | "systemInstruction" | "system_instruction") => {
                Role::System
            }
            (
                Role::Other,
                "messages" | "contents" | "input" | "prompt" | "suffix" | "query" | "documents" | "texts"
                | "instances",
            ) => Role::User,
            (Role::Other, "choices" | "candidates" | "output" | "outputs") => Role::Assistant,
            _ => role,
        }
    }
}

/// What an object's `role` or `type` says about the texts in it.
struct StatedRole {
    role: Role,
    /// For a tool's result that a notice can replace, the member that holds the result.
    result_member: Option<&'static str>,
}

impl StatedRole {
    /// Interprets the value of a `role` or a `type`. Returns `None` if it implies no role.
    fn parse(word: &str) -> Option<Self> {
        let plain = |role| Self { role, result_member: None };
        let result_in = |member| Self { role: Role::ToolResult, result_member: Some(member) };
        Some(match word {
            "system" | "developer" => plain(Role::System),
            "user" | "user_input" => plain(Role::User),
            "assistant" | "model" | "model_output" | "reasoning" | "compaction" => plain(Role::Assistant),
            "document" | "file" | "input_file" => plain(Role::File),
            "tool" | "function" | "tool_result" | "mcp_tool_result" => result_in("content"),
            "function_call_output"
            | "custom_tool_call_output"
            | "local_shell_call_output"
            | "apply_patch_call_output" => result_in("output"),
            "function_result" => result_in("result"),
            // The results of the provider's own tools have their own structure, so a notice cannot replace them.
            _ if word.ends_with("_result") || word.ends_with("_call_output") => plain(Role::ToolResult),
            _ if word.contains("_call") || word.ends_with("tool_use") => plain(Role::ToolCall),
            _ => return None,
        })
    }
}

/// Whether the member or form field `name` selects one of a few values, and `text` looks like such a value.
pub(super) fn is_setting(name: &str, text: &str) -> bool {
    text.len() <= MAX_SETTING_BYTES
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte))
        && (KEYWORDS.contains(&name) || SETTINGS.contains(&name))
}

fn is_url(text: &str) -> bool {
    let has_scheme = ["https://", "http://", "gs://", "s3://"].iter().any(|scheme| text.starts_with(scheme));
    has_scheme && !text.contains(char::is_whitespace)
}

fn has_list(object: &[u8], name: &str) -> bool {
    scan::members(object).any(|member| member.is(name) && member.value.starts_with(b"["))
}

/// The path of the value that contains `offset`, such as `messages[2].content`. It ends before any name that a client
/// has chosen, because that may be sensitive. It is empty if there is no such value.
pub fn path_at(body: &[u8], offset: usize) -> String {
    let contains = |value: &[u8]| scan::range(body, value).contains(&offset);
    let mut path = String::new();
    let mut value = body;
    for depth in 0..MAX_OBJECT_DEPTH {
        if let Some((index, element)) =
            scan::elements(value).enumerate().find(|(_, element)| contains(element))
        {
            path = format!("{path}[{index}]");
            value = element;
            continue;
        }
        let Some(member) = scan::members(value).find(|member| contains(member.value)) else { break };
        let name = scan::text(member.key).unwrap_or_default();
        let looks_like_api_field = name.len() <= MAX_SETTING_BYTES
            && name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        if !looks_like_api_field {
            break;
        }
        path = if depth == 0 { name.to_string() } else { format!("{path}.{name}") };
        value = member.value;
        let is_tool_data =
            depth > 1 && matches!(&*name, "input" | "response" | "result") && value.starts_with(b"{");
        if is_tool_data || FREE_FORM.contains(&&*name) {
            break;
        }
    }
    path
}

#[cfg(test)]
#[path = "place_test.rs"]
mod tests;
