//! The headers that a backend receives from a client, and that a client receives from a backend.

pub mod hop;

use std::borrow::Cow;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use tollgate_api::endpoint::Dialect;
use tollgate_api::exchange::{self, Mode};
use tollgate_crds::{Backend, BetaFilter, Candidate, Rule};
use tollgate_upstream::credentials::{self, NoCredential};

use crate::call::client::FORWARDED_FOR;
use crate::refusal::Refusal;

/// Headers that the gateway sets again for the upstream or has already handled, and a client's claims about its
/// address.
static NOT_FORWARDED: [HeaderName; 8] = [
    header::HOST,
    header::CONTENT_LENGTH,
    header::CONTENT_TYPE,
    header::EXPECT,
    header::ACCEPT_ENCODING,
    FORWARDED_FOR,
    header::FORWARDED,
    HeaderName::from_static("x-real-ip"),
];

/// Lists the Anthropic beta features that a client requests. Other cloud providers reject flags that they do not know.
const BETA_HEADER: &str = "anthropic-beta";

/// The headers of a request that is not a model call. `required` are those of the backend's API.
pub(crate) fn untranslated_headers(
    client: &HeaderMap,
    rule: &Rule,
    candidate: &Candidate,
    required: Vec<(HeaderName, HeaderValue)>,
) -> Result<HeaderMap, Refusal> {
    let filtered = filter_betas(client, &candidate.backend.beta_filters);
    let mut headers = forwarded_headers(&filtered, rule, candidate, None);
    complete_headers(&mut headers, required, candidate, client)?;
    Ok(headers)
}

/// Adds the headers that the backend requires, the operator's changes and the client's own credential.
pub(crate) fn complete_headers(
    headers: &mut HeaderMap,
    required: Vec<(HeaderName, HeaderValue)>,
    candidate: &Candidate,
    client: &HeaderMap,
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
    // The credential is injected into a throwaway map, only to learn whether that fails.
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
/// `translated_from` is the client's dialect if the request is translated.
pub(crate) fn forwarded_headers(
    client: &HeaderMap,
    rule: &Rule,
    candidate: &Candidate,
    translated_from: Option<Dialect>,
) -> HeaderMap {
    // A client can bring its own provider key in two ways: in the usual header, if the backend has no credential
    // (`has_own_key`), or in an override header that the backend names (`client_key`). With neither, the gateway's
    // account pays, and the client may not send the headers that select an account.
    let has_own_key = forwards_key(rule, &candidate.backend, client);
    let uses_gateway_account = !has_own_key && credentials::client_key(&candidate.backend, client).is_none();
    let mut headers = HeaderMap::with_capacity(client.len() + 4);
    for (name, value) in hop::end_to_end(client) {
        let is_own_key = has_own_key && credentials::is_api_key(name, value);
        // An override header carries a client's credential for one backend, so no backend gets it as it is.
        let is_override =
            || rule.candidates.iter().any(|other| credentials::is_override_header(&other.backend, name));
        let is_dropped = NOT_FORWARDED.contains(name)
            || (credentials::is_credential(name) && !is_own_key)
            || is_override()
            || (uses_gateway_account && credentials::is_account_header(&candidate.backend, name))
            || translated_from.is_some_and(|dialect| !is_own_key && exchange::belongs_to(dialect, name));
        if !is_dropped {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Whether the client's API key is forwarded, which requires a backend without a credential of its own.
///
/// Authentication removes the keys that it uses, so a remaining key is meant for the provider. With an external
/// authorization service, the gateway cannot tell which key was used, so it forwards none.
pub(crate) fn forwards_key(rule: &Rule, backend: &Backend, client: &HeaderMap) -> bool {
    credentials::takes_any_key(backend)
        && rule.access.as_ref().is_none_or(|access| access.external.is_none())
        && client.iter().any(|(name, value)| credentials::is_api_key(name, value))
}

/// Returns the client's headers with only the beta flags that the backend accepts.
pub(crate) fn filter_betas<'a>(client: &'a HeaderMap, filters: &[BetaFilter]) -> Cow<'a, HeaderMap> {
    if filters.is_empty() || !client.contains_key(BETA_HEADER) {
        return Cow::Borrowed(client);
    }
    let allowed: Vec<&str> =
        beta_flags(client).filter(|flag| filters.iter().all(|filter| filter.allows(flag))).collect();
    let mut headers = client.clone();
    headers.remove(BETA_HEADER);
    if !allowed.is_empty()
        && let Ok(value) = HeaderValue::from_bytes(allowed.join(",").as_bytes())
    {
        headers.insert(BETA_HEADER, value);
    }
    Cow::Owned(headers)
}

pub(crate) fn beta_flags(client: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = client.get_all(BETA_HEADER).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim).filter(|flag| !flag.is_empty())
}

/// Capacity for the headers that are added to the upstream's: those of one or two budgets, and of the connection.
const EXTRA_HEADERS: usize = 13;

/// The upstream's response headers that the client receives.
pub(crate) fn response_headers(upstream: &HeaderMap, mode: Mode) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(upstream.len() + EXTRA_HEADERS);
    for (name, value) in hop::client_visible(upstream) {
        // Only a body that passes unchanged keeps its length.
        if mode == Mode::Pass || *name != header::CONTENT_LENGTH {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Whether the client has sent a credential that the backend takes instead of its own.
pub(crate) fn has_client_credentials(backend: &Backend, client: &HeaderMap) -> bool {
    credentials::client_key(backend, client).is_some()
        || matches!(credentials::client_aws_keys(backend, client), Ok(Some(_)))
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
