//! Signs the JWT assertion (RFC 7519) that a service account exchanges for an access token.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use serde_json::json;
use tollgate_crds::ServiceAccount;

use super::SCOPE;
use crate::exchange::pkcs8;

/// The max lifetime that Google accepts.
const LIFETIME_S: u64 = 3_600;

/// Signs with one service account's key.
pub(super) struct Signer {
    key: RsaKeyPair,
}

impl Signer {
    pub(super) fn new(account: &ServiceAccount) -> Result<Self, String> {
        let der = pkcs8(account.private_key.expose().as_bytes())?;
        let key = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der())
            .map_err(|error| format!("invalid RSA private key: {error}"))?;
        Ok(Self { key })
    }

    /// Returns an assertion issued at `now_s`, in Unix seconds.
    pub(super) fn assertion(&self, account: &ServiceAccount, now_s: u64) -> Result<String, String> {
        let mut header = json!({"alg": "RS256", "typ": "JWT"});
        if let Some(id) = &account.private_key_id {
            header["kid"] = json!(id);
        }
        let claims = json!({
            "iss": account.client_email,
            "scope": SCOPE,
            "aud": account.token_uri,
            "iat": now_s,
            "exp": now_s + LIFETIME_S,
        });
        let signed = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
        let mut signature = vec![0; self.key.public().modulus_len()];
        self.key
            .sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature)
            .map_err(|_| "cannot sign with the private key".to_owned())?;
        Ok(format!("{signed}.{}", BASE64.encode(signature)))
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
    use serde_json::Value;
    use tollgate_crds::Sensitive;

    use super::*;

    #[test]
    fn the_assertion_has_claims_and_a_valid_signature() {
        let file: Value =
            serde_json::from_str(include_str!("../../../../crds/testdata/google/service_account.json"))
                .unwrap();
        let account = ServiceAccount {
            client_email: "a@b".to_owned(),
            private_key_id: Some("key-1".to_owned()),
            private_key: Sensitive::new(file["private_key"].as_str().unwrap()),
            token_uri: "https://t/token".to_owned(),
        };
        let ours = Signer::new(&account).unwrap();
        let assertion = ours.assertion(&account, 1_000).unwrap();
        let (signed, signature) = assertion.rsplit_once('.').unwrap();
        let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, ours.key.public().as_ref());
        public.verify(signed.as_bytes(), &BASE64.decode(signature).unwrap()).unwrap();
        let (header, claims) = signed.split_once('.').unwrap();
        let read = |part: &str| -> Value { serde_json::from_slice(&BASE64.decode(part).unwrap()).unwrap() };
        assert_eq!(read(header), json!({"alg": "RS256", "typ": "JWT", "kid": "key-1"}));
        let expected =
            json!({"iss": "a@b", "scope": SCOPE, "aud": "https://t/token", "iat": 1_000, "exp": 4_600});
        assert_eq!(read(claims), expected);

        let broken = ServiceAccount { private_key: Sensitive::new("no key"), ..account };
        assert!(Signer::new(&broken).is_err_and(|error| error.contains("PKCS #8")));
    }
}
