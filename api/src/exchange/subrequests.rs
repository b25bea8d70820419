//! Splits an embeddings request that exceeds the upstream's batch limits, and joins the responses. Each subrequest is
//! in the client's format and is processed like any other request.
//!
//! Only the upstream knows the exact token count. The estimate of two bytes per token is too high for nearly all text,
//! so a subrequest is rarely too large. If it is, the upstream returns an error.
//!
//! A `Wire` is the format of one API's requests and responses.

use std::fmt::Write as _;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::{ResponseContext, ResponseProcessor, ResponseStats, Target};
use crate::canonical::Usage;
use crate::dialects;
use crate::dialects::embeddings::{self, BatchLimit};
use crate::edit::{Draft, json_list};
use crate::endpoint::Endpoint;
use crate::error::{Malformed, Untranslatable};
use crate::providers::{gcp_vertex_ai, provider};
use crate::wire::Wire;

/// The max number of upstream calls for one request. It equals OpenAI's max number of inputs per request, because each
/// input may need its own call.
const MAX_SUBREQUESTS: usize = 2_048;

/// The max total size of the members besides `input`, which every subrequest repeats.
const MAX_REPEATED_BYTES: usize = 2 * 1024 * 1024;

const BYTES_PER_TOKEN: usize = 2;
/// The min size of a string in an array: two quotes and a comma.
const MIN_TEXT_BYTES: usize = 3;

/// Splits `body` into requests that fit the limits of `target`. Returns `None` if no split is needed.
pub fn subrequests(
    endpoint: Endpoint,
    body: &Bytes,
    target: &Target<'_>,
) -> Result<Option<Vec<Bytes>>, Untranslatable> {
    if endpoint != Endpoint::Embeddings {
        return Ok(None);
    }
    // The format in which this kind of provider serves embeddings.
    let Some(wire) = (provider(target.schema).wire)(endpoint) else { return Ok(None) };
    let Some(batch) = batch_limits(wire, target) else { return Ok(None) };
    // A body this short cannot exceed either limit, so it is not parsed.
    if body.len() / MIN_TEXT_BYTES <= batch.texts && body.len() / BYTES_PER_TOKEN <= batch.tokens {
        return Ok(None);
    }
    let input = Draft::read(body.clone()).value("input").unwrap_or_default();
    let other_bytes = body.len() - input.len();
    // For a translated request, `input` may also have objects with a `content` and settings. Each of their texts
    // becomes its own element, so that the list can be split anywhere.
    let has_items =
        wire != Wire::Embeddings && std::str::from_utf8(&input).is_ok_and(embeddings::openai::has_items);
    let input = if has_items { embeddings::openai::single_items(body)?.into() } else { input };
    // Anything but an array of inputs, such as one string or one token array, is left for the upstream to validate.
    if !input.starts_with(b"[") {
        return Ok(None);
    }
    let Ok(texts) = serde_json::from_slice::<Vec<&RawValue>>(&input) else { return Ok(None) };
    if !has_items && texts.iter().any(|text| !text.get().starts_with(['"', '['])) {
        return Ok(None);
    }
    let batches = into_batches(&texts, batch);
    if batches.len() <= 1 {
        return Ok(None);
    }
    check_split_limits(&texts, &batches, other_bytes)?;
    Ok(Some(subrequest_bodies(body, batches)))
}

/// Fails if a split needs too many calls, or would repeat too much. Each call repeats `other_bytes` of the body.
fn check_split_limits(
    texts: &[&RawValue],
    batches: &[Vec<&str>],
    other_bytes: usize,
) -> Result<(), Untranslatable> {
    let calls = batches.len();
    if calls > MAX_SUBREQUESTS {
        let message = format!(
            "`input` has {} texts, which need {} calls to this model; the limit is {MAX_SUBREQUESTS} calls.",
            texts.len(),
            batches.len()
        );
        return Err(Untranslatable::at("input", message));
    }
    if calls.saturating_sub(1).saturating_mul(other_bytes) > MAX_REPEATED_BYTES {
        return Err(Untranslatable::new(format!(
            "the fields besides `input` are too long to repeat in {calls} calls to this model; the limit is \
             {MAX_REPEATED_BYTES} bytes in total."
        )));
    }
    Ok(())
}

/// Builds a copy of `body` for each batch, with that batch as its `input`.
fn subrequest_bodies(body: &Bytes, batches: Vec<Vec<&str>>) -> Vec<Bytes> {
    // The template has no input, so that each subrequest does not scan it again.
    let mut template = Draft::read(body.clone());
    template.set("input", Bytes::from_static(b"[]"));
    let template = template.finish().concat();
    let subrequest = |texts: Vec<&str>| {
        let mut subrequest = Draft::read(template.clone());
        subrequest.set("input", json_list(texts.into_iter().map(str::as_bytes)));
        subrequest.finish().concat()
    };
    batches.into_iter().map(subrequest).collect()
}

fn batch_limits(wire: Wire, target: &Target<'_>) -> Option<BatchLimit> {
    match dialects::embeddings_codec(wire) {
        Some(codec) => {
            let google = gcp_vertex_ai::api(target.project, target.prefix);
            Some((codec.max_batch)(&embeddings::Target { model: target.model, google }))
        }
        // OpenAI's own format needs no translation, and so has no codec.
        None => (wire == Wire::Embeddings).then_some(embeddings::openai::MAX_BATCH),
    }
}

/// Groups the texts, in order, into batches that are as large as possible.
fn into_batches<'a>(texts: &[&'a RawValue], batch: BatchLimit) -> Vec<Vec<&'a str>> {
    let mut batches: Vec<Vec<&str>> = Vec::new();
    let mut tokens = 0;
    for text in texts {
        let text_tokens = text.get().len() / BYTES_PER_TOKEN;
        match batches.last_mut() {
            Some(last) if last.len() < batch.texts && tokens + text_tokens <= batch.tokens => {
                last.push(text.get());
                tokens += text_tokens;
            }
            Some(_) | None => {
                batches.push(vec![text.get()]);
                tokens = text_tokens;
            }
        }
    }
    batches
}

#[derive(Deserialize)]
struct EmbeddingsResponse<'a> {
    #[serde(borrow)]
    data: Vec<Item<'a>>,
    #[serde(default)]
    model: Value,
}

#[derive(Deserialize)]
struct Item<'a> {
    #[serde(default)]
    index: usize,
    #[serde(borrow)]
    embedding: &'a RawValue,
    truncated: Option<bool>,
}

/// Joins the responses to all subrequests, in order, into one response. Each subrequest is a finished processor and its
/// body.
pub fn join(subrequests: &[(ResponseProcessor, Bytes)]) -> Result<(ResponseProcessor, Bytes), Malformed> {
    let mut out = String::from(r#"{"object":"list","data":["#);
    let mut model = Value::Null;
    let mut index = 0;
    for (_, body) in subrequests {
        let invalid =
            |error| Malformed::new(format!("the upstream's embeddings response is invalid: {error}"));
        let mut response: EmbeddingsResponse<'_> = serde_json::from_slice(body).map_err(invalid)?;
        response.data.sort_by_key(|item| item.index);
        for Item { embedding, truncated, .. } in response.data {
            let flag = if truncated == Some(true) { r#","truncated":true"# } else { "" };
            let comma = if index == 0 { "" } else { "," };
            write!(out, r#"{comma}{{"object":"embedding","index":{index},"embedding":{embedding}{flag}}}"#)
                .expect("writing to a string cannot fail");
            index += 1;
        }
        model = response.model;
    }
    // The total usage is unknown if any subrequest reports none.
    let input = subrequests
        .iter()
        .try_fold(0, |sum: u64, (processor, _)| Some(sum.saturating_add(processor.stats().usage?.input)));
    let usage = input.map(|input| Usage { input, total: input, ..Usage::default() });
    let tokens = input.unwrap_or(0);
    write!(out, r#"],"model":{model},"usage":{{"prompt_tokens":{tokens},"total_tokens":{tokens}}}}}"#)
        .expect("writing to a string cannot fail");
    let response_model =
        subrequests.iter().find_map(|(processor, _)| processor.stats().response_model.clone());
    let stats = ResponseStats { usage, response_model, complete: true, ..ResponseStats::default() };
    // A processor that is already finished, and only carries the summed usage. The `false` is `wants_usage`.
    let processor = ResponseContext::new(Wire::Embeddings, Wire::Embeddings, false).local_response(stats);
    Ok((processor, Bytes::from(out)))
}
