//! Compiles BackendSecurityPolicies into credentials, keyed by backend.
//!
//! A backend whose policy is invalid is disabled. It is never called without credentials.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use http::HeaderName;

use super::aws;
use super::azure;
use super::certificates::secret;
use super::google;
use super::index::{self, Index, pool_name};
use super::keys;
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{
    AI_GROUP, BackendSecurityPolicySpec, CredentialSource, DynamicMetadata, PolicyType, RequestHeaders,
    SecretKey,
};
use crate::snapshot::{Aws, AzureApp, Credential, CredentialKind, CredentialOverride, Google, ResourceName};

/// The default request header for a Google access token that overrides the configured credential.
const GOOGLE_HEADER: &str = "x-aigw-gcp-access-token";
/// The default request header for a Microsoft Entra access token.
const AZURE_HEADER: &str = "x-aigw-azure-access-token";

/// The default prefix of the request headers for AWS keys. It is followed by `access-key-id`, `secret-access-key` or
/// `session-token`.
const AWS_HEADERS: &str = "x-aigw-aws-";

/// A compiled BackendSecurityPolicy.
#[derive(Clone, Debug)]
pub(super) enum Proof {
    Usable {
        shown: Box<Shown>,
        own: Option<CredentialOverride>,
    },
    /// The policy is invalid, and its problems have been reported.
    Unusable,
}

/// The credential that authenticates the gateway to an upstream.
#[derive(Clone, Debug)]
pub(super) enum Shown {
    Key(Credential),
    Google(Google),
    Aws(Aws),
    Azure(AzureApp),
}

/// Compiles every policy and keys the result by target backend.
pub(super) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> BTreeMap<ResourceName, Proof> {
    let unusable = index.without_credential.iter().map(|name| (name.clone(), Proof::Unusable));
    let mut by_backend: BTreeMap<ResourceName, Proof> = unusable.collect();
    for policy in index.security_policies.iter() {
        let proof = proof(index, policy, problems);
        for (at, target) in policy.spec.target_refs.iter().enumerate() {
            let field = format!("spec.targetRefs[{at}]");
            let name = ResourceName::new(&*policy.loaded.name.namespace, &*target.name);
            let (is_there, backend) = if &*target.group == AI_GROUP {
                (index.service_backends.find(&name).is_some(), name.clone())
            } else {
                (index.pools.find(&name).is_some(), pool_name(&name))
            };
            let complaint = if !is_there {
                Some(index.missing(&target.kind, &name))
            } else if let Entry::Vacant(place) = by_backend.entry(backend) {
                place.insert(proof.clone());
                None
            } else {
                Some("a backend without another BackendSecurityPolicy (the first policy applies)".to_owned())
            };
            problems.extend(complaint.map(|what| policy.loaded.problem(&field, shown(&target.name), what)));
        }
    }
    by_backend
}

fn proof(
    index: &Index<'_>,
    policy: index::Entry<'_, BackendSecurityPolicySpec>,
    problems: &mut Vec<Problem>,
) -> Proof {
    let BackendSecurityPolicySpec {
        target_refs: _,
        policy_type,
        api_key,
        azure_api_key,
        anthropic_api_key,
        aws_credentials,
        gcp_credentials,
        azure_credentials,
        credential_override,
    } = policy.spec;
    let loaded = policy.loaded;
    let (kind, field, key, default_header) = match policy_type {
        PolicyType::ApiKey => (CredentialKind::ApiKey, "spec.apiKey", api_key, "x-aigw-api-key"),
        PolicyType::AzureApiKey => {
            (CredentialKind::AzureApiKey, "spec.azureAPIKey", azure_api_key, "x-aigw-azure-api-key")
        }
        PolicyType::AnthropicApiKey => (
            CredentialKind::AnthropicApiKey,
            "spec.anthropicAPIKey",
            anthropic_api_key,
            "x-aigw-anthropic-api-key",
        ),
        PolicyType::GcpCredentials => {
            let google = google::read(index, loaded, gcp_credentials.as_ref(), problems);
            let own = read_override(loaded, credential_override.as_ref(), GOOGLE_HEADER, problems);
            return Proof::of(google.map(Shown::Google), own);
        }
        PolicyType::AwsCredentials => {
            let aws = aws::read(index, loaded, aws_credentials.as_ref(), problems);
            let own = read_override(loaded, credential_override.as_ref(), AWS_HEADERS, problems);
            return Proof::of(aws.map(Shown::Aws), own);
        }
        PolicyType::AzureCredentials => {
            let app = azure::read(index, loaded, azure_credentials.as_ref(), problems);
            let own = read_override(loaded, credential_override.as_ref(), AZURE_HEADER, problems);
            return Proof::of(app.map(Shown::Azure), own);
        }
    };
    let credential = read_key(index, loaded, (field, key.as_ref(), kind), problems);
    let own = read_override(loaded, credential_override.as_ref(), default_header, problems);
    Proof::of(credential.map(Shown::Key), own)
}

impl Proof {
    fn of(shown: Option<Shown>, own: Result<Option<CredentialOverride>, ()>) -> Self {
        match (shown, own) {
            (Some(shown), Ok(own)) => Self::Usable { shown: Box::new(shown), own },
            (_, _) => Self::Unusable,
        }
    }
}

fn read_key(
    index: &Index<'_>,
    loaded: &Loaded,
    (field, key, kind): (&str, Option<&SecretKey>, CredentialKind),
    problems: &mut Vec<Problem>,
) -> Option<Credential> {
    let reference = &key?.secret_ref;
    let from = (AI_GROUP, "BackendSecurityPolicy", loaded.name.namespace.as_str());
    let read = secret(index, from, reference).and_then(|secret| keys::read(secret, problems));
    match read {
        Ok(keys) => Some(Credential { kind, keys }),
        Err(what) => {
            problems.push(loaded.problem(&format!("{field}.secretRef"), shown(&reference.name), what));
            None
        }
    }
}

/// Returns `Err` if the override is invalid and falling back to the configured credential would be wrong.
fn read_override(
    loaded: &Loaded,
    source: Option<&CredentialSource>,
    default_header: &str,
    problems: &mut Vec<Problem>,
) -> Result<Option<CredentialOverride>, ()> {
    let Some(CredentialSource { from_request_headers, from_dynamic_metadata }) = source else {
        return Ok(None);
    };
    if let Some(DynamicMetadata { namespace: _, key: _, fallback_to_configured }) = from_dynamic_metadata {
        let field = "spec.credentialOverride.fromDynamicMetadata";
        let what = "fromRequestHeaders instead (dynamic metadata is not supported)";
        if *fallback_to_configured {
            problems.push(loaded.not_honoured(field, what));
            return Ok(None);
        }
        problems.push(loaded.problem(field, "", what));
        return Err(());
    }
    let Some(RequestHeaders { header, fallback_to_configured }) = from_request_headers else {
        return Ok(None);
    };
    let name = header.as_ref().map_or(default_header, |header| header);
    let Ok(header) = HeaderName::from_bytes(name.as_bytes()) else {
        let field = "spec.credentialOverride.fromRequestHeaders.header";
        problems.push(loaded.problem(field, shown(name), "a valid header name"));
        return Err(());
    };
    Ok(Some(CredentialOverride { header, fall_back: *fallback_to_configured }))
}
