//! Compiles `jwt` providers: issuers, key sets and token locations.

use std::sync::Arc;

use http::{HeaderName, header};
use serde_json::Value;

use super::api_keys::BEARER;
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{Expected, FieldError, Problem, ProblemKind, excerpt};
use crate::resources::{
    ClaimToHeader, Jwt, JwtExtractor, JwtHeader, JwtProvider, LocalJwks, RemoteJwks, Untyped, ValueReference,
};
use crate::snapshot::{ClaimHeader, Issuer, Jwks, JwtAccess, KeySource, MODEL_HEADER, ResourceName};

/// The default query parameter for a token (RFC 6750, section 2.3).
const TOKEN_PARAMETER: &str = "access_token";
/// The ConfigMap key that holds a JWKS.
const JWKS_KEY: &str = "jwks";

/// Compiles the issuers of a policy. An invalid issuer is skipped, which is safe because its tokens are then refused.
/// Returns `None` if no issuer is valid.
pub(super) fn compile(
    index: &Index<'_>,
    loaded: &Loaded,
    Jwt { optional, providers }: &Jwt,
    problems: &mut Vec<Problem>,
) -> Option<JwtAccess> {
    let mut issuers = Vec::new();
    for (i, provider) in providers.iter().enumerate() {
        let path = format!("spec.jwt.providers[{i}]");
        match issuer(index, loaded, &path, provider, problems) {
            Ok(issuer) => issuers.push(Arc::new(issuer)),
            Err(FieldError { field, value, expected }) => {
                problems.push(loaded.problem(&format!("{path}.{field}"), value, expected));
            }
        }
    }
    (!issuers.is_empty()).then_some(JwtAccess { issuers, optional: *optional })
}

/// Compiles the provider at `path`. An error's field is relative to that path.
fn issuer(
    index: &Index<'_>,
    loaded: &Loaded,
    path: &str,
    provider: &JwtProvider,
    problems: &mut Vec<Problem>,
) -> Result<Issuer, FieldError> {
    let JwtProvider {
        name,
        issuer,
        audiences,
        remote_jwks,
        local_jwks,
        claim_to_headers,
        recompute_route: _,
        extract_from,
    } = provider;
    let jwks = match (remote_jwks, local_jwks) {
        (Some(remote), _) => read_remote_jwks(loaded, path, remote, problems),
        (None, Some(spec)) => read_local_jwks(index, loaded, spec)?,
        (None, None) => return Err(no_key_set()),
    };
    Ok(Issuer {
        name: format!("{}/{name}", loaded.name),
        issuer: issuer.clone().filter(|issuer| !issuer.is_empty()),
        audiences: audiences.clone(),
        jwks,
        claims: claims(claim_to_headers)?,
        sources: extract_from.as_ref().map_or_else(default_sources, sources),
    })
}

/// Reads a JWKS that is inline or in a ConfigMap.
pub(super) fn read_local_jwks(
    index: &Index<'_>,
    loaded: &Loaded,
    local: &LocalJwks,
) -> Result<Jwks, FieldError> {
    let text = local_jwks_text(index, loaded, local);
    let text = text.map_err(|expected| FieldError::new("localJWKS.valueRef", "", expected))?;
    let keys: Option<Value> = serde_json::from_str(&text).ok();
    let has_keys = keys.is_some_and(|set| set["keys"].as_array().is_some_and(|keys| !keys.is_empty()));
    if has_keys { Ok(Jwks::Local(text)) } else { Err(no_key_set()) }
}

fn no_key_set() -> FieldError {
    let expected = "a JWKS: JSON with a non-empty list of keys (RFC 7517)".to_owned();
    FieldError::new("localJWKS", "", expected)
}

/// Compiles `claimToHeaders`.
pub(super) fn claims(specs: &[ClaimToHeader]) -> Result<Vec<ClaimHeader>, FieldError> {
    let read = specs.iter().enumerate().map(|(i, claim)| {
        if claim.claim.is_some() == claim.claim_path.is_some() {
            return Err(FieldError::new(format!("claimToHeaders[{i}]"), "", "either claim or claimPath"));
        }
        read_claim(claim).ok_or_else(|| {
            let expected = format!("a valid header name other than {MODEL_HEADER}, which the gateway sets");
            FieldError::new(format!("claimToHeaders[{i}].header"), excerpt(&claim.header), expected)
        })
    });
    read.collect()
}

/// Compiles a key set that is fetched from a URL, and warns about the settings that have no effect.
pub(super) fn read_remote_jwks(
    loaded: &Loaded,
    path: &str,
    remote: &RemoteJwks,
    problems: &mut Vec<Problem>,
) -> Jwks {
    let RemoteJwks {
        uri,
        backend_ref,
        backend_refs,
        backend_settings,
        cache_duration,
        failed_refetch_duration,
    } = remote;
    // The CRDs fill in `300s` by default, so that value does not count as set and gets no warning.
    let cache_duration = &cache_duration.clone().filter(|Untyped(duration)| duration != "300s");
    let unsupported = [
        ("backendRef", backend_ref),
        ("backendRefs", backend_refs),
        ("backendSettings", backend_settings),
        ("cacheDuration", cache_duration),
        ("failedRefetchDuration", failed_refetch_duration),
    ];
    for (field, _) in unsupported.iter().filter(|(_, value)| value.is_some()) {
        let expected = "only uri (the key set is fetched directly from it)";
        problems.push(loaded.ignored(&format!("{path}.remoteJWKS.{field}"), expected));
    }
    Jwks::Remote { uri: uri.clone() }
}

/// Returns the text of a local key set, which is empty if none is given. An error describes what was expected.
fn local_jwks_text(index: &Index<'_>, loaded: &Loaded, local: &LocalJwks) -> Result<String, Expected> {
    let LocalJwks { jwks_type: _, inline, value_ref } = local;
    if let Some(inline) = inline {
        return Ok(inline.clone());
    }
    let Some(ValueReference { group, kind, name }) = value_ref else { return Ok(String::new()) };
    let is_config_map = group.as_deref().unwrap_or_default().is_empty()
        && kind.as_deref().is_none_or(|kind| kind == "ConfigMap");
    if !is_config_map {
        return Err(ProblemKind::WrongKind.expecting("a ConfigMap of the core group"));
    }
    let target = ResourceName::new(&*loaded.name.namespace, &**name);
    let found = index.config_map(&target)?;
    let data = &found.spec.data;
    // If the ConfigMap lacks that key, its first value is used.
    let text = data.get(JWKS_KEY).or_else(|| data.values().next());
    text.cloned().ok_or_else(|| format!("a ConfigMap with the key {JWKS_KEY}").into())
}

/// Compiles a claim that is copied into a header. A nested claim is a dotted `claim` or a list in `claimPath`. Returns
/// `None` if the header name is invalid or is the model header.
fn read_claim(ClaimToHeader { header, claim, claim_path }: &ClaimToHeader) -> Option<ClaimHeader> {
    let header = HeaderName::from_bytes(header.as_bytes()).ok().filter(|name| *name != MODEL_HEADER)?;
    let dotted = claim.as_ref().map(|claim| claim.split('.').map(str::to_owned).collect());
    Some(ClaimHeader { header, claim: dotted.or_else(|| claim_path.clone())? })
}

/// Where a token is looked for by default: first the `Authorization` header, then the query.
pub(super) fn default_sources() -> Vec<KeySource> {
    let bearer = KeySource::Header { name: header::AUTHORIZATION, prefix: BEARER.into() };
    vec![bearer, KeySource::Query(TOKEN_PARAMETER.to_owned())]
}

fn sources(JwtExtractor { headers, cookies, params }: &JwtExtractor) -> Vec<KeySource> {
    let header = |JwtHeader { name, value_prefix }: &JwtHeader| {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        Some(KeySource::Header { name, prefix: value_prefix.clone().unwrap_or_default().into() })
    };
    let headers = headers.iter().filter_map(header);
    let params = params.iter().cloned().map(KeySource::Query);
    headers.chain(params).chain(cookies.iter().cloned().map(KeySource::Cookie)).collect()
}
