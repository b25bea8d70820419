//! A model call in the form that one backend receives. The translate step builds a [`PreparedRequest`] from the call
//! and its [`RequestOptions`], and the send step sends it to one of the backend's endpoints after another.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use tollgate_api::edit::Segments;
use tollgate_api::exchange::{Additions, ApiSupport, Project, ResponseContext, Target};
use tollgate_api::model_rules::ModelRules;
use tollgate_crds::{CacheMarkers, Candidate};

use super::plan::Routed;
use crate::pools::Permit;

/// The upstream request of one attempt.
pub(crate) struct PreparedRequest {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Segments,
    /// What is needed to read and translate the response to this request.
    pub(crate) response_context: ResponseContext,

    /// Whether to retry with chat completions if the upstream does not have this path. See `ApiSupport`.
    pub(crate) may_fall_back_to_chat: bool,
    /// Fields that the gateway added to the body. If the upstream rejects one, the request is retried without it.
    pub(crate) added_fields: Additions,
    /// The output cap that the gateway chose. If the upstream rejects it as too high, the request is retried with half.
    pub(crate) output_cap: Option<u64>,
    pub(crate) is_translated: bool,
    /// The client's body with the carried state that this request has.
    pub(crate) source: Bytes,
    /// Counts a translated `body` toward the node's memory limit until it is dropped.
    pub(crate) memory: Option<Permit>,
}

/// The request for one endpoint of a backend.
pub(crate) struct OutgoingRequest<'a> {
    pub(crate) path: &'a str,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Segments,
}

impl PreparedRequest {
    /// Returns the request for the next endpoint. It is cloned only if `remaining` endpoints may need it afterwards.
    pub(crate) fn outgoing(&mut self, remaining: usize) -> OutgoingRequest<'_> {
        let (headers, body) = if remaining > 0 {
            (self.headers.clone(), self.body.clone())
        } else {
            (std::mem::take(&mut self.headers), std::mem::take(&mut self.body))
        };
        OutgoingRequest { path: &self.path, headers, body }
    }

    /// Frees the body, once an endpoint has answered and so no other will get it.
    pub(crate) fn release_body(&mut self) {
        self.body = Segments::default();
        self.memory = None;
    }
}

/// Options for one attempt, from its reservation and from what is known about the upstream.
#[derive(Clone, Copy, Default)]
pub(crate) struct RequestOptions {
    /// The output tokens that the reservation covers.
    pub(crate) output_cap: Option<u64>,
    /// The model's max output tokens, if they are known.
    pub(crate) model_max_output: Option<u64>,
    /// Whether to request a stream from the upstream even if the client did not.
    pub(crate) force_stream: bool,
    /// Whether the upstream is known to serve only Chat Completions.
    pub(crate) api_support: ApiSupport,
    /// The gateway-added fields that this upstream has rejected before. They are omitted.
    pub(crate) rejected_fields: Additions,
}

/// Collects the properties of `candidate` that affect translation.
pub(crate) fn target<'a>(
    candidate: &'a Candidate,
    model: &'a str,
    rules: &'a ModelRules,
    options: RequestOptions,
) -> Target<'a> {
    let backend = &candidate.backend;
    let google = backend.google.as_ref();
    let switched_off =
        Additions { cache_markers: backend.cache_markers == CacheMarkers::Never, ..Additions::NONE };
    Target {
        schema: backend.schema,
        version: backend.version.as_deref(),
        prefix: backend.prefix.as_deref(),
        project: google.map(|google| Project { name: &google.project, region: &google.region }),
        model,
        rules: Some(rules),
        edits: &candidate.body,
        output_cap: options.output_cap,
        model_max_output: options.model_max_output,
        api_support: if backend.is_chat_only { ApiSupport::ChatOnly } else { options.api_support },
        rejected_fields: options.rejected_fields.union(switched_off),
        // To *gather* is to assemble the upstream's stream into one response for the client.
        gathers: options.force_stream,
    }
}

/// Asks a candidate for the input tokens of a call. The `usize` is the candidate's index.
/// The driver passes this function to the admit step, because only the driver may send requests.
pub(crate) type InputCounter = for<'a> fn(Routed<'a>, usize) -> BoxFuture<'a, Option<u64>>;
