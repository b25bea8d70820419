//! Builds the upstream request (`prepare`) and processes the upstream's response (`ResponseContext`).

mod adapt;
mod adapter;
mod additions;
mod billing_line;
mod body_buffer;
mod cache_markers;
pub mod carried_state;
mod client_stream;
mod counting;
mod dropped_hints;
mod encode;
mod estimate;
mod fit;
mod forced_call;
mod foreign;
mod hints;
mod image_history;
mod output_cap;
mod prepare;
mod refusal;
mod reply;
mod stop_sequences;
mod stream_writer;
mod subrequests;
mod translation;
mod turn_order;
mod unquote;
mod warmup;
mod wire_choice;

pub use crate::providers::Project;
pub use crate::stats::ResponseStats;
pub use adapter::{Adapter, ResponseAdapter};
pub use additions::Additions;
pub use client_stream::ClientStream;
pub use estimate::{cannot_count, estimate};
pub use forced_call::{forces_call, is_forcing_rejected};
pub use hints::hints_in;
pub use prepare::{
    ApiSupport, Target, UpstreamRequest, belongs_to, can_be_gathered, enforced_client_cap, prepare,
    without_betas,
};
pub use refusal::{effective_status, exceeds_context, is_cap_too_large};
pub use reply::{Mode, ResponseContext, ResponseProcessor, stored_response_stats, whole_response_stats};
pub use stream_writer::StreamWriter;
pub use subrequests::{join, subrequests};
pub use warmup::empty_response;
pub use wire_choice::needs_translation;

#[cfg(test)]
pub(crate) use encode::apply_rules;

#[cfg(test)]
mod bedrock_test;
#[cfg(test)]
mod bodies_test;
#[cfg(test)]
mod cache_markers_test;
#[cfg(test)]
mod carried_state_test;
#[cfg(test)]
mod cohere_test;
#[cfg(test)]
mod compaction_test;
#[cfg(test)]
mod counting_test;
#[cfg(test)]
mod embeddings_test;
#[cfg(test)]
mod envoy_fields_test;
#[cfg(test)]
mod fit_test;
#[cfg(test)]
mod forced_call_test;
#[cfg(test)]
mod gemini_test;
#[cfg(test)]
mod images_test;
#[cfg(test)]
mod model_rules_test;
#[cfg(test)]
mod native_answer_test;
#[cfg(test)]
mod own_test;
#[cfg(test)]
mod pairs_test;
#[cfg(test)]
mod prepare_test;
#[cfg(test)]
mod prompt_cache_test;
#[cfg(test)]
mod responses_test;
#[cfg(test)]
mod search_test;
#[cfg(test)]
mod streams_test;
#[cfg(test)]
mod subrequests_test;
#[cfg(test)]
mod tool_history_test;
#[cfg(test)]
mod translation_test;
#[cfg(test)]
mod whole_answers_test;
