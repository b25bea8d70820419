//! Gives the S3 client the keys of the default credential chain.

use std::fmt;
use std::sync::Arc;

use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use tokio::sync::Mutex;
use tollgate_crds::Egress;
use tollgate_runtime::clock;

use super::credential_chain::{AwsCredentials, CredentialChain};

/// The `store` field of the `object_store` error that reports a failure of the chain.
pub(crate) const ERROR_SOURCE: &str = "AWS credentials";
/// Keys are replaced this long before they expire, so that they last through a transfer.
const REFRESH_AHEAD_S: u64 = 300;
/// Keys that do not expire may still be rotated at their source.
const NO_EXPIRY_REFRESH_S: u64 = 900;

/// The keys for S3. They are obtained when they are needed, because a store may be unused for hours.
pub(crate) struct S3Credentials {
    chain: CredentialChain,
    cached: Mutex<Option<Cached>>,
}

struct Cached {
    credential: Arc<AwsCredential>,
    refresh_at_s: u64,
    expires_at_s: u64,
}

impl S3Credentials {
    pub(crate) fn from_env() -> Self {
        let region = std::env::var("AWS_DEFAULT_REGION").unwrap_or_else(|_| "us-east-1".to_owned());
        Self { chain: CredentialChain::from_env(&region, Egress::Environment), cached: Mutex::default() }
    }

    /// Fails if only half of a key pair is set, so that the mistake shows at the start.
    pub(crate) fn check_variables(&self) -> Result<(), String> {
        self.chain.environment_keys().map(drop)
    }

    /// Whether the credential chain built into `object_store` may find a different identity than this one. That chain
    /// ignores profiles, and reads some variables that this one does not, such as `AWS_TOKEN`.
    pub(crate) fn may_differ_from_library(&self) -> bool {
        let is_set = |name| self.chain.variable(name).is_some();
        if is_set("AWS_ACCESS_KEY_ID") {
            return is_set("AWS_TOKEN") || self.chain.has_profile_role();
        }
        let has_own_variable = is_set("AWS_METADATA_ENDPOINT") || is_set("AWS_IMDSV1_FALLBACK");
        let has_role = is_set("AWS_WEB_IDENTITY_TOKEN_FILE")
            || is_set("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
            || is_set("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        has_own_variable || has_role || !self.chain.is_instance_metadata_disabled()
    }
}

#[async_trait::async_trait]
impl CredentialProvider for S3Credentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let now_s = clock::unix_ms() / 1_000;
        let mut cached = self.cached.lock().await;
        if let Some(fresh) = cached.as_ref().filter(|cached| now_s < cached.refresh_at_s) {
            return Ok(Arc::clone(&fresh.credential));
        }
        match (self.chain.resolve().await, cached.as_ref()) {
            (Ok(resolved), _) => Ok(Arc::clone(&cached.insert(Cached::new(&resolved, now_s)).credential)),
            (Err(_), Some(valid)) if now_s < valid.expires_at_s => Ok(Arc::clone(&valid.credential)),
            (Err(error), _) => {
                Err(object_store::Error::Generic { store: ERROR_SOURCE, source: error.into() })
            }
        }
    }
}

impl Cached {
    fn new(AwsCredentials { keys, expires_at_s }: &AwsCredentials, now_s: u64) -> Self {
        let credential = AwsCredential {
            key_id: keys.access_key_id.clone(),
            secret_key: keys.secret_access_key.expose().to_owned(),
            token: keys.session_token.as_ref().map(|token| token.expose().to_owned()),
        };
        Self {
            credential: Arc::new(credential),
            refresh_at_s: expires_at_s
                .map_or(now_s + NO_EXPIRY_REFRESH_S, |at_s| at_s.saturating_sub(REFRESH_AHEAD_S)),
            expires_at_s: expires_at_s.unwrap_or(u64::MAX),
        }
    }
}

impl fmt::Debug for S3Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("S3Credentials(..)")
    }
}
