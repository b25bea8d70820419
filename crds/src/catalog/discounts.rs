//! The discounts that apply to a model whose price has no service tier for them.

use tollgate_api_types::endpoint::Schema;

/// Whether batches cost half. The batch guides of OpenAI, Azure, Anthropic and Google say so.
pub fn has_half_price_batches(schema: Schema, model: &str) -> bool {
    matches!(schema, Schema::GcpVertexAi | Schema::AzureOpenAi) || is_served_by_its_maker(model)
}

/// Whether OpenAI's discounted completion windows apply.
pub fn has_completion_windows(schema: Schema, model: &str) -> bool {
    schema == Schema::OpenAi && is_served_by_its_maker(model)
}

/// Other servers with OpenAI's or Anthropic's API may give no discount. They also serve the open-weight `gpt-oss`.
fn is_served_by_its_maker(model: &str) -> bool {
    let has_prefix = ["gpt-", "text-embedding-", "claude-"].iter().any(|prefix| model.starts_with(prefix));
    has_prefix && !model.starts_with("gpt-oss")
}
