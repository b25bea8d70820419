//! Opens upstream connections over TCP, a Unix socket or a CONNECT proxy, with TLS if the backend requires it.

mod environment;
mod proxy;
mod race;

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
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use tollgate_crds::{Backend, Egress, Endpoint, Roots, UpstreamTls};
use tower_service::Service;

use super::sharded_client::MayH2;
use super::tls;
use race::tcp;

/// Covers the TCP connection, the proxy's CONNECT response and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a connection. Backends with equal settings share a connection pool.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TransportConfig {
    unix: Option<PathBuf>,
    egress: Egress,
    tls: Option<UpstreamTls>,
    /// Use only HTTP/2.
    pub h2: bool,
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
        let (egress, tls) = (backend.egress.clone(), backend.tls.clone());
        Self { unix: None, egress, tls, h2: backend.h2 }
    }

    /// The settings for a direct HTTP/2-only connection.
    pub fn h2(tls: Option<UpstreamTls>) -> Self {
        Self { unix: None, egress: Egress::Direct, tls, h2: true }
    }

    /// Whether connections use TLS.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The settings for a server that is not a backend, such as a token endpoint. HTTPS uses the system's root CAs.
    pub fn for_uri(uri: &Uri, egress: Egress) -> Self {
        let (roots, alt_names) = (Roots::System, Vec::new());
        let tls = (uri.scheme_str() == Some("https")).then_some(UpstreamTls {
            server_name: None,
            roots,
            alt_names,
            skip_verify: false,
            offers_h2: false,
        });
        Self { unix: None, egress, tls, h2: false }
    }
}

impl TransportConfig {
    /// Whether a connection may use HTTP/2.
    pub(super) fn may_h2(&self) -> MayH2 {
        let offered = self.tls.as_ref().is_some_and(|tls| tls.offers_h2);
        if self.h2 || offered { MayH2::Yes } else { MayH2::No }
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
    tls: Option<(TlsConnector, Option<ServerName<'static>>)>,
    h2: bool,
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
        let shared =
            Shared { unix: transport.unix.clone(), egress: transport.egress.clone(), tls, h2: transport.h2 };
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
            let opened = tokio::time::timeout(CONNECT_TIMEOUT, shared.open(&uri)).await;
            opened.map_err(|_| {
                io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("connection timed out after {} s", CONNECT_TIMEOUT.as_secs()),
                )
            })?
        })
    }
}

impl Shared {
    async fn open(&self, uri: &Uri) -> io::Result<UpstreamConnection> {
        let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
        let port = uri.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream: Box<dyn Stream> = if let Some(path) = &self.unix {
            Box::new(UnixStream::connect(path).await?)
        } else if let Some(connect_proxy) = proxy::select(&self.egress, uri)? {
            Box::new(connect_proxy.open(host, port).await?)
        } else {
            Box::new(tcp((host, port)).await?)
        };
        let (stream, h2): (Box<dyn Stream>, _) = match &self.tls {
            None => (stream, self.h2),
            Some((connector, name)) => {
                let name = match name {
                    Some(name) => name.clone(),
                    None => tls::server_name(host).map_err(io::Error::other)?,
                };
                let stream = connector.connect(name, stream).await?;
                let h2 = self.h2 || stream.get_ref().1.alpn_protocol() == Some(b"h2");
                (Box::new(stream), h2)
            }
        };
        Ok(UpstreamConnection { stream: TokioIo::new(stream), h2 })
    }
}

/// A byte stream that can carry HTTP.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// An open connection.
pub struct UpstreamConnection {
    stream: TokioIo<Box<dyn Stream>>,
    h2: bool,
}

impl Connection for UpstreamConnection {
    fn connected(&self) -> Connected {
        let connected = Connected::new();
        if self.h2 { connected.negotiated_h2() } else { connected }
    }
}

impl hyper::rt::Read for UpstreamConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: hyper::rt::ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl hyper::rt::Write for UpstreamConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }
}
