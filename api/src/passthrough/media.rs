//! Meters speech, transcription and image responses. Their streams have typed events, and only the last event of each
//! output (`speech.audio.done`, `transcript.text.done`, `image_edit.completed`) has usage.
//!
//! Some providers report a duration instead of tokens, and some report nothing. `ResponseStats::estimate` is used in
//! those cases.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::choices::DONE;
use super::{EventAction, StreamObserver, encode_event};
use crate::borrowed::{Count, Present, Text, TextBytes};
use crate::bound::media;
use crate::canonical::StopReason;
use crate::canonical::Usage;
use crate::cursor::JsonCursor;
use crate::endpoint::Dialect;
use crate::error::{ApiError, ErrorKind};
use crate::framing::sse::Event;
use crate::modalities;
use crate::provider_usage::OpenAiTokens;
use crate::stats::ResponseStats;
use crate::usage_reader::scaled_member;

/// Observes a speech, transcription or image stream.
pub(crate) struct MediaObserver;

impl StreamObserver for MediaObserver {
    fn observe(&mut self, event: &Event<'_>, stats: &mut ResponseStats) -> EventAction {
        // Some servers stream transcripts in the chat format, which ends with `[DONE]`.
        if *event.data == *DONE {
            stats.complete = true;
            return EventAction::Pass;
        }
        let Ok(parsed) = serde_json::from_slice::<StreamEvent<'_>>(&event.data) else {
            stats.record_unparsed(&event.data);
            return EventAction::Pass;
        };
        if parsed.error.is_present || &*parsed.r#type == "error" {
            stats.fail(|| ApiError::from_event(&event.data));
            return EventAction::Pass;
        }
        stats.record_model(&parsed.model);
        stats.output_bytes += parsed.delta.bytes + parsed.choices.bytes;
        stats.output_events += 1;
        if let Some(usage) = parsed.usage {
            record_usage(usage, stats);
        }
        stats.complete |= parsed.r#type.ends_with(".done") || parsed.r#type.ends_with(".completed");
        EventAction::Pass
    }

    /// A stream without its last event cannot be completed, because that event has the usage.
    fn missing_end(&self) -> Option<Bytes> {
        None
    }

    fn error(&self, error: &ApiError, request_id: &str) -> Bytes {
        encode_event("", &error.render(Dialect::OpenAi, request_id))
    }

    /// Media output cannot be capped, so its full cost is reserved in advance. If the budget still runs out, the client
    /// gets an error.
    fn truncation_events(&self, _usage: &Usage, _reason: StopReason, _stats: &ResponseStats) -> Bytes {
        let message = "the budget for this request is exhausted".to_owned();
        self.error(&ApiError::from_kind(ErrorKind::QuotaExhausted, message), "")
    }
}

/// Records a complete transcript, which is JSON or plain text (`text`, `srt`, `vtt`).
pub(super) fn record_transcript(body: &[u8], stats: &mut ResponseStats) -> serde_json::Result<()> {
    if body.trim_ascii_start().first() != Some(&b'{') {
        stats.record_output(body.len() as u64);
        return Ok(());
    }
    let transcript: Transcript<'_> = serde_json::from_slice(body)?;
    stats.record_model(&transcript.model);
    stats.record_output(transcript.text.bytes);
    stats.failed |= transcript.error.is_present;
    estimate_input_tokens(transcript.duration, stats);
    record_duration(std::str::from_utf8(body).unwrap_or_default(), "duration", stats);
    if let Some(usage) = transcript.usage {
        record_usage(usage, stats);
    }
    Ok(())
}

/// Records usage that is given in tokens or in seconds of audio.
fn record_usage(raw: &RawValue, stats: &mut ResponseStats) {
    // OpenAI reports the audio's length in `seconds`, and Mistral in `prompt_audio_seconds`.
    for name in ["seconds", "prompt_audio_seconds"] {
        record_duration(raw.get(), name, stats);
    }
    if let Ok(DurationUsage { seconds }) = serde_json::from_str(raw.get())
        && seconds.value.is_some()
    {
        estimate_input_tokens(seconds, stats);
        return;
    }

    let Ok(tokens) = serde_json::from_str::<OpenAiTokens>(raw.get()) else { return };
    let usage = tokens.usage();
    let by_modality = modalities::from_openai_usage(raw.get().as_bytes());
    // With several images, each one reports its usage separately. `complete` shows that an earlier image has finished,
    // so this usage is added to that image's.
    if stats.complete
        && let Some(before) = stats.usage
    {
        stats.usage = Some(add_usage(&before, &usage));
        stats.modalities = stats.modalities.plus(by_modality);
    } else {
        stats.usage = Some(usage);
        stats.modalities = by_modality;
    }
}

/// Records the length of the audio, if `object` has it in seconds in the member `name`. It is stored in milliseconds.
fn record_duration(object: &str, name: &str, stats: &mut ResponseStats) {
    stats.details.audio_ms = scaled_member(JsonCursor::new(object), name, 1e3).or(stats.details.audio_ms);
}

/// Estimates the input tokens from the length of the audio.
fn estimate_input_tokens(seconds: Count, stats: &mut ResponseStats) {
    if let Some(seconds) = seconds.value {
        let output = stats.estimate.map_or(0, |estimate| estimate.output);
        stats.estimate = Some(media::MediaEstimate { input: media::audio_tokens(seconds), output });
    }
}

fn add_usage(one: &Usage, other: &Usage) -> Usage {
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
struct StreamEvent<'a> {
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
struct DurationUsage {
    #[serde(default)]
    seconds: Count,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bound::media::MediaEstimate;
    use crate::framing::sse::Splitter;

    /// Usage, estimated input, text bytes, and whether the response is complete.
    type Summary = (Option<(u64, u64)>, Option<u64>, u64, bool);

    fn summarize(stats: &ResponseStats) -> Summary {
        let usage = stats.usage.map(|usage| (usage.input, usage.output));
        (usage, stats.estimate.map(|estimate| estimate.input), stats.output_bytes, stats.complete)
    }

    #[test]
    fn transcripts_are_read_in_every_form() {
        #[rustfmt::skip]
        let rows: [(&str, Summary); 6] = [
            (r#"{"text":"abc","usage":{"type":"tokens","input_tokens":14,"output_tokens":45,"total_tokens":59}}"#, (Some((14, 45)), Some(5), 3, false)),
            (r#"{"text":"abc","usage":{"type":"duration","seconds":27}}"#,                  (None, Some(280), 3, false)),  // by time
            (r#"{"text":"abc","duration":8.47}"#,                                           (None, Some(90), 3, false)),   // rounded up to 9 s
            (r#"{"text":"abc"}"#,                                                           (None, Some(5), 3, false)),    // the estimate is kept
            ("1\n00:00:00,000 --> 00:00:01,000\nabc\n",                                     (None, Some(5), 36, false)),   // srt
            ("",                                                                            (None, Some(5), 0, false)),    // silence
        ];
        for (body, expected) in rows {
            let mut stats = ResponseStats {
                estimate: Some(MediaEstimate { input: 5, output: 0 }),
                ..ResponseStats::default()
            };
            record_transcript(body.as_bytes(), &mut stats).unwrap();
            assert_eq!(summarize(&stats), expected, "{body}");
        }
        assert!(record_transcript(br#"{"text":"ab"#, &mut ResponseStats::default()).unwrap_err().is_eof());
    }

    #[test]
    fn usage_is_read_from_the_last_event() {
        const USAGE: &str = r#""usage":{"input_tokens":1,"output_tokens":2,"total_tokens":3}"#;
        let done = |kind: &str| format!(r#"{{"type":"{kind}",{USAGE}}}"#);
        #[rustfmt::skip]
        let rows: [(Vec<String>, Summary, &str); 5] = [
            (vec![r#"{"type":"speech.audio.delta","audio":"AAAA"}"#.into(), done("speech.audio.done")], (Some((1, 2)), None, 0, true), "audio is not counted as text"),
            (vec![r#"{"type":"transcript.text.delta","delta":"abc"}"#.into()],                          (None, None, 3, false),        "not over"),
            (vec![done("transcript.text.done")],                                                        (Some((1, 2)), None, 0, true), "over"),
            (vec![done("image_edit.completed"), done("image_edit.completed")],                          (Some((2, 4)), None, 0, true), "two images, each counted alone"),
            (vec![r#"{"choices":[{"delta":{"content":"ab"}}]}"#.into(), "[DONE]".into()],               (None, None, 2, true),         "as vLLM has it"),
        ];
        for (events, expected, why) in rows {
            let mut stats = ResponseStats::default();
            let mut splitter = Splitter::new();
            for data in events {
                let text = format!("data: {data}\n\n");
                let mut at = 0;
                let event = splitter.next(text.as_bytes(), &mut at).unwrap().unwrap();
                MediaObserver.observe(&event, &mut stats);
            }
            assert_eq!(summarize(&stats), expected, "{why}");
        }
    }
}
