//! A client's address and TLS certificate, which are known before its request is authenticated.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use tollgate_crds::{ClientValidation, InboundPort, Protocol};

pub const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The longest time for which an open connection can use an expired certificate.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Where a request comes from.
#[derive(Clone)]
pub struct Remote {
    /// The client's address: that of the socket, or the one that a trusted proxy has reported.
    pub address: IpAddr,
    /// The socket's address. `None` in a dry run, which has no connection.
    pub peer: Option<IpAddr>,
    pub certificate: Option<Arc<ClientCertificate>>,
    /// The path under which a reverse proxy publishes the client port. Empty, or without a trailing slash.
    pub path_prefix: &'static str,
    pub origin: RequestOrigin,
}

/// Whether a web page of another origin has made a browser send the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOrigin {
    /// The sender is a program, one of the gateway's own pages, or a page that a CORS policy allows.
    Allowed,
    /// The page has the host name by which it calls, but may have pointed that name here (DNS rebinding).
    Unverified,
    /// The page has another origin.
    Foreign,
}

/// The certificate chain from a client's TLS handshake. The handshake has proved that the client holds its key.
pub struct ClientCertificate {
    leaf: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
    /// The names in the leaf certificate, by which a Consumer is found.
    pub(crate) names: Vec<String>,
    last_check: Mutex<Option<CertificateCheck>>,
}

/// The result of verifying a certificate against a listener's settings.
struct CertificateCheck {
    validation: Arc<ClientValidation>,
    at: Instant,
    is_valid: bool,
}

impl ClientCertificate {
    pub fn new(chain: &[CertificateDer<'static>]) -> Option<Arc<Self>> {
        let (leaf, intermediates) = chain.split_first()?;
        let names = tollgate_crds::certificate_names(leaf);
        Some(Arc::new(Self {
            leaf: leaf.clone(),
            intermediates: intermediates.to_vec(),
            names,
            last_check: Mutex::default(),
        }))
    }

    /// Repeats the handshake's verification, because a connection can outlast the certificate, its CA and the
    /// listener's settings. The last result is reused for `RECHECK_INTERVAL`, unless the settings have changed.
    pub(crate) fn is_valid(&self, validation: &Arc<ClientValidation>) -> bool {
        let mut last = self.last_check.lock();
        if let Some(check) = &*last
            && Arc::ptr_eq(&check.validation, validation)
            && check.at.elapsed() <= RECHECK_INTERVAL
        {
            return check.is_valid;
        }

        let at = Instant::now();
        let is_valid = validation.verify(&self.leaf, &self.intermediates, UnixTime::now()).is_ok();
        *last = Some(CertificateCheck { validation: Arc::clone(validation), at, is_valid });
        is_valid
    }
}

impl Remote {
    /// The request's `X-Forwarded-For` with the socket's address appended, so that a backend can trust its last entry.
    pub fn forwarded_for(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let peer = self.peer?.to_canonical().to_string();
        let earlier = headers.get_all(FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
        HeaderValue::try_from(earlier.chain([&*peer]).collect::<Vec<_>>().join(", ").into_bytes()).ok()
    }

    /// The URL by which the client has reached the gateway, without a trailing slash.
    pub fn base_url(&self, uri: &Uri, headers: &HeaderMap, port: InboundPort) -> String {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let host = uri
            .authority()
            .map(Authority::as_str)
            .or_else(|| text(header::HOST.as_str()))
            .unwrap_or_default();
        let forwarded = text("x-forwarded-proto").filter(|scheme| ["http", "https"].contains(scheme));
        let own = if port.protocol == Protocol::Https { "https" } else { "http" };
        format!("{}://{host}{}", forwarded.unwrap_or(own), self.path_prefix)
    }
}
