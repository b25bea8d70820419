//! Request features that only one upstream format takes. Every encoder refuses those that its format lacks.

use crate::canonical::{Content, Part, Request, Source, Tier};
use crate::dialects::refuse;
use crate::error::Untranslatable;
use crate::wire::Wire;

/// The scheme of Google Cloud Storage.
pub(super) const BUCKET_SCHEME: &str = "gs://";

/// Fails if the request uses a feature that `wire` lacks.
pub(super) fn refuse_unsupported(request: &Request, wire: Wire) -> Result<(), Untranslatable> {
    if let Some(Tier::Priced(name)) = request.tier.filter(|_| wire != Wire::Converse) {
        return Err(unsupported_tier(name));
    }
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
    request.turns.iter().try_for_each(|turn| refuse_buckets(&turn.parts))
}

pub(super) fn unsupported_tier(name: &str) -> Untranslatable {
    let reason = format!("the tier `{name}` has its own pricing and no equivalent at this provider.");
    Untranslatable::unsupported("service_tier", &reason)
}

fn refuse_buckets(parts: &[Part]) -> Result<(), Untranslatable> {
    parts.iter().try_for_each(|part| {
        if let Content::ToolResult { parts, .. } = &part.content {
            return refuse_buckets(parts);
        }
        if matches!(&part.content, Content::Image(Source::Url(url)) if url.starts_with(BUCKET_SCHEME)) {
            return Err(refuse(
                part,
                "only Gemini reads from Cloud Storage; send an http(s) URL or the data.",
            ));
        }
        Ok(())
    })
}
