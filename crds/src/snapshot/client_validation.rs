//! Verifies client certificates for a listener, and reads the names that map them to Consumers.

use std::sync::Arc;

use ring::digest::{SHA256, digest};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, DistinguishedName, Error};
use webpki::EndEntityCert;

use super::ValueMatch;

/// The object identifier of the attribute `commonName` (RFC 5280, appendix A.1).
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// What a listener asks of its clients' certificates.
#[derive(Debug, Default)]
pub struct ClientValidation {
    /// Whether a client must send a certificate.
    pub is_mandatory: bool,
    /// Whether a client with an invalid certificate is served. That certificate identifies nobody.
    pub accepts_invalid: bool,
    /// The trusted CA certificates.
    pub authorities: Vec<CertificateDer<'static>>,
    /// Checks the chain and its revocation. `None` without `authorities`.
    pub(crate) verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// The SHA-256 hashes of the allowed certificates and public keys. If empty, all are allowed.
    pub(crate) hashes: Vec<Vec<u8>>,
    /// A certificate must match one entry of these two lists, unless both are empty.
    pub(crate) dns_names: Vec<ValueMatch>,
    pub(crate) uris: Vec<ValueMatch>,
}

impl ClientValidation {
    /// The CA names that are sent to clients, so that they can choose a certificate.
    pub fn hints(&self) -> &[DistinguishedName] {
        self.verifier.as_ref().map_or(&[], |verifier| verifier.root_hint_subjects())
    }

    /// Checks a client's certificate and the intermediate CAs that it has sent. The chain must lead to a trusted CA,
    /// and the certificate must have an allowed hash and an allowed name.
    pub fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let verifier = self.verifier.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        verifier.verify_client_cert(leaf, intermediates, now)?;

        let parsed = EndEntityCert::try_from(leaf).map_err(|_| CertificateError::BadEncoding)?;
        let is_listed = |der: &[u8]| self.hashes.iter().any(|hash| hash == digest(&SHA256, der).as_ref());
        let has_hash =
            self.hashes.is_empty() || is_listed(leaf) || is_listed(&parsed.subject_public_key_info());

        let matches =
            |allowed: &[ValueMatch], name: &str| allowed.iter().any(|one| one.matches(name.as_bytes()));
        let has_name = (self.dns_names.is_empty() && self.uris.is_empty())
            || parsed.valid_dns_names().any(|name| matches(&self.dns_names, name))
            || parsed.valid_uri_names().any(|name| matches(&self.uris, name));

        if has_hash && has_name {
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }
}

/// A certificate's URIs and DNS names. Its common name counts only without those (RFC 6125, section 6.4.4).
pub fn certificate_names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok(parsed) = EndEntityCert::try_from(certificate) else { return Vec::new() };
    let names: Vec<String> =
        parsed.valid_uri_names().chain(parsed.valid_dns_names()).map(str::to_owned).collect();
    if names.is_empty() { common_name(parsed.subject()).into_iter().collect() } else { names }
}

/// The common name in a DER-encoded subject. Returns `None` unless the subject has exactly one.
fn common_name(subject: &[u8]) -> Option<String> {
    // `subject` lacks the header of its DER sequence, which the parser needs.
    let sequence =
        yasna::construct_der(|writer| writer.write_sequence(|content| content.next().write_der(subject)));
    let mut found = Vec::new();
    let mut read_attribute = |attribute: yasna::BERReader<'_, '_>| {
        attribute.read_sequence(|pair| {
            let kind = pair.next().read_oid()?;
            let value = pair.next().read_tagged_der()?;
            if kind.components()[..] == COMMON_NAME {
                found.push(String::from_utf8(value.value().to_vec()));
            }
            Ok(())
        })
    };
    // A distinguished name is a sequence of sets of attributes, and each attribute is a pair of type and value.
    yasna::parse_ber(&sequence, |name| name.read_sequence_of(|part| part.read_set_of(&mut read_attribute)))
        .ok()?;

    if found.len() != 1 {
        return None;
    }
    found.pop()?.ok()
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    #[test]
    fn the_common_name_counts_only_without_other_names() {
        let uri = SanType::URI("spiffe://a/b".try_into().unwrap());
        let dns = SanType::DnsName("a.test".try_into().unwrap());
        for (alt_names, want) in [(vec![], vec!["Büro 7"]), (vec![dns, uri], vec!["spiffe://a/b", "a.test"])]
        {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::OrganizationName, "Acme");
            parameters.distinguished_name.push(DnType::CommonName, "Büro 7");
            parameters.subject_alt_names = alt_names;
            let der = parameters
                .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap()
                .der()
                .to_vec();
            assert_eq!(certificate_names(&der.clone().into()), want);
            for at in 0..der.len() {
                assert!(certificate_names(&der[..at].into()).is_empty(), "cut at {at}");
                let mut damaged = der.clone();
                damaged[at] ^= 0x81;
                assert!(certificate_names(&damaged.into()).len() <= 2);
            }
        }
    }
}
