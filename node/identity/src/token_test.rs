//! Tests valid JWTs and each reason for rejecting one.

use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use serde_json::json;
use tollgate_crds::Jwks;

use super::*;

const NOW_S: u64 = 1_000_000;

fn part(json: &Value) -> String {
    BASE64.encode(json.to_string())
}

fn issuer(name: Option<&str>, audiences: &[&str]) -> Issuer {
    Issuer {
        name: "default/p/main".to_owned(),
        issuer: name.map(str::to_owned),
        audiences: audiences.iter().map(|one| (*one).to_owned()).collect(),
        jwks: Jwks::Local(String::new()),
        claims: Vec::new(),
        sources: Vec::new(),
    }
}

/// Two keys of one issuer.
struct Signer {
    ed25519: Ed25519KeyPair,
    p256: EcdsaKeyPair,
    rng: SystemRandom,
}

impl Signer {
    fn new() -> Self {
        let rng = SystemRandom::new();
        let document = Ed25519KeyPair::generate_pkcs8(&rng).unwrap();
        let ed25519 = Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap();
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &rng).unwrap();
        let p256 =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref(), &rng).unwrap();
        Self { ed25519, p256, rng }
    }

    fn set(&self) -> KeySet {
        let point = self.p256.public_key().as_ref();
        let set = json!({"keys": [
            {"kty": "OKP", "crv": "Ed25519", "kid": "ed", "x": BASE64.encode(self.ed25519.public_key())},
            {"kty": "EC", "crv": "P-256", "kid": "ec", "alg": "ES256", "use": "sig",
             "x": BASE64.encode(&point[1..33]), "y": BASE64.encode(&point[33..])},
            {"kty": "oct", "kid": "shared", "k": "c2VjcmV0"},
            {"kty": "EC", "crv": "P-256", "kid": "locks", "use": "enc", "x": "AA", "y": "AA"},
            "no key",
        ]});
        KeySet::parse(set.to_string().as_bytes()).unwrap()
    }

    fn sign(&self, header: &Value, claims: &Value) -> String {
        let text = format!("{}.{}", part(header), part(claims));
        let signature = if header["alg"] == "ES256" {
            self.p256.sign(&self.rng, text.as_bytes()).unwrap().as_ref().to_vec()
        } else {
            self.ed25519.sign(text.as_bytes()).as_ref().to_vec()
        };
        format!("{text}.{}", BASE64.encode(signature))
    }
}

#[test]
fn signature_issuer_audience_and_times_are_verified() {
    let signer = Signer::new();
    let other = Signer::new();
    let keys = signer.set();
    let valid = json!({"iss": "https://id", "sub": "alice", "aud": ["x", "us"], "exp": NOW_S + 10, "nbf": NOW_S - 10});
    let with = |field: &str, value: Value| {
        let mut claims = valid.clone();
        claims[field] = value;
        claims
    };
    let ed = json!({"alg": "EdDSA", "kid": "ed"});
    let ec = json!({"alg": "ES256", "kid": "ec"});
    #[rustfmt::skip]
    let rows = [
        (signer.sign(&ed, &valid),                                          Ok(()),               "valid"),
        (signer.sign(&ec, &valid),                                          Ok(()),               "by the other key"),
        (signer.sign(&json!({"alg": "EdDSA"}), &valid),                     Ok(()),               "by whichever key fits"),
        (other.sign(&ed, &valid),                                           Err(TokenError::InvalidSignature),   "by another's key"),
        (signer.sign(&json!({"alg": "EdDSA", "kid": "ec"}), &valid),        Err(TokenError::UnknownKey),    "the key is not for this algorithm"),
        (signer.sign(&json!({"alg": "HS256", "kid": "shared"}), &valid),    Err(TokenError::UnknownKey),    "a shared secret is no key"),
        (signer.sign(&json!({"alg": "none"}), &valid),                      Err(TokenError::UnknownKey),    "unsigned"),
        (signer.sign(&json!({"alg": "EdDSA", "kid": "new"}), &valid),       Err(TokenError::UnknownKey),    "a key that is not there yet"),
        (signer.sign(&json!({"alg": "EdDSA", "crit": ["b64"]}), &valid),    Err(TokenError::CriticalHeader), "unknown critical header"),
        (signer.sign(&ed, &with("iss", json!("https://eve"))),              Err(TokenError::WrongIssuer),   "of another issuer"),
        (signer.sign(&ed, &with("aud", json!("us"))),                       Ok(()),               "one audience"),
        (signer.sign(&ed, &with("aud", json!("them"))),                     Err(TokenError::WrongAudience), "for others"),
        (signer.sign(&ed, &with("aud", Value::Null)),                       Err(TokenError::WrongAudience), "for nobody"),
        (signer.sign(&ed, &with("exp", json!(NOW_S - 59))),                 Ok(()),               "clocks differ"),
        (signer.sign(&ed, &with("exp", json!(NOW_S - 60))),                 Err(TokenError::Expired),  "but not by more"),
        (signer.sign(&ed, &with("exp", json!("soon"))),                     Err(TokenError::Malformed), "no time"),
        (signer.sign(&ed, &with("exp", Value::Null)),                       Ok(()),               "for ever"),
        (signer.sign(&ed, &with("nbf", json!(NOW_S + 60))),                 Ok(()),               "clocks differ"),
        (signer.sign(&ed, &with("nbf", json!(1_000_060.5))),        Err(TokenError::NotYetValid), "but not by more"),
        ("a.b".to_owned(),                                                  Err(TokenError::Malformed), "two parts"),
        ("a.b.c".to_owned(),                                                Err(TokenError::Malformed), "no JSON"),
        (format!("{}.{}.", part(&ed), part(&valid)),                        Err(TokenError::InvalidSignature),   "no signature"),
        (format!("{}.{}.!", part(&ed), part(&valid)),                       Err(TokenError::Malformed), "no base64"),
        ("x".repeat(MAX_TOKEN_BYTES + 1),                                           Err(TokenError::Malformed), "too long"),
    ];
    for (text, want, why) in rows {
        let ours = issuer(Some("https://id"), &["us"]);
        let got = Token::parse(&text).and_then(|token| token.verify(&ours, &keys, NOW_S));
        assert_eq!(got, want, "{why}");
    }
    let text = signer.sign(&ed, &json!({"iss": "https://eve", "sub": "alice", "org": {"team": "a", "n": 1}}));
    let token = Token::parse(&text).unwrap();
    assert_eq!(token.verify(&issuer(None, &[]), &keys, NOW_S), Ok(()), "nothing else is asked for");
    let claim = |path: &str| token.claim(&path.split('.').map(str::to_owned).collect::<Vec<_>>());
    let claims = ["sub", "org.team", "org.n", "org", "org.none", "sub.x"].map(claim);
    let want = [Some("alice"), Some("a"), Some("1"), Some(r#"{"n":1,"team":"a"}"#), None, None];
    assert_eq!(claims.each_ref().map(Option::as_deref), want);
    assert_eq!((token.subject(), token.issuer()), (Ok("alice"), "https://eve"));
}

/// Uses the example signature from RFC 7515, appendix A.2.
#[test]
fn rsa_verification_matches_rfc_7515() {
    let set = json!({"keys": [{"kty": "RSA", "e": "AQAB", "n": "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ"}]});
    let text = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw";
    let keys = KeySet::parse(set.to_string().as_bytes()).unwrap();
    let token = Token::parse(text).unwrap();
    assert_eq!(token.verify(&issuer(Some("joe"), &[]), &keys, 1_300_819_380), Ok(()));
    assert_eq!(token.verify(&issuer(Some("joe"), &[]), &keys, 1_300_819_440), Err(TokenError::Expired));
    let forged = text.replace(".cC4h", ".cC4i");
    let token = Token::parse(&forged).unwrap();
    assert_eq!(token.verify(&issuer(None, &[]), &keys, 0), Err(TokenError::InvalidSignature));
}
