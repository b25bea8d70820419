//! Opens upstream connections over TCP, a Unix socket or a CONNECT proxy, with TLS if the backend requires it.

mod environment;
mod failure;
mod last_frames;
mod liveness;
mod proxy;
mod public;
mod race;
mod stale;

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tollgate_crds::{Backend, Egress, Endpoint, Roots, UpstreamTls};
use tollgate_runtime::files::Socket;
use tower_service::Service;

use super::tls;
pub use failure::ConnectFailure;
use failure::Stage;
use last_frames::LastFrames;
pub use liveness::{configure_ack_timeout, watch_client};
pub use public::is_public_address;
use stale::StaleDetector;
pub(crate) use stale::Unread;

/// Covers the name lookup, the TCP connection, the proxy's CONNECT response and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a connection. Backends with equal settings share a connection pool.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TransportConfig {
    /// The Unix socket to connect to, instead of the URI's host.
    unix: Option<PathBuf>,
    /// Whether to connect directly or through a proxy.
    egress: Egress,
    tls: Option<UpstreamTls>,
    /// Use only HTTP/2. The HTTP client must be built with `http2_only` to match.
    pub h2: bool,
    /// Refuse a host that resolves to a private address. A proxy resolves names itself, so this does not apply to it.
    is_public_only: bool,
}

impl TransportConfig {
    /// The settings for one endpoint of a backend.
    pub fn for_endpoint(backend: &Backend, endpoint: &Endpoint) -> Self {
        let unix = match endpoint {
            Endpoint::Unix { path } => Some(PathBuf::from(path)),
            Endpoint::Host { .. } => None,
        };
        Self { unix, ..Self::for_any_host(backend) }
    }

    /// The settings for any TCP endpoint of a backend.
    pub fn for_any_host(backend: &Backend) -> Self {
        let egress = backend.egress.clone();
        let tls = backend.tls.clone();
        Self { unix: None, egress, tls, h2: backend.h2, is_public_only: false }
    }

    /// The settings for a direct HTTP/2-only connection.
    pub fn h2(tls: Option<UpstreamTls>) -> Self {
        Self { unix: None, egress: Egress::Direct, tls, h2: true, is_public_only: false }
    }

    /// The same settings without HTTP/2, for a protocol upgrade.
    #[must_use]
    pub fn http1_only(self) -> Self {
        Self { tls: self.tls.map(|tls| UpstreamTls { offers_h2: false, ..tls }), h2: false, ..self }
    }

    /// Whether connections use TLS.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The settings for a server that is not a backend, such as a token endpoint. HTTPS uses the system's root CAs.
    pub fn for_uri(uri: &Uri, egress: Egress) -> Self {
        let roots = Roots::System;
        let alt_names = Vec::new();
        let tls = (uri.scheme_str() == Some("https")).then_some(UpstreamTls {
            server_name: None,
            roots,
            alt_names,
            skip_verify: false,
            offers_h2: false,
        });
        Self { unix: None, egress, tls, h2: false, is_public_only: false }
    }

    /// The same settings for a host that an untrusted party has named.
    #[must_use]
    pub fn public_only(self) -> Self {
        Self { is_public_only: true, ..self }
    }

    /// Sets the CAs that a TLS connection trusts.
    pub fn set_roots(&mut self, roots: Roots) {
        if let Some(tls) = &mut self.tls {
            tls.roots = roots;
        }
    }

    /// Whether the server chooses between HTTP/2 and HTTP/1.1 in the TLS handshake (ALPN).
    pub(super) fn negotiates_protocol(&self) -> bool {
        self.may_h2() && !self.h2
    }

    /// Whether a connection may use HTTP/2.
    pub(super) fn may_h2(&self) -> bool {
        self.h2 || self.tls.as_ref().is_some_and(|tls| tls.offers_h2)
    }
}

/// Opens connections with one `TransportConfig`.
#[derive(Clone)]
pub struct Connector {
    shared: Arc<Shared>,
}

struct Shared {
    unix: Option<PathBuf>,
    egress: Egress,
    /// `None` without TLS. The server name, if set, replaces the URI's host in SNI and certificate verification.
    tls: Option<(TlsConnector, Option<ServerName<'static>>)>,
    is_h2_only: bool,
    is_public_only: bool,
}

impl Connector {
    /// Creates a connector. Fails if a certificate or server name is invalid.
    pub fn new(transport: &TransportConfig) -> Result<Self, String> {
        let tls = match &transport.tls {
            None => None,
            Some(settings) => {
                let config = tls::client_config(settings, transport.h2)?;
                let name = settings.server_name.as_deref().map(tls::server_name).transpose()?;
                Some((TlsConnector::from(Arc::new(config)), name))
            }
        };
        let shared = Shared {
            unix: transport.unix.clone(),
            egress: transport.egress.clone(),
            tls,
            is_h2_only: transport.h2,
            is_public_only: transport.is_public_only,
        };
        Ok(Self { shared: Arc::new(shared) })
    }
}

impl Service<Uri> for Connector {
    type Response = UpstreamConnection;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<UpstreamConnection>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let started = Instant::now();
            let stream = shared.open(&uri, started + CONNECT_TIMEOUT).await?;
            let is_h2 = shared.is_h2_only || stream.is_h2();
            // A server may close a connection just as a request is written. These wrappers find out whether it has
            // processed the request, and so whether that can be sent again safely.
            let stream: Box<dyn Stream> = if is_h2 {
                Box::new(LastFrames::new(stream))
            } else {
                Box::new(StaleDetector::new(stream, started))
            };
            Ok(TokioIo::new(stream))
        })
    }
}

impl Shared {
    async fn open(&self, uri: &Uri, deadline: Instant) -> io::Result<Box<dyn Stream>> {
        // A URI has an IPv6 address in brackets.
        let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
        let port = uri.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream: Box<dyn Stream> = if let Some(path) = &self.unix {
            let connect = async {
                Socket::Upstream.check_room()?;
                UnixStream::connect(path).await
            };
            Box::new(Stage::Socket.run(deadline, connect).await?)
        } else if let Some(selected) = proxy::select(&self.egress, uri)? {
            Box::new(Stage::Proxy.run(deadline, proxy::open_tunnel(selected, host, port)).await?)
        } else {
            let addresses = Stage::Dns.run(deadline, race::resolve((host, port))).await?;
            // The addresses that are checked are the ones that are used, so a second DNS response cannot differ.
            if self.is_public_only && !addresses.iter().all(|address| is_public_address(address.ip())) {
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, "it has a private address"));
            }
            Box::new(Stage::Socket.run(deadline, race::connect(addresses)).await?)
        };
        let Some((connector, name)) = &self.tls else { return Ok(stream) };
        let name = match name {
            Some(name) => name.clone(),
            None => tls::server_name(host).map_err(io::Error::other)?,
        };
        Ok(Box::new(Stage::Tls.run(deadline, connector.connect(name, stream)).await?))
    }
}

/// An open connection.
pub type UpstreamConnection = TokioIo<Box<dyn Stream>>;

/// A byte stream that can carry HTTP.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {
    /// Whether the server selected HTTP/2 through ALPN.
    fn is_h2(&self) -> bool {
        false
    }

    /// The TCP socket that carries the stream. `None` for a Unix socket.
    fn tcp(&self) -> Option<&TcpStream>;

    /// Takes the socket's pending error, such as a reset that arrived after the server's close.
    fn take_error(&self) -> Option<io::Error>;
}

impl Stream for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }

    fn take_error(&self) -> Option<io::Error> {
        // This calls the socket's own method of the same name.
        Self::take_error(self).ok()?
    }
}

impl Stream for UnixStream {
    fn tcp(&self) -> Option<&TcpStream> {
        None
    }

    fn take_error(&self) -> Option<io::Error> {
        // This calls the socket's own method of the same name.
        Self::take_error(self).ok()?
    }
}

impl Stream for TlsStream<Box<dyn Stream>> {
    fn is_h2(&self) -> bool {
        let (_, session) = self.get_ref();
        session.alpn_protocol() == Some(b"h2")
    }

    fn tcp(&self) -> Option<&TcpStream> {
        let (stream, _) = self.get_ref();
        stream.tcp()
    }

    fn take_error(&self) -> Option<io::Error> {
        let (stream, _) = self.get_ref();
        stream.take_error()
    }
}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        if self.is_h2() { Connected::new().negotiated_h2() } else { Connected::new() }
    }
}
