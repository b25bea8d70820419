//! Peer certificate verification for rustls. The trust policy varies by connection; handshake signature checks are
//! shared.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

/// The certificate chain that a TLS peer presented.
#[derive(Clone, Copy, Debug)]
pub struct PeerChain<'a> {
    /// The end-entity certificate.
    pub leaf: &'a CertificateDer<'a>,
    /// The intermediate certificates between the leaf and a root.
    pub intermediates: &'a [CertificateDer<'a>],
    /// The time at which the chain must be valid.
    pub now: UnixTime,
}

/// A trust policy for server certificates.
pub trait TrustServer: fmt::Debug + Send + Sync {
    /// Verifies that the chain is valid for the server name. `ocsp` is the stapled OCSP response.
    fn verify_server(
        &self,
        chain: PeerChain<'_>,
        server_name: &ServerName<'_>,
        ocsp: &[u8],
    ) -> Result<(), Error>;
}

/// A trust policy for client certificates.
pub trait TrustClient: fmt::Debug + Send + Sync {
    /// The CA names that are sent to clients as hints.
    fn authorities(&self) -> &[DistinguishedName];

    /// Whether a client must send a certificate.
    fn is_mandatory(&self) -> bool {
        true
    }

    /// Verifies a client's certificate chain.
    fn verify_client(&self, chain: PeerChain<'_>) -> Result<(), Error>;
}

/// Adapts a trust policy to the verifier traits of rustls.
#[derive(Debug)]
pub struct Verifier<T> {
    trust: T,
    provider: Arc<CryptoProvider>,
}

impl<T> Verifier<T> {
    /// Creates a verifier that checks chains with `trust` and signatures with the algorithms of `provider`.
    pub fn new(trust: T, provider: Arc<CryptoProvider>) -> Arc<Self> {
        Arc::new(Self { trust, provider })
    }

    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.provider.signature_verification_algorithms
    }
}

impl<T: TrustServer> ServerCertVerifier for Verifier<T> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify_server(PeerChain { leaf, intermediates, now }, server_name, ocsp)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, self.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}

impl<T: TrustClient> ClientCertVerifier for Verifier<T> {
    fn client_auth_mandatory(&self) -> bool {
        self.trust.is_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.authorities()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify_client(PeerChain { leaf, intermediates, now })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, self.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}
