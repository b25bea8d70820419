//! Translates OpenAI embedding requests for providers that use other formats.
//!
//! ```text
//! client body ─ openai::decode_request ─▶ Request ─ Codec::encode_request ─▶ upstream body
//! client body ◀─ openai::encode_reply ─── Reply ◀─── Codec::decode_reply ──── upstream body
//! ```
//!
//! Embeddings have their own small canonical model of texts and vectors, separate from the chat model. Vectors are
//! passed on as raw JSON. They are parsed only to normalize them, or for a client that requests base64, as the official
//! SDKs do.
//!
//! | client field | Google | Amazon Titan | Cohere, also on Bedrock |
//! | --- | --- | --- | --- |
//! | `input`: a string or a list of strings | `content` | `inputText` | `texts` |
//! | `input` as objects with `content`, `task_type` and `title` | each text has its own | one type for all | the same |
//! | `messages`, for text and images in one vector | `content`; refused by `:predict` models | refused | refused |
//! | `title`, `auto_truncate` | the same | dropped | dropped |
//! | `input` as token IDs | refused | refused | refused |
//! | `dimensions` | `outputDimensionality` | `dimensions`; refused for version 1 | `output_dimension`; refused before version 4 |
//! | `input_type`, `task_type` (Cohere's or Google's name for the intended use; OpenAI has none) | `taskType` | dropped: Titan makes no distinction | `input_type`; default `search_document` |
//! | `encoding_format` | floats are requested; the gateway encodes base64 | the same | the same |
//! | `user` | dropped: a hint | dropped | dropped |
//! | any other field | see [`crate::dropped`] | the same | the same |

pub(crate) mod amazon;
pub(crate) mod cohere;
pub(crate) mod google;
pub(crate) mod openai;

use std::borrow::Cow;

use serde_json::value::RawValue;

use crate::canonical::Turn;
use crate::dropped::Dropped;
use crate::error::{Malformed, Untranslatable};

/// Encodes requests and decodes responses in one upstream format.
pub(crate) struct Codec {
    /// Refuses anything that the format or the model does not support.
    pub(crate) encode_request: fn(&Request, &Target<'_>) -> Result<Vec<u8>, Untranslatable>,
    pub(crate) decode_reply: for<'a> fn(&'a [u8]) -> Result<Reply<'a>, Malformed>,
    /// The size limit of one upstream request.
    pub(crate) max_batch: fn(&Target<'_>) -> BatchLimit,
}

/// The size limit of one upstream request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchLimit {
    pub(crate) texts: usize,
    /// The total over all texts.
    pub(crate) tokens: usize,
}

impl BatchLimit {
    /// A limit on the number of texts only.
    const fn of(texts: usize) -> Self {
        Self { texts, tokens: usize::MAX }
    }
}

/// The upstream that a request is encoded for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    /// The upstream's name for the model.
    pub(crate) model: &'a str,
    /// Used only if the upstream is Google.
    pub(crate) google: google::Api,
}

/// A canonical embedding request.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) texts: Vec<String>,
    /// The labels of the texts, in order. There is at least one group: without texts, an empty group has the labels of
    /// `messages`.
    groups: Vec<Group>,
    /// What is embedded as one vector if there are no texts.
    messages: Vec<Turn>,
    pub(crate) dimensions: Option<u64>,
    /// Whether a text that is too long is truncated instead of rejected.
    auto_truncate: Option<bool>,
    pub(crate) encoding: Encoding,
    pub(crate) dropped: Dropped,
}

/// Consecutive texts of a request that share their labels.
#[derive(Debug)]
struct Group {
    /// The index after the group's last text. The group starts where the previous one ends.
    end: usize,
    labels: Labels,
}

/// The optional metadata of a text, which some models take into account.
#[derive(Clone, Debug, Default)]
struct Labels {
    /// The intended use of the vector, as the client named it.
    input_type: Option<String>,
    title: Option<String>,
}

impl Request {
    /// Drops or refuses what only Google takes.
    pub(crate) fn without_google_fields(mut self) -> Result<Self, Untranslatable> {
        if !self.messages.is_empty() {
            return Err(Untranslatable::unsupported("messages", "this model embeds only `input`."));
        }
        if self.groups.iter().any(|group| group.labels.input_type.as_deref() != self.input_type()) {
            return Err(Untranslatable::unsupported(
                "input",
                "this model takes one `task_type` for all texts.",
            ));
        }
        if self.groups.iter().any(|group| group.labels.title.is_some()) {
            self.dropped.hint("title");
        }
        if self.auto_truncate.is_some() {
            self.dropped.hint("auto_truncate");
        }
        Ok(self)
    }

    /// The input type of the first text.
    fn input_type(&self) -> Option<&str> {
        self.groups.first()?.labels.input_type.as_deref()
    }

    /// Each text with the labels of its group.
    fn labelled_texts(&self) -> impl Iterator<Item = (&String, &Labels)> {
        let labels = |index| {
            let group = self.groups.partition_point(|group| group.end <= index);
            &self.groups[group].labels
        };
        self.texts.iter().enumerate().map(move |(index, text)| (text, labels(index)))
    }

    /// Serializes this request's `body` in an upstream's format.
    fn encode(&self, body: &impl serde::Serialize) -> Vec<u8> {
        // This estimate allows for escapes, and for the JSON around each text and around the list.
        let capacity: usize = self.texts.iter().map(|text| text.len() + text.len() / 16 + 128).sum();
        super::to_sized_json(body, capacity + 256)
    }
}

/// The vector encoding that the client requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// A list of numbers.
    #[default]
    Floats,
    /// Little-endian `f32` values in base64.
    Base64,
    /// A list of numbers that the gateway does not normalize, for clients of Google's own API.
    Unscaled,
}

/// A canonical embedding response. The vectors are in the order of the input texts.
#[derive(Debug)]
pub(crate) struct Reply<'a> {
    /// JSON arrays as the provider sent them, unless they had to be normalized.
    pub(crate) vectors: Vec<Cow<'a, RawValue>>,
    /// The indexes of the texts that the provider truncated, in ascending order.
    pub(crate) truncated: Vec<usize>,
    /// As reported by the provider.
    pub(crate) input_tokens: Option<u64>,
}

/// The input types, as Cohere and Google name them.
const INPUT_TYPES: [(&str, &str); 4] = [
    ("search_document", "RETRIEVAL_DOCUMENT"),
    ("search_query", "RETRIEVAL_QUERY"),
    ("classification", "CLASSIFICATION"),
    ("clustering", "CLUSTERING"),
];

/// Looks up an input type by either name and returns both.
fn input_type_names(name: &str) -> Option<(&'static str, &'static str)> {
    INPUT_TYPES.into_iter().find(|(cohere_name, google_name)| {
        name.eq_ignore_ascii_case(cohere_name) || name.eq_ignore_ascii_case(google_name)
    })
}

fn invalid_response(error: &serde_json::Error) -> Malformed {
    Malformed::new(format!("invalid embeddings response: {error}"))
}
