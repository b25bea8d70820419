//! The JSON events of the Responses and Realtime APIs over WebSocket. `Object` is an event that can be read and edited
//! member by member. `Failure` is an `error` event for the client, which may also close the connection.

use std::collections::BTreeMap;

use http::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tollgate_api::endpoint::Dialect;
use tollgate_api::error::{ApiError, ErrorKind, Malformed};
use tollgate_telemetry::context::RequestContext;

use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::refusal::budget::{self, BudgetRefusal};

/// A JSON object whose values stay as they were written, because the order of a schema's properties affects a model's
/// output. Of a repeated member only the last is kept, so the provider reads what the gateway checked.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Object(BTreeMap<String, Box<RawValue>>);

impl Object {
    /// Parses a client's event, and returns it with its type.
    pub(super) fn parse_event(text: &str) -> Result<(String, Self), Refusal> {
        tollgate_api::json::check_depth(text.as_bytes()).map_err(Refusal::Malformed)?;
        let event: Self = serde_json::from_str(text)
            .map_err(|_| Refusal::Malformed(Malformed::new("a message must be a JSON object")))?;
        Ok((event.get("type").ok_or_else(|| invalid("type", "`type` must be a string"))?, event))
    }

    /// Returns `None` if the member is missing or has another type.
    pub(super) fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(self.raw(name)?).ok()
    }

    /// The JSON text of a member that is not null.
    pub(super) fn raw(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.get()).filter(|text| *text != "null")
    }

    pub(super) fn set(&mut self, name: &str, value: &impl Serialize) {
        self.0.insert(name.to_owned(), to_raw_value(value).expect("the value is JSON"));
    }

    pub(super) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("the members are JSON")
    }
}

/// An `error` event.
pub(super) struct Failure {
    pub(super) event: Value,
    /// Set if the error ends the connection.
    pub(super) close: Option<CloseCode>,
}

impl Failure {
    /// Records `refusal` as the outcome of a turn. It ends the connection if no later turn could succeed either.
    pub(super) fn of_turn(refusal: Refusal, mut context: RequestContext) -> Self {
        refusal.record(&mut context);
        let retry_after = if let Refusal::Budget(budget) = &refusal { budget.retry_after() } else { None };
        let is_out_of_budget =
            matches!(refusal, Refusal::Budget(BudgetRefusal::Exhausted(_) | BudgetRefusal::OverBudget(_)));
        // A budget without a retry time will not recover by waiting.
        let is_final = is_unauthenticated(&refusal) || (is_out_of_budget && retry_after.is_none());
        let provider_error = provider_error(&refusal);

        let error = refusal.into_error();
        context.status = error.status;
        let mut event = Self::new(&error).event;
        if let Some(error) = provider_error.filter(Value::is_object) {
            event["error"] = error;
        }
        event["event_id"] = context.request_id().into();
        if let Some(wait) = retry_after {
            event["headers"] = json!({"retry-after": budget::ceil_seconds(wait).to_string()});
        }
        Self { event, close: is_final.then_some(CloseCode::Policy) }
    }

    /// An error that leaves the connection open.
    pub(super) fn new(error: &ApiError) -> Self {
        // The `error` member is the same as in an HTTP response. OpenAI's format does not use the request ID.
        let mut body: Value = serde_json::from_slice(&error.render(Dialect::OpenAi, "")).unwrap_or_default();
        let event_id = format!("event_{:032x}", rand::random::<u128>());
        let status = error.status.as_u16();
        let error = body["error"].take();
        Self {
            event: json!({"type": "error", "event_id": event_id, "status": status, "error": error}),
            close: None,
        }
    }

    /// An error of the connection, not of a turn.
    pub(super) fn with_code(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        let kind = ErrorKind::from_status(status);
        let code = Some(code.to_owned());
        Self::new(&ApiError { status, kind, message: message.into(), code, param: None, details: None })
    }

    /// Makes this error close the connection with `code`.
    pub(super) fn closing(self, code: CloseCode) -> Self {
        Self { close: Some(code), ..self }
    }
}

/// The `error` member of a provider's error response.
fn provider_error(refusal: &Refusal) -> Option<Value> {
    let Refusal::Upstream { body, .. } = refusal else { return None };
    let mut body: Value = serde_json::from_slice(body).ok()?;
    body.get_mut("error").map(Value::take)
}

/// Whether the client's credential is no longer valid.
pub(super) const fn is_unauthenticated(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NoKey
            | Refusal::UnknownKey
            | Refusal::ExpiredKey(_)
            | Refusal::Inactive(..)
            | Refusal::NoToken
            | Refusal::BadToken { .. }
            | Refusal::ExternalAuthDenied { status: StatusCode::UNAUTHORIZED, .. }
    )
}

pub(super) fn invalid(param: &str, message: impl Into<String>) -> Refusal {
    Refusal::Malformed(Malformed::at(param, message))
}
