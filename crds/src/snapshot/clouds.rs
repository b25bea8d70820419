//! Identities for Google Cloud, Azure and AWS, and the credentials with which they obtain temporary tokens or keys.
//!
//! ```text
//! key or secret ──────────────────────────────┐
//! default credential chain ───────────────────┼─▶ cloud access token or keys
//! OIDC client ─ OIDC token ───────────────────┘     (federation: no cloud secret is stored)
//! ```

use super::backend::Sensitive;

/// The settings for calling models on Google Cloud.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Google {
    /// The project ID.
    pub project: String,
    /// The region, or `global`.
    pub region: String,
    /// The source of access tokens.
    pub account: GoogleAccount,
}

/// The source of Google Cloud access tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GoogleAccount {
    /// Application Default Credentials, discovered as Google's client libraries do.
    ApplicationDefault,
    /// A service account key.
    Key(ServiceAccount),
    /// A workload identity pool that exchanges OIDC tokens.
    Federated(Box<GoogleFederation>),
}

/// A service account, as described by a Google key file. It obtains access tokens with signed assertions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceAccount {
    /// The account's email address.
    pub client_email: String,
    /// The ID of the private key.
    pub private_key_id: Option<String>,
    /// A PKCS #8 key in PEM format, already validated as RSA.
    pub private_key: Sensitive,
    /// The HTTP or HTTPS URL of the token endpoint.
    pub token_uri: String,
}

/// Settings for Google Cloud Workload Identity Federation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GoogleFederation {
    /// The pool's provider: `//iam.googleapis.com/projects/…/providers/…`.
    pub audience: String,
    /// The OIDC client whose tokens are exchanged.
    pub client: OidcClient,
    /// The email address of the service account to impersonate. If `None`, the pool's principal is used.
    pub service_account: Option<String>,
}

/// A Microsoft Entra application that obtains access tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AzureApp {
    /// The tenant ID.
    pub tenant: String,
    /// The application's client ID.
    pub client_id: String,
    /// The credential with which the application authenticates.
    pub credential: AzureAppCredential,
}

/// The credential of an Entra application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AzureAppCredential {
    /// A client secret.
    Secret(Sensitive),
    /// An OIDC token that the application's federated credential trusts.
    Federated(OidcClient),
    /// The node's own workload identity or managed identity.
    Node,
}

/// An OpenAI service account that trusts an OIDC provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenAiFederation {
    /// The URL of the token exchange.
    pub token_url: String,
    /// The ID of the identity provider at OpenAI.
    pub identity_provider_id: String,
    /// The ID of the service account.
    pub service_account_id: String,
    /// The OIDC client whose tokens are exchanged.
    pub client: OidcClient,
    /// The headers that select the organization and project.
    pub headers: Vec<(http::HeaderName, http::HeaderValue)>,
}

/// The settings for signing AWS requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Aws {
    /// The region to sign for.
    pub region: String,
    /// The service name in signatures. Defaults to Bedrock's.
    pub service: Option<String>,
    /// The source of the signing keys.
    pub source: AwsSource,
}

/// The source of AWS credentials.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AwsSource {
    /// Static keys.
    Keys(AwsKeys),
    /// The default credential chain, as in the AWS SDKs: environment, files, instance role.
    DefaultChain,
    /// A role that is assumed with an OIDC token.
    Federated(Box<AwsFederation>),
    /// A role that a profile names.
    Role(Box<AwsRole>),
}

/// An IAM role, and who assumes it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AwsRole {
    /// The ARN of the role.
    pub arn: String,
    /// The identity that the role trusts.
    pub caller: AwsCaller,
    /// The value that the role's trust policy may require.
    pub external_id: Option<String>,
    /// The name that appears in AWS's logs.
    pub session_name: Option<String>,
    /// How long the role's keys last, in seconds.
    pub duration_s: Option<u32>,
}

/// The identity that assumes a role.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AwsCaller {
    /// Static keys.
    Keys(AwsKeys),
    /// Another role.
    Role(Box<AwsRole>),
    /// The keys in the node's environment variables.
    Environment,
    /// The role of the node's container.
    Container,
    /// The role of the node's EC2 instance.
    Instance,
    /// The OIDC token in the file with this path.
    WebIdentity(String),
}

impl AwsRole {
    /// The identity with which a chain of roles starts.
    pub fn first_caller(&self) -> &AwsCaller {
        if let AwsCaller::Role(role) = &self.caller { role.first_caller() } else { &self.caller }
    }
}

/// An IAM role that trusts an OIDC provider.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AwsFederation {
    /// The ARN of the role.
    pub role_arn: String,
    /// The OIDC client whose tokens are used to assume the role.
    pub client: OidcClient,
}

/// An AWS access key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AwsKeys {
    /// The access key ID.
    pub access_key_id: String,
    /// The secret access key.
    pub secret_access_key: Sensitive,
    /// The session token of temporary credentials.
    pub session_token: Option<Sensitive>,
}

/// An OIDC client that obtains identity tokens with the client credentials grant (RFC 6749, section 4.4).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct OidcClient {
    /// The issuer URL, used for discovery unless `token_endpoint` is set.
    pub issuer: String,
    /// The URL of the token endpoint.
    pub token_endpoint: Option<String>,
    /// The client ID.
    pub client_id: String,
    /// The client secret.
    pub client_secret: Sensitive,
    /// The scopes to request.
    pub scopes: Vec<String>,
    /// The audience to request, if the provider requires one.
    pub audience: Option<String>,
}
