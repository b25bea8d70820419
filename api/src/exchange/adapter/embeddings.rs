//! Converts the embedding requests of Amazon's and Google's SDKs to OpenAI's format, and the responses back.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::dropped::{self, Dropped};
use crate::error::Untranslatable;

/// The fields of an object that the gateway does not know.
type Unknown = BTreeMap<String, Value>;

/// <https://docs.aws.amazon.com/bedrock/latest/userguide/model-parameters-titan-embed-text.html>
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Titan {
    input_text: String,
    dimensions: Option<u64>,
    normalize: Option<bool>,
    embedding_types: Option<Vec<String>>,
    #[serde(flatten)]
    unknown: Unknown,
}

/// <https://ai.google.dev/api/embeddings#EmbedContentRequest>
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Gemini {
    /// Read only so that it does not count as unknown. The model comes from the URL path.
    #[serde(rename = "model")]
    _model: Option<String>,
    content: Content,
    #[serde(alias = "task_type")]
    task_type: Option<String>,
    #[serde(alias = "output_dimensionality")]
    output_dimensionality: Option<u64>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Deserialize)]
struct Content {
    parts: Vec<Part>,
}

#[derive(Deserialize)]
struct Part {
    text: Option<String>,
    #[serde(flatten)]
    unknown: Unknown,
}

pub(super) fn from_titan(body: &[u8], dropped: &mut Dropped) -> Result<Bytes, Untranslatable> {
    let Titan { input_text, dimensions, normalize, embedding_types, unknown } = parse(body)?;
    drop_unknown("", &unknown, dropped)?;
    if normalize == Some(false) || embedding_types.is_some_and(|types| types != ["float"]) {
        return Err(Untranslatable::new("only normalized embeddings of type `float` are supported"));
    }
    Ok(request(&[input_text], dimensions, None))
}

pub(super) fn from_gemini_batch(body: &[u8], dropped: &mut Dropped) -> Result<Bytes, Untranslatable> {
    #[derive(Deserialize)]
    struct Batch<'a> {
        #[serde(borrow)]
        requests: Vec<&'a RawValue>,
    }
    let requests: Vec<&[u8]> =
        parse::<Batch<'_>>(body)?.requests.iter().map(|request| request.get().as_bytes()).collect();
    from_gemini(&requests, "requests[].", dropped)
}

/// Converts Gemini's requests to one OpenAI request with a text for each. `prefix` is the path of each request in the
/// client's body, and is empty if the body is the only request.
pub(super) fn from_gemini(
    requests: &[&[u8]],
    prefix: &str,
    dropped: &mut Dropped,
) -> Result<Bytes, Untranslatable> {
    let requests: Vec<Gemini> = requests.iter().map(|request| parse(request)).collect::<Result<_, _>>()?;
    let first = requests.first().ok_or_else(|| Untranslatable::at("requests", "`requests` is empty"))?;
    let settings = |request: &Gemini| (request.task_type.clone(), request.output_dimensionality);
    if requests.iter().any(|request| settings(request) != settings(first)) {
        return Err(Untranslatable::at(
            "requests",
            "all requests must have the same `taskType` and `outputDimensionality`",
        ));
    }
    let part_prefix = format!("{prefix}content.parts[].");
    for request in &requests {
        drop_unknown(prefix, &request.unknown, dropped)?;
        for Part { text, unknown } in &request.content.parts {
            // In a part without text, the unknown field is the content, such as an image, so it cannot be dropped.
            if let (None, Some(name)) = (text, unknown.keys().next()) {
                return Err(dropped::no_such_field(format_args!("{part_prefix}{name}")));
            }
            drop_unknown(&part_prefix, unknown, dropped)?;
        }
    }
    let text = |request: &Gemini| {
        request.content.parts.iter().filter_map(|part| part.text.as_deref()).collect::<Vec<_>>().join("\n")
    };
    Ok(request(
        &requests.iter().map(text).collect::<Vec<_>>(),
        first.output_dimensionality,
        first.task_type.as_deref(),
    ))
}

/// Reports each unknown field as dropped, or fails if its name shows that it carries content or a constraint. `prefix`
/// is the path of the object that has the fields.
fn drop_unknown(prefix: &str, unknown: &Unknown, dropped: &mut Dropped) -> Result<(), Untranslatable> {
    unknown.iter().try_for_each(|(name, value)| {
        dropped.unknown(format_args!("{prefix}{name}"), name, &value.to_string())
    })
}

fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Untranslatable> {
    serde_json::from_slice(body)
        .map_err(|error| Untranslatable::new(format!("unsupported embedding request: {error}")))
}

fn request(texts: &[String], dimensions: Option<u64>, task_type: Option<&str>) -> Bytes {
    let optional = [("dimensions", dimensions.map(Value::from)), ("task_type", task_type.map(Value::from))];
    let fields = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
    fields.chain([("input", json!(texts))]).collect::<Value>().to_string().into()
}

/// OpenAI's response.
#[derive(Deserialize)]
pub(super) struct Reply<'a> {
    #[serde(borrow)]
    data: Vec<Item<'a>>,
    #[serde(default)]
    usage: Value,
}

#[derive(Deserialize)]
struct Item<'a> {
    #[serde(borrow)]
    embedding: &'a RawValue,
}

impl Reply<'_> {
    pub(super) fn to_titan(&self) -> Option<String> {
        let vector = self.data.first()?.embedding;
        let tokens = self.usage["prompt_tokens"].as_u64().unwrap_or(0);
        Some(format!(
            r#"{{"embedding":{vector},"embeddingsByType":{{"float":{vector}}},"inputTextTokenCount":{tokens}}}"#
        ))
    }

    pub(super) fn to_gemini(&self) -> Option<String> {
        Some(format!(r#"{{"embedding":{{"values":{}}}}}"#, self.data.first()?.embedding))
    }

    pub(super) fn to_gemini_batch(&self) -> String {
        let items: Vec<String> =
            self.data.iter().map(|item| format!(r#"{{"values":{}}}"#, item.embedding)).collect();
        format!(r#"{{"embeddings":[{}]}}"#, items.join(","))
    }
}
