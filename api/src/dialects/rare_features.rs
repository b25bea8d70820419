//! Request features that few upstream formats take. Every encoder refuses those that its format lacks.

use crate::canonical::{Content, Part, Request, Source, Tier};
use crate::dialects::{refuse, web_search};
use crate::error::Untranslatable;
use crate::wire::Wire;

/// The scheme of Google Cloud Storage.
pub(super) const BUCKET_SCHEME: &str = "gs://";

/// Fails if the request uses a feature that `wire` lacks.
pub(super) fn refuse_unsupported(request: &Request, wire: Wire) -> Result<(), Untranslatable> {
    if let Some(Tier::Priced(name)) = request.tier
        && wire != Wire::Converse
    {
        return Err(unsupported_tier(name));
    }

    if let Some(search) = &request.search
        && !matches!(wire, Wire::Responses | Wire::Messages | Wire::GenerateContent)
    {
        return Err(web_search::unsupported(search, "its API has no web search"));
    }

    // Only Gemini has the remaining features.
    if wire == Wire::GenerateContent {
        return Ok(());
    }
    if request.choices.is_some() {
        return Err(Untranslatable::unsupported("n", "only one choice is supported."));
    }
    if let Some(constraint) = &request.constraint {
        let reason = "the model's API can constrain the output only by a JSON Schema.";
        return Err(Untranslatable::unsupported(&constraint.path, reason));
    }
    request.turns.iter().try_for_each(|turn| refuse_cloud_storage_images(&turn.parts))
}

pub(super) fn unsupported_tier(name: &str) -> Untranslatable {
    let reason = format!("the tier `{name}` has its own pricing and no equivalent at this provider.");
    Untranslatable::unsupported("service_tier", &reason)
}

/// Fails if an image, also one in a tool result, is in Google Cloud Storage.
fn refuse_cloud_storage_images(parts: &[Part]) -> Result<(), Untranslatable> {
    for part in parts {
        if let Content::ToolResult { parts, .. } = &part.content {
            refuse_cloud_storage_images(parts)?;
        }
        if let Content::Image(Source::Url(url)) = &part.content
            && url.starts_with(BUCKET_SCHEME)
        {
            let reason = "only Gemini reads from Cloud Storage; send an http(s) URL or the data.";
            return Err(refuse(part, reason));
        }
    }
    Ok(())
}
