//! Peeks at a Gemini request. The model and stream flag are in the path, and the output cap is in `generationConfig`.
//! Google accepts both camel case and snake case. A field that occurs twice, in either spelling, is refused as
//! ambiguous.

use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{PathParams, Peek, excerpt};
use crate::borrowed::Text;
use crate::cursor::JsonCursor;
use crate::error::Malformed;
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

/// Reads the model and stream flag from the path, and the output cap and service tier from the body `text`.
pub(super) fn peek(PathParams { model, stream }: &PathParams, text: &str) -> Result<Peek, Malformed> {
    if model.is_empty() {
        return Err(Malformed::at("model", "the path must name a model"));
    }
    let config = member(text, CONFIG, "")?;
    let cap = match config.filter(|config| config.get() != "null") {
        Some(config) => member(config.get(), OUTPUT_CAP, CONFIG[0])?,
        None => None,
    };
    let output_cap = match cap.filter(|cap| cap.get() != "null") {
        Some(cap) => Some(serde_json::from_str(cap.get()).map_err(|_| {
            let path = format!("{}.{}", CONFIG[0], OUTPUT_CAP[0]);
            let actual = excerpt(cap.get());
            let message = format!("`{path}` must be a non-negative integer, not `{actual}`");
            Malformed::at(path, message)
        })?),
        None => None,
    };
    let has_tier = ["serviceTier", "service_tier"].into_iter().filter(|name| text.contains(name));
    let tier = has_tier.filter_map(|name| JsonCursor::new(text).member_text(name)).next_back();
    let terms = BillingTerms {
        tier: tier.map(|tier| TermValue::from_gemini(&tier)).unwrap_or_default(),
        ..BillingTerms::default()
    };
    Ok(Peek { model: model.clone(), stream: *stream, output_cap, terms, ..Peek::default() })
}

/// Finds the member of `object` with either spelling, and refuses duplicates. `path` locates `object` in error
/// messages.
fn member<'a>(object: &'a str, names: Spellings, path: &str) -> Result<Option<&'a RawValue>, Malformed> {
    let mut reader = serde_json::Deserializer::from_str(object);
    let read = reader.deserialize_map(MemberVisitor(names)).and_then(|found| reader.end().map(|()| found));
    let found = read.map_err(|error| {
        let expected = if error.is_data() { "a JSON object" } else { "valid JSON" };
        let subject = if path.is_empty() { "the body".to_owned() } else { format!("`{path}`") };
        let message = format!("{subject} is not {expected}: {error}");
        Malformed { message, param: Some(path.to_owned()).filter(|path| !path.is_empty()) }
    })?;
    match found.as_slice() {
        [] => Ok(None),
        [one] => Ok(Some(one)),
        [_, _, ..] => {
            let dot = if path.is_empty() { "" } else { "." };
            let at = format!("{path}{dot}{}", names[0]);
            Err(Malformed::at(at.clone(), format!("`{at}` is given twice")))
        }
    }
}

/// Collects the values of all members with either spelling.
struct MemberVisitor(Spellings);

impl<'de> Visitor<'de> for MemberVisitor {
    type Value = Vec<&'de RawValue>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut found = Vec::new();
        while let Some(key) = map.next_key::<Text<'de>>()? {
            if self.0.contains(&&*key) {
                found.push(map.next_value()?);
            } else {
                let IgnoredAny = map.next_value()?;
            }
        }
        Ok(found)
    }
}
