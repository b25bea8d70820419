//! The budget webhook. Requests are signed as in the Standard Webhooks specification, version 1.0.0, with its symmetric
//! scheme `v1`. <https://www.standardwebhooks.com/>

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode};
use ring::hmac;
use serde_json::Value;
use tollgate_runtime::clock;
use tollgate_upstream::outbound::JsonEndpoint;

const SECRET_PREFIX: &str = "whsec_";
/// The specification's bounds on the length of a secret.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 24..=64;

/// One or more signing secrets, separated by white space. Each signs every request, which allows a rotation.
pub enum Secrets {
    /// The secrets themselves.
    Text(String),
    /// A file that is read for each request.
    File(PathBuf),
}

/// The receiver of budget warnings.
pub struct Webhook {
    endpoint: JsonEndpoint,
    secrets: Option<Secrets>,
}

impl Webhook {
    /// Validates the secrets. An error never contains one.
    pub fn new(endpoint: JsonEndpoint, secrets: Option<Secrets>) -> Result<Self, String> {
        if let Some(secrets) = &secrets {
            secrets.keys()?;
        }
        Ok(Self { endpoint, secrets })
    }

    /// Sends a message and blocks until the response arrives. An error means that it should be sent again.
    pub fn deliver(&self, body: &Value) -> Result<(), String> {
        let status = self.post(body["id"].as_str().unwrap_or_default(), body.to_string())?;
        match status.as_u16() {
            200..300 => {}
            // A retry would never succeed and would block all later warnings.
            400 | 409 | 413 | 422 => {
                tracing::warn!("the webhook returned {status}, so this warning is dropped: {body}");
            }
            _ => return Err(format!("the webhook returned {status}")),
        }
        Ok(())
    }

    /// Chat applications parse `<…>` as a link or mention, and clients control some of the names in a message.
    pub fn plain_text(text: &str) -> String {
        text.replace('<', "‹").replace('>', "›")
    }

    /// A retry has the same `id`, and a new timestamp.
    fn post(&self, id: &str, body: String) -> Result<StatusCode, String> {
        let mut headers = HeaderMap::new();
        if let Some(secrets) = &self.secrets {
            let timestamp = (clock::unix_ms() / 1_000).to_string();
            let signature = sign(&secrets.keys()?, [id, &timestamp, &body]);
            for (name, value) in
                [("webhook-id", id), ("webhook-timestamp", &timestamp), ("webhook-signature", &signature)]
            {
                headers.insert(
                    name,
                    HeaderValue::from_bytes(value.as_bytes()).map_err(|error| format!("{name}: {error}"))?,
                );
            }
        }
        self.endpoint.post_with(body, headers)
    }
}

impl Secrets {
    fn keys(&self) -> Result<Vec<hmac::Key>, String> {
        let text = match self {
            Self::Text(text) => text.clone(),
            Self::File(path) => std::fs::read_to_string(path)
                .map_err(|error| format!("cannot read {}: {error}", path.display()))?,
        };
        let key = |secret: &str| {
            let bytes = STANDARD.decode(secret.strip_prefix(SECRET_PREFIX).unwrap_or(secret)).ok()?;
            SECRET_BYTES.contains(&bytes.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
        };
        let keys: Option<Vec<_>> = text.split_whitespace().map(key).collect();
        keys.filter(|keys| !keys.is_empty())
            .ok_or_else(|| format!("expected `{SECRET_PREFIX}` followed by 24 to 64 bytes in base64"))
    }
}

/// Signs a message's ID, timestamp and body with each key.
fn sign(keys: &[hmac::Key], parts: [&str; 3]) -> String {
    let content = parts.join(".");
    let signatures =
        keys.iter().map(|key| format!("v1,{}", STANDARD.encode(hmac::sign(key, content.as_bytes()))));
    signatures.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secret, message and signature are from the tests of the specification's reference libraries.
    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    const MESSAGE: [&str; 3] = ["msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", r#"{"test": 2432232314}"#];
    const SIGNATURE: &str = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";

    #[test]
    fn each_secret_signs_as_the_reference_libraries_do() {
        let signature = |text: String| Secrets::Text(text).keys().map(|keys| sign(&keys, MESSAGE));
        assert_eq!(signature(format!("{SECRET}\n")).unwrap(), SIGNATURE);
        assert_eq!(signature(format!("{SECRET} {SECRET}")).unwrap(), format!("{SIGNATURE} {SIGNATURE}"));
        for invalid in ["", " ", "whsec_", "whsec_c2hvcnQ=", "whsec_not*base64", &format!("{SECRET} x")] {
            assert!(signature(invalid.to_owned()).is_err(), "{invalid}");
        }
    }
}
