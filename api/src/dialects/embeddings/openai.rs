//! The client format for embeddings: OpenAI's `POST /v1/embeddings`.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `drop_hints` drops
//! fields that only tune a request and reports them to the client, while `ignore` drops silently.

use std::fmt::Write as _;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;

use super::{BatchLimit, Encoding, Labels, Reply, Request};
use crate::dialects::fields::Fields;
use crate::dialects::openai_chat;
use crate::error::{Malformed, Untranslatable};
use crate::scan::unescape;

/// OpenAI's limit for one request.
pub(crate) const MAX_BATCH: BatchLimit = BatchLimit { texts: 2_048, tokens: 300_000 };

/// The input type is limited, because Google's format repeats it for each text.
const MAX_INPUT_TYPE_BYTES: usize = 64;
/// The title is repeated for each text too. This limit is on all copies together.
const MAX_TITLE_BYTES: usize = 2 * 1024 * 1024;

/// Decodes a client's request. What to embed comes in one of three forms: `input` with objects that have their own
/// labels, `input` with plain strings, or chat `messages` in place of `input`.
pub(crate) fn decode_request(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    fields.ignore(&["model"]);
    fields.drop_hints(&["user"]);
    let labels = labels(&mut fields)?;
    let mut texts = Vec::new();
    // Each group is the index after a run of texts, and the labels (input type and title) that those texts share.
    let mut groups = Vec::new();
    let mut messages = Vec::new();
    match fields.peek("input") {
        Some(input) if has_items(input) => {
            for item in fields.one_or_more("input")? {
                let mut item = item?;
                let content = item.raw("content").ok_or_else(|| item.missing("content"))?;
                texts.extend(self::texts(content.json, &item.path_of("content").to_string())?);
                // The fields of the request override those of an item, as in Envoy AI Gateway.
                let own = self::labels(&mut item)?;
                let input_type = labels.input_type.clone().or(own.input_type);
                groups.push((texts.len(), Labels { input_type, title: labels.title.clone().or(own.title) }));
                item.finish()?;
                if labels.title.as_ref().is_some_and(|title| title.len() * groups.len() > MAX_TITLE_BYTES) {
                    break; // The request is refused below.
                }
            }
        }
        Some(_) => {
            texts = self::texts(fields.raw("input").map_or("", |input| input.json), "input")?;
            groups.push((texts.len(), labels));
        }
        None => {
            messages = openai_chat::turns(fields.objects("messages")?)?;
            if messages.is_empty() {
                return Err(fields.missing("input"));
            }
            // There are no texts, so one empty group holds the labels.
            groups.push((0, labels));
        }
    }
    let encoding = match fields.optional::<String>("encoding_format")?.as_deref() {
        None | Some("float") => Encoding::Floats,
        Some("base64") => Encoding::Base64,
        Some(other) => {
            let reason = format!("it must be `float` or `base64`, not `{other}`.");
            return Err(fields.refuse("encoding_format", &reason));
        }
    };
    let dimensions = fields.optional("dimensions")?;
    let auto_truncate = fields.optional("auto_truncate")?;
    let request = Request {
        texts,
        groups,
        messages,
        dimensions,
        auto_truncate,
        encoding,
        dropped: fields.finish_body()?,
    };
    let titles = request.labelled_texts().filter_map(|(_, labels)| labels.title.as_ref());
    if titles.map(String::len).sum::<usize>() > MAX_TITLE_BYTES {
        let reason = format!("repeated for each text, the titles are longer than {MAX_TITLE_BYTES} bytes.");
        return Err(Untranslatable::unsupported("title", &reason));
    }
    Ok(request)
}

/// Whether `input` is an object with `content`, or a list of such objects.
pub(crate) fn has_items(input: &str) -> bool {
    input.strip_prefix('[').unwrap_or(input).trim_start().starts_with('{')
}

/// Returns the request's `input` as a JSON list of objects with one text and its labels each. The caller can then
/// divide that list among several upstream requests.
pub(crate) fn single_items(body: &[u8]) -> Result<Vec<u8>, Untranslatable> {
    let request = decode_request(body)?;
    let items = request.labelled_texts().map(|(text, Labels { input_type, title })| {
        serde_json::json!({"content": text, "task_type": input_type, "title": title}).to_string()
    });
    Ok(format!("[{}]", items.collect::<Vec<_>>().join(",")).into_bytes())
}

fn labels(fields: &mut Fields<'_>) -> Result<Labels, Untranslatable> {
    let input_type: Option<String> = fields.optional("input_type")?.or(fields.optional("task_type")?);
    if input_type.as_ref().is_some_and(|name| name.len() > MAX_INPUT_TYPE_BYTES) {
        return Err(fields.refuse("input_type", &format!("it is longer than {MAX_INPUT_TYPE_BYTES} bytes.")));
    }
    Ok(Labels { input_type, title: fields.optional("title")? })
}

/// Decodes a JSON string or a list of strings. `path` names it in errors.
fn texts(input: &str, path: &str) -> Result<Vec<String>, Untranslatable> {
    if !input.starts_with('[') {
        return Ok(vec![text(input, path.to_owned())?]);
    }
    let items: Vec<&RawValue> = serde_json::from_str(input)
        .map_err(|error| Untranslatable::at(path, format!("`{path}` is invalid: {error}.")))?;
    match items.first() {
        None => {
            Err(Untranslatable::at(path, format!("`{path}` is empty: it must contain at least one string.")))
        }
        // A list of numbers is a single tokenized text.
        Some(first) if is_number(first) => Err(token_input_error(path)),
        Some(_) => {
            let texts = items.into_iter().enumerate();
            texts.map(|(index, item)| text(item.get(), format!("{path}[{index}]"))).collect()
        }
    }
}

fn text(value: &str, path: String) -> Result<String, Untranslatable> {
    if value.starts_with('[') {
        return Err(token_input_error(&path));
    }
    let message = format!("`{path}` must be a string.");
    unescape::string(value).map(String::from).ok_or_else(|| Untranslatable::at(path, message))
}

fn is_number(value: &RawValue) -> bool {
    value.get().starts_with(|first: char| first == '-' || first.is_ascii_digit())
}

fn token_input_error(path: &str) -> Untranslatable {
    let message =
        format!("`{path}` contains token IDs, which only OpenAI models accept; send text for this model.");
    Untranslatable::at(path, message)
}

/// Encodes a response for the client, with vectors in the requested `encoding`.
pub(crate) fn encode_reply(reply: &Reply<'_>, encoding: Encoding, model: &str) -> Result<Vec<u8>, Malformed> {
    // The capacity allows for the JSON around each vector and around the list.
    let length: usize = reply.vectors.iter().map(|vector| vector.get().len() + 64).sum();
    let mut out = String::with_capacity(length + 128);
    out.push_str(r#"{"object":"list","data":["#);
    for (index, vector) in reply.vectors.iter().enumerate() {
        let comma = if index == 0 { "" } else { "," };
        push(&mut out, format_args!(r#"{comma}{{"object":"embedding","index":{index},"embedding":"#));
        match encoding {
            // `Unscaled` is floats that the gateway has not normalized. Whitespace is removed, because Google puts each
            // number on its own line.
            Encoding::Floats | Encoding::Unscaled => out.extend(vector.get().split_ascii_whitespace()),
            Encoding::Base64 => push(&mut out, format_args!("\"{}\"", to_base64(vector)?)),
        }
        if reply.truncated.binary_search(&index).is_ok() {
            out.push_str(r#","truncated":true"#);
        }
        out.push('}');
    }
    let model = serde_json::Value::from(model);
    let tokens = reply.input_tokens.unwrap_or(0);
    push(
        &mut out,
        format_args!(r#"],"model":{model},"usage":{{"prompt_tokens":{tokens},"total_tokens":{tokens}}}}}"#),
    );
    Ok(out.into_bytes())
}

fn push(out: &mut String, text: std::fmt::Arguments<'_>) {
    out.write_fmt(text).expect("writing to a string cannot fail");
}

fn to_base64(vector: &RawValue) -> Result<String, Malformed> {
    let numbers: Vec<f32> =
        serde_json::from_str(vector.get()).map_err(|error| super::invalid_response(&error))?;
    let bytes: Vec<u8> = numbers.into_iter().flat_map(f32::to_le_bytes).collect();
    Ok(STANDARD.encode(bytes))
}
