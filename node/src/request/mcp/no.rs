//! Every way to say no to a message, in words that agents can read.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use serde_json::json;
use serde_json::value::RawValue;
use tollgate_api::mcp::{Fault, Message, REFUSED};

use crate::request::refusal::Refusal;
use crate::request::stream::ReplyBody;
use crate::telemetry::context::{End, Trail};

/// See the file's purpose.
#[derive(Debug)]
pub(super) enum No {
    /// The message is wrong, or asks for what is not there.
    Fault(Fault),
    /// The gateway says no, or can't.
    Refused(Refusal),
    /// It is not for this caller, who would need these scopes.
    Forbidden { what: String, scopes: Vec<String> },
}

impl From<Fault> for No {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<Refusal> for No {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// What a refused client needs to know.
pub(super) struct Told<'t> {
    /// What it asked, if that could be read.
    pub(super) message: Option<&'t Message>,
    /// Where it reads which token it needs.
    pub(super) metadata: Option<&'t str>,
}

impl No {
    /// As HTTP and JSON-RPC say it. What goes wrong with a tool is the tool's result: protocols' errors rarely reach a model.
    pub(super) fn into_response(self, told: &Told<'_>, trail: &mut Trail) -> Response<ReplyBody> {
        let id = told.message.and_then(Message::id);
        let is_call = told.message.is_some_and(|message| message.method() == "tools/call");
        let mut scopes = Vec::new();
        let fault = match self {
            Self::Fault(fault) => {
                trail.end = End::Refused("mcp_fault");
                trail.said.clone_from(&fault.message);
                fault
            }
            Self::Forbidden { what, scopes: needed } => {
                trail.end = End::Refused("forbidden");
                trail.said.clone_from(&what);
                scopes = needed;
                Fault::new(StatusCode::FORBIDDEN, REFUSED, what)
            }
            Self::Refused(refusal) => {
                refusal.record(trail);
                let reason = refusal.name();
                let error = refusal.into_error();
                let is_about_the_caller = matches!(
                    error.status,
                    StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::PAYLOAD_TOO_LARGE
                );
                if let Some(id) = id.filter(|_| is_call && !is_about_the_caller) {
                    let result = json!({
                        "content": [{"type": "text", "text": error.message}],
                        "isError": true,
                        "resultType": "complete", // Clients without sessions demand it, others pass over it.
                        "_meta": {"tollgate/refusal": {"reason": reason, "status": error.status.as_u16()}},
                    });
                    return json_response(StatusCode::OK, Message::result(id, &result));
                }
                let status = if id.is_none() || is_about_the_caller { error.status } else { StatusCode::OK };
                let data = json!({"reason": reason, "status": error.status.as_u16()});
                Fault { data: Some(data), ..Fault::new(status, REFUSED, error.message) }
            }
        };
        let mut response = json_response(fault.status, fault.to_json(id));
        if matches!(fault.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            challenge(fault.status, &scopes, told.metadata, &mut response);
        }
        response
    }
}

/// RFC 6750, section 3, and RFC 9728, section 5.1.
fn challenge(
    status: StatusCode,
    scopes: &[String],
    metadata: Option<&str>,
    response: &mut Response<ReplyBody>,
) {
    let mut parts = Vec::new();
    if status == StatusCode::FORBIDDEN {
        if scopes.is_empty() {
            return;
        }
        parts.push("error=\"insufficient_scope\"".to_owned());
    }
    if !scopes.is_empty() {
        parts.push(format!("scope=\"{}\"", scopes.join(" ")));
    }
    parts.extend(metadata.map(|metadata| format!("resource_metadata=\"{metadata}\"")));
    let challenge =
        if parts.is_empty() { "Bearer".to_owned() } else { format!("Bearer {}", parts.join(", ")) };
    if let Ok(challenge) = HeaderValue::from_str(&challenge) {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
}

/// One message as an answer.
pub(super) fn json_response(status: StatusCode, body: Vec<u8>) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::whole(Bytes::from(body)));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Nothing but a status.
pub(super) fn bare(status: StatusCode) -> Response<ReplyBody> {
    let mut response = Response::new(ReplyBody::whole(Bytes::new()));
    *response.status_mut() = status;
    response
}

/// The id of a request that has one.
pub(super) fn id_of(message: &Message) -> Box<RawValue> {
    message.id().map_or_else(|| RawValue::NULL.to_owned(), ToOwned::to_owned)
}
