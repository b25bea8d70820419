//! Parses the batch APIs of OpenAI, Anthropic and Gemini, so that the node can reserve and settle a batch's cost.
//!
//! [`input`] locates the requests of a new batch, [`progress`] says whether a batch has ended and where its results
//! are, and [`response_of_line`] locates the response in one result. The fields are from the types of the `openai`,
//! `anthropic` and `google-genai` packages.
//!
//! In a client's request, a member that appears twice is an error, because a provider might read the other one.
//! `unique_member` reads such requests. `value_at` reads a provider's responses, and does not check for duplicates.

use std::borrow::Cow;
use std::ops::Range;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::endpoint::{Dialect, Endpoint};
use crate::error::Malformed;
use crate::{json, scan};

/// The max number of requests in a batch. This is Anthropic's limit, and OpenAI's is 50,000.
pub const MAX_REQUESTS: u64 = 100_000;
/// The endpoints of OpenAI's batches whose usage can be metered.
const ENDPOINTS: [(&str, Endpoint); 5] = [
    ("chat/completions", Endpoint::ChatCompletions),
    ("responses", Endpoint::Responses),
    ("embeddings", Endpoint::Embeddings),
    ("completions", Endpoint::Completions),
    ("moderations", Endpoint::Moderations),
];

/// What a request to create a batch contains.
#[derive(Debug, PartialEq, Eq)]
pub enum Input {
    /// The ID of a file with one request per line, and where the ID is in the body.
    File(String, Range<usize>),
    /// Where each request is in the body.
    Inline(Vec<Range<usize>>),
}

/// The state of a batch.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// It has not ended, so its cost may still grow.
    Running,
    /// It has ended, and its results must be downloaded, one per line. These are the segments of their URL path.
    Download(Vec<String>),
    /// It has ended. These are the byte ranges of its responses in the batch object. The list is empty if there are no
    /// results.
    Inline(Vec<Range<usize>>),
}

/// Returns the endpoint that a new batch calls, and its requests.
pub fn input(dialect: Dialect, body: &[u8]) -> Result<(Endpoint, Input), Malformed> {
    match dialect {
        Dialect::Anthropic => {
            let [requests] = json::members(body, ["requests"])?;
            Ok((Endpoint::Messages, inline(body, required(requests, "requests")?)?))
        }
        Dialect::Gemini => {
            let [batch] = json::members(body, ["batch"])?;
            let config = unique_member(required(batch, "batch")?, &["inputConfig", "input_config"])?;
            let list = unique_member(required(config, "inputConfig")?, &["requests"])?.ok_or_else(|| {
                let message = "send the requests inline: Google does not let a gateway read an uploaded file";
                Malformed::at("inputConfig", message)
            })?;
            // The array is at `inputConfig.requests.requests`.
            let requests = required(unique_member(list, &["requests"])?, "requests")?;
            Ok((Endpoint::GenerateContent, inline(body, requests)?))
        }
        Dialect::OpenAi | Dialect::Cohere => {
            let [path, file] = json::members(body, ["endpoint", "input_file_id"])?;
            let range = scan::range(body, required(file, "input_file_id")?);
            let endpoint = endpoint(&text(path, "endpoint")?)?;
            let file_id = text(file, "input_file_id")?;
            Ok((endpoint, Input::File(file_id.into(), range)))
        }
    }
}

/// Locates the requests in `list`, which is part of `body`.
fn inline(body: &[u8], list: &[u8]) -> Result<Input, Malformed> {
    if !list.starts_with(b"[") {
        return Err(Malformed::at("requests", "`requests` must be an array"));
    }
    let mut requests = Vec::new();
    for (count, element) in (1..).zip(scan::elements(list)) {
        if count > MAX_REQUESTS {
            return Err(Malformed::at(
                "requests",
                format!("a batch can have at most {MAX_REQUESTS} requests"),
            ));
        }
        // Anthropic wraps each request in `params`, and Gemini in `request`.
        let request = required(unique_member(element, &["params", "request"])?, "params")?;
        requests.push(scan::range(body, request));
    }
    Ok(Input::Inline(requests))
}

/// The endpoint that a line of OpenAI's input file calls.
pub fn endpoint_of_line(line: &[u8]) -> Result<Endpoint, Malformed> {
    let (endpoint, _request) = read_line(line)?;
    Ok(endpoint)
}

/// Returns where the request is in a line of OpenAI's input file.
pub fn request_of_line(expected: Endpoint, line: &[u8]) -> Result<Range<usize>, Malformed> {
    let (endpoint, request) = read_line(line)?;
    if endpoint != expected {
        return Err(Malformed::at(
            "url",
            format!("`url` must be the batch's endpoint, `{}`", expected.path()),
        ));
    }
    Ok(request)
}

/// Returns the endpoint of a line of OpenAI's input file, and where its request is. A byte order mark is skipped.
fn read_line(line: &[u8]) -> Result<(Endpoint, Range<usize>), Malformed> {
    let object = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    let [url, body] = json::members(object, ["url", "body"])?;
    let endpoint = endpoint(&text(url, "url")?)?;
    let request = scan::range(line, required(body, "body")?);
    Ok((endpoint, request))
}

/// The models that a body names in `model` and in `batch.model`. Gemini takes the model from the path, but also allows
/// it in these two places.
pub fn named_models(request: &[u8]) -> Result<Vec<String>, Malformed> {
    let [model, batch] = json::members(request, ["model", "batch"])?;
    // A missing `batch` becomes an empty text, which has no members.
    let models = model.into_iter().chain(unique_member(batch.unwrap_or_default(), &["model"])?);
    models.map(|model| text(Some(model), "model").map(Cow::into_owned)).collect()
}

/// The value of one member of a validated object, unless it is missing or null. `spellings` are alternative names for
/// that member, not a path. Fails if the member appears twice.
fn unique_member<'a>(object: &'a [u8], spellings: &[&str]) -> Result<Option<&'a [u8]>, Malformed> {
    let value = scan::unique_member(object, spellings).map_err(|_| json::given_twice(spellings[0]))?;
    Ok(value.filter(|value| *value != b"null"))
}

fn required<'a>(value: Option<&'a [u8]>, name: &str) -> Result<&'a [u8], Malformed> {
    value.ok_or_else(|| Malformed::new(format!("`{name}` is required")))
}

fn text<'a>(value: Option<&'a [u8]>, name: &str) -> Result<Cow<'a, str>, Malformed> {
    scan::text(required(value, name)?).ok_or_else(|| Malformed::new(format!("`{name}` must be a string")))
}

/// The provider's ID of a batch.
pub fn id(batch: &Value) -> Option<&str> {
    batch["id"].as_str().or_else(|| batch["name"].as_str())
}

/// The provider's IDs of the output file and the error file of an OpenAI batch.
pub fn result_files(batch: &Value) -> impl Iterator<Item = &str> {
    ["output_file_id", "error_file_id"].into_iter().filter_map(|name| batch[name].as_str())
}

/// Whether an OpenAI file object holds a batch's results. An upload cannot have this purpose.
pub fn is_result_file(file: &Value) -> bool {
    file["purpose"] == "batch_output"
}

/// The provider's ID of the batch that wrote a result file, if the file is named after it, as at OpenAI.
pub fn id_in_file_name(name: &str) -> Option<&str> {
    let id = name.strip_suffix("_output.jsonl").or_else(|| name.strip_suffix("_error.jsonl"))?;
    id.starts_with("batch_").then_some(id)
}

/// The path of a batch, after the version prefix.
pub fn path(dialect: Dialect, id: &str) -> Vec<String> {
    let id = id.trim_start_matches("batches/");
    let parent = (dialect == Dialect::Anthropic).then_some("messages");
    parent.into_iter().chain(["batches", id]).map(str::to_owned).collect()
}

/// Reads a provider's batch object. Expired and cancelled batches can have results too. Returns `None` if it is not a
/// batch, or if it is a Gemini batch whose responses cannot be read.
pub fn progress(dialect: Dialect, body: &[u8]) -> Option<Progress> {
    #[derive(Deserialize)]
    struct Batch<'a> {
        #[serde(alias = "name")]
        id: String,
        #[serde(alias = "processing_status", default)]
        status: String,
        #[serde(default)]
        done: bool,
        output_file_id: Option<String>,
        #[serde(borrow)]
        response: Option<&'a RawValue>,
        #[serde(borrow)]
        metadata: Option<&'a RawValue>,
    }
    let Batch { id, status, done, output_file_id, response, metadata } = parse(body).ok()?;
    // Azure writes a missing file as an empty string, and its batch guide shows a capitalized status.
    let status = status.to_ascii_lowercase();
    let output_file_id = output_file_id.filter(|file| !file.is_empty());

    match (dialect, status.as_str()) {
        (Dialect::OpenAi, "completed" | "failed" | "expired" | "cancelled") => match output_file_id {
            Some(file) => Some(Progress::Download(vec!["files".to_owned(), file, "content".to_owned()])),
            None => Some(Progress::Inline(Vec::new())),
        },
        (Dialect::Anthropic, "ended") => {
            let mut results = path(dialect, &id);
            results.push("results".to_owned());
            Some(Progress::Download(results))
        }
        (Dialect::Gemini, _) if done => {
            let output = response.or_else(|| value_at(metadata?, &["output"]));
            gemini_responses(body, output)
        }
        _ => Some(Progress::Running),
    }
}

/// Locates the responses in the `output` of an ended Gemini batch, which is part of `body`. Returns `None` if they are
/// in a file or are not a list.
fn gemini_responses(body: &[u8], output: Option<&RawValue>) -> Option<Progress> {
    let Some(output) = output else { return Some(Progress::Inline(Vec::new())) };
    // The list is wrapped in an object of the same name.
    let Some(list) = value_at(output, &["inlinedResponses", "inlinedResponses"]) else {
        let has_file = value_at(output, &["responsesFile"]).is_some();
        return if has_file { None } else { Some(Progress::Inline(Vec::new())) };
    };

    let results: Vec<&RawValue> = parse(list.get().as_bytes()).ok()?;
    let responses = results.iter().filter_map(|result| value_at(result, &["response"]));
    Some(Progress::Inline(responses.map(|response| range(body, response)).collect()))
}

/// Returns where the response is in a line of results, or `None` for a request that failed and is not billed.
pub fn response_of_line(dialect: Dialect, line: &[u8]) -> Result<Option<Range<usize>>, Malformed> {
    let result: &RawValue = parse(line)?;
    let response = if dialect == Dialect::Anthropic {
        value_at(result, &["result", "message"])
    } else {
        let is_success =
            value_at(result, &["response", "status_code"]).is_some_and(|status| status.get() == "200");
        if is_success { value_at(result, &["response", "body"]) } else { None }
    };
    Ok(response.map(|response| range(line, response)))
}

/// Looks up the endpoint at a URL path. Azure's paths may lack the version.
fn endpoint(path: &str) -> Result<Endpoint, Malformed> {
    let name = path.strip_prefix("/v1/").or_else(|| path.strip_prefix('/')).unwrap_or(path);
    let found = ENDPOINTS.iter().find(|(known, _)| *known == name).map(|(_, endpoint)| *endpoint);
    let supported = || ENDPOINTS.map(|(name, _)| format!("/v1/{name}")).join(", ");
    found.ok_or_else(|| Malformed::at("endpoint", format!("a batch can call only {}", supported())))
}

/// The value at `path` in nested objects, unless it is missing or null.
fn value_at<'a>(value: &'a RawValue, path: &[&str]) -> Option<&'a RawValue> {
    path.iter().try_fold(value, |value, name| {
        let mut members: std::collections::BTreeMap<String, &RawValue> =
            serde_json::from_str(value.get()).ok()?;
        members.remove(*name).filter(|member| member.get() != "null")
    })
}

fn parse<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, Malformed> {
    serde_json::from_slice(text).map_err(|error| Malformed::new(format!("invalid JSON: {error}")))
}

/// `part` must borrow from `text`.
fn range(text: &[u8], part: &RawValue) -> Range<usize> {
    scan::range(text, part.get().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: &str = r#"{"custom_id":"a","url":"/v1/responses","body":{"model":"m"}}"#;

    #[test]
    fn a_line_names_one_request_to_the_batch_endpoint() {
        #[rustfmt::skip]
        let cases = [
            (LINE.to_owned(),                                true),
            (format!("\u{feff}{LINE}\r"),                    true),  // saved on Windows
            (LINE.replace("/v1/", "/"),                      true),  // Azure
            (LINE.replace("responses", "embeddings"),        false),
            (LINE.replace("}}", r#"},"body":{}}"#),          false), // the provider might read either
            (LINE.replace("}}", "}"),                        false),
        ];
        for (line, is_valid) in cases {
            let request =
                request_of_line(Endpoint::Responses, line.as_bytes()).ok().map(|range| &line[range]);
            assert_eq!(request, is_valid.then_some(r#"{"model":"m"}"#), "{line}");
        }
    }

    #[test]
    fn mutated_texts_give_an_error_or_a_json_value() {
        let samples = [
            LINE,
            r#"{"requests":[{"custom_id":"a","params":{"model":"é"}}],"result":{"message":{}}}"#,
            r#"{"batch":{"inputConfig":{"requests":{"requests":[{"request":{"contents":[]}}]}}}}"#,
            r#"{"name":"b","done":true,"response":{"inlinedResponses":{"inlinedResponses":[{"response":{}}]}}}"#,
        ];
        let mut state = 1_usize;
        let mut found = 0;
        for sample in samples.iter().cycle().take(20_000) {
            state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345) % (1 << 31);
            let mut text = sample.as_bytes().to_vec();
            text[(state >> 8) % sample.len()] = b"{}[]\",: \\x0\xff"[(state >> 20) % 12];
            let mut ranges: Vec<_> = request_of_line(Endpoint::Responses, &text).into_iter().collect();
            for dialect in [Dialect::OpenAi, Dialect::Anthropic, Dialect::Gemini] {
                if let Ok((_, Input::Inline(requests))) = input(dialect, &text) {
                    ranges.extend(requests);
                }
                if let Some(Progress::Inline(responses)) = progress(dialect, &text) {
                    ranges.extend(responses);
                }
                ranges.extend(response_of_line(dialect, &text).ok().flatten());
            }
            found += ranges.len();
            assert!(ranges.into_iter().all(|range| parse::<&RawValue>(&text[range]).is_ok()), "{text:?}");
        }
        assert!(found > 1_000, "{found}");
    }
}
