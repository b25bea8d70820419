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
use crate::problem::{Problem, excerpt};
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
const AWS_HEADER_PREFIX: &str = "x-aigw-aws-";

/// A compiled BackendSecurityPolicy.
#[derive(Clone, Debug)]
pub(super) enum BackendAuth {
    Usable {
        configured: Box<ConfiguredCredential>,
        credential_override: Option<CredentialOverride>,
    },
    /// The policy is invalid, and its problems have been reported.
    Unusable,
}

/// The credential that authenticates the gateway to an upstream.
#[derive(Clone, Debug)]
pub(super) enum ConfiguredCredential {
    Key(Credential),
    Google(Google),
    Aws(Aws),
    Azure(AzureApp),
}

/// Compiles every policy and keys the result by target backend.
pub(super) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> BTreeMap<ResourceName, BackendAuth> {
    let unusable = index.without_credential.iter().map(|name| (name.clone(), BackendAuth::Unusable));
    let mut by_backend: BTreeMap<ResourceName, BackendAuth> = unusable.collect();
    for policy in index.security_policies.iter() {
        let auth = compile_policy(index, policy, problems);
        for (i, target) in policy.spec.target_refs.iter().enumerate() {
            let field = format!("spec.targetRefs[{i}]");
            let name = ResourceName::new(&*policy.loaded.name.namespace, &*target.name);
            let (exists, backend) = if &*target.group == AI_GROUP {
                (index.service_backends.find(&name).is_some(), name.clone())
            } else {
                (index.pools.find(&name).is_some(), pool_name(&name))
            };
            let error = if !exists {
                Some(index.missing(&target.kind, &name))
            } else if let Entry::Vacant(vacant) = by_backend.entry(backend) {
                vacant.insert(auth.clone());
                None
            } else {
                Some("a backend without another BackendSecurityPolicy (the first policy applies)".to_owned())
            };
            problems
                .extend(error.map(|expected| policy.loaded.problem(&field, excerpt(&target.name), expected)));
        }
    }
    by_backend
}

fn compile_policy(
    index: &Index<'_>,
    policy: index::Entry<'_, BackendSecurityPolicySpec>,
    problems: &mut Vec<Problem>,
) -> BackendAuth {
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
            let overrides = read_override(loaded, credential_override.as_ref(), GOOGLE_HEADER, problems);
            return BackendAuth::new(google.map(ConfiguredCredential::Google), overrides);
        }
        PolicyType::AwsCredentials => {
            let aws = aws::read(index, loaded, aws_credentials.as_ref(), problems);
            let overrides = read_override(loaded, credential_override.as_ref(), AWS_HEADER_PREFIX, problems);
            return BackendAuth::new(aws.map(ConfiguredCredential::Aws), overrides);
        }
        PolicyType::AzureCredentials => {
            let app = azure::read(index, loaded, azure_credentials.as_ref(), problems);
            let overrides = read_override(loaded, credential_override.as_ref(), AZURE_HEADER, problems);
            return BackendAuth::new(app.map(ConfiguredCredential::Azure), overrides);
        }
    };
    let credential = read_key(index, loaded, (field, key.as_ref(), kind), problems);
    let overrides = read_override(loaded, credential_override.as_ref(), default_header, problems);
    BackendAuth::new(credential.map(ConfiguredCredential::Key), overrides)
}

impl BackendAuth {
    fn new(
        configured: Option<ConfiguredCredential>,
        credential_override: Result<Option<CredentialOverride>, ()>,
    ) -> Self {
        match (configured, credential_override) {
            (Some(configured), Ok(credential_override)) => {
                Self::Usable { configured: Box::new(configured), credential_override }
            }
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
        Err(expected) => {
            problems.push(loaded.problem(&format!("{field}.secretRef"), excerpt(&reference.name), expected));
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
        let expected = "fromRequestHeaders instead (dynamic metadata is not supported)";
        if *fallback_to_configured {
            problems.push(loaded.not_honoured(field, expected));
            return Ok(None);
        }
        problems.push(loaded.problem(field, "", expected));
        return Err(());
    }
    let Some(RequestHeaders { header, fallback_to_configured }) = from_request_headers else {
        return Ok(None);
    };
    let name = header.as_ref().map_or(default_header, |header| header);
    let Ok(header) = HeaderName::from_bytes(name.as_bytes()) else {
        let field = "spec.credentialOverride.fromRequestHeaders.header";
        problems.push(loaded.problem(field, excerpt(name), "a valid header name"));
        return Err(());
    };
    Ok(Some(CredentialOverride { header, fall_back: *fallback_to_configured }))
}
