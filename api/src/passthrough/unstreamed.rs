//! Meters unstreamed responses, which are parsed once when they are complete.

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::error::Category;

use super::choices::Chunk;
use super::responses::Response;
use super::{cohere, converse, generated, head_tail, interactions, media, reranked};
use crate::borrowed::{Text, TextBytes};
use crate::error::{ApiError, Malformed};
use crate::failure::HasError;
use crate::modalities;
use crate::provider_usage::AnthropicTokens;
use crate::searches;
use crate::stats::ResponseStats;
use crate::usage_reader;
use crate::wire::Wire;

/// Records the stats of a complete response in format `wire`. A body in an unexpected format is accepted, but a
/// truncated one is an error.
pub(crate) fn record(wire: Wire, body: &[u8], stats: &mut ResponseStats) -> Result<(), Malformed> {
    // The fast path reads only the start and the end of the body. It returns false if that is not enough.
    if matches!(wire, Wire::ChatCompletions | Wire::Completions | Wire::Embeddings)
        && head_tail::record(body, stats)
    {
        stats.complete = true;
        return Ok(());
    }
    searches::record(wire, body, &mut stats.searches);
    modalities::record(wire, body, &mut stats.modalities);
    usage_reader::record_if_present(wire, body, stats);
    let parsed = match wire {
        Wire::ChatCompletions | Wire::Completions | Wire::Embeddings => {
            serde_json::from_slice::<Chunk<'_>>(body).map(|response| response.record(body, stats))
        }
        Wire::Responses => {
            let output = read_or_default::<ResponseOutput>(body).output;
            stats.record_output(output.iter().map(OutputItem::output_bytes).sum());
            serde_json::from_slice::<Response<'_>>(body).map(|response| response.record(body, stats))
        }
        Wire::Rerank => {
            serde_json::from_slice::<reranked::Ranking>(body).map(|response| response.record(stats))
        }
        Wire::Transcriptions | Wire::Translations => media::record_transcript(body, stats),
        // Google bills the tokens of a new cache as input. <https://ai.google.dev/gemini-api/docs/caching>
        Wire::CreateCache => serde_json::from_slice::<serde_json::Value>(body).map(|cache| {
            let input = cache["usageMetadata"]["totalTokenCount"].as_u64();
            stats.usage =
                input.map(|input| crate::canonical::Usage { input, total: input, ..Default::default() });
        }),
        Wire::Moderations => {
            stats.free = true; // <https://platform.openai.com/docs/guides/moderation>
            serde_json::from_slice::<Response<'_>>(body).map(|response| response.record(body, stats))
        }
        // Audio is not buffered, so there is nothing to parse.
        Wire::Speech => Ok(()),
        // These formats have `model`, `usage` and `error` where the Responses API has them, so its type reads them.
        Wire::ImageGenerations
        | Wire::ImageEdits
        | Wire::ImageVariations
        | Wire::SystemOne
        | Wire::Decisions
        | Wire::Compact => {
            serde_json::from_slice::<Response<'_>>(body).map(|response| response.record(body, stats))
        }
        // These bodies are only checked for truncation. Counting tokens is free. The three embeddings formats are
        // always translated, and the translation reads their usage.
        Wire::InputTokens
        | Wire::CountTokens
        | Wire::Tokenize
        | Wire::CountContents
        | Wire::CountConverse
        | Wire::CountInvoke
        | Wire::GoogleEmbeddings
        | Wire::AmazonEmbeddings
        | Wire::CohereEmbeddings => serde_json::from_slice::<IgnoredAny>(body).map(drop),
        Wire::Messages => {
            serde_json::from_slice::<Message<'_>>(body).map(|response| response.record(body, stats))
        }
        Wire::GenerateContent => generated::record(body, stats),
        Wire::Interactions => interactions::record(body, stats),
        Wire::CohereChat => {
            serde_json::from_slice::<cohere::ChatResponse<'_>>(body).map(|response| response.record(stats))
        }
        Wire::Converse => serde_json::from_slice::<converse::ConverseResponse<'_>>(body)
            .map(|response| response.record(stats)),
    };
    match parsed.map_err(|error| error.classify()) {
        Err(Category::Eof) => {
            Err(Malformed::new(format!("the upstream's response is truncated after {} bytes", body.len())))
        }
        result @ (Ok(()) | Err(Category::Data | Category::Syntax | Category::Io)) => {
            stats.has_unparsed_part |= result.is_err();
            stats.complete = true;
            Ok(())
        }
    }
}

fn read_or_default<T: DeserializeOwned + Default>(body: &[u8]) -> T {
    serde_json::from_slice(body).unwrap_or_default()
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ResponseOutput {
    output: Vec<OutputItem>,
}

/// A message, reasoning item or tool call.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OutputItem {
    content: Option<Vec<Part>>,
    summary: Option<Vec<Part>>,
    arguments: TextBytes,
    input: TextBytes,
}

/// A part of an item, or a block of a message.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Part {
    text: TextBytes,
    refusal: TextBytes,
    thinking: TextBytes,
    /// Tool arguments. They are a JSON object, so only their string values are counted.
    input: TextBytes,
}

impl OutputItem {
    fn output_bytes(&self) -> u64 {
        let parts = [&self.content, &self.summary].into_iter().flatten().flatten();
        parts.map(Part::output_bytes).sum::<u64>() + self.arguments.bytes + self.input.bytes
    }
}

impl Part {
    pub(super) fn output_bytes(&self) -> u64 {
        self.text.bytes + self.refusal.bytes + self.thinking.bytes + self.input.bytes
    }
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow, default)]
    id: Text<'a>,
    #[serde(borrow, default)]
    model: Text<'a>,
    content: Option<Vec<Part>>,
    usage: Option<AnthropicTokens>,
    #[serde(default)]
    error: HasError,
}

impl Message<'_> {
    fn record(&self, json: &[u8], stats: &mut ResponseStats) {
        if self.error.is_set {
            stats.fail(|| ApiError::from_event(json));
        }
        stats.record_model(&self.model);
        stats.record_message_id(&self.id);
        stats.record_output(self.content.iter().flatten().map(Part::output_bytes).sum());
        if let Some(usage) = &self.usage {
            stats.usage = Some(usage.usage());
            stats.terms = usage.terms();
        }
    }
}
