//! What the admin port does before routing: TLS and the path prefix. The servers during and after startup share it.

use std::sync::Arc;
use std::time::Duration;

use http::Request;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tollgate_admin_types::error::ApiError;

use super::tls::CertificateFiles;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection: a handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;
/// The paths that are served without TLS too. They need no credential, and many probes cannot verify a certificate.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// How the admin port is reached.
#[derive(Clone, Default)]
pub struct AdminPort {
    tls: Option<(Arc<CertificateFiles>, TlsAcceptor)>,
    path_prefix: &'static str,
}

/// The properties of one connection that each of its requests is checked against.
#[derive(Clone, Copy)]
pub(super) struct Link {
    /// Whether the port has TLS but the client connected without it.
    lacks_tls: bool,
    path_prefix: &'static str,
}

impl AdminPort {
    pub fn new(certificate: Option<CertificateFiles>, path_prefix: &'static str) -> Self {
        let tls = certificate.map(Arc::new).map(|files| {
            let mut config = ServerConfig::builder_with_provider(tollgate_crds::tls_provider())
                .with_safe_default_protocol_versions()
                .expect("ring has suites for TLS 1.2 and 1.3")
                .with_no_client_auth()
                .with_cert_resolver(Arc::<CertificateFiles>::clone(&files));
            // The server during startup has no HTTP/2.
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
            (files, TlsAcceptor::from(Arc::new(config)))
        });
        Self { tls, path_prefix }
    }

    pub fn certificate(&self) -> Option<&CertificateFiles> {
        self.tls.as_ref().map(|(files, _)| &**files)
    }

    /// Completes the TLS handshake, if the client begins one. `None` if it fails.
    pub(super) async fn accept(&self, stream: TcpStream) -> Option<(Box<dyn Stream>, Link)> {
        let link = Link { lacks_tls: false, path_prefix: self.path_prefix };
        let Some((_, acceptor)) = &self.tls else { return Some((Box::new(stream), link)) };
        let handshake = async {
            let mut first = [0];
            stream.peek(&mut first).await.ok()?;
            let (stream, lacks_tls): (Box<dyn Stream>, _) = match first {
                [TLS_HANDSHAKE] => (Box::new(acceptor.accept(stream).await.ok()?), false),
                _ => (Box::new(stream), true),
            };
            Some((stream, Link { lacks_tls, ..link }))
        };
        tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()?
    }
}

impl Link {
    /// Removes the path prefix. Fails for a request that must not arrive in the clear.
    pub(super) fn admit<B>(self, request: &mut Request<B>) -> Result<(), ApiError> {
        tollgate_pipeline::path::strip_prefix(request.uri_mut(), self.path_prefix);
        if self.lacks_tls && !PROBES.contains(&request.uri().path()) {
            return Err(ApiError::bad_request(
                "the admin port has TLS: use an address that starts with https://",
            ));
        }
        Ok(())
    }
}
