//! Translate: builds the upstream request for one candidate backend: the body in the backend's dialect, the path, the
//! headers and the credential. This runs for each attempt, because backends may use different dialects.

use bytes::Bytes;
use http::HeaderValue;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::carried_state::{self, Carried, Unusable};
use tollgate_api::exchange::{self, Target};
use tollgate_api::model_rules::ModelRules;
use tollgate_crds::{Candidate, Rule};
use tollgate_runtime::compute::Effort;
use tollgate_upstream::credentials;

use crate::call::client::FORWARDED_FOR;
use crate::call::headers::{beta_flags, complete_headers, filter_betas, forwarded_headers, no_credential};
use crate::call::upstream_request::{PreparedRequest, RequestOptions, target};
use crate::call::{Call, MODEL_HEADER};
use crate::refusal::Refusal;

/// The client's side of a translation.
#[derive(Clone, Copy)]
pub(crate) struct ClientRequest<'a> {
    pub(crate) call: &'a Call,
    pub(crate) endpoint: Endpoint,
    /// The client's body, or one part of a batch that was split.
    pub(crate) body: &'a Bytes,
    /// The carried state that the backend is known not to accept.
    pub(crate) unusable: &'a Unusable,
}

/// Builds the upstream request for `candidate`.
pub(crate) async fn prepare(
    request @ ClientRequest { call, endpoint, body, unusable }: ClientRequest<'_>,
    rule: &Rule,
    candidate: &Candidate,
    model_rules: &ModelRules,
    options: RequestOptions,
) -> Result<PreparedRequest, Refusal> {
    let model = candidate.model(call.model.name());
    let target = target(candidate, &model, model_rules, options);
    let is_decoded = exchange::needs_translation(endpoint, &call.peek, &target);
    let unusable = &Unusable { lacks_compaction: is_decoded, ..unusable.clone() };
    let build = || build(ClientRequest { unusable, ..request }, rule, candidate, &target);
    if !is_decoded {
        return call.memory.owner().run_sized(Effort::Skim, body.len(), build).await;
    }

    let (prepared, mut memory) = call.memory.parse(body, build).await?;
    let prepared = prepared?;
    // The parsed request is gone by now, and only the translated body remains.
    memory.shrink_to(prepared.body.len());
    Ok(PreparedRequest { memory: Some(memory), ..prepared })
}

fn build(
    ClientRequest { call, endpoint, body, unusable }: ClientRequest<'_>,
    rule: &Rule,
    candidate: &Candidate,
    target: &Target<'_>,
) -> Result<PreparedRequest, Refusal> {
    let backend = &candidate.backend;
    // Anthropic's beta flags that the backend does not accept are removed from the headers, and the fields that depend
    // on them from the body.
    let client = filter_betas(&call.headers, &backend.beta_filters);
    let is_removed = |flag: &&str| !backend.beta_filters.iter().all(|filter| filter.allows(flag));
    let body = if backend.beta_filters.is_empty() {
        body.clone()
    } else {
        exchange::without_betas(body, beta_flags(&call.headers).filter(is_removed))
    };

    let Carried { body, removed } = carried_state::remove_unusable(endpoint, &body, unusable)
        .unwrap_or(Carried { body, removed: Vec::new() });
    let mut upstream =
        exchange::prepare(endpoint, &client, &body, &call.peek, target).map_err(Refusal::Untranslatable)?;
    for kind in removed {
        upstream.response_context.record_removed(kind);
    }
    if rule.refuses_unknown_fields {
        // `dropped` lists the fields that the translation has left out.
        upstream.response_context.dropped().refuse_unknown().map_err(Refusal::Untranslatable)?;
    }

    let mut headers =
        forwarded_headers(&client, rule, candidate, upstream.translated.then(|| endpoint.dialect()));
    // The header that names the model must agree with the renamed model in the body.
    if candidate.model_override.is_some()
        && let Ok(value) = HeaderValue::from_bytes(target.model.as_bytes())
    {
        headers.insert(MODEL_HEADER, value);
    }
    if call.headers.contains_key(FORWARDED_FOR)
        && let Some(chain) = call.remote.forwarded_for(&call.headers)
    {
        headers.append(FORWARDED_FOR, chain);
    }
    complete_headers(&mut headers, upstream.headers, candidate, &call.headers)?;
    // This only refuses an incomplete pair of the client's AWS keys. The keys are read again when the request is
    // signed.
    credentials::client_aws_keys(backend, &call.headers).map_err(|reason| no_credential(backend, reason))?;
    Ok(PreparedRequest {
        path: backend.operation_path(upstream.path),
        headers,
        body: upstream.body,
        response_context: upstream.response_context,
        may_fall_back_to_chat: upstream.may_fall_back_to_chat,
        added_fields: upstream.added,
        output_cap: upstream.output_cap,
        is_translated: upstream.translated,
        source: body,
        memory: None,
    })
}
