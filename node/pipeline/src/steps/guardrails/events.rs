//! Applies a call's rules to the events of a response. An event is held until the text in it is final, and is then
//! passed on with only that text changed. No event is added, removed or reordered, except that pings go first.
//!
//! A *text* is one string that the response streams in pieces, such as a message or a tool call's arguments. A
//! *fragment* is the piece that one event carries. Text is *final* once later fragments cannot change what the rules
//! find in it. A *service* is an external check that a rule calls. Services see a text in *windows* of several
//! fragments, so that they are not called for each event. Text that has arrived is *pending* until it is final. On the
//! way, it is first *decided* by the built-in scanners, and then *cleared* by the services.
//!
//! For example, an email address may arrive as `bob@exa` and `mple.com`. The first event is held until the address is
//! complete, so that it can be masked in both.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::spans::citations::Moves;
use tollgate_api::spans::deltas::{CalledTool, Deltas, Fragment, Offset, TextId, TextKind};
use tollgate_api::spans::{self, Format, Kind, Origin, Replacement, Role, Span, tools};
use tollgate_guardrails::service::{Form, Text};
use tollgate_guardrails::{Finding, Phase, StreamedText};

use super::{Guard, Recipient, services};
use crate::refusal::Refusal;
use crate::refusal::guardrail::Location;

/// The services are asked each time that this many bytes of a text are new.
const WINDOW_BYTES: usize = 512;
/// The end of a window is held and shown again, so that a service sees a value across the border in one piece.
const OVERLAP_BYTES: usize = 128;
/// A window is preceded by this many bytes of the text that the client already has, as context.
const CONTEXT_BYTES: usize = 256;
/// If more bytes are held, or more texts are open, all texts are treated as if they had ended.
const MAX_HELD_BYTES: usize = 4 << 20;
const MAX_TEXTS: usize = 256;
/// A number of cleared bytes that holds none of a text back.
const ALL_CLEARED: usize = usize::MAX;

/// The state of one stream. `T` is whatever carries an event.
pub(crate) struct EventFilter<T> {
    pub(crate) guard: Arc<Guard>,
    texts: BTreeMap<TextId, OpenText>,
    /// How the replacements have moved the offsets in each recent text. Its citations may follow its end.
    moves: BTreeMap<TextId, Moves>,
    /// The tools of the recent calls, if a service gets tool calls.
    called: VecDeque<CalledTool>,
    held: VecDeque<Held<T>>,
    /// Events are numbered in order of arrival. This is the number of the first one in `held`.
    first: usize,
    /// The size of the held events.
    bytes: usize,
    /// A ping, which overtakes the held events.
    ping: Option<T>,
}

/// A text of the response that has not ended yet.
struct OpenText {
    text: StreamedText,
    role: Role,
    /// Set for a tool's arguments if a service gets tool calls.
    call: Option<OpenCall>,
    /// The fragments that are not final yet.
    fragments: VecDeque<OpenFragment>,
    /// The end of what was passed on, as services saw it.
    context: String,
    /// How many bytes of the pending text the services have seen. Pending text has arrived but is not final.
    shown: usize,
}

/// A tool call whose arguments have not ended yet.
struct OpenCall {
    tool: String,
    /// The arguments that have been passed on, with masked values hidden.
    arguments: String,
}

/// The part of a text that one event has brought.
struct OpenFragment {
    /// The number of the event.
    event: usize,
    /// The index among that event's fragments.
    index: usize,
    text: String,
}

/// An event that waits until all its fragments are final.
struct Held<T> {
    /// The event as the caller gave it.
    carrier: T,
    data: Bytes,
    /// Whether the rules have changed `data` outside its fragments.
    is_changed: bool,
    has_citations: bool,
    /// The number of fragments that are not final.
    open: usize,
    /// The new text of each fragment that has changed, by its index in the event.
    fragments: BTreeMap<usize, String>,
}

impl<T> EventFilter<T> {
    pub(crate) fn new(guard: Arc<Guard>) -> Self {
        Self {
            guard,
            texts: BTreeMap::new(),
            moves: BTreeMap::new(),
            called: VecDeque::new(),
            held: VecDeque::new(),
            first: 0,
            bytes: 0,
            ping: None,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.held.is_empty() && self.texts.is_empty()
    }

    /// Adds an event. Call [`EventFilter::pop`] until it returns nothing, also after a refusal.
    pub(crate) async fn push(&mut self, carrier: T, data: Bytes) -> Result<(), Refusal> {
        let mut deltas = Deltas::read(&data);
        // The fragments are checked below as parts of their texts, and audio cannot be read. Only the rest of the event
        // is inspected here.
        let skipped: Vec<_> =
            deltas.fragments.iter().map(|one| one.range.clone()).chain(deltas.audio.clone()).collect();
        if deltas.audio.is_some() {
            self.guard.unreadable(Phase::Response, Kind::Unreadable)?;
        }
        // Some dialects end with a word that is not JSON.
        let is_end = data.trim_ascii() == b"[DONE]";
        let masked = if is_end {
            None
        } else {
            self.guard.inspect(Phase::Response, &data, Format::Api(&skipped)).await?
        };
        if deltas.is_ping && masked.is_none() {
            self.ping = Some(carrier);
            return Ok(());
        }

        let number = self.first + self.held.len();
        let is_changed = masked.is_some();
        let data = masked.unwrap_or(data);
        self.bytes += data.len();
        self.held.push_back(Held {
            carrier,
            data,
            is_changed,
            has_citations: !deltas.offsets.is_empty(),
            open: deltas.fragments.len(),
            fragments: BTreeMap::new(),
        });
        if self.guard.sends(Phase::Response, Form::ToolCall) {
            self.called.extend(std::mem::take(&mut deltas.tools));
            // Only the most recent tools are remembered.
            self.called.drain(..self.called.len().saturating_sub(MAX_TEXTS));
        }
        // Append each fragment to the text that it is a part `of`.
        for (index, Fragment { of, text, .. }) in deltas.fragments.iter().enumerate() {
            let open =
                self.texts.entry(of.clone()).or_insert_with(|| OpenText::new(of, &self.guard, &self.called));
            open.text.push(text);
            open.fragments.push_back(OpenFragment { event: number, index, text: text.clone() });
        }

        // Process the texts that this event has extended or ended.
        let is_full = self.bytes > MAX_HELD_BYTES || self.texts.len() > MAX_TEXTS;
        let mut affected = Vec::new();
        for id in self.texts.keys() {
            let is_complete = is_full || deltas.completes(id);
            if is_complete || deltas.fragments.iter().any(|fragment| fragment.of == *id) {
                affected.push((id.clone(), is_complete));
            }
        }
        for (id, is_complete) in affected {
            self.advance(id, is_complete).await?;
        }
        Ok(())
    }

    /// Ends the stream.
    pub(crate) async fn finish(&mut self) -> Result<(), Refusal> {
        while let Some(id) = self.texts.keys().next().cloned() {
            self.advance(id, true).await?;
        }
        Ok(())
    }

    /// The next event that may be passed on, and its new data if that has changed.
    pub(crate) fn pop(&mut self) -> Option<(T, Option<Bytes>)> {
        if let Some(ping) = self.ping.take() {
            return Some((ping, None));
        }
        let Held { carrier, data, is_changed, has_citations, fragments, .. } =
            self.held.pop_front_if(|held| held.open == 0)?;
        self.first += 1;
        self.bytes -= data.len();
        if fragments.is_empty() && !has_citations {
            return Some((carrier, is_changed.then_some(data)));
        }
        // Write the changed fragments into the event as JSON strings. Log probabilities are removed, because their
        // tokens would reveal the masked text.
        let replace = |(index, Fragment { range, .. }): (usize, Fragment)| {
            Some(Replacement { range, text: format!("\"{}\"", spans::escaped(fragments.get(&index)?)) })
        };
        let deltas = Deltas::read(&data);
        let mut replacements: Vec<_> = deltas.fragments.into_iter().enumerate().filter_map(replace).collect();
        let moved = |Offset { of, range, unit }| self.moves.get(&of)?.apply(&data, range, unit);
        replacements.extend(deltas.offsets.into_iter().filter_map(moved));
        if replacements.is_empty() {
            return Some((carrier, is_changed.then_some(data)));
        }
        replacements.sort_by_key(|replacement| replacement.range.start);
        let new = spans::splice(&String::from_utf8_lossy(&data), &replacements);
        Some((carrier, Some(spans::without_logprobs(&new).into())))
    }

    /// Applies the rules to the part of a text that has become final, and releases its fragments. `is_complete` means
    /// that the text has ended, so that all of it is final.
    async fn advance(&mut self, id: TextId, is_complete: bool) -> Result<(), Refusal> {
        let Some(mut open) = self.texts.remove(&id) else { return Ok(()) };
        if is_complete {
            open.text.complete();
        }

        let guard = &*self.guard;
        let role = open.role;
        open.text.review(|finding| guard.counts(finding, role), |finding| guard.rules[finding.rule].masks());
        // Text that the provider has signed cannot be changed.
        let may_restore = id.kind != TextKind::Signed && guard.restores_for(Recipient::Client);
        if may_restore {
            guard.recall(guard.missing_values(Recipient::Client, [open.text.pending()].into_iter())).await;
        }

        // `cleared` is how many bytes of the pending text the services allow to be passed on.
        let cleared = if guard.has_services(Phase::Response) {
            open.ask_services(guard, is_complete).await?
        } else {
            ALL_CLEARED
        };
        self.make_final(&id, &mut open, cleared, may_restore)?;
        // The end of a tool call's arguments is still held, so the client cannot have run the call before this check.
        if is_complete && let Some(call) = &open.call {
            call.check(&self.guard).await?;
        }
        self.release_fragments(&mut open);
        if !is_complete {
            self.texts.insert(id, open);
        }
        Ok(())
    }

    /// Makes up to `cleared` bytes of the pending text final, with the replacements that the rules ask for. Fails if a
    /// rule blocks that text.
    fn make_final(
        &mut self,
        id: &TextId,
        open: &mut OpenText,
        cleared: usize,
        may_restore: bool,
    ) -> Result<(), Refusal> {
        let guard = &*self.guard;
        let role = open.role;
        let (text, findings) = open.text.next_final(cleared, may_restore.then(|| guard.masks()).as_deref());
        if guard.has_services(Phase::Response) {
            // The final text is no longer pending. Its end becomes the context of the next window, with masked values
            // hidden.
            open.context += &self.guard.hide(text, &findings);
            let excess = open.context.len().saturating_sub(CONTEXT_BYTES);
            open.context.drain(..open.context.floor_char_boundary(excess));
            open.shown = open.shown.saturating_sub(text.len());
        }

        let is_signed = id.kind == TextKind::Signed;
        let span = Span::new(Kind::Prose, text, Origin { is_signed, ..Origin::of(role) });
        let hidden = open.call.as_ref().map(|_| guard.hide(text, &findings));
        let replacements = guard.decide(Recipient::Client, span, findings, true).map_err(|objection| {
            guard.refuse(Phase::Response, objection, Location { role, ..Location::default() })
        })?;
        guard.store_new_values();

        // Remember how the replacements move offsets, so that citations of this text can be corrected.
        if id.kind == TextKind::Plain {
            if self.moves.len() > MAX_TEXTS {
                self.moves.retain(|other, _| other == id);
            }
            self.moves.entry(id.clone()).or_default().push(text, &replacements);
        }
        // Collect a tool call's arguments, which the services check once they are complete.
        if let Some((call, hidden)) = open.call.as_mut().zip(hidden) {
            call.push(&open.text.as_sent(&hidden));
        }
        open.text.replace(text.len(), replacements);
        Ok(())
    }

    /// Puts each fragment that is now final back into its event.
    fn release_fragments(&mut self, open: &mut OpenText) {
        // `take` returns the fragment with its replacements, or `None` if a part of it is still pending.
        while let Some(new) = open.fragments.front().and_then(|fragment| open.text.take(&fragment.text))
            && let Some(old) = open.fragments.pop_front()
        {
            let held = &mut self.held[old.event - self.first];
            held.open -= 1;
            if new != old.text {
                held.fragments.insert(old.index, new);
            }
        }
    }
}

impl OpenCall {
    fn push(&mut self, part: &str) {
        if self.arguments.len() < MAX_HELD_BYTES {
            self.arguments.push_str(part);
        }
    }

    async fn check(&self, guard: &Guard) -> Result<(), Refusal> {
        let json = tools::call("", &self.tool, &self.arguments).to_string();
        let texts = [services::object(Form::ToolCall, &json)];
        let found = Box::pin(guard.ask_services(Phase::Response, &texts)).await?;
        guard.refuse_rejected(Phase::Response, &texts, &found)
    }
}

impl OpenText {
    fn new(id: &TextId, guard: &Guard, called: &VecDeque<CalledTool>) -> Self {
        let role = match id.kind {
            TextKind::Plain | TextKind::Signed => Role::Assistant,
            TextKind::Arguments | TextKind::ToolInput => Role::ToolCall,
        };
        let is_own = |tool: &&CalledTool| {
            tool.lane == id.lane && tool.text.as_ref().is_none_or(|name| *name == id.name)
        };
        let tool = called.iter().rfind(is_own).filter(|_| role == Role::ToolCall);
        Self {
            text: StreamedText::new(id.kind, guard.scanners(Phase::Response)),
            role,
            call: tool.map(|tool| OpenCall { tool: tool.name.clone(), arguments: String::new() }),
            fragments: VecDeque::new(),
            context: String::new(),
            shown: 0,
        }
    }

    /// Asks the services if a window is full or the text has ended. Returns how many bytes of the pending text they
    /// have cleared.
    async fn ask_services(&mut self, guard: &Guard, is_complete: bool) -> Result<usize, Refusal> {
        // Services see only the part that the built-in scanners have finished with.
        let (decided, findings) = self.text.decided();
        let length = decided.len();
        // The text will be blocked anyway, so the services are not asked.
        if guard.blocks(findings.iter()) {
            return Ok(ALL_CLEARED);
        }
        if length > self.shown && (is_complete || length >= self.shown + WINDOW_BYTES) {
            let text = self.context.clone() + &guard.hide(decided, &findings);
            let start = self.context.len();
            let texts = [Text { text: &text, group: None, role: self.role, form: Form::Prose }];
            let found = Box::pin(guard.ask_services(Phase::Response, &texts)).await?;
            guard.refuse_rejected(Phase::Response, &texts, &found)?;
            // The ranges include the context, so they are moved to be relative to the pending text.
            for finding in found.into_iter().flatten().filter(|finding| finding.range.end > start) {
                let range = finding.range.start.saturating_sub(start)..finding.range.end - start;
                // A service's own replacement cannot be used if its finding starts in text that was already passed on.
                let replacement = if finding.range.start >= start { finding.replacement } else { None };
                self.text.add(Finding { range, replacement, ..finding });
            }
            self.shown = length;
        }
        Ok(if is_complete { ALL_CLEARED } else { self.shown.saturating_sub(OVERLAP_BYTES) })
    }
}
