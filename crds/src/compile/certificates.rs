//! Loads listener TLS certificates and resolves references to Secrets.
//!
//! A `String` error describes what was expected, such as ProblemKind::WrongKind.expecting("a Secret of the core
//! group"). The caller reports it as a problem of the field that holds the reference.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, Error, RootCertStore};

use super::grants::{self, Referrer};
use super::index::{Entry, Index};
use crate::load::Loaded;
use crate::problem::{Expected, Problem, ProblemKind, excerpt, report_once};
use crate::resources::{GATEWAY_GROUP, ListenerTls, SecretContent, SecretReference, TlsMode};
use crate::snapshot::{ResourceName, Sensitive};

/// The keys of a Secret of type kubernetes.io/tls.
const CHAIN: &str = "tls.crt";
const KEY: &str = "tls.key";

/// Loads a listener's certificates. Returns `None` if the listener must not be opened.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    path: &str,
    tls: &ListenerTls,
    problems: &mut Vec<Problem>,
) -> Option<Vec<Arc<CertifiedKey>>> {
    let ListenerTls { mode, certificate_refs, options, frontend_validation: _ } = tls;
    if *mode == TlsMode::Passthrough {
        problems.push(loaded.problem(&format!("{path}.tls.mode"), "Passthrough", "Terminate"));
        return None;
    }
    if !options.is_empty() {
        problems.push(loaded.ignored(&format!("{path}.tls.options"), "no options (none are supported)"));
    }
    let mut found = Vec::new();
    for (i, reference) in certificate_refs.iter().enumerate() {
        let field = format!("{path}.tls.certificateRefs[{i}]");
        match certificate(index, loaded, reference, problems) {
            Ok(certificate) => found.push(certificate),
            Err(expected) => problems.push(loaded.problem(&field, excerpt(&reference.name), expected)),
        }
    }
    if found.is_empty() {
        let expected = "at least one valid certificate (the listener is not opened)";
        problems.push(loaded.problem(&format!("{path}.tls.certificateRefs"), "", expected));
        return None;
    }
    Some(found)
}

/// Loads the certificate chain and private key in one Secret of the Gateway `loaded`.
fn certificate(
    index: &Index<'_>,
    loaded: &Loaded,
    reference: &SecretReference,
    problems: &mut Vec<Problem>,
) -> Result<Arc<CertifiedKey>, Expected> {
    let from = Referrer::new(GATEWAY_GROUP, "Gateway", loaded.name.namespace.as_str());
    let secret = secret(index, from, reference)?;
    if secret.spec.secret_type.as_deref() != Some("kubernetes.io/tls") {
        let expected = "a Secret of type kubernetes.io/tls".to_owned();
        // If the Secret holds no certificate, the reference is wrong, not the Secret.
        let has_certificate = secret.spec.contains_key(CHAIN);
        return Err(if has_certificate {
            report_invalid(secret.loaded, "type", expected, problems)
        } else {
            expected.into()
        });
    }
    let chain = text(secret, CHAIN, problems)?;
    let key = text(secret, KEY, problems)?;
    certified_key(chain.expose(), key.expose()).map(Arc::new).map_err(|(name, expected)| {
        report_invalid(secret.loaded, &secret.spec.field_path(name), expected, problems)
    })
}

/// Parses and matches a certificate chain and private key. An error names the invalid Secret key, never its content.
pub fn certified_key(chain_pem: &str, key_pem: &str) -> Result<CertifiedKey, (&'static str, String)> {
    let chain = CertificateDer::pem_slice_iter(chain_pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let Some(chain) = chain.ok().filter(|chain| !chain.is_empty()) else {
        return Err((CHAIN, "a PEM certificate chain, server certificate first".to_owned()));
    };
    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes())
        .map_err(|_| (KEY, "an unencrypted PEM private key".to_owned()))?;
    let key = crate::tls_provider().key_provider.load_private_key(key);
    let key = key.map_err(|error| (KEY, format!("a supported private key ({error})")))?;
    let certified = CertifiedKey::new(chain, key);
    match certified.keys_match() {
        Ok(()) => Ok(certified),
        // rustls could not parse the certificate, so the keys are compared in another way.
        Err(Error::InvalidCertificate(CertificateError::Other(_))) if contains_public_key(&certified) => {
            Ok(certified)
        }
        Err(Error::InvalidCertificate(reason)) => Err((CHAIN, format!("valid certificates ({reason})"))),
        Err(_) => Err((KEY, format!("the private key that matches the first certificate in {CHAIN}"))),
    }
}

/// Whether the certificate contains the bytes of the public key. This accepts certificates that rustls rejects but
/// other clients trust, such as the X.509 v1 certificates that `openssl x509` creates without extensions.
fn contains_public_key(certified: &CertifiedKey) -> bool {
    let (Ok(certificate), Some(key)) = (certified.end_entity_cert(), certified.key.public_key()) else {
        return false;
    };
    certificate.windows(key.len()).any(|bytes| bytes == key.as_ref())
}

/// Whether `pem` holds at least one certificate, and all of them are usable as root CAs.
pub(super) fn are_ca_certificates(pem: &str) -> bool {
    let mut roots = RootCertStore::empty();
    let all = CertificateDer::pem_slice_iter(pem.as_bytes())
        .all(|certificate| certificate.is_ok_and(|certificate| roots.add(certificate).is_ok()));
    all && !roots.is_empty()
}

/// Reads a key of a ConfigMap or a Secret. Returns that resource, the key's field and its text.
pub(super) fn read_key<'a>(
    index: &Index<'a>,
    group: &str,
    kind: &str,
    name: &ResourceName,
    key: &str,
    problems: &mut Vec<Problem>,
) -> Result<(&'a Loaded, String, String), Expected> {
    // The empty group is Kubernetes' core API group.
    match (group, kind) {
        ("", "ConfigMap") => {
            let map = index.config_map(name)?;
            Ok((map.loaded, format!("data[{key}]"), map.spec.data.get(key).cloned().unwrap_or_default()))
        }
        ("", "Secret") => {
            let secret = index.secret(name)?;
            Ok((secret.loaded, secret.spec.field_path(key), text(secret, key, problems)?.expose().to_owned()))
        }
        _ => Err(ProblemKind::WrongKind.expecting("a ConfigMap or a Secret of the core group")),
    }
}

/// Reads the text under a key of a Secret. An invalid value is reported as a problem of the Secret.
pub(super) fn text(
    secret: Entry<'_, SecretContent>,
    key: &str,
    problems: &mut Vec<Problem>,
) -> Result<Sensitive, Expected> {
    let Entry { loaded, spec } = secret;
    spec.text(key).map_err(|reason| {
        let expected =
            format!("a valid value, because another resource needs this key ({key} {})", reason.expected());
        report_invalid(loaded, &spec.field_path(key), expected, problems)
    })
}

/// Parses the text under a key of a Secret. An error from `parse` is reported as a problem of the Secret.
pub(super) fn parse_text<T>(
    secret: Entry<'_, SecretContent>,
    key: &str,
    problems: &mut Vec<Problem>,
    parse: impl FnOnce(&str) -> Result<T, String>,
) -> Result<T, Expected> {
    parse(text(secret, key, problems)?.expose())
        .map_err(|expected| report_invalid(secret.loaded, &secret.spec.field_path(key), expected, problems))
}

/// Reports invalid content once, as a problem of the Secret or ConfigMap that holds it, so that the last valid version
/// of that resource can stay in use. Returns the `expected` text for the resources that refer to it.
pub(super) fn report_invalid(
    loaded: &Loaded,
    field: &str,
    expected: impl Into<String>,
    problems: &mut Vec<Problem>,
) -> Expected {
    let Loaded { kind, name, .. } = loaded;
    let expected = expected.into();
    // In Kubernetes, a Secret or ConfigMap has no status that could show its problem.
    let for_referrers = if loaded.is_from_api_server() && matches!(*kind, "Secret" | "ConfigMap") {
        format!("a valid {kind} ({name}, {field}: expected {expected})").into()
    } else {
        Expected::valid(kind, name)
    };
    report_once(problems, loaded.problem(field, "", expected));
    for_referrers
}

/// Resolves a Secret reference. A reference to another namespace needs a ReferenceGrant.
pub(super) fn secret<'a>(
    index: &Index<'a>,
    from: Referrer<'_>,
    reference: &SecretReference,
) -> Result<Entry<'a, SecretContent>, Expected> {
    let SecretReference { group, kind, name, namespace } = reference;
    if !group.is_empty() || &**kind != "Secret" {
        return Err(ProblemKind::WrongKind.expecting("a Secret of the core group"));
    }

    let target = ResourceName::new(namespace.as_ref().map_or(from.namespace, |namespace| namespace), &**name);
    // The empty string is the core API group.
    grants::check(index, from, "", "Secret", &target)?;
    index.secret(&target)
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;
    use rcgen::KeyPair;

    use super::*;

    #[test]
    fn server_certificate_and_key_are_validated() {
        let own = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
        let key = own.signing_key.serialize_pem();
        let other = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap().serialize_pem();
        let version_3 = own.cert.der().to_vec();
        let version_1 = swapped(&version_3, &[0xa0, 3, 2, 1, 2], &[0xa0, 3, 2, 1, 0]);
        let mut cut = version_3.clone();
        cut.truncate(version_3.len() - 1);
        #[rustfmt::skip]
        let cases = [
            // certificate  key     at fault     why
            (&version_3, &key,   None,        "they belong together"),
            (&version_3, &other, Some(KEY),   "another's key"),
            (&version_1, &key,   None,        "what `openssl x509 -req` makes, and rustls alone would not take"),
            (&version_1, &other, Some(CHAIN), "wrong key, reported only as an unreadable certificate"),
            (&cut,       &key,   Some(CHAIN), "no client can read it"),
        ];
        for (certificate, key, at_fault, reason) in cases {
            let body = BASE64_STANDARD.encode(certificate);
            let pem = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
            let found = certified_key(&pem, key).err();
            assert_eq!(found.as_ref().map(|(name, _)| *name), at_fault, "{reason}: {found:?}");
        }
    }

    fn swapped(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
        let i = bytes.windows(old.len()).position(|some| some == old).unwrap();
        [&bytes[..i], new, &bytes[i + old.len()..]].concat()
    }
}
