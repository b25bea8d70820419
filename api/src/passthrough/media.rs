//! Meters speech, transcription and image responses. Their streams have typed events, and only the last event of each
//! output (`speech.audio.done`, `transcript.text.done`, `image_edit.completed`) has usage.
//!
//! Some providers report a duration instead of tokens, and some report nothing. `ResponseStats::estimate` is used in
//! those cases.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::choices::DONE;
use super::tokens::OpenAiTokens;
use super::{Fate, Watch, written};
use crate::borrowed::{Count, Present, Text, TextBytes};
use crate::bound::media;
use crate::canonical::Usage;
use crate::endpoint::Dialect;
use crate::error::{ApiError, ErrorKind};
use crate::framing::sse::Event;
use crate::modalities;
use crate::seen::Seen;

/// Observes a speech, transcription or image stream.
pub(crate) struct WatchMedia;

impl Watch for WatchMedia {
    fn observe(&mut self, event: &Event<'_>, seen: &mut Seen) -> Fate {
        // Some servers stream transcripts in the chat format, which ends with `[DONE]`.
        if *event.data == *DONE {
            seen.complete = true;
            return Fate::Pass;
        }
        let Ok(step) = serde_json::from_slice::<Step<'_>>(&event.data) else {
            seen.count_unread(&event.data);
            return Fate::Pass;
        };
        if step.error.0 || &*step.r#type == "error" {
            seen.fail(|| ApiError::of_event(&event.data));
            return Fate::Pass;
        }
        seen.answered_by(&step.model);
        seen.output_bytes += step.delta.0 + step.choices.0;
        seen.output_events += 1;
        if let Some(usage) = step.usage {
            note_usage(usage, seen);
        }
        seen.complete |= step.r#type.ends_with(".done") || step.r#type.ends_with(".completed");
        Fate::Pass
    }

    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, request_id: &str) -> Bytes {
        written("", &error.render(Dialect::OpenAi, request_id))
    }

    /// Media output cannot be capped, so its full cost is reserved in advance. If the budget still runs out, the client
    /// gets an error.
    fn landing(&self, _usage: &Usage, _seen: &Seen) -> Bytes {
        let message = "the budget for this request is exhausted".to_owned();
        self.error(&ApiError::of_kind(ErrorKind::QuotaExhausted, message), "")
    }
}

/// Records a complete transcript, which is JSON or plain text (`text`, `srt`, `vtt`).
pub(super) fn note_transcript(body: &[u8], seen: &mut Seen) -> serde_json::Result<()> {
    if body.trim_ascii_start().first() != Some(&b'{') {
        seen.count(body.len() as u64);
        return Ok(());
    }
    let transcript: Transcript<'_> = serde_json::from_slice(body)?;
    seen.answered_by(&transcript.model);
    seen.count(transcript.text.0);
    seen.failed |= transcript.error.0;
    note_seconds(transcript.duration, seen);
    if let Some(usage) = transcript.usage {
        note_usage(usage, seen);
    }
    Ok(())
}

/// Records usage that is given in tokens or in seconds of audio.
fn note_usage(raw: &RawValue, seen: &mut Seen) {
    if let Ok(Time { seconds: seconds @ Count(Some(_)) }) = serde_json::from_str(raw.get()) {
        return note_seconds(seconds, seen);
    }
    let Ok(tokens) = serde_json::from_str::<OpenAiTokens>(raw.get()) else { return };
    let usage = tokens.usage();
    // With several images, each one reports its usage separately.
    let by_modality = modalities::of_usage(raw.get().as_bytes());
    (seen.usage, seen.modalities) = match seen.usage {
        Some(before) if seen.complete => (Some(plus(&before, &usage)), seen.modalities.plus(by_modality)),
        Some(_) | None => (Some(usage), by_modality),
    };
}

fn note_seconds(seconds: Count, seen: &mut Seen) {
    if let Count(Some(seconds)) = seconds {
        let output = seen.likely.map_or(0, |likely| likely.output);
        seen.likely = Some(media::Likely { input: media::heard(seconds), output });
    }
}

fn plus(one: &Usage, other: &Usage) -> Usage {
    Usage {
        input: one.input.saturating_add(other.input),
        cached_input: one.cached_input.saturating_add(other.cached_input),
        cache_creation_input: one.cache_creation_input.saturating_add(other.cache_creation_input),
        hour_cache_input: one.hour_cache_input.saturating_add(other.hour_cache_input),
        output: one.output.saturating_add(other.output),
        reasoning: one.reasoning.saturating_add(other.reasoning),
        total: one.total.saturating_add(other.total),
    }
}

/// The metered fields of an event.
#[derive(Deserialize)]
struct Step<'a> {
    #[serde(borrow, default)]
    r#type: Text<'a>,
    #[serde(borrow, default)]
    model: Text<'a>,
    /// Transcript text. Audio and image data use other fields.
    #[serde(default)]
    delta: TextBytes,
    /// vLLM streams transcripts in this field.
    #[serde(default)]
    choices: TextBytes,
    #[serde(borrow)]
    usage: Option<&'a RawValue>,
    #[serde(default)]
    error: Present,
}

#[derive(Deserialize)]
struct Transcript<'a> {
    #[serde(borrow, default)]
    model: Text<'a>,
    #[serde(default)]
    text: TextBytes,
    #[serde(default)]
    duration: Count,
    #[serde(borrow)]
    usage: Option<&'a RawValue>,
    #[serde(default)]
    error: Present,
}

#[derive(Deserialize)]
struct Time {
    #[serde(default)]
    seconds: Count,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bound::media::Likely;
    use crate::framing::sse::Splitter;

    /// Usage, likely input, bytes of text, whether it is complete.
    type Noted = (Option<(u64, u64)>, Option<u64>, u64, bool);

    fn noted(seen: &Seen) -> Noted {
        let usage = seen.usage.map(|usage| (usage.input, usage.output));
        (usage, seen.likely.map(|likely| likely.input), seen.output_bytes, seen.complete)
    }

    #[test]
    fn transcripts_are_read_in_every_form() {
        #[rustfmt::skip]
        let rows: [(&str, Noted); 6] = [
            (r#"{"text":"abc","usage":{"type":"tokens","input_tokens":14,"output_tokens":45,"total_tokens":59}}"#, (Some((14, 45)), Some(5), 3, false)),
            (r#"{"text":"abc","usage":{"type":"duration","seconds":27}}"#,                  (None, Some(280), 3, false)),  // by time
            (r#"{"text":"abc","duration":8.47}"#,                                           (None, Some(90), 3, false)),   // its ninth second has begun
            (r#"{"text":"abc"}"#,                                                           (None, Some(5), 3, false)),    // as was likely
            ("1\n00:00:00,000 --> 00:00:01,000\nabc\n",                                     (None, Some(5), 36, false)),   // srt
            ("",                                                                            (None, Some(5), 0, false)),    // silence
        ];
        for (body, expected) in rows {
            let mut seen = Seen { likely: Some(Likely { input: 5, output: 0 }), ..Seen::default() };
            note_transcript(body.as_bytes(), &mut seen).unwrap();
            assert_eq!(noted(&seen), expected, "{body}");
        }
        assert!(note_transcript(br#"{"text":"ab"#, &mut Seen::default()).unwrap_err().is_eof());
    }

    #[test]
    fn the_last_event_bears_the_usage() {
        const USAGE: &str = r#""usage":{"input_tokens":1,"output_tokens":2,"total_tokens":3}"#;
        let done = |kind: &str| format!(r#"{{"type":"{kind}",{USAGE}}}"#);
        #[rustfmt::skip]
        let rows: [(Vec<String>, Noted, &str); 5] = [
            (vec![r#"{"type":"speech.audio.delta","audio":"AAAA"}"#.into(), done("speech.audio.done")], (Some((1, 2)), None, 0, true), "sound is no text"),
            (vec![r#"{"type":"transcript.text.delta","delta":"abc"}"#.into()],                          (None, None, 3, false),        "not over"),
            (vec![done("transcript.text.done")],                                                        (Some((1, 2)), None, 0, true), "over"),
            (vec![done("image_edit.completed"), done("image_edit.completed")],                          (Some((2, 4)), None, 0, true), "two images, each counted alone"),
            (vec![r#"{"choices":[{"delta":{"content":"ab"}}]}"#.into(), "[DONE]".into()],               (None, None, 2, true),         "as vLLM has it"),
        ];
        for (events, expected, why) in rows {
            let (mut seen, mut splitter) = (Seen::default(), Splitter::new());
            for data in events {
                let (text, mut at) = (format!("data: {data}\n\n"), 0);
                let event = splitter.next(text.as_bytes(), &mut at).unwrap().unwrap();
                WatchMedia.observe(&event, &mut seen);
            }
            assert_eq!(noted(&seen), expected, "{why}");
        }
    }
}
