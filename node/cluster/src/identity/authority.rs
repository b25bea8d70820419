//! The cluster's certificate authority (CA), which issues node certificates.
//!
//! A rotation of the cluster secret also replaces the CA, so each CA belongs to one *version* of the secret. The old CA
//! cross-signs the new one. That certificate is called a *link*: with it, a node that still trusts only the old CA can
//! verify certificates from the new one.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
    SerialNumber, SignatureAlgorithm,
};
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;

use super::secret::{ClusterSecret, Purpose};
use super::token::Fingerprint;
use super::{ClusterId, NodeName};

/// The algorithm of every key in a cluster. Nodes exchange public keys without naming it, and rcgen's default differs
/// between its versions.
const KEY_ALGORITHM: &SignatureAlgorithm = &PKCS_ECDSA_P256_SHA256;

const DAY_HOURS: u64 = 24;
/// A node certificate is valid for one year.
pub const LEAF_LIFETIME: Duration = Duration::from_hours(365 * DAY_HOURS);
/// A node certificate is renewed after three fifths of its lifetime, which leaves over four months to notice a problem.
pub const RENEW_AFTER: Duration = Duration::from_hours(219 * DAY_HOURS);
const AUTHORITY_LIFETIME: Duration = Duration::from_hours(20 * 365 * DAY_HOURS);

/// The CA certificate and its private key (ECDSA P-256).
pub struct Authority {
    cluster: ClusterId,
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates the CA of a new cluster.
    pub fn create(cluster: ClusterId, now: SystemTime) -> Self {
        Self::with_version(cluster, 0, now)
    }

    /// Creates the next CA, for `version` of the cluster secret. Returns it with its link, which this CA signs.
    pub fn successor(&self, version: u32, now: SystemTime) -> (Self, CertificateDer<'static>) {
        let next = Self::with_version(self.cluster, version, now);
        let mut link = parameters(self.cluster, version, now);
        // No path length limit, because a chain may pass through the links of several later CAs.
        link.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let link = into_der(link.signed_by(next.issuer.key(), &self.issuer));
        (next, link)
    }

    fn with_version(cluster: ClusterId, version: u32, now: SystemTime) -> Self {
        let key = new_key();
        let parameters = parameters(cluster, version, now);
        let certificate = into_der(parameters.self_signed(&key));
        Self { cluster, certificate, issuer: Issuer::new(parameters, key) }
    }

    /// Loads the CA from the certificate and the encrypted key that the cluster stores.
    pub fn open(
        cluster: ClusterId,
        certificate: &[u8],
        encrypted_key: &[u8],
        secret: &ClusterSecret,
    ) -> Result<Self, AuthorityError> {
        let key = secret
            .decrypt(cluster, Purpose::Authority, encrypted_key)
            .map_err(|error| AuthorityError::Key(error.to_string()))?;
        let key = KeyPair::try_from(key).map_err(|error| AuthorityError::Key(error.to_string()))?;
        let certificate = CertificateDer::from(certificate.to_vec());
        let parsed = ParsedCertificate::try_from(&certificate)
            .map_err(|error| AuthorityError::Certificate(error.to_string()))?;
        if parsed.subject_public_key_info().as_ref() != key.subject_public_key_info() {
            return Err(AuthorityError::KeyMismatch);
        }
        // The CA's subject contains its version. The key was encrypted with that version of the secret and is never
        // encrypted again, so the ciphertext's header gives the version.
        let version = ClusterSecret::version_of(encrypted_key)
            .map_err(|error| AuthorityError::Key(error.to_string()))?;
        // A certificate identifies its issuer by subject and key, so the time in these parameters does not matter.
        Ok(Self { cluster, certificate, issuer: Issuer::new(parameters(cluster, version, UNIX_EPOCH), key) })
    }

    /// The CA certificate, in DER.
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The fingerprint by which joining nodes verify the CA.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.certificate)
    }

    /// The private key, encrypted for storage in the replicated state.
    pub fn encrypted_key(&self, secret: &ClusterSecret) -> Vec<u8> {
        secret.encrypt(self.cluster, Purpose::Authority, self.issuer.key().serialized_der())
    }

    /// Issues a node certificate. `public_key` is an uncompressed P-256 point.
    pub fn issue(
        &self,
        node: u64,
        public_key: &[u8],
        now: SystemTime,
    ) -> Result<CertificateDer<'static>, AuthorityError> {
        // 04, then two coordinates of 32 bytes: SEC 1, section 2.3.3.
        if public_key.len() != 65 || public_key[0] != 4 {
            return Err(AuthorityError::PublicKey { bytes: public_key.len() });
        }
        let name = NodeName { node, cluster: self.cluster };
        let mut leaf = CertificateParams::default();
        leaf.subject_alt_names = vec![host_name(name)];
        leaf.distinguished_name = common_name(&format!("Tollgate node {node}"));
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        leaf.use_authority_key_identifier_extension = true;
        leaf.serial_number = Some(serial_number());
        set_validity(&mut leaf, now, LEAF_LIFETIME);
        Ok(into_der(leaf.signed_by(&RawPublicKey(public_key), &self.issuer)))
    }
}

/// Generates a key pair for a certificate.
pub(super) fn new_key() -> KeyPair {
    KeyPair::generate_for(KEY_ALGORITHM).expect("the operating system provides randomness")
}

fn into_der(signed: Result<Certificate, rcgen::Error>) -> CertificateDer<'static> {
    signed.expect("the parameters are always encodable as DER").der().clone()
}

fn host_name(name: NodeName) -> SanType {
    SanType::DnsName(name.to_string().try_into().expect("a node's name is ASCII"))
}

/// A raw P-256 public key.
struct RawPublicKey<'a>(&'a [u8]);

impl PublicKeyData for RawPublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        KEY_ALGORITHM
    }
}

/// The parameters of the CA certificate for `version` of the cluster secret.
fn parameters(cluster: ClusterId, version: u32, now: SystemTime) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    // Each version has its own subject. With equal subjects, a verifier would have to try the links in every order.
    let suffix = if version == 0 { String::new() } else { format!(" CA {version}") };
    parameters.distinguished_name = common_name(&format!("Tollgate cluster {cluster}{suffix}"));
    // A path length of 0 forbids intermediate CAs. The link of the next CA still verifies, because webpki does not
    // apply the limit to a trust anchor.
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    // `Authority::open` derives the key identifier again, and it must equal the one in the stored certificate.
    parameters.key_identifier_method = KeyIdMethod::Sha256;
    parameters.serial_number = Some(serial_number());
    set_validity(&mut parameters, now, AUTHORITY_LIFETIME);
    parameters
}

fn common_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// A random positive number, as required by RFC 5280, section 4.1.2.2.
fn serial_number() -> SerialNumber {
    let mut bytes: [u8; 16] = rand::random();
    bytes[0] &= 0x7f;
    SerialNumber::from_slice(&bytes)
}

/// Sets the validity period. rcgen uses types of the `time` crate, so the dates are built as offsets from 1970.
fn set_validity(parameters: &mut CertificateParams, now: SystemTime, lifetime: Duration) {
    let since_epoch = now.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    // The certificate is valid from 1970, because the issuer's clock may be ahead of the verifier's by any amount.
    parameters.not_before = epoch;
    parameters.not_after = epoch + since_epoch + lifetime;
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority(of {}, ..)", self.cluster)
    }
}

/// An error from loading the CA or issuing a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthorityError {
    /// The private key cannot be decrypted or parsed.
    #[error("invalid cluster CA key: {0}")]
    Key(String),
    /// The certificate cannot be parsed.
    #[error("invalid cluster CA certificate: {0}")]
    Certificate(String),
    /// The certificate does not match the private key.
    #[error("the cluster CA certificate does not match its key")]
    KeyMismatch,
    /// The key to certify is not a P-256 public key.
    #[error("expected an uncompressed P-256 public key (65 bytes), got {bytes} bytes")]
    PublicKey {
        /// The key's length.
        bytes: usize,
    },
}
