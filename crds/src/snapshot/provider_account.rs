//! Names the provider account that a backend's requests are billed to, as `VENDOR:IDENTITY`. The identity is what the
//! provider's reports show, and is no secret.

use super::{AwsSource, Backend, Endpoint};

/// The identity of requests with the client's own credential. The provider bills them to the client.
pub const CLIENT_IDENTITY: &str = "(client)";
/// OpenAI and Anthropic show this many of a key's last characters in their lists of keys.
const SHOWN_CHARS: usize = 4;
/// An API key that is shorter than this gets no identity, so that no part of it is shown.
const MIN_KEY_BYTES: usize = 20;

impl Backend {
    /// The account of the API key with this number. Without a number, a backend with several keys has no identity.
    pub fn account(&self, key: Option<u32>) -> String {
        match self.identity(key) {
            Some(identity) => format!("{}:{identity}", self.biller()),
            None => self.biller().to_owned(),
        }
    }

    /// The account of requests with the client's own credential.
    pub fn client_account(&self) -> String {
        format!("{}:{CLIENT_IDENTITY}", self.biller())
    }

    /// The identity of each of the backend's credentials. `None` stands for a credential without one.
    pub fn identities(&self) -> Vec<Option<String>> {
        let keys = self.credential.iter().flat_map(|credential| &credential.keys);
        let identities: Vec<_> = keys.map(|key| self.identity(Some(key.number))).collect();
        if identities.is_empty() { vec![self.identity(None)] } else { identities }
    }

    /// The first part of an account's name: the vendor, or the backend's name if the vendor is unknown.
    fn biller(&self) -> &str {
        self.vendor().unwrap_or(&self.name.name)
    }

    /// The second part of an account's name: a cloud account, project or resource, or else the end of an API key.
    fn identity(&self, key: Option<u32>) -> Option<String> {
        if let Some(aws) = &self.aws {
            return match &aws.source {
                AwsSource::Keys(keys) => key_identity(&keys.access_key_id),
                AwsSource::Federated(role) => aws_account(&role.role_arn),
                AwsSource::Role(role) => aws_account(&role.arn),
                AwsSource::DefaultChain => None,
            };
        }

        let project = self.google.as_ref().map(|google| &*google.project);
        let service_account = self.openai.as_ref().map(|federation| &*federation.service_account_id);
        if let Some(name) = project.or(service_account).or_else(|| self.azure_resource()) {
            return Some(name.to_owned());
        }

        let keys = &self.credential.as_ref()?.keys;
        let used = keys.iter().find(|candidate| keys.len() == 1 || Some(candidate.number) == key)?;
        let secret = used.secret.expose();
        if secret.len() < MIN_KEY_BYTES {
            return None;
        }
        key_identity(secret)
    }

    /// The Azure resource in the first endpoint's host: `acme` for `acme.openai.azure.com`.
    fn azure_resource(&self) -> Option<&str> {
        let Endpoint::Host { host, .. } = self.endpoints.first()? else { return None };
        host.strip_suffix(".azure.com")?.split('.').next()
    }
}

/// The `ACCOUNT` in `arn:aws:iam::ACCOUNT:role/NAME`.
fn aws_account(role_arn: &str) -> Option<String> {
    role_arn.split(':').nth(4).map(str::to_owned)
}

/// The identity of a key, or of the masked form in which a provider lists it: `key-` and its last four characters.
/// `None` if the key is shorter, or if those include anything but letters, digits, `-` and `_`.
pub fn key_identity(key: &str) -> Option<String> {
    let end = key.get(key.len().checked_sub(SHOWN_CHARS)?..)?;
    end.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        .then(|| format!("key-{end}"))
}
