//! Model list responses in each dialect. They are built from the configuration, never fetched from an upstream.

mod details;

use bytes::Bytes;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::endpoint::Dialect;
use crate::error::{ApiError, ErrorKind};
use details::{litellm_model_info, pricing, without_nulls};
pub use tollgate_api_types::models::{ListedModel, Mode, ModelDetails, TokenPrices};

/// Builds the response to `GET /v1/models` or Gemini's `GET /v1beta/models`. Anthropic's list is paginated by `limit`,
/// `before_id` and `after_id` in `query`, and Gemini's by `pageSize` and `pageToken`. OpenAI's has no pages.
pub fn list(dialect: Dialect, models: &[ListedModel], query: &str) -> Result<Bytes, ApiError> {
    let response = match dialect {
        // Cohere clients get OpenAI's format, because the gateway has no model list in Cohere's format.
        Dialect::OpenAi | Dialect::Cohere => {
            json!({"object": "list", "data": models.iter().map(openai).collect::<Vec<_>>()})
        }
        Dialect::Anthropic => {
            let page = PageQuery::read(query)?.page(models)?;
            json!({
                "data": page.models.iter().map(anthropic).collect::<Vec<_>>(),
                "has_more": page.has_more,
                "first_id": page.models.first().map(|model| &model.id),
                "last_id": page.models.last().map(|model| &model.id),
            })
        }
        Dialect::Gemini => gemini_page(models, query)?,
    };
    Ok(Bytes::from(response.to_string()))
}

/// Builds the response to `GET /v1/models/{id}`.
pub fn one(dialect: Dialect, model: &ListedModel) -> Bytes {
    let response = match dialect {
        Dialect::OpenAi | Dialect::Cohere => openai(model),
        Dialect::Anthropic => anthropic(model),
        Dialect::Gemini => gemini(model),
    };
    Bytes::from(response.to_string())
}

/// Builds the response to LiteLLM's `GET /model/info` (`model_info_v1` in its proxy server). `litellm_model_id` in
/// `query` selects one model. `litellm_params` has nothing about the backend, which clients must not learn.
pub fn litellm_info(models: &[ListedModel], query: &str) -> Bytes {
    let wanted = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "litellm_model_id");
    let selected = models.iter().filter(|model| wanted.as_ref().is_none_or(|(_, id)| *id == model.id));
    let entry = |ListedModel { id, details, .. }: &ListedModel| {
        json!({
            "model_name": id,
            "litellm_params": {"model": id},
            "model_info": litellm_model_info(details, id),
        })
    };
    Bytes::from(json!({"data": selected.map(entry).collect::<Vec<_>>()}).to_string())
}

/// OpenAI defines no limits. `context_length` is OpenRouter's name, and the other two are LiteLLM's.
fn openai(ListedModel { id, owned_by, created_at_s, details }: &ListedModel) -> Value {
    without_nulls(json!({
        "id": id,
        "object": "model",
        "created": created_at_s,
        "owned_by": owned_by,
        "context_length": details.context_window,
        "max_input_tokens": details.context_window,
        "max_output_tokens": details.max_output,
        "pricing": pricing(details),
    }))
}

/// `ModelInfo` in Anthropic's SDK.
fn anthropic(ListedModel { id, created_at_s, details, .. }: &ListedModel) -> Value {
    without_nulls(json!({
        "type": "model",
        "id": id,
        "display_name": id,
        "created_at": rfc3339(*created_at_s),
        "max_input_tokens": details.context_window,
        "max_tokens": details.max_output,
        "pricing": pricing(details),
    }))
}

/// `Model` in the Gemini API.
fn gemini(ListedModel { id, details, .. }: &ListedModel) -> Value {
    let methods = match details.mode {
        Mode::Chat | Mode::ImageGeneration => ["generateContent", "streamGenerateContent"],
        Mode::Embedding => ["embedContent", "batchEmbedContents"],
    };
    without_nulls(json!({
        "name": format!("models/{id}"),
        "displayName": id,
        "supportedGenerationMethods": methods,
        "inputTokenLimit": details.context_window,
        "outputTokenLimit": details.max_output,
        "pricing": pricing(details),
    }))
}

/// Without `pageSize`, all models are on one page. A page token is the index of the page's first model.
fn gemini_page(models: &[ListedModel], query: &str) -> Result<serde_json::Value, ApiError> {
    let mut start = 0;
    let mut size = 0;
    for (name, value) in form_urlencoded::parse(query.as_bytes()).filter(|(_, value)| !value.is_empty()) {
        let number =
            || value.parse().map_err(|_| invalid_param(&name, format!("`{name}` is invalid: `{value}`")));
        match &*name {
            "pageToken" | "page_token" => start = number()?,
            "pageSize" | "page_size" => size = number()?,
            _ => {}
        }
    }
    let rest = models.get(start..).unwrap_or_default();
    let count = if size == 0 { rest.len() } else { rest.len().min(size) };
    let mut page = json!({"models": rest[..count].iter().map(gemini).collect::<Vec<_>>()});
    if count < rest.len() {
        page["nextPageToken"] = (start + count).to_string().into();
    }
    Ok(page)
}

/// Pagination parameters.
struct PageQuery {
    limit: usize,
    from: PageStart,
}

enum PageStart {
    Start,
    After(String),
    Before(String),
}

struct Page<'a> {
    models: &'a [ListedModel],
    /// More models exist in the requested direction.
    has_more: bool,
}

impl PageQuery {
    /// Anthropic's default and bounds.
    const DEFAULT_LIMIT: usize = 20;
    const LIMITS: std::ops::RangeInclusive<usize> = 1..=1000;

    fn read(query: &str) -> Result<Self, ApiError> {
        let mut parsed = Self { limit: Self::DEFAULT_LIMIT, from: PageStart::Start };
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match (&*name, &parsed.from) {
                ("limit", _) => parsed.limit = limit(&value)?,
                ("after_id", PageStart::Start) => parsed.from = PageStart::After(value.into_owned()),
                ("before_id", PageStart::Start) => parsed.from = PageStart::Before(value.into_owned()),
                ("after_id" | "before_id", PageStart::After(_) | PageStart::Before(_)) => {
                    let message = "set only one of `after_id` and `before_id`".to_owned();
                    return Err(invalid_param(&name, message));
                }
                _ => {}
            }
        }
        Ok(parsed)
    }

    fn page<'a>(&self, models: &'a [ListedModel]) -> Result<Page<'a>, ApiError> {
        let find = |param: &str, id: &str| {
            let index = models.iter().position(|model| model.id == id);
            index.ok_or_else(|| invalid_param(param, format!("`{param}` is not the id of a model: `{id}`")))
        };
        let (candidates, backwards) = match &self.from {
            PageStart::Start => (models, false),
            PageStart::After(id) => (&models[find("after_id", id)? + 1..], false),
            PageStart::Before(id) => (&models[..find("before_id", id)?], true),
        };
        // The page has the models nearest to the cursor. When paging backwards, those are the last candidates.
        let excess = candidates.len().saturating_sub(self.limit);
        let page = if backwards { &candidates[excess..] } else { &candidates[..candidates.len() - excess] };
        Ok(Page { models: page, has_more: excess > 0 })
    }
}

fn limit(value: &str) -> Result<usize, ApiError> {
    value.parse().ok().filter(|limit| PageQuery::LIMITS.contains(limit)).ok_or_else(|| {
        let (low, high) = PageQuery::LIMITS.into_inner();
        invalid_param("limit", format!("`limit` must be an integer from {low} to {high}, not `{value}`"))
    })
}

fn invalid_param(param: &str, message: String) -> ApiError {
    ApiError { param: Some(param.to_owned()), ..ApiError::from_kind(ErrorKind::InvalidRequest, message) }
}

/// Formats Unix seconds as RFC 3339 in UTC, saturating at the end of year 9999.
fn rfc3339(unix_s: u64) -> String {
    let time = i64::try_from(unix_s).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
    format!("{:.0}", time.unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{ListedModel, ModelDetails, list, one, rfc3339};
    use crate::endpoint::Dialect::{Anthropic, Gemini, OpenAi};

    fn models(ids: &[&str]) -> Vec<ListedModel> {
        let listed = |id: &&str| ListedModel {
            id: (*id).to_owned(),
            owned_by: "acme".to_owned(),
            created_at_s: 86_400,
            details: ModelDetails::default(),
        };
        ids.iter().map(listed).collect()
    }

    #[test]
    fn each_dialect_has_its_shape() {
        let models = models(&["a\"b"]);
        let as_openai = json!({"id": "a\"b", "object": "model", "created": 86_400, "owned_by": "acme"});
        let as_anthropic = json!({"type": "model", "id": "a\"b", "display_name": "a\"b", "created_at": "1970-01-02T00:00:00Z"});
        let parsed = |bytes: bytes::Bytes| serde_json::from_slice::<Value>(&bytes).unwrap();

        assert_eq!(
            parsed(list(OpenAi, &models, "limit=0").unwrap()),
            json!({"object": "list", "data": [as_openai]})
        );
        let page = json!({"data": [as_anthropic], "has_more": false, "first_id": "a\"b", "last_id": "a\"b"});
        assert_eq!(parsed(list(Anthropic, &models, "").unwrap()), page);
        let none = json!({"data": [], "has_more": false, "first_id": null, "last_id": null});
        assert_eq!(parsed(list(Anthropic, &[], "").unwrap()), none);
        assert_eq!(parsed(one(OpenAi, &models[0])), as_openai);
        assert_eq!(parsed(one(Anthropic, &models[0])), as_anthropic);
        let as_gemini = json!({
            "name": "models/a\"b", "displayName": "a\"b",
            "supportedGenerationMethods": ["generateContent", "streamGenerateContent"],
        });
        assert_eq!(parsed(list(Gemini, &models, "pageSize=1").unwrap()), json!({"models": [as_gemini]}));
        let three = [models[0].clone(), models[0].clone(), models[0].clone()];
        assert_eq!(parsed(list(Gemini, &three, "pageSize=2").unwrap())["nextPageToken"], "2");
        assert_eq!(
            parsed(list(Gemini, &three, "pageSize=2&pageToken=2").unwrap()),
            json!({"models": [as_gemini]})
        );
        assert_eq!(parsed(one(Gemini, &models[0])), as_gemini);
    }

    #[test]
    fn pages() {
        let models = models(&["a", "b", "c/d", "e", "f"]);
        #[rustfmt::skip]
        let cases: [(&str, &[&str], bool); 9] = [
            // query                        ids                             more   why
            ("",                            &["a", "b", "c/d", "e", "f"],   false),
            ("limit=2",                     &["a", "b"],                    true),
            ("limit=5",                     &["a", "b", "c/d", "e", "f"],   false), // exactly all
            ("limit=2&after_id=b",          &["c/d", "e"],                  true),
            ("after_id=c%2Fd&limit=2",      &["e", "f"],                    false), // ids are unescaped
            ("after_id=f",                  &[],                            false),
            ("limit=2&before_id=e",         &["b", "c/d"],                  true),  // the ones next to it
            ("before_id=b",                 &["a"],                         false),
            ("beta=true",                   &["a", "b", "c/d", "e", "f"],   false), // ignored
        ];
        for (query, ids, has_more) in cases {
            let page: Value = serde_json::from_slice(&list(Anthropic, &models, query).unwrap()).unwrap();
            let listed: Vec<_> =
                page["data"].as_array().unwrap().iter().map(|model| model["id"].as_str().unwrap()).collect();
            assert_eq!((&*listed, &page["has_more"]), (ids, &json!(has_more)), "{query}");
        }
        #[rustfmt::skip]
        let refused = [
            // query                        param
            ("limit=0",                     "limit"),
            ("limit=1001",                  "limit"),
            ("limit=x",                     "limit"),
            ("after_id=zz",                 "after_id"),
            ("before_id=zz",                "before_id"),
            ("after_id=a&before_id=b",      "before_id"),
        ];
        for (query, param) in refused {
            let error = list(Anthropic, &models, query).expect_err(query);
            assert_eq!((error.status.as_u16(), error.param.as_deref()), (400, Some(param)), "{query}");
        }
    }

    #[test]
    fn dates() {
        #[rustfmt::skip]
        let cases = [
            (0,             "1970-01-01T00:00:00Z"),
            (68_169_600,    "1972-02-29T00:00:00Z"), // a leap day
            (951_868_799,   "2000-02-29T23:59:59Z"), // and one of a whole century
            (951_868_800,   "2000-03-01T00:00:00Z"),
            (1_767_225_599, "2025-12-31T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"), // a century without one
        ];
        for (unix_s, expected) in cases {
            assert_eq!(rfc3339(unix_s), expected);
        }
        assert!(rfc3339(u64::MAX).ends_with('Z'), "no overflow");
    }
}
