//! Finds extra work that a request allows the provider to do and bill: hosted tools, model fallbacks and context
//! compaction.
//!
//! The field names are those of the `openai`, `anthropic` and `google-genai` SDKs.

use std::borrow::Cow;

use super::classes::{self, ToolClass};
use crate::cursor::JsonCursor;
use crate::scan::unescape;

/// The model of OpenAI's `image_generation` tool if the request names none.
pub(crate) const DEFAULT_IMAGE_MODEL: &str = "gpt-image-1";
/// The fallback value that lets Anthropic choose the fallback model.
pub const DEFAULT_FALLBACK: &str = "default";
/// Assumed tokens that a provider adds to the prompt for one predefined tool, and for a set of them.
const PREDEFINED_TOOL_TOKENS: u64 = 2_000;
const TOOLSET_TOKENS: u64 = 8_000;
/// The max number of different tools to track. Further tools are recorded as calls to the placeholder model
/// `TOO_MANY_MODELS`, which has no price and is never allowed.
pub(super) const MAX_TOOLS: usize = 32;
pub(super) const TOO_MANY_MODELS: &str = "(too many hosted tools)";

/// Work that the provider may do for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostedTool {
    /// The kind of work.
    pub kind: ToolKind,
    /// How often it may run. `None` if the request sets no limit.
    pub max_uses: Option<u64>,
}

/// A kind of work, with the limits that the request sets for one use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToolKind {
    /// A web search.
    WebSearch,
    /// A search in stored files.
    FileSearch,
    /// Adds a page to the input.
    Fetch {
        /// The max tokens of a page.
        max_tokens: Option<u64>,
    },
    /// Sends the conversation to a language model: an advisor, a fallback, or the main model for compaction.
    Call {
        /// `None` for the request's main model.
        model: Option<String>,
        /// The max output tokens. `None` if only the model limits them.
        max_tokens: Option<u64>,
    },
    /// Generates an image.
    Image {
        /// The image model.
        model: String,
    },
    /// Adds results of unknown size to the input.
    Other,
}

impl ToolKind {
    /// The model that does the work, unless it is the request's main model.
    pub fn model(&self) -> Option<&str> {
        match self {
            Self::Call { model, .. } => model.as_deref(),
            Self::Image { model } => Some(model),
            Self::WebSearch | Self::FileSearch | Self::Fetch { .. } | Self::Other => None,
        }
    }
}

/// Adds the hosted tools among `tools` to `hosted`. Returns the tokens that the provider adds for predefined tools.
pub(super) fn read(tools: JsonCursor<'_>, hosted: &mut Vec<HostedTool>) -> u64 {
    let mut tokens = 0;
    tools.for_each_object(|tool| {
        // A tool that is added during an Anthropic conversation is nested in a `definition` member.
        let is_wrapped = tool.member_text("type").is_some_and(|kind| kind.ends_with("definition"));
        let mut tool = if is_wrapped { tool.member("definition").unwrap_or(tool) } else { tool };
        if let Some(kind) = tool.member_text("type") {
            tokens += read_tool(&kind, tool, hosted);
        } else if tool.member("name").is_none() && tool.member("function").is_none() {
            // Gemini's format: each member's name is a kind of tool.
            tool.members(|kind, settings| {
                if !settings.is_null() {
                    tokens += read_tool(kind, *settings, hosted);
                }
                // `read_tool` read a copy of the cursor, and `members` requires each value to be consumed.
                settings.take_raw();
            });
        }
    });
    tokens
}

/// Adds a tool of type `name` to `hosted` if the provider runs it. Returns the tokens that a predefined tool adds.
fn read_tool(name: &str, tool: JsonCursor<'_>, hosted: &mut Vec<HostedTool>) -> u64 {
    let model = || tool.member_text("model").map(Cow::into_owned);
    // A predefined tool, such as a shell, is hosted if it names an environment other than `local`.
    let runs_at_provider = || {
        let environment = tool.member("environment").and_then(|environment| environment.member_text("type"));
        environment.is_some_and(|kind| kind != "local")
    };
    let kind = match classes::tool(name) {
        Some(ToolClass::Client) => return 0,
        Some(ToolClass::Predefined) if !runs_at_provider() => {
            return if name.contains("toolset") { TOOLSET_TOKENS } else { PREDEFINED_TOOL_TOKENS };
        }
        Some(ToolClass::WebSearch) => ToolKind::WebSearch,
        Some(ToolClass::FileSearch) => ToolKind::FileSearch,
        Some(ToolClass::Fetch) => ToolKind::Fetch { max_tokens: number(tool, "max_content_tokens") },
        Some(ToolClass::Advisor) => ToolKind::Call { model: model(), max_tokens: number(tool, "max_tokens") },
        Some(ToolClass::Image) => {
            ToolKind::Image { model: model().unwrap_or_else(|| DEFAULT_IMAGE_MODEL.to_owned()) }
        }
        Some(ToolClass::Predefined | ToolClass::Hosted) | None => ToolKind::Other,
    };
    // Only Anthropic's tools have `max_uses`. Their type names end with a date.
    let max_uses = if name.contains("_20") { number(tool, "max_uses") } else { None };
    add(hosted, kind, max_uses);
    0
}

/// Adds the work that a top-level field other than `tools` enables. `request_max_tokens` returns the request's output
/// cap, which applies to a model call that has none of its own.
pub(super) fn read_field(
    name: &str,
    value: JsonCursor<'_>,
    request_max_tokens: &dyn Fn() -> Option<u64>,
    hosted: &mut Vec<HostedTool>,
) {
    let call = |model: Option<Cow<'_, str>>, max_tokens: Option<u64>| ToolKind::Call {
        model: model.map(Cow::into_owned),
        max_tokens: max_tokens.or_else(request_max_tokens),
    };
    match name {
        "web_search_options" => add(hosted, ToolKind::WebSearch, Some(1)),
        // `plugins` is OpenRouter's.
        "mcp_servers" | "plugins" => value.for_each_object(|_| add(hosted, ToolKind::Other, None)),
        "container" => add(hosted, ToolKind::Other, None),
        "compaction" => add(hosted, call(None, None), Some(1)),
        // The `clear_*` edits only delete content. Any other edit is assumed to call the model, as compaction does.
        "context_management" => value.member("edits").unwrap_or(value).for_each_object(|edit| {
            if edit.member_text("type").is_some_and(|kind| !kind.starts_with("clear_")) {
                add(hosted, call(None, None), Some(1));
            }
        }),
        // Anthropic's `fallbacks` can also be "default", and OpenRouter's `models` is a list of names.
        "fallbacks" | "models" => value.for_each_item_or_self(|mut fallback| {
            let max_tokens = number(fallback, "max_tokens");
            let model = fallback.member_text("model").or_else(|| unescape::string(fallback.take_raw()));
            add(hosted, call(model, max_tokens), Some(1));
        }),
        _ => {}
    }
}

/// Applies the Responses API's `max_tool_calls`, which limits each hosted tool. Calls of a language model are exempt.
pub(super) fn limit_calls(hosted: &mut [HostedTool], max: u64) {
    for tool in hosted.iter_mut().filter(|tool| !matches!(tool.kind, ToolKind::Call { .. })) {
        tool.max_uses = Some(tool.max_uses.map_or(max, |own| own.min(max)));
    }
}

/// Adds a tool, or adds its uses to those of an equal tool.
pub(super) fn add(hosted: &mut Vec<HostedTool>, kind: ToolKind, max_uses: Option<u64>) {
    let overflow = || ToolKind::Call { model: Some(TOO_MANY_MODELS.to_owned()), max_tokens: None };
    let kind = if hosted.len() < MAX_TOOLS { kind } else { overflow() };
    match hosted.iter_mut().find(|tool| tool.kind == kind) {
        Some(same) => {
            // `None` means unlimited, so the sum is unlimited if either side is.
            same.max_uses = same.max_uses.zip(max_uses).map(|(one, other)| one.saturating_add(other));
        }
        None => hosted.push(HostedTool { kind, max_uses }),
    }
}

pub(super) fn number(object: JsonCursor<'_>, name: &str) -> Option<u64> {
    object.member(name)?.take_raw().parse().ok()
}

#[cfg(test)]
#[path = "tools_test.rs"]
mod tests;
