//! Peeks at a request of Google's Interactions API (`CreateModelInteraction` and `CreateAgentInteraction` in the
//! `google-genai` package). It names a model or an agent, and either is routed and priced by that name.

use super::{Fields, PathParams, Peek, gemini};
use crate::error::Malformed;
use crate::json::given_twice;
use crate::scan;

/// The member that names an agent instead of a model.
pub(crate) const AGENT: &str = "agent";
const WEBHOOK: [&str; 2] = ["webhook_config", "webhookConfig"];

pub(super) fn peek(fields: &Fields<'_>, body: &[u8]) -> Result<Peek, Malformed> {
    if given(body, &WEBHOOK)?.is_some() {
        let message = "a webhook would deliver the response past this gateway; poll the interaction instead";
        return Err(Malformed::at(WEBHOOK[0], message));
    }
    let name = match given(body, &[AGENT])? {
        None => fields.model()?,
        Some(_) if fields.text("model")?.is_some() => {
            return Err(Malformed::at(AGENT, "a request names either `model` or `agent`, not both"));
        }
        Some(agent) => {
            let name = scan::text(agent).filter(|name| !name.is_empty());
            name.ok_or_else(|| Malformed::at(AGENT, "`agent` must be the name of an agent"))?.into_owned()
        }
    };
    let model = name.strip_prefix("models/").unwrap_or(&name).to_owned();
    let stream = fields.read("stream", "a boolean")?.unwrap_or(false);
    let background = fields.read("background", "a boolean")?.unwrap_or(false);
    // The output cap and the service tier are where `generateContent` has them.
    Ok(Peek { background, ..gemini::peek(&PathParams { model, stream }, body)? })
}

/// The value of the member with one of these names, unless it is null.
fn given<'a>(body: &'a [u8], names: &[&'static str]) -> Result<Option<&'a [u8]>, Malformed> {
    let value = scan::unique_member(body, names).map_err(|_| given_twice(names[0]))?;
    Ok(value.filter(|value| *value != b"null"))
}
