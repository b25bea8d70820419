//! The default AWS credential chain, in the order of the AWS SDKs: environment variables, a profile's role, web
//! identity (IRSA), a profile's keys, the container endpoint (ECS, Pod Identity) and instance metadata (IMDSv2).
//!
//! The first configured source is used. If it fails, the chain does not fall back to another identity. A profile that
//! is skipped, for example because its source is not supported, gets a warning that names the identity that signs.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use tollgate_crds::{AwsCaller, AwsKeys, AwsRole, Egress, Sensitive, aws_keys, aws_role};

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
    /// The last warning, which is not repeated at each refresh.
    warning: Arc<Mutex<String>>,
}

/// Whose credentials the chain has found, with the ID of the access key or the ARN of the role.
enum Identity {
    Environment(String),
    Web(String),
    Profile(String),
    Container,
    Instance,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Environment(id) => write!(f, "the access key {id} from the environment"),
            Self::Web(arn) => write!(f, "the role {arn}"),
            Self::Profile(id) => write!(f, "the profile's access key {id}"),
            Self::Container => f.write_str("the container's role"),
            Self::Instance => f.write_str("the EC2 instance's role"),
        }
    }
}

/// A readable credentials file or config file.
struct SharedFile {
    path: PathBuf,
    text: String,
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
        Self {
            variables: Arc::new(variables),
            region: region.to_owned(),
            egress: Egress::Direct,
            warning: Arc::default(),
        }
    }

    /// Returns the trimmed value of a variable, unless it is unset or empty.
    pub(super) fn variable(&self, name: &str) -> Option<String> {
        (self.variables)(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    pub(super) fn is_instance_metadata_disabled(&self) -> bool {
        self.variable("AWS_EC2_METADATA_DISABLED").is_some_and(|off| off.eq_ignore_ascii_case("true"))
    }

    /// Returns the credentials of the first configured source.
    pub(super) async fn resolve(&self) -> Result<AwsCredentials, String> {
        let has_environment_keys = self.environment_keys()?.is_some();
        let files = self.shared_files();
        // Keys in the environment take precedence over the profile's role, unless that role is assumed with them.
        // `skipped` says why a configured profile is not used.
        let skipped = match self.profile_role(&files) {
            Ok(Some(role)) if !has_environment_keys || *role.first_caller() == AwsCaller::Environment => {
                return self.assume(&role).await;
            }
            Ok(Some(role)) => {
                Some(format!("the role {} is skipped, because AWS_ACCESS_KEY_ID is set", role.arn))
            }
            Err(expected) => Some(format!("the AWS profile is skipped: expected {expected}")),
            Ok(None) => None,
        };
        let (credentials, signer) = match (self.resolve_without_role(&files).await, &skipped) {
            (Err(error), Some(skipped)) => return Err(format!("{skipped}; {error}")),
            (result, _) => result?,
        };

        self.warn_if_profile_unused(skipped, &signer);
        Ok(credentials)
    }

    /// Warns if a profile is configured, but another identity signs the requests.
    fn warn_if_profile_unused(&self, skipped: Option<String>, signer: &Identity) {
        let reason = if let Some(reason) = skipped {
            reason
        } else if let Some(name) = self.variable("AWS_PROFILE")
            && !matches!(signer, Identity::Profile(_))
        {
            format!("AWS_PROFILE={name} is not used")
        } else {
            return;
        };
        self.warn(format!("{reason}. Requests are signed by {signer} instead"));
    }

    /// Whether the profile names a role.
    pub(super) fn has_profile_role(&self) -> bool {
        matches!(self.profile_role(&self.shared_files()), Ok(Some(_)))
    }

    fn profile_role(&self, files: &[SharedFile]) -> Result<Option<AwsRole>, String> {
        let texts: Vec<&str> = files.iter().map(|file| file.text.as_str()).collect();
        aws_role(&texts, &self.profile())
    }

    /// The chain without the profile's role.
    async fn resolve_without_role(&self, files: &[SharedFile]) -> Result<(AwsCredentials, Identity), String> {
        if let Some(keys) = self.environment_keys()? {
            let identity = Identity::Environment(keys.access_key_id.clone());
            return Ok((AwsCredentials { keys, expires_at_s: None }, identity));
        }
        if let Some(result) = sts::web_identity_credentials(self).await {
            return Ok((result?, Identity::Web(self.variable("AWS_ROLE_ARN").unwrap_or_default())));
        }
        if let Some(keys) = self.shared_file_keys(files)? {
            let identity = Identity::Profile(keys.access_key_id.clone());
            return Ok((AwsCredentials { keys, expires_at_s: None }, identity));
        }
        if let Some(result) = metadata::container_credentials(self).await {
            return Ok((result?, Identity::Container));
        }
        Ok((metadata::instance_credentials(self).await?, Identity::Instance))
    }

    /// Assumes a role. Its *caller* is the identity that asks STS for the role's keys, and can be another role.
    pub(super) async fn assume(&self, role: &AwsRole) -> Result<AwsCredentials, String> {
        let assume = async {
            let caller = match &role.caller {
                AwsCaller::WebIdentity(file) => return sts::assume_with_token_file(self, file, role).await,
                AwsCaller::Keys(keys) => keys.clone(),
                AwsCaller::Role(earlier) => Box::pin(self.assume(earlier)).await?.keys,
                AwsCaller::Environment => self.environment_keys()?.ok_or("AWS_ACCESS_KEY_ID is not set")?,
                AwsCaller::Container => {
                    let result = metadata::container_credentials(self).await;
                    result.ok_or("the node has no container credential endpoint")??.keys
                }
                AwsCaller::Instance => metadata::instance_credentials(self).await?.keys,
            };
            sts::assume_with_keys(self, &caller, role).await
        };
        assume.await.map_err(|error| format!("cannot assume the role {}: {error}", role.arn))
    }

    fn warn(&self, warning: String) {
        let mut last = self.warning.lock();
        if *last != warning {
            tracing::warn!("{warning}");
            *last = warning;
        }
    }

    pub(super) fn environment_keys(&self) -> Result<Option<AwsKeys>, String> {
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

    fn profile(&self) -> String {
        self.variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned())
    }

    fn shared_files(&self) -> Vec<SharedFile> {
        let read = |(variable, name): (&str, &str)| {
            let home = || self.variable("HOME").map(|home| PathBuf::from(home).join(".aws").join(name));
            let path = self.variable(variable).map(PathBuf::from).or_else(home)?;
            Some(SharedFile { text: std::fs::read_to_string(&path).ok()?, path })
        };
        let names = [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")];
        names.into_iter().filter_map(read).collect()
    }

    /// Reads the profile's static keys.
    fn shared_file_keys(&self, files: &[SharedFile]) -> Result<Option<AwsKeys>, String> {
        let requested = self.variable("AWS_PROFILE");
        let mut error = None;
        for SharedFile { path, text } in files {
            match aws_keys(text, &self.profile()) {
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
