//! Translate: builds the upstream request for one candidate backend: the body in the backend's dialect, the path, the
//! headers and the credential. This runs for each attempt, because backends may use different dialects.

pub(super) mod hop;

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use tollgate_api::edit::Segments;
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::exchange::{self, Additions, ApiSupport, Project, ResponseContext, Target};
use tollgate_crds::{AwsKeys, Backend, BetaFilter, Candidate, Rule};
use tollgate_upstream::credentials::{self, NoCredential};

use super::accept::{Accepted, MODEL_HEADER};
use super::refusal::Refusal;

/// The upstream request of one attempt.
pub(crate) struct PreparedRequest {
    pub path: String,
    pub headers: HeaderMap,
    pub body: Segments,
    pub(crate) response_context: ResponseContext,
    /// The client's own AWS keys, which sign the request instead of the backend's.
    pub(crate) client_aws_keys: Option<AwsKeys>,
    /// Whether to retry with chat completions if the upstream does not have this path. See `ApiSupport`.
    pub(crate) may_fall_back_to_chat: bool,
    /// Fields that the gateway added to the body. If the upstream rejects one, the request is retried without it.
    pub(crate) added_fields: Additions,
    /// The output cap that the gateway chose. If the upstream rejects it as too high, the request is retried with half.
    pub(crate) output_cap: Option<u64>,
    pub(crate) is_translated: bool,
}

/// The request for one endpoint of a backend.
pub(crate) struct OutgoingRequest<'a> {
    pub path: &'a str,
    pub headers: HeaderMap,
    pub body: Segments,
    pub(crate) client_aws_keys: Option<&'a AwsKeys>,
}

impl PreparedRequest {
    /// Returns the request for the next endpoint. It is cloned only if `remaining` endpoints may need it afterwards.
    pub(crate) fn outgoing(&mut self, remaining: usize) -> OutgoingRequest<'_> {
        let (headers, body) = if remaining > 0 {
            (self.headers.clone(), self.body.clone())
        } else {
            (std::mem::take(&mut self.headers), std::mem::take(&mut self.body))
        };
        OutgoingRequest { path: &self.path, headers, body, client_aws_keys: self.client_aws_keys.as_ref() }
    }
}

/// Headers that the gateway sets again for the upstream, or has already handled.
static NOT_FORWARDED: [HeaderName; 5] =
    [header::HOST, header::CONTENT_LENGTH, header::CONTENT_TYPE, header::EXPECT, header::ACCEPT_ENCODING];

/// Lists the Anthropic beta features that a client requests. Other cloud providers reject flags that they do not know.
const BETA_HEADER: &str = "anthropic-beta";

/// Options for one attempt, from its reservation and from what is known about the upstream.
#[derive(Clone, Copy, Default)]
pub(crate) struct RequestOptions {
    /// The output tokens that the reservation covers.
    pub(crate) output_cap: Option<u64>,
    /// The model's max output tokens, if they are known.
    pub(crate) model_max_output: Option<u64>,
    /// Whether to request a stream from the upstream even if the client did not.
    pub(crate) force_stream: bool,
    pub(crate) api_support: ApiSupport,
    /// The gateway-added fields that this upstream has rejected before. They are omitted.
    pub(crate) rejected_fields: Additions,
}

/// Collects the properties of `candidate` that affect translation.
pub(crate) fn target<'a>(candidate: &'a Candidate, model: &'a str, options: RequestOptions) -> Target<'a> {
    let backend = &candidate.backend;
    let google = backend.google.as_ref();
    Target {
        schema: backend.schema,
        version: backend.version.as_deref(),
        prefix: backend.prefix.as_deref(),
        project: google.map(|google| Project { name: &google.project, region: &google.region }),
        model,
        edits: &candidate.body,
        output_cap: options.output_cap,
        model_max_output: options.model_max_output,
        api_support: if backend.is_chat_only { ApiSupport::ChatOnly } else { options.api_support },
        rejected_fields: options.rejected_fields,
        gathers: options.force_stream,
    }
}

/// The client's side of a translation.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub accepted: &'a Accepted,
    pub endpoint: Endpoint,
    /// The client's body, or one part of a batch that was split.
    pub body: &'a Bytes,
}

/// Builds the upstream request for `candidate`.
pub(crate) fn prepare(
    Source { accepted, endpoint, body }: Source<'_>,
    rule: &Rule,
    candidate: &Candidate,
    options: RequestOptions,
) -> Result<PreparedRequest, Refusal> {
    let backend = &candidate.backend;
    let model = candidate.model(&accepted.peek.model);
    let target = target(candidate, &model, options);
    let client = filter_betas(&accepted.headers, &backend.beta_filters);
    let is_removed = |flag: &&str| !backend.beta_filters.iter().all(|filter| filter.allows(flag));
    let body = if backend.beta_filters.is_empty() {
        body.clone()
    } else {
        exchange::without_betas(body, beta_flags(&accepted.headers).filter(is_removed))
    };
    let upstream = exchange::prepare(endpoint, &client, &body, &accepted.peek, &target)
        .map_err(Refusal::Untranslatable)?;
    if rule.refuses_unknown_fields {
        upstream.response_context.dropped().refuse_unknown().map_err(Refusal::Untranslatable)?;
    }

    let mut headers =
        forwarded_headers(&client, rule, candidate, upstream.translated.then(|| endpoint.dialect()));
    if candidate.model_override.is_some()
        && let Ok(value) = HeaderValue::from_str(target.model)
    {
        headers.insert(MODEL_HEADER, value);
    }
    complete_headers(&mut headers, upstream.headers, (candidate, &accepted.headers))?;
    let client_aws_keys = credentials::client_aws_keys(backend, &accepted.headers)
        .map_err(|reason| no_credential(backend, reason))?;
    Ok(PreparedRequest {
        path: upstream.path,
        headers,
        body: upstream.body,
        response_context: upstream.response_context,
        client_aws_keys,
        may_fall_back_to_chat: upstream.may_fall_back_to_chat,
        added_fields: upstream.added,
        output_cap: upstream.output_cap,
        is_translated: upstream.translated,
    })
}

/// The headers of a request that is not a model call. `required` are those of the backend's API.
pub(crate) fn untranslated_headers(
    client: &HeaderMap,
    (rule, candidate): (&Rule, &Candidate),
    required: Vec<(HeaderName, HeaderValue)>,
) -> Result<HeaderMap, Refusal> {
    let filtered = filter_betas(client, &candidate.backend.beta_filters);
    let mut headers = forwarded_headers(&filtered, rule, candidate, None);
    complete_headers(&mut headers, required, (candidate, client))?;
    Ok(headers)
}

/// Adds the headers that the backend requires, the operator's changes and the client's own credential.
fn complete_headers(
    headers: &mut HeaderMap,
    required: Vec<(HeaderName, HeaderValue)>,
    (candidate, client): (&Candidate, &HeaderMap),
) -> Result<(), Refusal> {
    // A compressed response would have to be decompressed for metering.
    headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    for (name, value) in required {
        headers.insert(name, value);
    }
    for name in &candidate.headers.remove {
        headers.remove(name);
    }
    for (name, value) in &candidate.headers.set {
        headers.insert(name.clone(), value.clone());
    }
    credentials::inject(&candidate.backend, client, headers)
        .map_err(|reason| no_credential(&candidate.backend, reason))
}

/// Fails if the backend forwards a credential of the client's, and `client` lacks it.
pub(crate) fn check_credential(backend: &Backend, client: &HeaderMap) -> Result<(), Refusal> {
    let injected = credentials::inject(backend, client, &mut HeaderMap::new());
    injected.map(drop).map_err(|reason| no_credential(backend, reason))
}

pub(crate) fn no_credential(backend: &Backend, reason: NoCredential) -> Refusal {
    match reason {
        NoCredential::NotSent(header) => Refusal::MissingCredential { header },
        NoCredential::InvalidKey => Refusal::Unreachable {
            backend: backend.name.to_string(),
            reason: "its API key is not a valid header value",
        },
    }
}

/// Returns the client's headers without hop-by-hop headers, credentials, control headers, and headers of a dialect that
/// the upstream does not use.
fn forwarded_headers(
    client: &HeaderMap,
    rule: &Rule,
    candidate: &Candidate,
    translated_from: Option<Dialect>,
) -> HeaderMap {
    let uses_gateway_account = credentials::client_key(&candidate.backend, client).is_none();
    let mut headers = HeaderMap::with_capacity(client.len() + 4);
    for (name, value) in hop::end_to_end(client) {
        let is_dropped = NOT_FORWARDED.contains(name)
            || credentials::is_credential(name)
            || rule
                .candidates
                .iter()
                .any(|candidate| credentials::is_override_header(&candidate.backend, name))
            || (uses_gateway_account && credentials::is_account_header(name))
            || translated_from.is_some_and(|dialect| exchange::belongs_to(dialect, name));
        if !is_dropped {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Returns the client's headers with only the beta flags that the backend accepts.
fn filter_betas<'a>(client: &'a HeaderMap, filters: &[BetaFilter]) -> Cow<'a, HeaderMap> {
    if filters.is_empty() || !client.contains_key(BETA_HEADER) {
        return Cow::Borrowed(client);
    }
    let allowed: Vec<&str> =
        beta_flags(client).filter(|flag| filters.iter().all(|filter| filter.allows(flag))).collect();
    let mut headers = client.clone();
    headers.remove(BETA_HEADER);
    if let (false, Ok(value)) = (allowed.is_empty(), HeaderValue::from_str(&allowed.join(","))) {
        headers.insert(BETA_HEADER, value);
    }
    Cow::Owned(headers)
}

fn beta_flags(client: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = client.get_all(BETA_HEADER).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim).filter(|flag| !flag.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    type Flags = &'static [&'static str];

    #[test]
    fn a_backend_gets_the_betas_that_all_its_filters_allow() {
        let flags = |flags: &[&str]| flags.iter().map(|flag| (*flag).to_owned()).collect();
        let only = |names: &[&str]| BetaFilter::Allow(flags(names));
        let without = |names: &[&str]| BetaFilter::Deny(flags(names));
        #[rustfmt::skip]
        let rows: [(Flags, &[BetaFilter], Flags, &str); 6] = [
            (&["a, b", "c"], &[],                                 &["a, b", "c"], "unchanged without filters"),
            (&["a, b", "c"], &[without(&["b"])],                  &["a,c"],       "a denylist"),
            (&["a, b", "c"], &[only(&["b", "d"])],                &["b"],         "an allowlist"),
            (&["a, b", "c"], &[only(&["b", "c"]), without(&["c"])], &["b"],       "both filters apply"),
            (&["a"],         &[without(&["a"])],                  &[],            "no empty header"),
            (&[],            &[without(&["a"])],                  &[],            "none was sent"),
        ];
        for (sent, filters, want, why) in rows {
            let mut client = HeaderMap::new();
            for value in sent {
                client.append(BETA_HEADER, HeaderValue::from_static(value));
            }
            let got = filter_betas(&client, filters);
            assert_eq!(got.get_all(BETA_HEADER).iter().collect::<Vec<_>>(), want, "{why}");
        }
    }
}
