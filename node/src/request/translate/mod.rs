//! Translate: builds the upstream request for one candidate: the body in its dialect, the path, the headers and its
//! credential. This runs for each attempt, because backends may use different dialects.

pub(super) mod hop;

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use tollgate_api::edit::Segments;
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::exchange::{self, Additions, Has, Project, Replies, Target};
use tollgate_crds::{AwsKeys, BetaFilter, Candidate, Rule};
use tollgate_upstream::credentials::{self, NoCredential};

use super::accept::{Accepted, MODEL_HEADER};
use super::refusal::Refusal;

/// The upstream request of one attempt.
pub(crate) struct Prepared {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Segments,
    pub(crate) replies: Replies,
    /// The client's own AWS keys, which sign the request instead of the backend's.
    pub(crate) own_keys: Option<AwsKeys>,
    /// Whether to retry with chat completions if the upstream does not have this path. See `ApiSupport`.
    pub(crate) may_lack: bool,
    /// Fields that the gateway added to the body. If the upstream rejects one, the request is retried without it.
    pub(crate) added: Additions,
}

/// The request for one endpoint of a backend.
pub(crate) struct Outgoing<'a> {
    pub(crate) path: &'a str,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Segments,
    pub(crate) own_keys: Option<&'a AwsKeys>,
}

impl Prepared {
    /// Returns the request for the next endpoint. It is cloned only if `remaining` endpoints may need it afterwards.
    pub(crate) fn outgoing(&mut self, left: usize) -> Outgoing<'_> {
        let (headers, body) = if left > 0 {
            (self.headers.clone(), self.body.clone())
        } else {
            (std::mem::take(&mut self.headers), std::mem::take(&mut self.body))
        };
        Outgoing { path: &self.path, headers, body, own_keys: self.own_keys.as_ref() }
    }
}

/// Headers that the gateway sets again for the upstream, or has already handled.
const NOT_FORWARDED: [HeaderName; 5] =
    [header::HOST, header::CONTENT_LENGTH, header::CONTENT_TYPE, header::EXPECT, header::ACCEPT_ENCODING];

/// Lists the Anthropic beta features that a client requests. Other cloud providers reject flags that they do not know.
const BETAS: &str = "anthropic-beta";

/// Options for one attempt, from its reservation and from what is known about the upstream.
#[derive(Clone, Copy, Default)]
pub(crate) struct Manner {
    /// The output tokens that the reservation covers.
    pub(crate) output_cap: Option<u64>,
    /// Whether to request a stream from the upstream even if the client did not.
    pub(crate) gathers: bool,
    pub(crate) has: Has,
    pub(crate) refuses: Additions,
}

/// Collects the properties of `candidate` that affect translation.
pub(crate) fn target<'a>(candidate: &'a Candidate, model: &'a str, manner: Manner) -> Target<'a> {
    let backend = &candidate.backend;
    let google = backend.google.as_ref();
    Target {
        schema: backend.schema,
        version: backend.version.as_deref(),
        prefix: backend.prefix.as_deref(),
        project: google.map(|google| Project { name: &google.project, region: &google.region }),
        model,
        edits: &candidate.body,
        output_cap: manner.output_cap,
        has: manner.has,
        refuses: manner.refuses,
        gathers: manner.gathers,
    }
}

/// The client's side of a translation.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) accepted: &'a Accepted,
    pub(crate) endpoint: Endpoint,
    /// The client's body, or one part of a batch that was split.
    pub(crate) body: &'a Bytes,
}

/// Builds the upstream request for `candidate`.
pub(crate) fn prepare(
    Source { accepted, endpoint, body }: Source<'_>,
    rule: &Rule,
    candidate: &Candidate,
    manner: Manner,
) -> Result<Prepared, Refusal> {
    let backend = &candidate.backend;
    let model = candidate.model(&accepted.peek.model);
    let target = target(candidate, &model, manner);
    let client = betas(&accepted.headers, &backend.betas);
    let kept_back =
        flags(&accepted.headers).filter(|flag| !backend.betas.iter().all(|filter| filter.passes(flag)));
    let body = if backend.betas.is_empty() { body.clone() } else { exchange::without_betas(body, kept_back) };
    let upstream = exchange::prepare(endpoint, &client, &body, &accepted.peek, &target)
        .map_err(Refusal::Untranslatable)?;

    let mut headers = forwarded(&client, rule, candidate, upstream.translated.then(|| endpoint.dialect()));
    // A compressed response would have to be decompressed for metering.
    headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    for (name, value) in &upstream.headers {
        headers.insert(name.clone(), value.clone());
    }
    if candidate.model_override.is_some()
        && let Ok(value) = HeaderValue::from_str(target.model)
    {
        headers.insert(MODEL_HEADER, value);
    }
    for name in &candidate.headers.remove {
        headers.remove(name);
    }
    for (name, value) in &candidate.headers.set {
        headers.insert(name.clone(), value.clone());
    }
    let refused = |reason| match reason {
        NoCredential::NotSent(header) => Refusal::MissingCredential { header },
        NoCredential::Unfit => Refusal::NoBackend { route: backend.name.to_string() },
    };
    credentials::inject(backend, &accepted.headers, &mut headers).map_err(refused)?;
    let own_keys = credentials::own_keys(backend, &accepted.headers).map_err(refused)?;
    let exchange::UpstreamRequest { path, body, replies, may_lack, added, .. } = upstream;
    Ok(Prepared { path, headers, body, replies, own_keys, may_lack, added })
}

/// Returns the client's headers without hop-by-hop headers, credentials, control headers, and headers of a dialect that
/// the upstream does not use.
fn forwarded(
    client: &HeaderMap,
    rule: &Rule,
    candidate: &Candidate,
    translated_from: Option<Dialect>,
) -> HeaderMap {
    let our_account = credentials::own_key(&candidate.backend, client).is_none();
    let mut headers = HeaderMap::with_capacity(client.len() + 4);
    for (name, value) in hop::end_to_end(client) {
        let ends_here = NOT_FORWARDED.contains(name)
            || credentials::is_credential(name)
            || rule.candidates.iter().any(|candidate| credentials::overrides(&candidate.backend, name))
            || (our_account && credentials::is_of_an_account(name))
            || translated_from.is_some_and(|dialect| exchange::belongs_to(dialect, name));
        if !ends_here {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Returns the client's headers with only the beta flags that the backend accepts.
fn betas<'a>(client: &'a HeaderMap, filters: &[BetaFilter]) -> Cow<'a, HeaderMap> {
    if filters.is_empty() || !client.contains_key(BETAS) {
        return Cow::Borrowed(client);
    }
    let passing: Vec<&str> =
        flags(client).filter(|flag| filters.iter().all(|filter| filter.passes(flag))).collect();
    let mut headers = client.clone();
    headers.remove(BETAS);
    if let (false, Ok(value)) = (passing.is_empty(), HeaderValue::from_str(&passing.join(","))) {
        headers.insert(BETAS, value);
    }
    Cow::Owned(headers)
}

fn flags(client: &HeaderMap) -> impl Iterator<Item = &str> {
    let given = client.get_all(BETAS).iter().filter_map(|value| value.to_str().ok());
    given.flat_map(|value| value.split(',')).map(str::trim).filter(|flag| !flag.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    type Flags = &'static [&'static str];

    #[test]
    fn a_backend_gets_the_betas_that_all_its_filters_allow() {
        let flags = |flags: &[&str]| flags.iter().map(|flag| (*flag).to_owned()).collect();
        let only = |names: &[&str]| BetaFilter::Only(flags(names));
        let without = |names: &[&str]| BetaFilter::Without(flags(names));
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
                client.append(BETAS, HeaderValue::from_static(value));
            }
            let got = betas(&client, filters);
            assert_eq!(got.get_all(BETAS).iter().collect::<Vec<_>>(), want, "{why}");
        }
    }
}
