//! Cohere's `POST /v2/rerank`, which ranks documents by the number of words they share with the query. Cohere's chat
//! endpoint is in [`chat`].

pub(crate) mod chat;

use serde_json::{Value, json};

use super::error::ApiError;
use super::generate::Usage;
use super::reply::{HandlerContext, Payload, Reply};
use super::request::{list, optional_count};
use super::tokens::Prompt;

pub(crate) fn reply(context: &HandlerContext<'_>) -> Result<Reply, ApiError> {
    let body = context.body;
    let query = body["query"].as_str().ok_or_else(|| ApiError::field("query", "a string"))?;
    let mut prompt = Prompt::new(context.model);
    let mut scored = Vec::new();
    for (index, document) in list(body, "documents")?.iter().enumerate() {
        let text = document.as_str().or_else(|| document["text"].as_str());
        let text = text.ok_or_else(|| ApiError::field("documents", "strings"))?;
        prompt.add_text(query);
        prompt.add_text(text);
        let shared = query.split_whitespace().filter(|word| text.contains(word)).count();
        scored.push((shared, index));
    }
    scored.sort_by_key(|(shared, index)| (std::cmp::Reverse(*shared), *index));
    let top_n = optional_count(body, "top_n")?.and_then(|top_n| usize::try_from(top_n).ok());
    let words = query.split_whitespace().count().max(1);
    let results: Vec<Value> = scored
        .into_iter()
        .take(top_n.unwrap_or(usize::MAX))
        .map(|(shared, index)| {
            let thousandths = u32::try_from(shared * 1_000 / words).expect("`shared` is at most `words`");
            json!({"index": index, "relevance_score": f64::from(thousandths) / 1_000.0})
        })
        .collect();
    let usage = Usage { input: prompt.tokens(), ..Usage::default() };
    let response = json!({
        "id": context.meta.id(""),
        "results": results,
        "meta": {
            "api_version": {"version": "2"},
            "billed_units": {"search_units": 1},
            "tokens": {"input_tokens": usage.input, "output_tokens": 0},
        },
    });
    Ok(Reply { usage, payload: Payload::json(&response) })
}
