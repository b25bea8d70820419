//! The request fields that a translation drops, and the rule for fields that the gateway does not know.
//!
//! Clients add fields all the time, and most only tune or hint. So an unknown field is dropped and reported, unless its
//! name shows that it carries content, a tool or a constraint.

use std::fmt::Display;

use http::{HeaderName, HeaderValue};

use crate::error::Untranslatable;

/// The response header that lists the dropped fields.
pub const HEADER: HeaderName = HeaderName::from_static("x-tollgate-dropped-fields");

/// These limits keep the header well within the 4 KB that nginx allows for all headers.
const MAX_NAMES: usize = 16;
const MAX_NAME_CHARS: usize = 64;

/// Fields that are refused wherever no decoder reads them, in the form of [`normalize`]. The names are from the request
/// types of the providers' SDKs, and of vLLM, SGLang, llama.cpp, Ollama, OpenRouter, xAI, Azure and Voyage.
#[rustfmt::skip]
const NEVER_DROPPED: &[&str] = &[
    // Content, also in the wrong place or in another API's spelling.
    "attachments", "cachedcontent", "citations", "codeexecutionresult", "content", "contents", "context",
    "conversation", "documents", "executablecode", "filedata", "fileid", "fileids", "functioncall",
    "functionresponse", "images", "imageurl", "inlinedata", "input", "inputimagemask", "instructions", "messages",
    "parts", "previousresponseid", "prompt", "promptvariables", "system", "systeminstruction", "text", "thread",
    "toolcalls", "videometadata",
    // Tools.
    "connectors", "container", "datasources", "enablesearch", "functions", "inputschema", "mcpservers", "parameters",
    "plugins", "retrievalconfig", "searchparameters", "toolchoice", "toolconfig", "tools", "websearchoptions",
    // Constraints on the output.
    "allowedtokenids", "audio", "badwords", "candidatecount", "dimensions", "ebnf", "embedcontentconfig", "grammar",
    "guidedchoice", "guidedgrammar", "guidedjson", "guidedregex", "imageconfig", "jsonschema", "logitbias",
    "maxcompletiontokens", "maxoutputtokens", "maxtokens", "modalities", "outputconfig", "outputdimension",
    "outputdimensionality", "outputdtype", "outputformat", "regex", "responseformat", "responsejsonschema",
    "responsemimetype", "responsemodalities", "responseschema", "schema", "speechconfig", "stop", "stopsequences", "stoptokenids",
    "structuredoutputs", "taskbudget",
    // Guardrails and data residency.
    "amazon-bedrock-guardrailconfig", "guardcontent", "guardrailconfig", "guardrails", "inferencegeo", "modelarmorconfig", "moderation",
];

/// The fields that a translation dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Paths without array indexes, in the order in which they were found.
    names: Vec<String>,
    /// The full path of the first unknown field.
    first_unknown: Option<String>,
}

impl Dropped {
    /// The paths of the dropped fields. They are valid in a header and in a metric label.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The value of [`HEADER`], or `None` if nothing was dropped.
    pub fn header_value(&self) -> Option<HeaderValue> {
        if self.names.is_empty() {
            return None;
        }
        HeaderValue::try_from(self.names.join(", ").into_bytes()).ok()
    }

    /// Fails if an unknown field was dropped. This is for routes that are configured to refuse unknown fields.
    pub fn refuse_unknown(&self) -> Result<(), Untranslatable> {
        let reason = "the model's API has no such field, and this route refuses unknown fields.";
        match &self.first_unknown {
            Some(path) => Err(Untranslatable::unsupported(path, reason)),
            None => Ok(()),
        }
    }

    /// Records a dropped field for the report to the client, once per name and up to `MAX_NAMES`. A *hint* is a known
    /// field that only tunes a request, but unknown fields are reported in the same list.
    pub(crate) fn hint(&mut self, path: impl Display) {
        if self.names.len() < MAX_NAMES {
            let name = printable(&path.to_string());
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
    }

    /// Removes the fields from the report that a later step has translated after all.
    pub(crate) fn forget(&mut self, is_translated: impl Fn(&str) -> bool) {
        self.names.retain(|name| !is_translated(name));
    }

    /// Drops or refuses the unknown field `name`, whose value is `json`.
    pub(crate) fn unknown(
        &mut self,
        path: impl Display,
        name: &str,
        json: &str,
    ) -> Result<(), Untranslatable> {
        if json == "null" {
            return Ok(());
        }
        if is_never_dropped(name, json) {
            return Err(no_such_field(path));
        }
        self.first_unknown.get_or_insert_with(|| path.to_string());
        self.hint(path);
        Ok(())
    }

    /// Adds what another step of the translation dropped.
    pub(crate) fn merge(&mut self, other: &Self) {
        for name in &other.names {
            self.hint(name);
        }
        if self.first_unknown.is_none() {
            self.first_unknown.clone_from(&other.first_unknown);
        }
    }
}

/// Whether the field `name` with the value `json` carries content, a tool or a constraint.
pub(crate) fn is_never_dropped(name: &str, json: &str) -> bool {
    // OpenRouter's `provider` has routing hints, but also data policies.
    let is_data_policy =
        name == "provider" && [r#""zdr""#, r#""data_collection""#].iter().any(|policy| json.contains(policy));
    is_data_policy || (!is_unset(json) && NEVER_DROPPED.contains(&&*normalize(name)))
}

/// The error for a field that can neither be translated nor dropped.
pub(crate) fn no_such_field(path: impl Display) -> Untranslatable {
    let reason = "the model's API has no such field, and dropping the field could change the output.";
    Untranslatable::unsupported(path, reason)
}

/// Whether a value asks for nothing. An empty object can enable a feature, as in `web_search_options`.
pub(crate) fn is_unset(json: &str) -> bool {
    matches!(json, "null" | "false" | "[]" | r#""""#)
}

/// Makes the camel case and snake case spellings of a name equal.
pub(crate) fn normalize(name: &str) -> String {
    name.chars().filter(|ch| *ch != '_').map(|ch| ch.to_ascii_lowercase()).collect()
}

/// Removes array indexes from a path, and replaces characters that could be read as syntax.
fn printable(path: &str) -> String {
    let mut name = String::new();
    let mut is_in_index = false;
    for ch in path.chars() {
        if is_in_index && ch.is_ascii_digit() {
            continue;
        }
        is_in_index = ch == '[';

        let is_plain = ch.is_ascii_alphanumeric() || "_-.[]$".contains(ch);
        name.push(if is_plain { ch } else { '?' });
        if name.len() == MAX_NAME_CHARS {
            break;
        }
    }
    if name.is_empty() { "?".to_owned() } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_bounded_and_has_only_plain_characters() {
        let mut dropped = Dropped::default();
        for path in ["messages[0].x1", "messages[12].x1", "a\r\nb: \"é\", c", ""] {
            dropped.unknown(path, "x", "1").unwrap();
        }
        assert_eq!(dropped.header_value().unwrap(), "messages[].x1, a??b???????c, ?");
        for number in 0..1_000 {
            dropped.hint(format!("{number}{}", "x".repeat(1_000)));
        }
        assert!(dropped.header_value().unwrap().len() < 1_100);
        assert_eq!(dropped.refuse_unknown().unwrap_err().param.unwrap(), "messages[0].x1");
    }

    #[test]
    fn protected_names_match_in_any_spelling() {
        assert!(NEVER_DROPPED.iter().all(|name| normalize(name) == *name));
        for name in ["guardrailConfig", "guardrail_config"] {
            assert!(Dropped::default().unknown(name, name, "{}").is_err(), "{name}");
            assert!(Dropped::default().unknown(name, name, "false").is_ok(), "{name}");
        }
    }
}
