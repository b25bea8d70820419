//! Applies a client's stop sequences to the response of a model that does not take them.
//!
//! The model keeps generating after a match. The gateway hides that output but reads it to the end, because only then
//! does the provider report what it bills.

pub(super) mod chat;

use crate::canonical::{Block, Event, Reply, Stop, StopReason};
use crate::error::Untranslatable;
use crate::model_rules::{Family, Hint, Hints, ModelRules};
use crate::wire::Wire;

/// These limits keep the work for each piece of text small.
const MAX_SEQUENCES: usize = 32;
const MAX_SEQUENCE_BYTES: usize = 256;

/// Reduces `stop` to the sequences that the model accepts, and returns the sequences that the gateway must apply.
///
/// If the model accepts all of them, the result is empty. Otherwise the gateway applies every non-empty sequence.
/// `rejected` has the optional fields that the model rejects.
pub(super) fn take(
    stop: &mut Vec<String>,
    wire: Wire,
    rules: &ModelRules,
    rejected: Hints,
) -> Result<Vec<String>, Untranslatable> {
    let has_field = wire != Wire::Responses && !rejected.contains(Hint::Stop);
    let max = if has_field { rules.max_stop_sequences.map_or(usize::MAX, usize::from) } else { 0 };
    // Claude rejects a sequence that is only whitespace.
    let is_claude = wire == Wire::Messages || (wire == Wire::Converse && rules.is(Family::Claude));
    let is_accepted = |sequence: &String| !is_claude || !sequence.trim().is_empty();
    if stop.len() <= max && stop.iter().all(is_accepted) {
        return Ok(Vec::new());
    }

    if stop.len() > MAX_SEQUENCES || stop.iter().any(|sequence| sequence.len() > MAX_SEQUENCE_BYTES) {
        let reason = format!(
            "the model does not take these stop sequences, and the gateway applies at most {MAX_SEQUENCES} of \
             {MAX_SEQUENCE_BYTES} bytes each."
        );
        return Err(Untranslatable::unsupported("stop", &reason));
    }
    let applied = stop.iter().filter(|sequence| !sequence.is_empty()).cloned().collect();
    stop.retain(is_accepted);
    stop.truncate(max);
    Ok(applied)
}

/// Ends the text of each choice of a complete response before its first stop sequence. Tool calls stay.
pub(super) fn apply(sequences: &[String], reply: &mut Reply) {
    for choice in &mut reply.other_choices {
        apply(sequences, choice);
    }
    for (index, block) in reply.blocks.iter_mut().enumerate() {
        let Block::Text(text) = block else { continue };
        let Some((start, sequence)) = first_match(sequences, text) else { continue };
        let removed_bytes = text.len() - start;
        text.truncate(start);
        let later = reply.blocks.split_off(index + 1);
        reply.blocks.extend(later.into_iter().filter(|block| !matches!(block, Block::Text(_))));
        if !reply.blocks.iter().any(|block| matches!(block, Block::ToolCall { .. })) {
            reply.stop = stopped_by(sequence);
        }
        let text_bytes: usize = reply.texts().map(str::len).sum();
        reply.citations.retain(|citation| citation.bytes.end <= text_bytes);
        remove_last_logprobs(reply, removed_bytes);
        return;
    }
}

/// Removes the logprobs of the tokens in the last `removed_bytes` of the text.
fn remove_last_logprobs(reply: &mut Reply, mut removed_bytes: usize) {
    while removed_bytes > 0
        && let Some(last) = reply.logprobs.pop()
    {
        removed_bytes = removed_bytes.saturating_sub(last.token.text.len());
    }
}

/// Ends the text of a stream before its first stop sequence.
#[derive(Default)]
pub(super) struct StopFilter {
    /// The end of the text so far, which may be the start of a sequence.
    held: String,
    /// The sequence that has ended the text.
    matched: Option<String>,
    /// A response with a tool call keeps its own stop reason.
    has_call: bool,
}

impl StopFilter {
    /// Calls `emit` with the events that the client gets in place of `event`.
    pub(super) fn push(&mut self, sequences: &[String], event: Event, emit: &mut impl FnMut(&Event)) {
        self.has_call |= matches!(event, Event::ToolCallStarted { .. });
        if let Some(sequence) = &self.matched {
            if matches!(event, Event::Stopped(_)) && !self.has_call {
                emit(&Event::Stopped(stopped_by(sequence)));
            } else if !matches!(event, Event::Text(_) | Event::Logprobs(_) | Event::Citation(_)) {
                emit(&event);
            }
        } else if let Event::Text(text) = event {
            emit_text(self.pass_text(sequences, Some(&text)), emit);
        } else {
            // Usage and logprobs can arrive between two pieces of one text.
            if !matches!(event, Event::Usage(_) | Event::Logprobs(_)) {
                emit_text(std::mem::take(&mut self.held), emit);
            }
            emit(&event);
        }
    }

    /// Adds the next piece of text, and returns what the client can get of the text so far.
    fn pass_text(&mut self, sequences: &[String], text: Option<&str>) -> String {
        self.held.push_str(text.unwrap_or_default());
        if let Some((start, sequence)) = first_match(sequences, &self.held) {
            self.matched = Some(sequence.to_owned());
            self.held.truncate(start);
            return std::mem::take(&mut self.held);
        }
        // An ending that could be the start of a sequence is held back. For the sequence `END`, the text `the EN`
        // releases `the ` and holds `EN`.
        let earliest = self.held.len().saturating_sub(MAX_SEQUENCE_BYTES);
        let may_begin_sequence = |start: &usize| {
            let rest = self.held.get(*start..);
            rest.is_some_and(|rest| sequences.iter().any(|sequence| sequence.starts_with(rest)))
        };
        let safe_bytes = (earliest..self.held.len()).find(may_begin_sequence).unwrap_or(self.held.len());
        self.held.drain(..safe_bytes).collect()
    }
}

fn emit_text(text: String, emit: &mut impl FnMut(&Event)) {
    if !text.is_empty() {
        emit(&Event::Text(text));
    }
}

/// Finds the match that ends first in `text`. Returns its start offset and its sequence.
fn first_match<'a>(sequences: &'a [String], text: &str) -> Option<(usize, &'a str)> {
    let matches = sequences.iter().filter_map(|sequence| Some((text.find(sequence)?, sequence.as_str())));
    matches.min_by_key(|(start, sequence)| (start + sequence.len(), *start))
}

fn stopped_by(sequence: &str) -> Stop {
    Stop { reason: StopReason::StopSequence, sequence: Some(sequence.to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_ends_at_the_same_place_however_it_is_split() {
        let sequences = ["</end>", "aab", "é!"].map(str::to_owned);
        #[rustfmt::skip]
        let rows = [
            ("ok</end> and more", "ok",         Some("</end>")),
            ("aaaab</end>",       "aa",         Some("aab")),
            ("café!",             "caf",        Some("é!")),
            ("a </en é </e",      "a </en é </e", None), // held text is released at the end
        ];
        for (text, expected, sequence) in rows {
            let mut reply = Reply { blocks: vec![Block::Text(text.to_owned())], ..Reply::default() };
            apply(&sequences, &mut reply);
            assert_eq!(reply.blocks, [Block::Text(expected.to_owned())]);
            assert_eq!(reply.stop.sequence.as_deref(), sequence);

            let chars: Vec<char> = text.chars().collect();
            for size in 1..=chars.len() {
                let pieces = chars.chunks(size).map(|piece| Event::Text(piece.iter().collect()));
                let mut filter = StopFilter::default();
                let mut streamed = String::new();
                let mut stop = None;
                for event in pieces.chain([Event::Stopped(Stop::default())]) {
                    filter.push(&sequences, event, &mut |event| {
                        if let Event::Text(text) = event {
                            streamed.push_str(text);
                        } else if let Event::Stopped(stopped) = event {
                            stop = Some(stopped.clone());
                        }
                    });
                }
                assert_eq!((&*streamed, stop.as_ref()), (expected, Some(&reply.stop)), "{text} by {size}");
            }
        }
    }
}
