//! The AWS keys of one credential source: either static, or temporary and refreshed in the background.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tollgate_crds::{Aws, AwsCaller, AwsKeys, AwsRole, AwsSource, Egress};
use tollgate_runtime::clock;

use super::credential_chain::{AwsCredentials, CredentialChain};
use super::sts;
use crate::renewal::{Expiring, Renewal};

/// One source of AWS keys, shared by all backends that use it.
pub enum Keyring {
    /// Keys from the configuration.
    Static(Arc<AwsKeys>),
    /// Keys that are refreshed periodically.
    Temporary(Renewal<Arc<AwsKeys>>),
}

impl Keyring {
    /// Creates the source that the backend's policy specifies.
    pub fn new(aws: &Aws, egress: Egress, runtime: &Handle) -> Self {
        let chain = CredentialChain::from_env(&aws.region, egress);
        Self::Temporary(match &aws.source {
            AwsSource::Keys(keys) => return Self::Static(Arc::new(keys.clone())),
            AwsSource::DefaultChain => Renewal::start("AWS default chain".to_owned(), runtime, move || {
                let chain = chain.clone();
                async move { with_lifetime(chain.resolve().await?) }
            }),
            AwsSource::Role(role) => {
                let role = Arc::new((**role).clone());
                Renewal::start(role.arn.clone(), runtime, move || {
                    let chain = chain.clone();
                    let role = Arc::clone(&role);
                    async move { with_lifetime(assume_stored_role(&chain, &role).await?) }
                })
            }
            AwsSource::Federated(federation) => {
                let federation = Arc::new((**federation).clone());
                Renewal::start(federation.role_arn.clone(), runtime, move || {
                    let chain = chain.clone();
                    let federation = Arc::clone(&federation);
                    async move { with_lifetime(sts::federated_credentials(&chain, &federation).await?) }
                })
            }
        })
    }

    /// Returns keys that are currently valid.
    pub async fn keys(&self) -> Result<Arc<AwsKeys>, String> {
        match self {
            Self::Static(keys) => Ok(Arc::clone(keys)),
            Self::Temporary(keys) => keys.current().await,
        }
    }
}

/// Assumes a role that a Secret names. Only the node's own web identity token file is accepted. Otherwise the author of
/// a Secret could make the node send any readable file to STS.
async fn assume_stored_role(chain: &CredentialChain, role: &AwsRole) -> Result<AwsCredentials, String> {
    if let AwsCaller::WebIdentity(file) = role.first_caller()
        && chain.variable("AWS_WEB_IDENTITY_TOKEN_FILE").as_ref() != Some(file)
    {
        return Err(format!("web_identity_token_file {file} is not the node's AWS_WEB_IDENTITY_TOKEN_FILE"));
    }
    chain.assume(role).await
}

fn with_lifetime(credentials: AwsCredentials) -> Result<Expiring<Arc<AwsKeys>>, String> {
    let AwsCredentials { keys, expires_at_s } = credentials;
    let lifetime = expires_at_s
        .map(|expires_at_s| Duration::from_secs(expires_at_s.saturating_sub(clock::unix_ms() / 1_000)));
    if lifetime.is_some_and(|lifetime| lifetime.is_zero()) {
        return Err("the AWS credentials have already expired".to_owned());
    }
    Ok(Expiring { value: Arc::new(keys), lifetime })
}
