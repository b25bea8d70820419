//! Classifies request fields, content types and tools by how they are billed. A name that is not listed here is
//! unknown, so budgets reserve for the worst case. A test compares these lists with the types of the official SDKs.

/// How a top-level request field affects the bill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldClass {
    /// It adds input tokens, or work by the provider.
    Input,
    /// It changes the price or the amount of output.
    Billing,
    /// It does not affect the bill.
    Free,
}

/// How a content part or an input item is billed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentClass {
    /// As the text that it contains.
    Text,
    /// By its pixels.
    Image,
    /// By its duration.
    Audio,
    /// By its pages if it is a PDF, and otherwise according to its media type.
    File,
    /// As content that the provider stores.
    Reference,
}

/// Who runs a tool, and how it is billed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ToolClass {
    /// The client runs it, and defines it in the request.
    Client,
    /// The client runs it, and the provider adds its definition to the prompt.
    Predefined,
    /// A web search.
    WebSearch,
    /// A search in stored files.
    FileSearch,
    /// It downloads pages into the context.
    Fetch,
    /// It calls a second language model.
    Advisor,
    /// It calls an image model.
    Image,
    /// The provider runs it, and its results have no known size.
    Hosted,
}

#[rustfmt::skip]
const FIELDS: [(FieldClass, &[&str]); 3] = [
    (FieldClass::Input, &[
        "cache_control", "cached_content", "compaction", "container", "contents", "context_management", "continuation_token", "conversation",
        "documents", "fallbacks", "function_call", "functions", "image", "input", "instructions", "mcp_servers", "messages", "model",
        "output_config", "output_format", "parallel_tool_calls", "previous_response_id", "prompt", "reasoning", "response_format", "suffix", "system",
        "system_instruction", "text", "thinking", "thread", "tool_choice", "tool_config", "tools", "truncation", "web_search_options",
    ]),
    (FieldClass::Billing, &[
        "audio", "background", "background_options", "best_of", "billing_policy", "fallback_credit_token", "generation_config", "inference_geo",
        "max_completion_tokens", "max_output_tokens", "max_tokens", "max_tool_calls", "modalities", "n", "prediction", "prompt_cache_options",
        "prompt_cache_retention", "reasoning_effort", "service_tier", "speed", "verbosity",
    ]),
    (FieldClass::Free, &[
        "access_programs", "betas", "diagnostics", "echo", "frequency_penalty", "include", "labels", "logit_bias", "logprobs", "metadata",
        "model_armor_config", "moderation", "presence_penalty", "prompt_cache_key", "safety_identifier", "safety_settings", "seed", "stop",
        "stop_sequences", "store", "stream", "stream_options", "temperature", "top_k", "top_logprobs", "top_p", "user", "user_profile_id",
        "workspace_id",
    ]),
];

#[rustfmt::skip]
const TEXT_TYPES: [&str; 41] = [
    "", "text", "input_text", "output_text", "reasoning_text", "summary_text", "refusal", "message", "reasoning", "thinking", "redacted_thinking",
    "function_call", "custom_tool_call", "computer_call", "apply_patch_call", "shell_call", "local_shell_call", "tool_search_call",
    "web_search_call", "file_search_call", "code_interpreter_call", "program", "mcp_call", "mcp_list_tools", "mcp_approval_request",
    "mcp_approval_response", "additional_tools", "configuration_update", "compaction", "compaction_trigger",
    "tool_use", "server_tool_use", "mcp_tool_use", "mcp_tool_listing", "tool_reference", "tool_addition", "tool_removal", "browser_state",
    "container_upload", "fallback", "encrypted_content",
];

/// The results of tools are inline, and their nested parts are classified separately.
#[rustfmt::skip]
const RESULT_TYPES: [&str; 38] = [
    "advisor_redacted_result", "advisor_result", "advisor_tool_result", "advisor_tool_result_error", "apply_patch_call_output",
    "bash_code_execution_output", "bash_code_execution_result", "bash_code_execution_tool_result", "bash_code_execution_tool_result_error",
    "code_execution_output", "code_execution_result", "code_execution_tool_result", "code_execution_tool_result_error",
    "computer_call_output", "custom_tool_call_output", "encrypted_code_execution_result", "function_call_output", "local_shell_call_output",
    "mcp_tool_result", "program_output", "search_result", "shell_call_output", "text_editor_code_execution_create_result",
    "text_editor_code_execution_str_replace_result", "text_editor_code_execution_tool_result",
    "text_editor_code_execution_tool_result_error", "text_editor_code_execution_view_result", "tool_result", "tool_search_output",
    "tool_search_tool_result", "tool_search_tool_result_error", "tool_search_tool_search_result", "web_fetch_result",
    "web_fetch_tool_result", "web_fetch_tool_result_error", "web_search_result", "web_search_tool_result", "web_search_tool_result_error",
];

/// The members of a Gemini part that contain only text or settings.
#[rustfmt::skip]
const GEMINI_TEXT_MEMBERS: [&str; 16] = [
    "text", "thought", "function_call", "executable_code", "code_execution_result", "tool_call", "tool_response", "media_resolution",
    "media_processing", "part_metadata", "video_metadata", "audio_metadata", "speech_metadata", "document_metadata", "spreadsheet_metadata",
    "audio_transcription",
];

/// The tools of each class, named by their `type` without the date suffix, or by their member name in Gemini's format.
#[rustfmt::skip]
const TOOLS: [(ToolClass, &[&str]); 8] = [
    (ToolClass::Client, &[
        "function", "custom", "namespace", "tool_search", "tool_search_tool_bm25", "tool_search_tool_regex", "tool_reference",
        "function_declarations",
    ]),
    (ToolClass::Predefined, &[
        "apply_patch", "bash", "browser_toolset", "computer", "computer_toolset", "computer_use", "computer_use_preview", "local_shell", "memory",
        "shell", "text_editor",
    ]),
    (ToolClass::WebSearch, &["web_search", "web_search_preview", "google_search", "google_search_retrieval"]),
    (ToolClass::FileSearch, &["file_search"]),
    (ToolClass::Fetch, &["web_fetch"]),
    (ToolClass::Advisor, &["advisor"]),
    (ToolClass::Image, &["image_generation"]),
    (ToolClass::Hosted, &[
        "code_execution", "code_interpreter", "enterprise_web_search", "exa_ai_search", "google_maps", "mcp", "mcp_servers", "mcp_toolset",
        "parallel_ai_search", "programmatic_tool_calling", "retrieval", "url_context",
    ]),
];

/// Classifies a top-level field of a chat request.
pub fn request_field(name: &str) -> Option<FieldClass> {
    find(&FIELDS, name)
}

/// Classifies a content part or input item by its `type`, which is empty if it has none.
pub fn content_type(kind: &str) -> Option<ContentClass> {
    match kind {
        "image_url" | "image" | "input_image" | "image_generation_call" | "computer_screenshot" => {
            Some(ContentClass::Image)
        }
        "input_audio" => Some(ContentClass::Audio),
        "document" | "file" | "input_file" => Some(ContentClass::File),
        "item_reference" => Some(ContentClass::Reference),
        _ if TEXT_TYPES.contains(&kind) || RESULT_TYPES.contains(&kind) => Some(ContentClass::Text),
        _ => None,
    }
}

/// Classifies a member of a Gemini part.
pub fn gemini_part(member: &str) -> Option<ContentClass> {
    let classes = [
        (ContentClass::Text, &GEMINI_TEXT_MEMBERS[..]),
        (ContentClass::Text, &["function_response", "thought_signature"]),
        (ContentClass::File, &["inline_data"]),
        (ContentClass::Reference, &["file_data"]),
    ];
    find(&classes, member)
}

/// Classifies a tool by its `type`, or a member of a Gemini tool by its name.
pub fn tool(kind: &str) -> Option<ToolClass> {
    // Anthropic's types end with a date, as in `web_search_20250305`.
    find(&TOOLS, kind.split_once("_20").map_or(kind, |(undated, _)| undated))
}

/// Returns the class that lists `name`. An exact match is tried first, and then the camel case spelling.
fn find<T: Copy>(table: &[(T, &[&str])], name: &str) -> Option<T> {
    let by = |is_match: &dyn Fn(&str) -> bool| {
        table.iter().find(|(_, names)| names.iter().any(|known| is_match(known)))
    };
    by(&|known| known == name).or_else(|| by(&|known| is_named(name, known))).map(|(class, _)| *class)
}

/// Whether `name` equals the argument `snake_case`, written in either snake case or camel case. Google accepts both.
pub(super) fn is_named(name: &str, snake_case: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|byte| *byte != b'_').map(|byte| byte.to_ascii_lowercase())
    }
    name.len() <= snake_case.len() && letters(name).eq(letters(snake_case))
}
