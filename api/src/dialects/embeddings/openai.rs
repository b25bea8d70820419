//! Decodes requests and encodes responses in OpenAI's embeddings format (`POST /v1/embeddings`), which clients use.
//!
//! Besides OpenAI's fields, a request may give its texts *labels*: an input type, such as `search_query`, and a title.
//! What to embed comes in one of three forms:
//!
//! - `input` is a string or a list of strings.
//! - `input` is one or more *items*: objects with their own labels, such as `{"content": "…", "title": "…"}`.
//! - Chat `messages` replace `input`, and are embedded as one vector.
//!
//! Reading a field from `Fields` consumes it, and `finish` drops or refuses those that are left. `drop_hints` drops
//! fields that only tune a request and reports them to the client, while `ignore` drops silently.

use std::fmt::Write as _;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;

use super::{BatchLimit, Encoding, Group, Labels, Reply, Request};
use crate::canonical::Turn;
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

/// What a request asks to embed. The fields are those of [`Request`].
struct Input {
    texts: Vec<String>,
    groups: Vec<Group>,
    messages: Vec<Turn>,
}

/// Decodes a client's request.
pub(crate) fn decode_request(body: &[u8]) -> Result<Request, Untranslatable> {
    let mut fields = Fields::of_body(body)?;
    fields.ignore(&["model"]);
    fields.drop_hints(&["user"]);
    let labels = decode_labels(&mut fields)?;
    let Input { texts, groups, messages } = match fields.peek("input") {
        Some(input) if has_items(input) => decode_items(&mut fields, &labels)?,
        Some(_) => decode_plain_input(&mut fields, labels)?,
        None => decode_messages(&mut fields, labels)?,
    };
    let encoding = decode_encoding(&mut fields)?;
    let dimensions = fields.optional("dimensions")?;
    let auto_truncate = fields.optional("auto_truncate")?;
    let dropped = fields.finish_body()?;

    let request = Request { texts, groups, messages, dimensions, auto_truncate, encoding, dropped };
    check_title_size(&request)?;
    Ok(request)
}

/// Decodes an `input` of items. Each item becomes one group of texts.
fn decode_items(fields: &mut Fields<'_>, request_labels: &Labels) -> Result<Input, Untranslatable> {
    let request_title_bytes = request_labels.title.as_ref().map_or(0, String::len);
    let mut texts = Vec::new();
    let mut groups = Vec::new();
    for item in fields.one_or_more("input")? {
        let mut item = item?;
        let content = item.raw("content").ok_or_else(|| item.missing("content"))?;
        texts.extend(decode_texts(content.json, &item.path_of("content").to_string())?);
        // The labels of the request override those of an item, as in Envoy AI Gateway.
        let item_labels = decode_labels(&mut item)?;
        let labels = Labels {
            input_type: request_labels.input_type.clone().or(item_labels.input_type),
            title: request_labels.title.clone().or(item_labels.title),
        };
        groups.push(Group { end: texts.len(), labels });
        item.finish()?;

        // Each group has a copy of the request's title, so stop before the copies take more memory. Every group has
        // a text, so `check_title_size` will refuse the request.
        if request_title_bytes * groups.len() > MAX_TITLE_BYTES {
            break;
        }
    }
    Ok(Input { texts, groups, messages: Vec::new() })
}

/// Decodes an `input` of strings, which all have the request's labels.
fn decode_plain_input(fields: &mut Fields<'_>, labels: Labels) -> Result<Input, Untranslatable> {
    let json = fields.raw("input").map_or("", |input| input.json);
    let texts = decode_texts(json, "input")?;
    let groups = vec![Group { end: texts.len(), labels }];
    Ok(Input { texts, groups, messages: Vec::new() })
}

/// Decodes the `messages` of a request that has no `input`.
fn decode_messages(fields: &mut Fields<'_>, labels: Labels) -> Result<Input, Untranslatable> {
    let messages = openai_chat::turns(fields.objects("messages")?)?;
    if messages.is_empty() {
        return Err(fields.missing("input"));
    }
    // There are no texts, so one empty group holds the labels.
    Ok(Input { texts: Vec::new(), groups: vec![Group { end: 0, labels }], messages })
}

fn decode_encoding(fields: &mut Fields<'_>) -> Result<Encoding, Untranslatable> {
    match fields.optional::<String>("encoding_format")?.as_deref() {
        None | Some("float") => Ok(Encoding::Floats),
        Some("base64") => Ok(Encoding::Base64),
        Some(other) => {
            let reason = format!("it must be `float` or `base64`, not `{other}`.");
            Err(fields.refuse("encoding_format", &reason))
        }
    }
}

/// Refuses a request whose titles, counted once for each text, exceed [`MAX_TITLE_BYTES`].
fn check_title_size(request: &Request) -> Result<(), Untranslatable> {
    let titles = request.labelled_texts().filter_map(|(_, labels)| labels.title.as_ref());
    if titles.map(String::len).sum::<usize>() > MAX_TITLE_BYTES {
        let reason = format!("repeated for each text, the titles are longer than {MAX_TITLE_BYTES} bytes.");
        return Err(Untranslatable::unsupported("title", &reason));
    }
    Ok(())
}

/// Whether the JSON of `input` consists of items rather than strings: it is an object, or a list that starts with one.
pub(crate) fn has_items(input: &str) -> bool {
    input.strip_prefix('[').unwrap_or(input).trim_start().starts_with('{')
}

/// Returns the request's `input` as a JSON list of items that have a single text each. The caller can then divide that
/// list among several upstream requests.
pub(crate) fn single_items(body: &[u8]) -> Result<Vec<u8>, Untranslatable> {
    let request = decode_request(body)?;
    let items = request.labelled_texts().map(|(text, Labels { input_type, title })| {
        serde_json::json!({"content": text, "task_type": input_type, "title": title}).to_string()
    });
    Ok(format!("[{}]", items.collect::<Vec<_>>().join(",")).into_bytes())
}

fn decode_labels(fields: &mut Fields<'_>) -> Result<Labels, Untranslatable> {
    let input_type: Option<String> = fields.optional("input_type")?.or(fields.optional("task_type")?);
    if input_type.as_ref().is_some_and(|name| name.len() > MAX_INPUT_TYPE_BYTES) {
        return Err(fields.refuse("input_type", &format!("it is longer than {MAX_INPUT_TYPE_BYTES} bytes.")));
    }
    Ok(Labels { input_type, title: fields.optional("title")? })
}

/// Decodes a JSON string or a list of strings. `path` names it in errors.
fn decode_texts(input: &str, path: &str) -> Result<Vec<String>, Untranslatable> {
    if !input.starts_with('[') {
        return Ok(vec![decode_text(input, path.to_owned())?]);
    }
    let elements: Vec<&RawValue> = serde_json::from_str(input)
        .map_err(|error| Untranslatable::at(path, format!("`{path}` is invalid: {error}.")))?;
    match elements.first() {
        None => {
            Err(Untranslatable::at(path, format!("`{path}` is empty: it must contain at least one string.")))
        }
        // A list of numbers is a single tokenized text.
        Some(first) if is_number(first) => Err(token_input_error(path)),
        Some(_) => {
            let indexed = elements.into_iter().enumerate();
            indexed.map(|(index, element)| decode_text(element.get(), format!("{path}[{index}]"))).collect()
        }
    }
}

fn decode_text(value: &str, path: String) -> Result<String, Untranslatable> {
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
