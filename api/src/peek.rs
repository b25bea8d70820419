//! Extracts the request fields that routing and admission need, without decoding the rest of the body.
//!
//! The whole body is validated as JSON here, so later steps never see invalid JSON. Only the relevant fields are
//! parsed, in place. Input that parsers could interpret differently is refused, so that a request cannot be billed as
//! one model and served as another. This covers duplicate fields, and field names that differ only in letter case,
//! because some servers ignore case.

mod end_user;
pub(crate) mod gemini;
pub(crate) mod interactions;
mod reasoning;

use std::borrow::Cow;
use std::ops::Range;
use std::str::FromStr;

use crate::dropped::Dropped;
use crate::endpoint::Endpoint;
use crate::error::Malformed;
use crate::form::{self, Form};
use crate::json::{self, BodyIndex, excerpt};
use crate::scan::{self, unescape};
use crate::terms::{BillingTerms, TermValue};

/// The model of a moderation request that names none, according to the `openai` package.
const DEFAULT_MODERATION_MODEL: &str = "omni-moderation-latest";

/// The request fields that routing and admission need, read in one pass. Later steps add what the body does not show:
/// `as_list`, `keeps_vectors`, `is_adapted` and `dropped`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Peek {
    /// The model as the client wrote it, which may be an alias. Never empty. If the request has only a prompt stored at
    /// OpenAI, this is the prompt's ID.
    pub written_model: String,
    /// The client requests a streamed response.
    pub stream: bool,
    /// The client's output token cap: `max_output_tokens`, or the larger of `max_tokens` and `max_completion_tokens`.
    pub output_cap: Option<u64>,
    /// The body has an output cap field, even if its value is `null`.
    pub has_output_cap_field: bool,
    /// A chat request sets its cap only in `max_completion_tokens`, which some servers ignore.
    pub only_max_completion_tokens: bool,
    /// The request has `background`: the provider responds immediately and continues to generate.
    pub background: bool,
    /// `stream_options.include_usage` was true: the client wants to see the usage chunk.
    pub wants_usage: bool,
    /// The body has `modalities`, with which a chat request asks for images.
    pub has_modalities: bool,
    /// The body has `web_search_options`, with which a chat request asks for a search.
    pub has_search_options: bool,
    /// A checksum of the reasoning settings, or 0 without any. The settings affect how long a model takes to send its
    /// first output, so only requests with the same checksum have comparable latencies.
    pub reasoning: u32,
    /// The client wants the stream as one JSON array, in Google's format.
    pub as_list: bool,
    /// The client uses Google's embedding API, so the vectors of a translated response must not be normalized.
    pub keeps_vectors: bool,
    /// The client uses Bedrock's Converse API, and the gateway has converted the body to another API. The body may
    /// therefore lack the output cap that the Messages API requires, or have chat fields that only the gateway knows.
    pub is_adapted: bool,
    /// The fields that were dropped when the request of a cloud SDK was converted.
    pub dropped: Dropped,
    /// The requested billing terms, such as the service tier.
    pub terms: BillingTerms,
    /// The byte range of the end-user field, which [`Peek::end_user`] reads.
    pub end_user: Option<Range<usize>>,
    /// The layout of the body, if it is a multipart form.
    pub form: Option<Form>,
    /// The positions of the long values in a JSON body, so that later steps can skip them without scanning.
    pub index: BodyIndex,
}

impl Peek {
    /// Finds the fields of a form again after their values were changed.
    pub fn reread_form(&mut self, content_type: &str, body: &[u8]) -> Result<(), Malformed> {
        if self.form.is_some() {
            self.form = Some(Form::read(content_type, body)?);
        }
        Ok(())
    }
}

/// Request parameters that come from the URL path instead of the body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathParams {
    /// The requested model.
    pub model: String,
    /// The client requests a streamed response.
    pub stream: bool,
}

/// Like [`peek`], for a Gemini request, whose model and stream flag are in the path.
pub fn peek_gemini(params: &PathParams, body: &[u8]) -> Result<Peek, Malformed> {
    gemini::peek(params, body)
}

/// Like [`peek`], but also accepts a multipart form if the endpoint supports one.
pub fn peek_by_content_type(endpoint: Endpoint, content_type: &str, body: &[u8]) -> Result<Peek, Malformed> {
    let only_forms =
        matches!(endpoint, Endpoint::Transcriptions | Endpoint::Translations | Endpoint::ImageVariations);
    if form::is_form(content_type) && (only_forms || endpoint == Endpoint::ImageEdits) {
        return peek_form(endpoint, Form::read(content_type, body)?, body);
    }
    if only_forms {
        let expected = "the body must be a form: expected the content type multipart/form-data";
        return Err(Malformed::new(format!("{expected}, not `{}`", excerpt(content_type))));
    }
    peek(endpoint, body)
}

fn peek_form(endpoint: Endpoint, form: Form, body: &[u8]) -> Result<Peek, Malformed> {
    let model = match form.text(body, "model")? {
        Some("") => return Err(Malformed::at("model", "`model` must not be empty")),
        Some(model) => model.to_owned(),
        None => {
            return Err(Malformed::at(
                "model",
                "`model` is required: add a form field with the name of a model",
            ));
        }
    };
    let stream = match form.text(body, "stream")?.unwrap_or_default() {
        "true" | "True" | "1" => true,
        "false" | "False" | "0" | "" => false,
        other => {
            let message = format!("`stream` must be true or false, not `{}`", excerpt(other));
            return Err(Malformed::at("stream", message));
        }
    };
    let stream = stream && supports_stream(endpoint);
    let end_user = form.text(body, "user")?.map(|user| scan::range(body, user.as_bytes()));
    Ok(Peek { written_model: model, stream, end_user, form: Some(form), ..Peek::default() })
}

/// Validates that `body` is one complete JSON object and extracts the fields. Duplicates of these fields are refused.
pub fn peek(endpoint: Endpoint, body: &[u8]) -> Result<Peek, Malformed> {
    let mut fields = Fields::default();
    let mut index = BodyIndex::new(body);
    json::indexed_object(body, &mut index, |name, value| fields.insert(name, value))?;
    if let Some((param, message)) = fields.ambiguous {
        return Err(Malformed::at(param, message));
    }
    if endpoint == Endpoint::Interactions {
        return interactions::peek(&fields, body);
    }

    // The speech endpoint requests events with `stream_format`, and has no `stream` field.
    let stream = if endpoint == Endpoint::Speech {
        fields.text("stream_format")?.as_deref() == Some("sse")
    } else {
        supports_stream(endpoint) && fields.read("stream", "a boolean")?.unwrap_or(false)
    };
    let mut output_cap = None;
    let mut has_output_cap_field = false;
    for field in output_cap_fields(endpoint) {
        has_output_cap_field |= fields.value(field).is_some();
        output_cap = output_cap.max(fields.read(field, "a non-negative integer")?);
    }
    // The request has a cap, and it does not come from `max_tokens`.
    let only_max_completion_tokens = endpoint == Endpoint::ChatCompletions
        && output_cap.is_some()
        && fields.value("max_tokens").is_none_or(|value| value == "null");
    let background =
        endpoint == Endpoint::Responses && fields.read("background", "a boolean")?.unwrap_or(false);
    let wants_usage = fields.wants_usage(endpoint)?;
    let model = requested_model(&fields, endpoint, body)?;
    let mut terms = fields.terms(endpoint);
    // A background request may accept a slow completion, such as within `2h`, in return for a discount. That completion
    // window is priced like a service tier, and is used as the tier if the request names none.
    if background && let Some(window) = fields.completion_window() {
        terms.tier = terms.tier.or(window);
    }
    let end_user = fields.end_user(endpoint, body);
    Ok(Peek {
        written_model: model,
        stream,
        output_cap,
        has_output_cap_field,
        only_max_completion_tokens,
        background,
        wants_usage,
        has_modalities: fields.has_modalities,
        has_search_options: fields.has_search_options,
        reasoning: fields.reasoning,
        terms,
        end_user,
        index,
        ..Peek::default()
    })
}

/// The model by which a request is routed and priced. Some endpoints accept a request without a `model` field.
fn requested_model(fields: &Fields<'_>, endpoint: Endpoint, body: &[u8]) -> Result<String, Malformed> {
    if fields.value("model").is_none() {
        if endpoint == Endpoint::Moderations {
            return Ok(DEFAULT_MODERATION_MODEL.to_owned());
        }
        if let Some(prompt_id) = stored_prompt(endpoint, body) {
            return Ok(prompt_id);
        }
    }
    let model = fields.model()?;
    // Google's caches name the model as a resource, such as `models/gemini-2.5-pro`.
    if endpoint == Endpoint::CreateCache
        && let Some((_, name)) = model.rsplit_once("models/")
    {
        return Ok(name.to_owned());
    }
    Ok(model)
}

/// The ID of a prompt stored at OpenAI. A request that has one does not need a model.
fn stored_prompt(endpoint: Endpoint, body: &[u8]) -> Option<String> {
    if !matches!(endpoint, Endpoint::Responses | Endpoint::InputTokens) {
        return None;
    }
    let Ok(Some(prompt)) = scan::unique_member(body, &["prompt"]) else { return None };
    let Ok(Some(id)) = scan::unique_member(prompt, &["id"]) else { return None };
    let id = scan::text(id)?;
    if id.is_empty() { None } else { Some(id.into_owned()) }
}

/// Whether the endpoint supports the `stream` field. Other endpoints ignore it.
const fn supports_stream(endpoint: Endpoint) -> bool {
    matches!(
        endpoint,
        Endpoint::ChatCompletions
            | Endpoint::Completions
            | Endpoint::Responses
            | Endpoint::Messages
            | Endpoint::GenerateContent
            | Endpoint::Interactions
            | Endpoint::CohereChat
            | Endpoint::ImageGenerations
            | Endpoint::ImageEdits
            | Endpoint::Transcriptions
    )
}

/// The output cap fields of `endpoint`, with the preferred field first.
pub(crate) const fn output_cap_fields(endpoint: Endpoint) -> &'static [&'static str] {
    use Endpoint::{
        ChatCompletions, CohereChat, Compact, Completions, CountContents, CountTokens, CreateCache,
        Decisions, Embeddings, GenerateContent, ImageEdits, ImageGenerations, ImageVariations, InputTokens,
        Interactions, Messages, Moderations, Rerank, Responses, Speech, SystemOne, Tokenize, Transcriptions,
        Translations,
    };
    match endpoint {
        ChatCompletions => &["max_completion_tokens", "max_tokens"],
        Completions | Messages | CohereChat => &["max_tokens"],
        Responses => &["max_output_tokens"],
        // Gemini's cap is nested: see `gemini`.
        Embeddings | GenerateContent | ImageGenerations | InputTokens | CountTokens | Tokenize | Rerank
        | CountContents | Speech | Transcriptions | Translations | ImageEdits | ImageVariations
        | SystemOne | Compact | Moderations | CreateCache | Interactions | Decisions => &[],
    }
}

/// All fields that are read at any endpoint.
const FIELDS: [&str; 15] = [
    "model",
    "stream",
    "stream_format",
    "stream_options",
    "max_tokens",
    "max_completion_tokens",
    "max_output_tokens",
    "background",
    "background_options",
    "service_tier",
    "speed",
    "inference_geo",
    "safety_identifier",
    "user",
    "metadata",
];

/// The raw values of `FIELDS`.
#[derive(Default)]
struct Fields<'a> {
    values: [Option<&'a str>; FIELDS.len()],
    has_modalities: bool,
    has_search_options: bool,
    reasoning: u32,
    /// The first ambiguous field and its error message.
    ambiguous: Option<(&'static str, String)>,
}

impl<'a> Fields<'a> {
    fn model(&self) -> Result<String, Malformed> {
        match self.text("model")? {
            Some(model) if !model.is_empty() => Ok(model.into_owned()),
            Some(_) => Err(Malformed::at("model", "`model` must not be empty")),
            None => Err(Malformed::at("model", "`model` is required: set it to the name of a model")),
        }
    }

    /// Reads `stream_options.include_usage`.
    fn wants_usage(&self, endpoint: Endpoint) -> Result<bool, Malformed> {
        if !matches!(endpoint, Endpoint::ChatCompletions | Endpoint::Completions) {
            return Ok(false);
        }
        let expected = "an object whose `include_usage` is a boolean, given once";
        let wants_usage = self.parse("stream_options", expected, |options| {
            let flag = scan::unique_member(options.as_bytes(), &["include_usage"]).ok()?;
            let is_valid =
                options.starts_with('{') && matches!(flag, None | Some(b"true" | b"false" | b"null"));
            is_valid.then_some(matches!(flag, Some(b"true")))
        });
        Ok(wants_usage?.unwrap_or(false))
    }

    /// Reads the fields that select a price, such as the service tier. An empty [`TermValue`] means the standard price.
    /// Values are not validated here, because the provider rejects unknown ones.
    fn terms(&self, endpoint: Endpoint) -> BillingTerms {
        let term = |field| {
            let value = self.value(field).and_then(unescape::string).map(|value| TermValue::new(&value));
            // A completion window such as `2h` is ignored here, so that a client cannot get its discount by naming it
            // as a tier.
            value.filter(|value| value.window_percent().is_none()).unwrap_or_default()
        };
        if endpoint == Endpoint::Messages {
            return BillingTerms { tier: term("speed").or(term("service_tier")), geo: term("inference_geo") };
        }
        BillingTerms { tier: term("service_tier"), ..BillingTerms::default() }
    }

    /// The time within which a background response must finish, such as `2h`, if that window has a discount.
    fn completion_window(&self) -> Option<TermValue> {
        let options = self.value("background_options")?.as_bytes();
        let Ok(Some(json)) = scan::unique_member(options, &["completion_window"]) else { return None };
        let window = TermValue::new(&scan::text(json)?);
        let has_discount = window.window_percent().is_some();
        has_discount.then_some(window)
    }

    /// The raw value of `field`.
    fn value(&self, field: &str) -> Option<&'a str> {
        FIELDS.iter().position(|known| *known == field).and_then(|index| self.values[index])
    }

    /// The value of a string field.
    fn text(&self, field: &'static str) -> Result<Option<Cow<'a, str>>, Malformed> {
        self.parse(field, "a string", unescape::string)
    }

    /// The value of a boolean or integer field.
    fn read<T: FromStr>(&self, field: &'static str, expected: &str) -> Result<Option<T>, Malformed> {
        self.parse(field, expected, |value| value.parse().ok())
    }

    /// The value of `field`, where null counts as absent.
    fn parse<T>(
        &self,
        field: &'static str,
        expected: &str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<Option<T>, Malformed> {
        let Some(value) = self.value(field).filter(|value| *value != "null") else { return Ok(None) };
        let invalid =
            || Malformed::at(field, format!("`{field}` must be {expected}, not `{}`", excerpt(value)));
        parse(value).map(Some).ok_or_else(invalid)
    }

    /// Stores a top-level member if it is one of `FIELDS`, and records the first one that is ambiguous.
    fn insert(&mut self, key: &str, value: &'a str) {
        self.has_modalities |= key == "modalities";
        self.has_search_options |= key == "web_search_options";
        self.reasoning ^= reasoning::checksum(key, value);
        let Some(index) = FIELDS.iter().position(|field| key.eq_ignore_ascii_case(field)) else { return };
        let field = FIELDS[index];
        if key != field {
            let problem = format!("`{key}` differs from the field `{field}` in letter case only");
            self.ambiguous.get_or_insert((field, problem));
        } else if self.values[index].is_some() {
            self.ambiguous.get_or_insert((field, format!("`{field}` is given twice")));
        } else {
            self.values[index] = Some(value);
        }
    }
}

#[cfg(test)]
#[path = "peek_test.rs"]
mod tests;
