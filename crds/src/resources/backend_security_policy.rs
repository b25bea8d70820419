//! BackendSecurityPolicy: how the gateway authenticates to an upstream.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::reference::{SecretReference, TargetReference};
use super::text::HeaderName;
use super::{AI_GROUP, Resource};

/// The credential that the gateway uses to authenticate to one or more backends.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("maxProperties" = 4, "x-kubernetes-validations" = [
    only("APIKey", "apiKey"),
    only("AWSCredentials", "awsCredentials"),
    only("AzureAPIKey", "azureAPIKey"),
    only("AzureCredentials", "azureCredentials"),
    only("GCPCredentials", "gcpCredentials"),
    only("AnthropicAPIKey", "anthropicAPIKey"),
    only("OpenAICredentials", "openAICredentials"),
]))]
pub struct BackendSecurityPolicySpec {
    /// The AIServiceBackends or InferencePools that the policy applies to, in the same namespace. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-validations" = [{
        "rule": "self.all(ref, (ref.group == 'aigateway.envoyproxy.io' && ref.kind == 'AIServiceBackend') || (ref.group == 'inference.networking.k8s.io' && ref.kind == 'InferencePool'))",
        "message": "must be an AIServiceBackend of aigateway.envoyproxy.io or an InferencePool of inference.networking.k8s.io",
    }]))]
    pub(crate) target_refs: Vec<TargetReference>,
    /// The type of credential. The corresponding field must be set, and no other credential field.
    #[serde(rename = "type")]
    pub(crate) policy_type: PolicyType,
    /// An API key, sent as a bearer token in the Authorization header.
    pub(crate) api_key: Option<SecretKey>,
    /// An Azure API key, sent in the api-key header.
    #[serde(rename = "azureAPIKey")]
    pub(crate) azure_api_key: Option<SecretKey>,
    /// An Anthropic API key, sent in the x-api-key header.
    #[serde(rename = "anthropicAPIKey")]
    pub(crate) anthropic_api_key: Option<SecretKey>,
    /// AWS credentials for signing requests (SigV4). If no source is set, the default credential chain is used.
    pub(crate) aws_credentials: Option<AwsCredentials>,
    /// Credentials for obtaining Microsoft Entra access tokens. If no source is set, the node's workload identity or
    /// managed identity is used.
    pub(crate) azure_credentials: Option<AzureCredentials>,
    /// Credentials for obtaining Google Cloud access tokens. If no source is set, Application Default Credentials are
    /// used.
    pub(crate) gcp_credentials: Option<GcpCredentials>,
    /// Credentials for obtaining OpenAI access tokens by workload identity federation.
    #[serde(rename = "openAICredentials")]
    pub(crate) openai_credentials: Option<super::OpenAiCredentials>,
    /// Lets a request supply its own upstream credential. Exactly one source must be set.
    pub(crate) credential_override: Option<CredentialSource>,
}

/// The types of credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum PolicyType {
    /// An API key, sent as a bearer token.
    #[serde(rename = "APIKey")]
    ApiKey,
    /// AWS Signature Version 4.
    #[serde(rename = "AWSCredentials")]
    AwsCredentials,
    /// An Azure API key.
    #[serde(rename = "AzureAPIKey")]
    AzureApiKey,
    /// A Microsoft Entra access token.
    AzureCredentials,
    /// A Google Cloud access token.
    #[serde(rename = "GCPCredentials")]
    GcpCredentials,
    /// An Anthropic API key.
    #[serde(rename = "AnthropicAPIKey")]
    AnthropicApiKey,
    /// An OpenAI access token.
    #[serde(rename = "OpenAICredentials")]
    OpenAiCredentials,
}

/// An API key stored in a Secret.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SecretKey {
    /// The Secret that holds the API key under the key apiKey.
    pub(crate) secret_ref: SecretReference,
}

/// AWS signing credentials. If no source is set, the default credential chain is used.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AwsCredentials {
    /// The AWS region to sign requests for.
    #[schemars(length(min = 1))]
    pub(crate) region: String,
    /// Reads the credentials from an AWS credentials file in a Secret.
    pub(crate) credentials_file: Option<AwsCredentialsFile>,
    /// Exchanges an OIDC token for temporary AWS credentials.
    pub(crate) oidc_exchange_token: Option<AwsOidcExchangeToken>,
}

/// An AWS credentials file stored in a Secret.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AwsCredentialsFile {
    /// The Secret that holds the file under the key credentials.
    pub(crate) secret_ref: SecretReference,
    /// The profile to read from the file. It has keys, or a `role_arn` to assume. Defaults to `default`.
    #[serde(default = "default_profile")]
    pub(crate) profile: String,
}

/// An OIDC token that is exchanged for AWS credentials.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct AwsOidcExchangeToken {
    /// The OIDC provider and client.
    pub(crate) oidc: Oidc,
    /// The OAuth grant type. Only `client_credentials`, the default, is supported.
    pub(crate) grant_type: Option<String>,
    /// The audience to request for the token.
    pub(crate) aud: Option<String>,
    /// ARN of the IAM role to assume.
    #[schemars(length(min = 1))]
    pub(crate) aws_role_arn: String,
}

/// An OIDC token that is exchanged for a cloud provider's access token.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OidcExchangeToken {
    /// The OIDC provider and client.
    pub(crate) oidc: Oidc,
    /// The OAuth grant type. Only `client_credentials`, the default, is supported.
    pub(crate) grant_type: Option<String>,
    /// The audience to request for the token.
    pub(crate) aud: Option<String>,
}

/// An OIDC provider and client, in Envoy Gateway's format. The fields for user login are ignored.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct Oidc {
    /// The OIDC provider's issuer and token endpoint.
    pub(crate) provider: OidcProvider,
    /// The OAuth client ID. Required, because `clientIDRef` is not supported.
    #[serde(rename = "clientID")]
    pub(crate) client_id: Option<String>,
    /// The Secret that holds the client secret under the key client-secret.
    pub(crate) client_secret: SecretReference,
    /// The OAuth scopes to request.
    #[serde(default)]
    pub(crate) scopes: Vec<String>,
}

/// An OIDC provider. The fields for user login and for Envoy's connection to the provider are ignored.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct OidcProvider {
    /// The issuer URL, used to discover the provider's endpoints.
    #[schemars(length(min = 1))]
    pub(crate) issuer: String,
    /// URL of the token endpoint. Defaults to the one found by OIDC discovery.
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) token_endpoint: Option<String>,
}

/// Credentials for obtaining Microsoft Entra access tokens.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "!(has(self.clientSecretRef) && has(self.oidcExchangeToken))",
    "message": "must have at most one of clientSecretRef, oidcExchangeToken",
}]))]
pub(crate) struct AzureCredentials {
    /// The client ID of the Entra application or of the managed identity.
    #[serde(rename = "clientID")]
    #[schemars(length(min = 1))]
    pub(crate) client_id: String,
    /// The Entra tenant ID.
    #[serde(rename = "tenantID")]
    #[schemars(length(min = 1))]
    pub(crate) tenant_id: String,
    /// The Secret that holds the client secret under the key client-secret.
    pub(crate) client_secret_ref: Option<SecretReference>,
    /// Exchanges an OIDC token for an Entra access token.
    pub(crate) oidc_exchange_token: Option<OidcExchangeToken>,
}

/// Credentials for obtaining Google Cloud access tokens. If no source is set, Application Default Credentials are used.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "!(has(self.credentialsFile) && has(self.workloadIdentityFederationConfig))",
    "message": "credentialsFile and workloadIdentityFederationConfig are mutually exclusive",
}]))]
pub(crate) struct GcpCredentials {
    /// The Google Cloud project in which models are called.
    #[schemars(length(min = 1))]
    pub(crate) project_name: String,
    /// The Google Cloud region, or `global`.
    #[schemars(length(min = 1))]
    pub(crate) region: String,
    /// Reads a service account key file from a Secret. Mutually exclusive with `workloadIdentityFederationConfig`.
    pub(crate) credentials_file: Option<GcpCredentialsFile>,
    /// Exchanges an OIDC token for a Google Cloud access token.
    pub(crate) workload_identity_federation_config: Option<WorkloadIdentityFederation>,
}

/// A Google Cloud service account key file stored in a Secret.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GcpCredentialsFile {
    /// The Secret that holds the file under the key service_account.json.
    pub(crate) secret_ref: SecretReference,
}

/// Settings for Google Cloud Workload Identity Federation.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct WorkloadIdentityFederation {
    /// The project that contains the workload identity pool.
    #[serde(rename = "projectID")]
    #[schemars(length(min = 1))]
    pub(crate) project_id: String,
    /// Name of the provider in the workload identity pool.
    #[schemars(length(min = 1))]
    pub(crate) workload_identity_provider_name: String,
    /// Name of the workload identity pool.
    #[schemars(length(min = 1))]
    pub(crate) workload_identity_pool_name: String,
    /// The OIDC token to exchange.
    pub(crate) oidc_exchange_token: OidcExchangeToken,
    /// The service account to impersonate. If not set, the pool's principal is used directly.
    pub(crate) service_account_impersonation: Option<ServiceAccountImpersonation>,
}

/// A service account to impersonate.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ServiceAccountImpersonation {
    /// Name of the service account.
    #[schemars(length(min = 1))]
    pub(crate) service_account_name: String,
}

/// The source of a credential that a request supplies. Exactly one field must be set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("minProperties" = 1, "maxProperties" = 1))]
pub(crate) struct CredentialSource {
    /// Reads the credential from a request header.
    pub(crate) from_request_headers: Option<RequestHeaders>,
    /// Reads the credential from Envoy dynamic metadata. Not supported.
    pub(crate) from_dynamic_metadata: Option<DynamicMetadata>,
}

/// A request header that carries a credential.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RequestHeaders {
    /// Name of the header. The default depends on the policy's type, for example `x-aigw-api-key` for APIKey.
    pub(crate) header: Option<HeaderName>,
    /// If true, a request without the header uses the configured credential. If false, it is refused. Defaults to true.
    #[serde(default = "yes")]
    pub(crate) fallback_to_configured: bool,
}

/// Envoy dynamic metadata that carries a credential. Not supported.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct DynamicMetadata {
    /// Namespace of the metadata.
    #[schemars(length(min = 1))]
    #[expect(dead_code, reason = "the parent field is reported as unsupported")]
    pub(crate) namespace: String,
    /// Key in the metadata namespace. The default depends on the policy's type.
    #[expect(dead_code, reason = "the parent field is reported as unsupported")]
    pub(crate) key: Option<String>,
    /// If true, the configured credential is used. If false, the policy is rejected. Defaults to true.
    #[serde(default = "yes")]
    pub(crate) fallback_to_configured: bool,
}

/// The credential fields. A policy sets exactly one.
const CREDENTIAL_FIELDS: [&str; 7] = [
    "apiKey",
    "awsCredentials",
    "azureAPIKey",
    "azureCredentials",
    "gcpCredentials",
    "anthropicAPIKey",
    "openAICredentials",
];

/// Builds the validation rule that `policy_type` requires `field` and no other credential field.
fn only(policy_type: &str, field: &str) -> serde_json::Value {
    let others: String = CREDENTIAL_FIELDS
        .iter()
        .filter(|other| **other != field)
        .flat_map(|other| [" && !has(self.", other, ")"])
        .collect();
    serde_json::json!({
        "rule": format!("self.type != '{policy_type}' || (has(self.{field}){others})"),
        "message": format!("type {policy_type} requires {field} and no other credential"),
    })
}

fn yes() -> bool {
    true
}

fn default_profile() -> String {
    "default".to_owned()
}

pub(super) fn definition() -> Definition {
    definition_of_spec(
        "BackendSecurityPolicy",
        AI_GROUP,
        &["v1beta1", "v1alpha1"],
        Resource::BackendSecurityPolicy,
    )
    .with_crd(Crd { plural: "backendsecuritypolicies", short_names: &[] })
}
