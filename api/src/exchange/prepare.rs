//! A client's request as one upstream wants it.
//!
//! The order of changes: translation, the upstream's model, the operator's edits, and last what metering and budgets
//! need, which no edit may undo.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::estimate::roughly;
use super::suited::suit;
use super::{Additions, Replies, billing_line, counting, foreign};
use crate::bound::media::Contents;
use crate::canonical::{Echo, Request};
use crate::dialects::embeddings::{self, Encoding};
use crate::dialects::{CapField, ChatFields, EncodeTarget, Thoughts, openai_chat, own};
use crate::edit::{BodyEdits, Draft, Segments};
use crate::endpoint::{Dialect, Endpoint, Schema};
use crate::error::Untranslatable;
use crate::form::{Form, FormDraft};
use crate::gather::can_gather;
use crate::peek::{Peek, gemini, output_cap_fields};
use crate::providers::{self, Address, Project};
use crate::wire::Wire;

/// What a request is prepared for.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// What the upstream speaks.
    pub schema: Schema,
    /// `schema.version`: Azure's api-version.
    pub version: Option<&'a str>,
    /// `schema.prefix`: in place of the provider's usual path prefix, with or without slashes around.
    pub prefix: Option<&'a str>,
    /// The project at Google that models are called in, where the backend's credential names one.
    pub project: Option<Project<'a>>,
    /// The model to ask the upstream for.
    pub model: &'a str,
    /// The operator's changes to the body.
    pub edits: &'a BodyEdits,
    /// Write this cap on output tokens into the request, in the upstream's own field (never raising the client's own).
    pub output_cap: Option<u64>,
    /// What it is known to have.
    pub has: Has,
    /// What it is known to refuse of what is added here.
    pub refuses: Additions,
    /// Ask for a stream where the client wants one piece, if its events can be put together: it can be ended.
    pub gathers: bool,
}

/// How much of OpenAI's API an upstream that speaks it has. Many have chat completions only, and nothing tells but a try.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Has {
    /// As far as is known.
    #[default]
    Responses,
    /// It did not know them when it was asked.
    ChatOnly,
}

/// What to send.
#[derive(Clone, Debug)]
pub struct UpstreamRequest {
    /// Path and query.
    pub path: String,
    /// Set on top of what the client's headers left.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The body.
    pub body: Segments,
    /// False: client headers of the client's dialect (anthropic-*, openai-*) pass; true: they must be dropped.
    pub translated: bool,
    /// How the answers are read.
    pub replies: Replies,
    /// If it says that there is no such path, it may have chat completions: prepare for [`Has::ChatOnly`].
    pub may_lack: bool,
    /// What is in the body and not the client's: if the upstream knows no such field, prepare again without it.
    pub added: Additions,
}

/// Whether answers to this request can be asked for as a stream and put together: those to one chat in text.
pub fn can_be_gathered(endpoint: Endpoint, target: &Target<'_>) -> bool {
    let wire = providers::provider(target.schema).wire;
    !endpoint.only_counts() && wire(endpoint).is_some_and(can_gather)
}

/// The client's own bound on the answer, as far as the upstream keeps to it: in a word that many pass over, it does not.
pub fn own_cap(endpoint: Endpoint, peek: &Peek, target: &Target<'_>) -> Option<u64> {
    let passes = (providers::provider(target.schema).wire)(endpoint) == Some(Wire::ChatCompletions);
    let fields = target.chat_fields();
    let is_passed_over = peek.caps_in_newer_word && passes && fields.cap != Some(CapField::Newer);
    peek.output_cap.filter(|_| !is_passed_over)
}

/// A body without what only these betas of Anthropic's allow: its backend is not to get them.
pub fn without_betas<'a>(body: &Bytes, betas: impl Iterator<Item = &'a str>) -> Bytes {
    let mut draft = Draft::read(body.clone());
    betas.for_each(|beta| providers::anthropic::leave_out(&mut draft, beta));
    draft.finish().concat()
}

/// Writes the request that `target` gets for what a client sent to `endpoint`. `peek` is what was read from `body`.
pub fn prepare(
    endpoint: Endpoint,
    client_headers: &HeaderMap,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Result<UpstreamRequest, Untranslatable> {
    if let Some(form) = &peek.form {
        return pass_form((endpoint, form), client_headers, body, (peek, target));
    }
    let provider = providers::provider(target.schema);
    let client = Wire::of(endpoint);
    let wire = carrier(endpoint, body, target)?;
    let translated = wire != client;
    let gathers = target.gathers && !peek.stream && can_gather(wire);
    let asked = if gathers { Cow::Owned(Peek { stream: true, ..peek.clone() }) } else { Cow::Borrowed(peek) };
    let (asks_usage, peek) = (peek.asks_usage, &*asked);
    let fields = target.chat_fields();

    let (mut draft, echo, encoding) = if translated || wire == Wire::CountContents {
        let written = written((client, wire), body, peek, target);
        let (body, echo, encoding) = written.ok_or_else(|| refused(endpoint, target.schema))??;
        (Draft::read(body), echo, encoding)
    } else {
        let mut draft = Draft::read(body.clone());
        if peek.model != target.model {
            draft.set("model", json_string(target.model));
        }
        if matches!(wire, Wire::Messages | Wire::CountTokens) {
            clean_messages(&mut draft, body, target);
        }
        if gathers && wire != Wire::GenerateContent {
            draft.set("stream", Bytes::from_static(b"true")); // Gemini's path says it.
        }
        (draft, Echo::default(), Encoding::default())
    };
    let passing = Some(client_headers).filter(|_| !translated);
    let address = Address { client: passing, ..target.address(wire, peek) };
    (provider.body)(&mut draft, &address);
    // They are for requests that are answered: those that count take no settings.
    if !endpoint.only_counts() {
        draft.mutate(target.edits);
    }
    // What was translated asks for usage and keeps to the cap already, unless something was changed since.
    let mut added = if translated { written_by_us(wire, peek, fields) } else { Additions::default() };
    if !translated || draft.is_changed() {
        if peek.stream && fields.usage_option {
            added.usage_option |= ask_for_usage(&mut draft, wire);
        }
        // Most clients ask for no more than they may have, and their bodies leave as they came.
        let is_within = |cap| peek.output_cap.is_some_and(|own| own <= cap);
        if let Some(cap) = target.output_cap.filter(|cap| draft.is_changed() || !is_within(*cap)) {
            // Anthropic's thinking has to fit below it.
            let is_alone = !draft.is_changed() && !peek.names_output_cap && wire != Wire::Messages;
            let field = if is_alone { missing_cap(wire, fields) } else { None };
            match field {
                Some(field) => draft.add(field, cap),
                None => cap_output(&mut draft, (wire, fields), cap),
            }
            added = added.and(caps_added(wire, fields));
        }
    }

    let likely = Contents::of_json(endpoint, body).map(|contents| contents.likely());
    let replies = Replies::new(client, wire, asks_usage).by(target.model).echoing(echo).gathering(gathers);
    Ok(UpstreamRequest {
        path: (provider.path)(&address)?,
        headers: (provider.headers)(passing),
        body: draft.finish(),
        translated,
        replies: replies.vectors_as(encoding).framed(peek).likely(likely),
        may_lack: wire == Wire::Responses,
        added,
    })
}

/// Removes from a passthrough messages request what was meant for another vendor.
fn clean_messages(draft: &mut Draft, body: &[u8], target: &Target<'_>) {
    let is_claude = target.model.contains("claude");
    if is_claude {
        foreign::leave_out(draft, body);
    }
    if !is_claude || target.schema != Schema::Anthropic {
        billing_line::remove_from_body(draft);
    }
}

/// What a translated chat has that not all know.
fn written_by_us(wire: Wire, peek: &Peek, fields: ChatFields) -> Additions {
    if wire != Wire::ChatCompletions {
        return Additions::default();
    }
    Additions {
        usage_option: peek.stream && fields.usage_option,
        thoughts: fields.thoughts != Thoughts::Never,
        ..if peek.output_cap.is_some() { caps_added(wire, fields) } else { Additions::default() }
    }
}

fn caps_added(wire: Wire, fields: ChatFields) -> Additions {
    let is = |field| wire == Wire::ChatCompletions && fields.cap == Some(field);
    Additions { newer_cap: is(CapField::Newer), older_cap: is(CapField::Older), ..Additions::default() }
}

/// Where a body that has no cap gets one; none where it stands deeper, or where the upstream takes none.
fn missing_cap(wire: Wire, fields: ChatFields) -> Option<&'static str> {
    if wire == Wire::ChatCompletions {
        return fields.cap.map(CapField::name);
    }
    wire.endpoint().and_then(|own| output_cap_fields(own).first()).copied()
}

impl Target<'_> {
    /// What a chat for it may say.
    fn chat_fields(&self) -> ChatFields {
        self.refuses.and(Additions::taken_out(self.edits)).chat_fields(self.schema, self.model)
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

/// Forms pass, with the upstream's model and the operator's edits.
fn pass_form(
    (endpoint, form): (Endpoint, &Form),
    client_headers: &HeaderMap,
    body: &Bytes,
    (peek, target): (&Peek, &Target<'_>),
) -> Result<UpstreamRequest, Untranslatable> {
    let provider = providers::provider(target.schema);
    let wire = (provider.wire)(endpoint).ok_or_else(|| refused(endpoint, target.schema))?;
    let address = Address { client: Some(client_headers), ..target.address(wire, peek) };
    let mut draft = FormDraft::new(form, body);
    if peek.model != target.model {
        draft.set("model", Bytes::from(target.model.to_owned()));
    }
    draft.mutate(target.edits);
    let likely = Contents::of_form(endpoint, form, body).likely();
    Ok(UpstreamRequest {
        path: (provider.path)(&address)?,
        // It names the boundary.
        headers: client_headers
            .get(CONTENT_TYPE)
            .map(|form| (CONTENT_TYPE, form.clone()))
            .into_iter()
            .collect(),
        body: draft.finish()?,
        translated: false,
        replies: Replies::new(wire, wire, peek.asks_usage).by(target.model).likely(Some(likely)),
        may_lack: false,
        added: Additions::default(),
    })
}

/// The format in which the upstream gets what a client sent to `endpoint`.
fn carrier(endpoint: Endpoint, body: &Bytes, target: &Target<'_>) -> Result<Wire, Untranslatable> {
    let provider = providers::provider(target.schema);
    let client = Wire::of(endpoint);
    let wire = (provider.wire)(endpoint).ok_or_else(|| refused(endpoint, target.schema))?;
    let has_responses = (provider.wire)(Endpoint::Responses) == Some(Wire::Responses);
    if endpoint.only_counts() && wire != client {
        return Ok(counting::at_openai(wire, target.model));
    }
    Ok(match target.has {
        Has::ChatOnly if wire == Wire::Responses => Wire::ChatCompletions,
        Has::Responses if wire == Wire::ChatCompletions && has_responses => {
            let deployed =
                (target.schema == Schema::AzureOpenAi).then(|| openai_chat::deployed_model(target.model));
            let needs =
                openai_chat::needs_responses(deployed.as_deref().unwrap_or(target.model), client, body);
            if needs { Wire::Responses } else { wire }
        }
        Has::ChatOnly | Has::Responses => wire,
    })
}

/// The body in the upstream's format, and what the request leaves for its answer. None: it can't be translated.
fn written(
    (client, wire): (Wire, Wire),
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<(Bytes, Echo, Encoding), Untranslatable>> {
    if let Some(codec) = wire.embeddings() {
        let google = providers::gcp_vertex_ai::api(target.project, target.prefix);
        let wanted = embeddings::Target { model: target.model, google };
        return Some(embeddings::openai::decode_request(body).and_then(|asked| {
            let body = (codec.encode_request)(&asked, &wanted)?;
            Ok((Bytes::from(body), Echo::default(), asked.encoding))
        }));
    }
    if counting::envelope(client).is_some() {
        let asked = counting::asked((client, wire), body, peek, target)?;
        return Some(asked.map(|body| (body, Echo::default(), Encoding::default())));
    }
    let translated = translate((client, wire), body, peek, target)?;
    Some(translated.map(|(body, echo)| (body, echo, Encoding::default())))
}

/// True for a header that belongs to `dialect` alone and means nothing to another.
pub fn belongs_to(dialect: Dialect, header: &HeaderName) -> bool {
    let name = header.as_str();
    match dialect {
        // Codex tells OpenAI in them who runs it, and where.
        Dialect::OpenAi => name.starts_with("openai-") || name.starts_with("x-codex-"),
        Dialect::Anthropic => name.starts_with("anthropic-") || name == "x-api-key",
        Dialect::Gemini => name.starts_with("x-goog-"),
        Dialect::Cohere => name == "x-client-name",
    }
}

/// The body, and what the request leaves for its answer. None: one of the two formats can't be translated.
pub(super) fn translate(
    (client, wire): (Wire, Wire),
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<(Bytes, Echo), Untranslatable>> {
    let (from, to) = (client.codec()?, wire.codec()?);
    let fields = target.chat_fields();
    let encode = EncodeTarget { model: target.model, output_cap: target.output_cap, fields };
    Some((from.decode_request)(body).and_then(|request| {
        // Not all bodies say it themselves: some clients' paths do.
        let mut request = Request { model: peek.model.clone(), stream: peek.stream, ..request };
        suit(&mut request, wire, (target.schema, target.model))?;
        if client == Wire::Messages && peek.stream {
            request.echo.input_tokens = roughly(&request);
        }
        let own = own::known(&request.own, wire)?;
        let body = own::put((to.encode_request)(&request, &encode)?, &own);
        Ok((body, request.echo))
    }))
}

fn refused(endpoint: Endpoint, schema: Schema) -> Untranslatable {
    Untranslatable::new(format!(
        "requests to {} can't be carried by a backend that speaks {}",
        endpoint.path(),
        schema.name()
    ))
}

/// Streams of choices report usage only when asked. Whether something was added.
fn ask_for_usage(draft: &mut Draft, wire: Wire) -> bool {
    if !matches!(wire, Wire::ChatCompletions | Wire::Completions) {
        return false;
    }
    let asks = || Bytes::from_static(b"true");
    let mut options = match draft.value("stream_options") {
        Some(options) if options.first() == Some(&b'{') => Draft::read(options),
        _ => Draft::read(Bytes::from_static(b"{}")),
    };
    let lacks = options.value("include_usage") != Some(asks());
    if lacks {
        options.set("include_usage", asks());
        draft.set("stream_options", options.finish().concat());
    }
    lacks
}

/// Lowers each cap that stands in the body, or writes one if none does.
fn cap_output(draft: &mut Draft, (wire, fields): (Wire, ChatFields), cap: u64) {
    if wire == Wire::GenerateContent {
        return cap_generation(draft, cap);
    }
    if wire == Wire::Converse {
        return cap_inference(draft, cap);
    }
    let Some(endpoint) = wire.endpoint() else { return };
    let is_given = |draft: &Draft, field: &str| draft.value(field).is_some_and(|value| *value != *b"null");
    // A cap in a word that the upstream may pass over is said in the other one.
    let own = missing_cap(wire, fields);
    let (newer, older) = (CapField::Newer.name(), CapField::Older.name());
    if wire == Wire::ChatCompletions
        && own == Some(older)
        && is_given(draft, newer)
        && !is_given(draft, older)
    {
        let bound = draft.value(newer).unwrap_or_default();
        draft.remove(newer);
        draft.set(older, bound);
    }
    let names = output_cap_fields(endpoint);
    let lowered: Vec<_> = if names.iter().any(|field| is_given(draft, field)) {
        names.iter().copied().filter(|field| is_given(draft, field) && is_over(draft, field, cap)).collect()
    } else {
        own.into_iter().collect()
    };
    if wire == Wire::Messages && !lowered.is_empty() {
        fit_thinking(draft, cap);
    }
    for field in lowered {
        draft.set(field, Bytes::from(cap.to_string()));
    }
}

/// The same below `generationConfig`; both spellings are read at the other end.
fn cap_generation(draft: &mut Draft, cap: u64) {
    let field = gemini::spelled(gemini::CONFIG, |name| draft.value(name).is_some());
    let given = draft.value(field).filter(|config| config.first() == Some(&b'{'));
    let mut config = Draft::read(given.unwrap_or_else(|| Bytes::from_static(b"{}")));
    let bound = gemini::spelled(gemini::BOUND, |name| config.value(name).is_some());
    if is_over(&config, bound, cap) {
        config.set(bound, Bytes::from(cap.to_string()));
        draft.set(field, config.finish().concat());
    }
}

/// Converse has its cap one level down.
fn cap_inference(draft: &mut Draft, cap: u64) {
    let given = draft.value("inferenceConfig").filter(|config| config.first() == Some(&b'{'));
    let mut config = Draft::read(given.unwrap_or_else(|| Bytes::from_static(b"{}")));
    if is_over(&config, "maxTokens", cap) {
        config.set("maxTokens", Bytes::from(cap.to_string()));
        draft.set("inferenceConfig", config.finish().concat());
    }
}

/// A value that is no such number is not ours to explain, but must not get past the cap.
fn is_over(draft: &Draft, field: &str, cap: u64) -> bool {
    let own = draft.value(field).and_then(|value| serde_json::from_slice::<u64>(&value).ok());
    own.is_none_or(|own| own > cap)
}

/// Anthropic refuses a request whose thinking budget is not below its `max_tokens`, so a lowered cap lowers the budget,
/// and where the least budget that it takes is too much, there is no room to think.
fn fit_thinking(draft: &mut Draft, max_tokens: u64) {
    const LEAST_BUDGET: u64 = 1024;
    let Some(thinking) = draft.value("thinking") else {
        return;
    };
    let mut thinking = Draft::read(thinking);
    let budget = thinking.value("budget_tokens").and_then(|value| serde_json::from_slice::<u64>(&value).ok());
    if budget.is_none_or(|budget| budget < max_tokens) {
        return;
    }
    if max_tokens > LEAST_BUDGET {
        thinking.set("budget_tokens", Bytes::from((max_tokens - 1).to_string()));
        draft.set("thinking", thinking.finish().concat());
    } else {
        draft.remove("thinking");
    }
}

fn json_string(text: &str) -> Bytes {
    Bytes::from(serde_json::to_string(text).expect("a string always serialises"))
}
