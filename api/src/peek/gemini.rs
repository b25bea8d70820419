//! Peeks at a Gemini request. The model and stream flag are in the path, and the output cap is in `generationConfig`.
//! Google accepts both camel case and snake case. A field that occurs twice, in either spelling, is refused as
//! ambiguous.

use super::{PathParams, Peek, reasoning};
use crate::error::Malformed;
use crate::json::{self, excerpt, given_twice};
use crate::scan::{self, unescape};
use crate::terms::{BillingTerms, TermValue};

/// The camel case and snake case names of a member.
pub(crate) type Spellings = [&'static str; 2];

/// The generation config.
pub(crate) const CONFIG: Spellings = ["generationConfig", "generation_config"];
/// The output cap within the generation config.
pub(crate) const OUTPUT_CAP: Spellings = ["maxOutputTokens", "max_output_tokens"];

/// Returns the snake case name if it is present, otherwise the camel case name.
pub(crate) fn spelling_in_use(spellings: Spellings, is_present: impl Fn(&str) -> bool) -> &'static str {
    if is_present(spellings[1]) { spellings[1] } else { spellings[0] }
}

/// Reads the model and stream flag from the path, and the output cap and service tier from the body.
pub(super) fn peek(PathParams { model, stream }: &PathParams, body: &[u8]) -> Result<Peek, Malformed> {
    if model.is_empty() {
        return Err(Malformed::at("model", "the path must name a model"));
    }
    let mut config = None;
    let mut is_duplicate = false;
    let mut camel_tier = None;
    let mut snake_tier = None;
    let mut index = json::BodyIndex::new(body);
    json::indexed_object(body, &mut index, |name, value| match name {
        "serviceTier" => camel_tier = Some(value),
        "service_tier" => snake_tier = Some(value),
        _ if CONFIG.contains(&name) => is_duplicate |= config.replace(value).is_some(),
        _ => {}
    })?;
    if is_duplicate {
        return Err(given_twice(CONFIG[0]));
    }
    let output_cap = config.filter(|config| *config != "null").map_or(Ok(None), output_cap)?;
    let tier = [snake_tier, camel_tier].into_iter().flatten().find_map(unescape::string);
    let terms = BillingTerms {
        tier: tier.map_or_default(|tier| TermValue::from_gemini(&tier)),
        ..BillingTerms::default()
    };
    let reasoning = config.map_or(0, |config| reasoning::checksum(CONFIG[0], config));
    Ok(Peek {
        written_model: model.clone(),
        stream: *stream,
        output_cap,
        reasoning,
        terms,
        index,
        ..Peek::default()
    })
}

fn output_cap(config: &str) -> Result<Option<u64>, Malformed> {
    const PATH: &str = "generationConfig.maxOutputTokens";
    if !config.starts_with('{') {
        let message = format!("`{}` is not a JSON object: `{}`", CONFIG[0], excerpt(config));
        return Err(Malformed::at(CONFIG[0], message));
    }
    let cap = scan::unique_member(config.as_bytes(), &OUTPUT_CAP).map_err(|_| given_twice(PATH))?;
    let Some(cap) = cap.filter(|cap| *cap != b"null").map(String::from_utf8_lossy) else { return Ok(None) };
    cap.parse().map(Some).map_err(|_| {
        Malformed::at(PATH, format!("`{PATH}` must be a non-negative integer, not `{}`", excerpt(&cap)))
    })
}
