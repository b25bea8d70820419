//! The default AWS credential chain, in the order of the AWS SDKs: environment variables, web identity (IRSA), shared
//! files, the container endpoint (ECS, Pod Identity) and instance metadata (IMDSv2).
//!
//! The first configured source is used. If it fails, the chain does not fall back to another identity.

use std::path::PathBuf;
use std::sync::Arc;

use tollgate_crds::{AwsKeys, Egress, Sensitive, aws_keys};

use super::{metadata, sts};

/// AWS keys and their expiration time in Unix seconds.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct AwsCredentials {
    pub(super) keys: AwsKeys,
    pub(super) expires_at_s: Option<u64>,
}

type Variables = dyn Fn(&str) -> Option<String> + Send + Sync;

/// The environment in which credentials are looked up.
#[derive(Clone)]
pub(super) struct CredentialChain {
    variables: Arc<Variables>,
    /// The backend's region.
    pub(super) region: String,
    /// How AWS services are reached.
    pub(super) egress: Egress,
}

impl CredentialChain {
    /// Uses this process's environment. Remote endpoints are reached through `egress`.
    pub(super) fn from_env(region: &str, egress: Egress) -> Self {
        Self { egress, ..Self::new(region, |name| std::env::var(name).ok()) }
    }

    pub(super) fn new(
        region: &str,
        variables: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self { variables: Arc::new(variables), region: region.to_owned(), egress: Egress::Direct }
    }

    /// Returns the trimmed value of a variable, unless it is unset or empty.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        (self.variables)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Returns the credentials of the first configured source.
    pub(super) async fn resolve(&self) -> Result<AwsCredentials, String> {
        if let Some(keys) = self.environment_keys()? {
            return Ok(AwsCredentials { keys, expires_at_s: None });
        }
        if let Some(result) = sts::web_identity_credentials(self).await {
            return result;
        }
        if let Some(keys) = self.shared_file_keys()? {
            return Ok(AwsCredentials { keys, expires_at_s: None });
        }
        if let Some(result) = metadata::container_credentials(self).await {
            return result;
        }
        metadata::instance_credentials(self).await
    }

    fn environment_keys(&self) -> Result<Option<AwsKeys>, String> {
        match (self.variable("AWS_ACCESS_KEY_ID"), self.variable("AWS_SECRET_ACCESS_KEY")) {
            (None, None) => Ok(None),
            (Some(access_key_id), Some(secret)) => Ok(Some(AwsKeys {
                access_key_id,
                secret_access_key: Sensitive::new(secret),
                session_token: self.variable("AWS_SESSION_TOKEN").map(Sensitive::new),
            })),
            _ => Err("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must both be set".to_owned()),
        }
    }

    /// Reads static keys only. Profiles that refer to another source are not supported.
    fn shared_file_keys(&self) -> Result<Option<AwsKeys>, String> {
        let requested = self.variable("AWS_PROFILE");
        let profile = requested.as_deref().unwrap_or("default");
        let mut error = None;
        for (variable, name) in
            [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")]
        {
            let home = || self.variable("HOME").map(|home| PathBuf::from(home).join(".aws").join(name));
            let Some(path) = self.variable(variable).map(PathBuf::from).or_else(home) else { continue };
            let Ok(file) = std::fs::read_to_string(&path) else { continue };
            match aws_keys(&file, profile) {
                Ok(keys) => return Ok(Some(keys)),
                Err(expected) => error = error.or(Some(format!("{}: expected {expected}", path.display()))),
            }
        }
        match (requested, error) {
            (Some(_), Some(error)) => Err(error),
            (Some(profile), None) => Err(format!("AWS_PROFILE is {profile}, but no shared file is readable")),
            // Without `AWS_PROFILE`, a file that has no usable default profile is not an error.
            (None, _) => Ok(None),
        }
    }
}

#[cfg(test)]
#[path = "credential_chain_test.rs"]
mod tests;
