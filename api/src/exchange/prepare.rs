//! Converts a client's request into the request for one upstream.
//!
//! Changes apply in this order: translation, the upstream's model name, the operator's edits, the settings that the
//! model needs, and finally the fields that metering and budgets need, so that no edit can undo them.
//!
//! A request is *translated* if the client's and the upstream's formats differ. It is *adapted* if the client used
//! Bedrock's Converse API, and the gateway has already converted the body to the format of one of its own endpoints.
//! It is *fitted* if the gateway chose the model or the API, and so corrects the settings that the model would reject.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::encode::{Encoded, encode_body};
use super::output_cap::{cap_output, default_cap_field, is_for_agent};
use super::wire_choice::upstream_wire;
use super::{Additions, ResponseContext, billing_line, carried_state, fit, foreign, turn_order};
use crate::bound::media::MediaRequest;
use crate::canonical::Retained;
use crate::dialects::anthropic_messages::{NO_THREADS, default_max_tokens};
use crate::dialects::embeddings::Encoding;
use crate::dialects::{ChatFields, MaxTokensField, ReasoningReplay, SignatureReplay, openai_chat};
use crate::edit::{BodyEdits, Draft, Segments};
use crate::endpoint::{Dialect, Endpoint, Schema};
use crate::error::Untranslatable;
use crate::form::{Form, FormDraft};
use crate::gather::can_gather;
use crate::model_rules::{Family, Hints, ModelRules};
use crate::objects::items;
use crate::peek::Peek;
use crate::peek::interactions::AGENT;
use crate::providers::{self, Address, Project};
use crate::wire::Wire;

/// The upstream and the options for which a request is prepared.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// The upstream's API.
    pub schema: Schema,
    /// `schema.version`: Azure's api-version.
    pub version: Option<&'a str>,
    /// `schema.prefix`: replaces the provider's default path prefix. Leading and trailing slashes are optional.
    pub prefix: Option<&'a str>,
    /// The Google Cloud project, if the backend's credential specifies one.
    pub project: Option<Project<'a>>,
    /// The model name to send upstream.
    pub model: &'a str,
    /// What the model accepts. `None` selects the built-in rules for `schema` and `model`.
    pub rules: Option<&'a ModelRules>,
    /// The operator's changes to the body.
    pub edits: &'a BodyEdits,
    /// The output token cap to write into the upstream's cap field. A lower cap from the client is kept.
    pub output_cap: Option<u64>,
    /// The model's max output tokens, if they are known. It is the cap where the API requires one and the client sent
    /// none.
    pub model_max_output: Option<u64>,
    /// Which OpenAI APIs the upstream is known to support.
    pub api_support: ApiSupport,
    /// The fields that the gateway would add, but that the upstream is known to reject.
    pub rejected_fields: Additions,
    /// If the client wants an unstreamed response, request a stream anyway and aggregate ("gather") its events, so that
    /// the response can be truncated.
    pub gathers: bool,
}

/// Which APIs an OpenAI-compatible upstream supports. Many support only Chat Completions, and the only way to find out
/// is to send a Responses request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApiSupport {
    /// The Responses API is assumed to be supported.
    #[default]
    Responses,
    /// The operator said so, or an earlier request showed that the Responses API is not supported.
    ChatOnly,
}

/// The request to send upstream.
#[derive(Clone, Debug)]
pub struct UpstreamRequest {
    /// Path and query.
    pub path: String,
    /// Headers to set in addition to the forwarded client headers.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The body.
    pub body: Segments,
    /// Whether the request was translated. If so, the client's dialect headers (`anthropic-*`, `openai-*`) must be
    /// dropped.
    pub translated: bool,
    /// The context for processing the response.
    pub response_context: ResponseContext,
    /// If the upstream reports that the path does not exist, prepare the request again with `ApiSupport::ChatOnly`.
    pub may_fall_back_to_chat: bool,
    /// The fields that the gateway added. If the upstream rejects one of them, prepare the request again without that
    /// field.
    pub added: Additions,
    /// The output cap that the gateway chose, if the client sent none or a higher one. If the upstream rejects it as
    /// too high, prepare the request again with a lower `output_cap`.
    pub output_cap: Option<u64>,
}

/// Whether the response can be requested as a stream and aggregated. This applies to chat requests only.
pub fn can_be_gathered(endpoint: Endpoint, target: &Target<'_>) -> bool {
    let wire = providers::provider(target.schema).wire;
    !endpoint.only_counts() && wire(endpoint).is_some_and(can_gather)
}

/// The client's output cap, if the upstream enforces it. Many upstreams ignore `max_completion_tokens`.
pub fn enforced_client_cap(endpoint: Endpoint, peek: &Peek, target: &Target<'_>) -> Option<u64> {
    let is_chat = (providers::provider(target.schema).wire)(endpoint) == Some(Wire::ChatCompletions);
    let fields = target.chat_fields();
    let is_ignored = peek.only_max_completion_tokens
        && is_chat
        && fields.max_tokens_field != Some(MaxTokensField::MaxCompletionTokens);
    if is_ignored { None } else { peek.output_cap }
}

/// Removes the fields that require the given Anthropic beta features, for a backend that must not receive those betas.
pub fn without_betas<'a>(body: &Bytes, betas: impl Iterator<Item = &'a str>) -> Bytes {
    let mut draft = Draft::read(body.clone());
    for beta in betas {
        providers::anthropic::remove_beta_field(&mut draft, beta);
    }
    draft.finish().concat()
}

/// Builds the request to `target` from the client's request to `endpoint`. `peek` has fields such as the model and the
/// output cap, and must have been read from `body`. A [`Wire`] is the format of one endpoint's bodies.
pub fn prepare(
    endpoint: Endpoint,
    client_headers: &HeaderMap,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Result<UpstreamRequest, Untranslatable> {
    if let Some(form) = &peek.form {
        return pass_form(endpoint, client_headers, body, form, peek, target);
    }
    let provider = providers::provider(target.schema);
    let rules = target.rules();
    let target = &Target { rules: Some(&rules), ..*target };
    let client = Wire::of(endpoint);
    let wire = upstream_wire(endpoint, body, peek, target)
        .ok_or_else(|| unsupported_endpoint(endpoint, target.schema))?;
    let is_translated = wire != client;
    // If the gateway chose the model or the API, the client cannot know what is accepted, so its request is fitted.
    let is_fitted = is_translated || peek.is_adapted || !fit::names_model(peek, target.model);
    let target = &if is_fitted { target.within_model_max(peek) } else { *target };

    let gathers = target.gathers && !peek.stream && can_gather(wire);
    let upstream_peek =
        if gathers { Cow::Owned(Peek { stream: true, ..peek.clone() }) } else { Cow::Borrowed(peek) };
    let conversion = Conversion {
        endpoint,
        wire,
        body,
        peek: &upstream_peek,
        target,
        fields: target.chat_fields(),
        is_translated,
        is_fitted,
        gathers,
    };
    let default_cap = conversion.default_cap();
    let UpstreamBody { mut draft, mut retained, encoding } = conversion.upstream_body(default_cap)?;
    retained.dropped.merge(&peek.dropped);

    let forwarded_headers = if is_translated { None } else { Some(client_headers) };
    let address = Address { client: forwarded_headers, ..target.address(wire, &upstream_peek) };
    // This applies the provider's deviations from the wire format.
    (provider.body)(&mut draft, &address);
    // Token counting requests accept no generation settings, so the edits do not apply to them.
    if !endpoint.only_counts() {
        draft.mutate(target.edits);
    }
    let added = conversion.add_gateway_fields(&mut draft, &mut retained);

    let response_context = ResponseContext::new(client, wire, peek.wants_usage)
        .with_retained(retained)
        .with_encoding(encoding)
        .with_gathering(gathers)
        .with_model(target.model)
        .with_framing(&upstream_peek)
        .with_estimate(MediaRequest::from_json(endpoint, body).map(|contents| contents.estimate()));
    Ok(UpstreamRequest {
        path: (provider.path)(&address)?,
        headers: (provider.headers)(forwarded_headers),
        body: draft.finish(),
        translated: is_translated,
        response_context,
        may_fall_back_to_chat: matches!(wire, Wire::Responses | Wire::Compact),
        added,
        output_cap: default_cap.or(target.output_cap),
    })
}

/// The inputs for building the upstream's JSON body.
struct Conversion<'a> {
    endpoint: Endpoint,
    /// The upstream's format.
    wire: Wire,
    /// The client's body.
    body: &'a Bytes,
    /// The client's `Peek`, but with `stream` set if the response is gathered.
    peek: &'a Peek,
    target: &'a Target<'a>,
    fields: ChatFields,
    is_translated: bool,
    is_fitted: bool,
    gathers: bool,
}

/// A body that can still be edited. The other fields are as in [`Encoded`].
struct UpstreamBody {
    draft: Draft,
    retained: Retained,
    encoding: Encoding,
}

impl Conversion<'_> {
    /// Whether an encoder writes a new body. An adapted body may have chat fields that only the gateway knows, so it
    /// is encoded again even for a chat upstream.
    fn is_encoded(&self) -> bool {
        self.is_translated || (self.peek.is_adapted && self.wire == Wire::ChatCompletions)
    }

    /// The output cap for Messages and Converse, which require one, if a client of another API has set none.
    fn default_cap(&self) -> Option<u64> {
        let Self { wire, peek, target, .. } = *self;
        let needs_cap =
            (self.is_translated || peek.is_adapted) && matches!(wire, Wire::Messages | Wire::Converse);
        (needs_cap && peek.output_cap.is_none())
            .then(|| default_max_tokens(&target.rules(), target.model_max_output, target.output_cap))
    }

    /// The body in the upstream's format: either a newly encoded one, or the client's with a few changes.
    fn upstream_body(&self, default_cap: Option<u64>) -> Result<UpstreamBody, Untranslatable> {
        let Self { endpoint, wire, body, peek, target, .. } = *self;
        // Gemini's token count is always rebuilt, because Google's two APIs wrap it differently.
        if self.is_encoded() || wire == Wire::CountContents {
            let Some(result) = encode_body(Wire::of(endpoint), wire, body, peek, target) else {
                return Err(unsupported_endpoint(endpoint, target.schema));
            };
            let Encoded { body, retained, encoding } = result?;
            return Ok(UpstreamBody { draft: Draft::read(body), retained, encoding });
        }
        let mut draft = passthrough_draft(wire, body, peek, target)?;
        if let Some(cap) = default_cap {
            cap_output(&mut draft, wire, self.fields, cap);
        }
        if self.gathers && wire != Wire::GenerateContent {
            draft.set("stream", Bytes::from_static(b"true")); // Gemini selects streaming by the path.
        }
        Ok(UpstreamBody { draft, retained: Retained::default(), encoding: Encoding::default() })
    }

    /// Writes what the model, metering and budgets need. Returns all fields that come from the gateway, so that a
    /// retry can leave out one that is rejected.
    fn add_gateway_fields(&self, draft: &mut Draft, retained: &mut Retained) -> Additions {
        let Self { wire, body, peek, target, fields, .. } = *self;
        let mut added = if self.is_encoded() {
            Additions {
                cache_markers: retained.has_added_markers,
                ..added_by_translation(wire, peek, fields)
            }
        } else if self.is_fitted {
            fit::passthrough(draft, retained, wire, body, target)
        } else {
            Additions { cache_markers: retained.has_added_markers, ..Additions::NONE }
        };
        if self.is_fitted {
            added.hints = Hints::ALL.without(target.rejected_hints());
        }
        if self.is_fitted
            && wire == Wire::ChatCompletions
            && target.rules().accepts_user_after_tool == Some(false)
        {
            turn_order::acknowledge_results(draft);
        }
        // Gemini rejects earlier tool calls that have no thought signature, so they get a placeholder.
        if !self.is_encoded() && wire == Wire::ChatCompletions && !target.rejected_fields.signatures {
            added.signatures = openai_chat::add_placeholders(draft, body, &target.rules());
        }
        // A translated body already has the fields for usage and the cap, unless it was edited afterwards.
        if !self.is_translated || draft.is_changed() {
            added = added.union(write_metering_fields(draft, wire, peek, target));
        }
        added
    }
}

/// Requests usage and writes the gateway's output cap. Returns the fields that this added.
fn write_metering_fields(draft: &mut Draft, wire: Wire, peek: &Peek, target: &Target<'_>) -> Additions {
    let fields = target.chat_fields();
    let stream_options = peek.stream && fields.include_usage && request_usage(draft, wire);
    // The cap is skipped if the client's own is low enough and no edit can have changed it. This is the usual case.
    let is_within = |cap| peek.output_cap.is_some_and(|client_cap| client_cap <= cap);
    match target.output_cap {
        Some(cap) if draft.is_changed() || !is_within(cap) => {
            write_cap(draft, wire, fields, peek, cap);
            Additions { stream_options, ..Additions::cap_of(wire, fields) }
        }
        Some(_) | None => Additions { stream_options, ..Additions::NONE },
    }
}

/// Writes the gateway's output cap, without scanning the body if that is possible.
fn write_cap(draft: &mut Draft, wire: Wire, fields: ChatFields, peek: &Peek, cap: u64) {
    // If the body is unchanged and has no cap field, the field can simply be added. That does not apply to Messages,
    // where the thinking budget may have to be lowered to stay below the cap.
    let is_only_edit = !draft.is_changed() && !peek.has_output_cap_field && wire != Wire::Messages;
    match default_cap_field(wire, fields) {
        Some(field) if is_only_edit => draft.add(field, cap),
        Some(_) | None => cap_output(draft, wire, fields, cap),
    }
}

/// The client's body with the upstream's model name, and without what other vendors' models left in its history.
fn passthrough_draft(
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Result<Draft, Untranslatable> {
    let mut draft = Draft::read(body.clone());
    if peek.written_model != target.model {
        let field = if is_for_agent(&draft, wire) { AGENT } else { "model" };
        draft.set(field, json_string(target.model));
    }
    if matches!(wire, Wire::Messages | Wire::CountTokens) {
        // `thread` names a conversation stored at Anthropic. Bedrock and Vertex AI reject the field, but with an error
        // that does not make clients resend the whole conversation.
        if target.schema != Schema::Anthropic && draft.value("thread").is_some_and(|thread| thread != "null")
        {
            return Err(Untranslatable::unsupported("thread", NO_THREADS));
        }
        clean_messages(&mut draft, body, target);
    }
    if matches!(wire, Wire::Responses | Wire::Compact | Wire::InputTokens)
        && target.rules().is(Family::OpenAi)
    {
        items::remove_foreign(&mut draft, body);
    }
    if wire == Wire::GenerateContent && target.rules().needs_signatures == Some(true) {
        carried_state::sign_for_gemini(&mut draft);
    }
    Ok(draft)
}

/// Repairs a passthrough Messages request. For Claude, removes other vendors' thinking and fixes tool call IDs. Unless
/// the target is Claude at Anthropic, removes Claude Code's billing line.
fn clean_messages(draft: &mut Draft, body: &[u8], target: &Target<'_>) {
    let is_claude = target.rules().is(Family::Claude);
    if is_claude {
        foreign::sanitize(draft, body);
    }
    if !is_claude || target.schema != Schema::Anthropic {
        billing_line::remove_from_body(draft);
    }
}

/// The fields in a translated chat request that some upstreams reject.
fn added_by_translation(wire: Wire, peek: &Peek, fields: ChatFields) -> Additions {
    if wire != Wire::ChatCompletions {
        return Additions::default();
    }
    Additions {
        stream_options: peek.stream && fields.include_usage,
        reasoning_content: fields.reasoning_replay != ReasoningReplay::Never,
        signatures: fields.signatures != SignatureReplay::NONE,
        ..if peek.output_cap.is_some() { Additions::cap_of(wire, fields) } else { Additions::default() }
    }
}

impl Target<'_> {
    /// What the model accepts.
    pub(super) fn rules(&self) -> ModelRules {
        self.rules.copied().unwrap_or_else(|| ModelRules::built_in(self.schema, self.model))
    }

    /// The optional fields that the model's rules exclude, or that the upstream has rejected.
    pub(super) fn rejected_hints(&self) -> Hints {
        self.rules().rejected_fields.unwrap_or_default().union(self.rejected_fields.hints)
    }

    /// Makes the model's max output the gateway's cap, if the client asks for more.
    fn within_model_max(self, peek: &Peek) -> Self {
        let Some(max) = self.model_max_output else { return self };
        if peek.output_cap.is_none_or(|client_cap| client_cap <= max) {
            return self;
        }
        Self { output_cap: Some(self.output_cap.map_or(max, |cap| cap.min(max))), ..self }
    }

    /// The optional fields that a chat request to this target may contain.
    pub(super) fn chat_fields(&self) -> ChatFields {
        self.rejected_fields.union(Additions::removed_by(self.edits)).chat_fields(&self.rules())
    }

    fn address(&self, wire: Wire, peek: &Peek) -> Address<'_> {
        Address {
            wire,
            model: self.model,
            version: self.version,
            prefix: self.prefix,
            project: self.project,
            stream: peek.stream,
            client: None,
        }
    }
}

/// Forwards a multipart form with the upstream's model name and the operator's edits.
fn pass_form(
    endpoint: Endpoint,
    client_headers: &HeaderMap,
    body: &Bytes,
    form: &Form,
    peek: &Peek,
    target: &Target<'_>,
) -> Result<UpstreamRequest, Untranslatable> {
    let provider = providers::provider(target.schema);
    let wire = (provider.wire)(endpoint).ok_or_else(|| unsupported_endpoint(endpoint, target.schema))?;
    let address = Address { client: Some(client_headers), ..target.address(wire, peek) };
    let mut draft = FormDraft::new(form, body);
    if peek.written_model != target.model {
        draft.set("model", Bytes::from(target.model.to_owned()));
    }
    draft.mutate(target.edits);
    let estimate = MediaRequest::from_form(endpoint, form, body).estimate();
    // The content type contains the boundary.
    let content_type = client_headers.get(CONTENT_TYPE).map(|value| (CONTENT_TYPE, value.clone()));
    Ok(UpstreamRequest {
        path: (provider.path)(&address)?,
        headers: Vec::from_iter(content_type),
        body: draft.finish()?,
        translated: false,
        response_context: ResponseContext::new(wire, wire, peek.wants_usage)
            .with_model(target.model)
            .with_estimate(Some(estimate)),
        may_fall_back_to_chat: false,
        added: Additions::default(),
        output_cap: None,
    })
}

/// Whether a header is specific to `dialect`.
pub fn belongs_to(dialect: Dialect, header: &HeaderName) -> bool {
    let name = header.as_str();
    match dialect {
        // Codex uses the `x-codex-` headers to identify its user and environment to OpenAI.
        Dialect::OpenAi => name.starts_with("openai-") || name.starts_with("x-codex-"),
        Dialect::Anthropic => name.starts_with("anthropic-") || name == "x-api-key",
        Dialect::Gemini => name.starts_with("x-goog-"),
        Dialect::Cohere => name == "x-client-name",
    }
}

fn unsupported_endpoint(endpoint: Endpoint, schema: Schema) -> Untranslatable {
    Untranslatable::new(format!(
        "requests to {} are not supported by a backend with schema {}",
        endpoint.path(),
        schema.name()
    ))
}

/// Sets `stream_options.include_usage`, without which completion streams report no usage. Returns whether the body
/// changed.
fn request_usage(draft: &mut Draft, wire: Wire) -> bool {
    if !matches!(wire, Wire::ChatCompletions | Wire::Completions) {
        return false;
    }
    let json_true = || Bytes::from_static(b"true");
    let mut options = draft.nested("stream_options");
    let is_missing = options.value("include_usage") != Some(json_true());
    if is_missing {
        options.set("include_usage", json_true());
        draft.set("stream_options", options.finish().concat());
    }
    is_missing
}

fn json_string(text: &str) -> Bytes {
    Bytes::from(serde_json::to_string(text).expect("a string always serialises"))
}
