//! Compiles BackendSecurityPolicies into credentials, keyed by backend.
//!
//! A backend whose policy is invalid is disabled. It is never called without credentials.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use http::HeaderName;
use tollgate_api_types::endpoint::Schema;

use super::certificates::secret;
use super::grants::Referrer;
use super::index::{self, Index, pool_name};
use super::{aws, azure, google, keys, openai};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, excerpt};
use crate::resources::{
    AI_GROUP, BackendSecurityPolicySpec, CredentialSource, DynamicMetadata, PolicyType, RequestHeaders,
    SecretContent, SecretKey, SecretReference,
};
use crate::snapshot::{
    ApiKey, Aws, AzureApp, Credential, CredentialKind, CredentialOverride, Google, OpenAiFederation,
    ResourceName, Sensitive,
};

/// A compiled BackendSecurityPolicy.
#[derive(Clone, Debug)]
pub(super) enum BackendAuth {
    Usable {
        configured: Box<ConfiguredCredential>,
        /// Lets a client send its own upstream credential in a header.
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
    OpenAi(OpenAiFederation),
}

/// Compiles every policy and keys the result by target backend.
pub(super) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> BTreeMap<ResourceName, BackendAuth> {
    // The targets of policies that failed schema validation are entered first, so no other policy can enable them.
    let unusable = index.without_credential.iter().map(|name| (name.clone(), BackendAuth::Unusable));
    let mut by_backend: BTreeMap<ResourceName, BackendAuth> = unusable.collect();
    // These are the BackendSecurityPolicies, not Envoy Gateway's SecurityPolicies.
    for policy in index.security_policies.iter() {
        let auth = compile_policy(index, policy, problems);
        for (i, target) in policy.spec.target_refs.iter().enumerate() {
            let field = format!("spec.targetRefs[{i}]");
            let name = ResourceName::new(&*policy.loaded.name.namespace, &*target.name);
            // A target is an AIServiceBackend or an InferencePool.
            let (exists, backend) = if &*target.group == AI_GROUP {
                (index.service_backends.find(&name).is_some(), name.clone())
            } else {
                (index.pools.find(&name).is_some(), pool_name(&name))
            };
            if !exists {
                let expected = index.missing(&target.kind, &name);
                problems.push(policy.loaded.problem(&field, excerpt(&target.name), expected));
            } else if let Entry::Vacant(vacant) = by_backend.entry(backend) {
                vacant.insert(auth.clone());
            } else {
                let expected = "a backend without another BackendSecurityPolicy (the first policy applies)";
                problems.push(policy.loaded.problem(&field, excerpt(&target.name), expected));
            }
        }
    }
    by_backend
}

/// The credential for an `apiKey` that a configuration file sets directly on a backend, instead of in a policy. It is
/// sent in the header that the backend's API expects.
pub(super) fn inline_key(schema: Schema, key: &Sensitive) -> BackendAuth {
    let kind = if schema == Schema::Anthropic {
        CredentialKind::AnthropicApiKey
    } else if schema == Schema::AzureOpenAi {
        CredentialKind::AzureApiKey
    } else {
        CredentialKind::ApiKey
    };
    // A backend's keys are numbered from 1, and this backend has only one.
    let credential = Credential { kind, keys: vec![ApiKey { number: 1, secret: key.clone() }] };
    BackendAuth::Usable {
        configured: Box::new(ConfiguredCredential::Key(credential)),
        credential_override: None,
    }
}

/// Compiles the credential that the policy's type selects. It is unusable if that or its override is invalid.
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
        openai_credentials,
        credential_override,
    } = policy.spec;
    let loaded = policy.loaded;
    let mut read_key = |kind: CredentialKind, field: &str, key: Option<&SecretKey>| {
        let field = format!("spec.{field}.secretRef");
        let keys = read_secret(index, loaded, &field, &key?.secret_ref, problems, keys::read)?;
        Some(ConfiguredCredential::Key(Credential { kind, keys }))
    };
    let configured = match policy_type {
        PolicyType::ApiKey => read_key(CredentialKind::ApiKey, "apiKey", api_key.as_ref()),
        PolicyType::AzureApiKey => {
            read_key(CredentialKind::AzureApiKey, "azureAPIKey", azure_api_key.as_ref())
        }
        PolicyType::AnthropicApiKey => {
            read_key(CredentialKind::AnthropicApiKey, "anthropicAPIKey", anthropic_api_key.as_ref())
        }
        PolicyType::GcpCredentials => {
            google::read(index, loaded, gcp_credentials.as_ref(), problems).map(ConfiguredCredential::Google)
        }
        PolicyType::AwsCredentials => {
            aws::read(index, loaded, aws_credentials.as_ref(), problems).map(ConfiguredCredential::Aws)
        }
        PolicyType::AzureCredentials => {
            azure::read(index, loaded, azure_credentials.as_ref(), problems).map(ConfiguredCredential::Azure)
        }
        PolicyType::OpenAiCredentials => openai::read(index, loaded, openai_credentials.as_ref(), problems)
            .map(ConfiguredCredential::OpenAi),
    };
    let header = default_override_header(*policy_type);
    match (configured, read_override(loaded, credential_override.as_ref(), header, problems)) {
        (Some(configured), Ok(credential_override)) => {
            BackendAuth::Usable { configured: Box::new(configured), credential_override }
        }
        (_, _) => BackendAuth::Unusable,
    }
}

/// Resolves a BackendSecurityPolicy's Secret and passes it to `read`. An error is reported at the policy's `field`.
pub(super) fn read_secret<T>(
    index: &Index<'_>,
    loaded: &Loaded,
    field: &str,
    reference: &SecretReference,
    problems: &mut Vec<Problem>,
    read: impl FnOnce(index::Entry<'_, SecretContent>, &mut Vec<Problem>) -> Result<T, Expected>,
) -> Option<T> {
    let from = Referrer::new(AI_GROUP, "BackendSecurityPolicy", loaded.name.namespace.as_str());
    let value = secret(index, from, reference).and_then(|secret| read(secret, problems));
    match value {
        Ok(value) => Some(value),
        Err(expected) => {
            problems.push(loaded.problem(field, excerpt(&reference.name), expected));
            None
        }
    }
}

/// The default request header for a credential that overrides the configured one.
fn default_override_header(policy_type: PolicyType) -> &'static str {
    match policy_type {
        PolicyType::ApiKey => "x-aigw-api-key",
        PolicyType::AzureApiKey => "x-aigw-azure-api-key",
        PolicyType::AnthropicApiKey => "x-aigw-anthropic-api-key",
        PolicyType::GcpCredentials => "x-aigw-gcp-access-token",
        PolicyType::AzureCredentials => "x-aigw-azure-access-token",
        PolicyType::OpenAiCredentials => "x-aigw-openai-access-token",
        // A prefix. It is followed by `access-key-id`, `secret-access-key` or `session-token`.
        PolicyType::AwsCredentials => "x-aigw-aws-",
    }
}

/// Compiles `credentialOverride`, with which a client sends its own upstream credential. Returns `Err` if it is
/// invalid. `fromDynamicMetadata` is unsupported: it gets a warning if it may fall back to the configured credential,
/// and is an error otherwise.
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
            problems.push(loaded.ignored(field, expected));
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
