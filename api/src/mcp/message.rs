//! JSON-RPC 2.0 messages, with the restrictions that MCP adds.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::value::RawValue;

use super::error::JsonRpcError;
use super::fields::{Fields, raw};

/// The max number of messages in a batch.
const MAX_BATCH_MESSAGES: usize = 64;

/// A validated JSON-RPC message. Unknown members are preserved.
#[derive(Clone, Debug)]
pub struct Message {
    fields: Fields,
    kind: Kind,
}

/// The type of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A request, which expects a response.
    Request {
        /// The method name.
        method: String,
    },
    /// A notification, which expects no response.
    Notification {
        /// The method name.
        method: String,
    },
    /// A response to a request.
    Response,
}

impl Message {
    /// Parses and validates a message.
    pub fn read(body: &[u8]) -> Result<Self, JsonRpcError> {
        check_depth(body)?;
        let fields: Fields = serde_json::from_slice(body).map_err(|error| {
            // A data error means that the JSON is well-formed, but is not an object or has a duplicate member.
            if error.is_data() {
                JsonRpcError::invalid(format!("a message must be a JSON object: {error}"))
            } else {
                JsonRpcError::parse_error(format!("Parse error: {error}"))
            }
        })?;
        Self::from_fields(fields)
    }

    /// Parses and validates a batch. Returns `None` if `body` is not a JSON array.
    pub fn read_batch(body: &[u8]) -> Option<Result<Vec<Self>, JsonRpcError>> {
        if body.trim_ascii_start().first() != Some(&b'[') {
            return None;
        }
        if let Err(error) = check_depth(body) {
            return Some(Err(error));
        }
        Some(match serde_json::from_slice::<Vec<&RawValue>>(body) {
            Ok(batch) if (1..=MAX_BATCH_MESSAGES).contains(&batch.len()) => {
                batch.into_iter().map(|message| Self::read(message.get().as_bytes())).collect()
            }
            Ok(_) => {
                Err(JsonRpcError::invalid(format!("a batch must have 1 to {MAX_BATCH_MESSAGES} messages")))
            }
            Err(error) => Err(JsonRpcError::parse_error(format!("Parse error: {error}"))),
        })
    }

    fn from_fields(fields: Fields) -> Result<Self, JsonRpcError> {
        if fields.text("jsonrpc").as_deref() != Some("2.0") {
            return Err(JsonRpcError::invalid("`jsonrpc` must be \"2.0\""));
        }

        let kind = read_kind(&fields)?;

        let params = match fields.get("params") {
            Some(params) if params.get() != "null" => Fields::read(params)
                .ok_or_else(|| JsonRpcError::invalid("`params` must be an object without duplicate keys"))?,
            Some(_) | None => Fields::default(),
        };
        if let Some(name) = fields.names().chain(params.names()).find(|name| has_wrong_case(name)) {
            return Err(JsonRpcError::invalid(format!("the key `{name}` has the wrong letter case")));
        }
        Ok(Self { fields, kind })
    }

    /// A success response.
    pub fn result(id: &RawValue, result: &(impl Serialize + ?Sized)) -> Self {
        Self::new(Kind::Response, [("id", raw(id)), ("result", raw(result))])
    }

    /// An error response.
    pub fn failure(id: &RawValue, code: i64, message: &str) -> Self {
        let error = serde_json::json!({"code": code, "message": message});
        Self::new(Kind::Response, [("id", raw(id)), ("error", raw(&error))])
    }

    /// A request.
    pub fn request(id: &(impl Serialize + ?Sized), method: &str, params: &(impl Serialize + ?Sized)) -> Self {
        let kind = Kind::Request { method: method.to_owned() };
        Self::new(kind, [("id", raw(id)), ("method", raw(method)), ("params", raw(params))])
    }

    /// A notification.
    pub fn notification(method: &str, params: &(impl Serialize + ?Sized)) -> Self {
        let kind = Kind::Notification { method: method.to_owned() };
        Self::new(kind, [("method", raw(method)), ("params", raw(params))])
    }

    fn new<const N: usize>(kind: Kind, members: [(&str, Box<RawValue>); N]) -> Self {
        let mut fields = Fields::default();
        fields.set("jsonrpc", "2.0");
        for (name, value) in members {
            fields.set(name, &value);
        }
        Self { fields, kind }
    }

    /// The type of the message.
    pub fn kind(&self) -> &Kind {
        &self.kind
    }

    /// The method name, or an empty string for a response.
    pub fn method(&self) -> &str {
        match &self.kind {
            Kind::Request { method } | Kind::Notification { method } => method,
            Kind::Response => "",
        }
    }

    /// The ID that links a request and its response.
    pub fn id(&self) -> Option<&RawValue> {
        self.fields.get("id")
    }

    /// The ID, or JSON `null` if the message has none.
    pub fn id_or_null(&self) -> &RawValue {
        self.id().unwrap_or(RawValue::NULL)
    }

    /// Replaces the ID.
    pub fn set_id(&mut self, id: &(impl Serialize + ?Sized)) {
        self.fields.set("id", id);
    }

    /// The `params` object, or an empty object if there is none.
    pub fn params(&self) -> Fields {
        self.fields.object("params").unwrap_or_default()
    }

    /// Edits `params`, if present.
    pub fn edit_params(&mut self, change: impl FnOnce(&mut Fields)) {
        self.fields.edit("params", change);
    }

    /// Replaces `params`.
    pub fn set_params(&mut self, params: &Fields) {
        self.fields.set("params", params);
    }

    /// The `_meta` object of `params`, or an empty object if there is none.
    pub fn meta(&self) -> Fields {
        self.params().object("_meta").unwrap_or_default()
    }

    /// Edits the `_meta` object of `params`. It is added if needed, and removed if it becomes empty.
    pub fn edit_meta(&mut self, change: impl FnOnce(&mut Fields)) {
        let mut params = self.params();
        let before = params.object("_meta");
        let mut meta = before.clone().unwrap_or_default();
        change(&mut meta);
        match (meta.is_empty(), before) {
            (true, None) => return,
            (true, Some(_)) => params.remove("_meta"),
            (false, _) => params.set("_meta", &meta),
        }
        self.set_params(&params);
    }

    /// The `result` of a success response.
    pub fn result_fields(&self) -> Option<Fields> {
        self.fields.object("result")
    }

    /// Edits `result`, if present.
    pub fn edit_result(&mut self, change: impl FnOnce(&mut Fields)) {
        self.fields.edit("result", change);
    }

    /// The `error` of an error response.
    pub fn error(&self) -> Option<Fields> {
        self.fields.object("error")
    }

    /// The code of an error response.
    pub fn error_code(&self) -> Option<i64> {
        self.error()?.get("code")?.get().parse().ok()
    }

    /// The result, if it asks the client to repeat the request with more input (MCP 2026-07-28).
    pub fn input_required(&self) -> Option<Fields> {
        self.result_fields().filter(|result| result.text("resultType").as_deref() == Some("input_required"))
    }

    /// Serializes the message.
    pub fn to_json(&self) -> Vec<u8> {
        Box::<str>::from(raw(&self.fields)).into_string().into_bytes()
    }
}

impl Serialize for Message {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Message {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_fields(Fields::deserialize(deserializer)?)
            .map_err(|error| de::Error::custom(error.message))
    }
}

/// Determines a message's type from its `id`, `method`, `result` and `error` members.
fn read_kind(fields: &Fields) -> Result<Kind, JsonRpcError> {
    let has_method = fields.get("method").is_some();
    let has_result = fields.get("result").is_some();
    let has_error = fields.get("error").is_some();
    let has_id = fields.get("id").is_some();

    if let Some(id) = fields.get("id") {
        // The first byte of raw JSON shows whether it is a string or a number.
        let is_string_or_number = matches!(id.get().as_bytes(), [b'"' | b'-' | b'0'..=b'9', ..]);
        // The error response to an unparsable request has a null ID.
        let is_allowed_null = has_error && !has_method && id.get() == "null";
        if !is_string_or_number && !is_allowed_null {
            return Err(JsonRpcError::invalid("`id` must be a string or a number"));
        }
    }

    if has_method {
        let method =
            fields.text("method").ok_or_else(|| JsonRpcError::invalid("`method` must be a string"))?;
        return Ok(if has_id { Kind::Request { method } } else { Kind::Notification { method } });
    }
    // A response has exactly one of `result` and `error`.
    if has_id && has_result != has_error {
        return Ok(Kind::Response);
    }
    Err(JsonRpcError::invalid("expected `method`, or `id` with `result` or `error`"))
}

fn check_depth(body: &[u8]) -> Result<(), JsonRpcError> {
    crate::json::check_depth(body).map_err(|error| JsonRpcError::invalid(error.message))
}

/// Whether `name` differs only in case from a member that the gateway inspects. Some servers match names
/// case-insensitively, and could see a different value than the gateway checked.
fn has_wrong_case(name: &str) -> bool {
    const INSPECTED: [&str; 10] =
        ["id", "method", "params", "name", "uri", "ref", "taskId", "_meta", "arguments", "notifications"];
    INSPECTED.iter().any(|known| known.eq_ignore_ascii_case(name) && *known != name)
}

/// Whether two IDs are equal as JSON values, regardless of escaping.
pub fn is_same_id(one: &RawValue, other: &RawValue) -> bool {
    let value = |id: &RawValue| serde_json::from_str::<serde_json::Value>(id.get()).ok();
    one.get() == other.get() || value(one).is_some_and(|one| Some(one) == value(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_and_validates_json_rpc_messages() {
        let request = |method: &str| Ok(Kind::Request { method: method.to_owned() });
        let notification = |method: &str| Ok(Kind::Notification { method: method.to_owned() });
        #[rustfmt::skip]
        let rows = [
            (r#"{"jsonrpc":"2.0","id":1,"method":"ping"}"#,                     request("ping")),
            (r#"{"jsonrpc":"2.0","id":"a","method":"ping","params":null}"#,     request("ping")),
            (r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#,       notification("notifications/initialized")),
            (r#"{"jsonrpc":"2.0","id":1,"result":{}}"#,                         Ok(Kind::Response)),
            (r#"{"jsonrpc":"2.0","id":1,"error":{"code":-1,"message":"no"}}"#,  Ok(Kind::Response)),
            (r#"{"jsonrpc":"2.0","id":null,"error":{"code":-1,"message":"no"}}"#, Ok(Kind::Response)),
            (r#"[{"jsonrpc":"2.0","id":1,"method":"ping"}]"#,                   Err(-32_600)),
            (r#"{"id":1,"method":"ping"}"#,                                     Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":null,"method":"ping"}"#,                  Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":{},"method":"ping"}"#,                    Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1,"method":5}"#,                          Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1}"#,                                     Err(-32_600)),
            (r#"{"jsonrpc":"2.0","result":{}}"#,                                Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1,"method":"ping","params":[1]}"#,        Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1,"method":"a","method":"b"}"#,           Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1,"method":"a","params":{"x":1,"x":2}}"#, Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1,"method":"a","params":{"name":"x","Name":"y"}}"#, Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1,"method":"a","METHOD":"b"}"#,           Err(-32_600)),
            (r#"{"jsonrpc":"2.0","id":1"#,                                      Err(-32_700)),
            ("",                                                                Err(-32_700)),
        ];
        for (text, want) in rows {
            let got = Message::read(text.as_bytes()).map(|message| message.kind).map_err(|fault| fault.code);
            assert_eq!(got, want, "{text}");
        }
    }
}
