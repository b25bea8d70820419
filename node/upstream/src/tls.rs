//! TLS client configuration for upstreams: rustls with ring, using the names and root CAs from a BackendTLSPolicy.

use std::sync::{Arc, OnceLock};

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, Error, RootCertStore};
use tollgate_crds::{Roots, UpstreamTls};
use tollgate_runtime::certificates::{PeerChain, TrustServer, Verifier};

/// Parses a name for SNI and certificate verification.
pub(crate) fn server_name(name: &str) -> Result<ServerName<'static>, String> {
    ServerName::try_from(name.to_owned()).map_err(|error| format!("invalid server name `{name}`: {error}"))
}

/// The configuration for one backend's policy. With `only_h2`, HTTP/1.1 is not offered in the handshake.
pub(crate) fn client_config(settings: &UpstreamTls, only_h2: bool) -> Result<ClientConfig, String> {
    let provider = tollgate_crds::tls_provider();
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let verifier = Verifier::new(trust(settings, &provider)?, provider);
    // rustls calls any custom verifier "dangerous". This one wraps webpki, and skips it only if configured to.
    let mut config = builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth();
    let h1 = b"http/1.1".to_vec();
    let h2 = b"h2".to_vec();
    config.alpn_protocols = match (only_h2, settings.offers_h2) {
        (true, _) => vec![h2],
        (false, true) => vec![h2, h1],
        (false, false) => vec![h1],
    };
    Ok(config)
}

fn trust(settings: &UpstreamTls, provider: &Arc<CryptoProvider>) -> Result<Trust, String> {
    if settings.skip_verify {
        return Ok(Trust::SkipVerify);
    }
    let roots = match &settings.roots {
        Roots::System => system_roots(),
        Roots::Pem(pem) => Arc::new(pem_roots(pem)?),
    };
    let webpki = WebPkiServerVerifier::builder_with_provider(roots, Arc::clone(provider))
        .build()
        .map_err(|error| error.to_string())?;
    let names = settings.alt_names.iter().map(|name| server_name(name)).collect::<Result<_, _>>()?;
    Ok(Trust::Certificate { webpki, names })
}

fn pem_roots(pem: &str) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| format!("invalid CA certificate: {error}"))?;
        roots.add(certificate).map_err(|error| format!("invalid CA certificate: {error}"))?;
    }
    if roots.is_empty() { Err("no CA certificate in ca.crt".to_owned()) } else { Ok(roots) }
}

/// The system's root CAs, loaded once. If there are none, as in a minimal container, the built-in Mozilla list is used.
fn system_roots() -> Arc<RootCertStore> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    let roots = ROOTS.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if roots.is_empty() {
            roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        }
        Arc::new(roots)
    });
    Arc::clone(roots)
}

/// The trust policy from a BackendTLSPolicy or a Backend's `tls` field.
#[derive(Debug)]
enum Trust {
    /// Verifies the chain and the name. The name must be one of `names` (Gateway API's `subjectAltNames`), or the SNI
    /// name if `names` is empty.
    Certificate { webpki: Arc<WebPkiServerVerifier>, names: Vec<ServerName<'static>> },
    /// `insecureSkipVerify: true`. Handshake signatures are still verified, but the name and chain are not.
    SkipVerify,
}

impl TrustServer for Trust {
    fn verify_server(
        &self,
        chain: PeerChain<'_>,
        sent_as_sni: &ServerName<'_>,
        ocsp: &[u8],
    ) -> Result<(), Error> {
        let Self::Certificate { webpki, names } = self else { return Ok(()) };
        let verify = |name: &ServerName<'_>| {
            webpki.verify_server_cert(chain.leaf, chain.intermediates, name, ocsp, chain.now).map(|_| ())
        };
        let Some((first, others)) = names.split_first() else { return verify(sent_as_sni) };
        // One matching name is enough. If none matches, the last error is returned.
        others.iter().fold(verify(first), |verified, name| verified.or_else(|_| verify(name)))
    }
}
