//! Connects to an endpoint picker. Pickers use either a self-signed certificate or plaintext, and their configuration
//! does not say which. TLS is therefore tried first, unless a BackendTLSPolicy for the picker's Service specifies the
//! TLS settings.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};

use http::Uri;
use tollgate_crds::{self as crds, Roots, UpstreamTls};
use tower_service::Service;

use crate::connect::{Connector, TransportConfig, UpstreamConnection};

/// Opens connections to a picker's endpoints in round-robin order.
#[derive(Clone)]
pub(super) struct PickerConnector(Arc<Inner>);

struct Inner {
    addresses: Vec<Uri>,
    next_index: AtomicUsize,
    /// Uses the configured TLS settings, or else accepts any certificate.
    tls: Connector,
    /// The plaintext fallback. Only set if no TLS settings are configured.
    plaintext: Option<Connector>,
    /// The picker was found to use plaintext.
    uses_plaintext: AtomicBool,
}

impl PickerConnector {
    pub(super) fn new(picker: &crds::Picker) -> Result<Self, String> {
        let addresses = picker.endpoints.iter().map(|endpoint| {
            let address = endpoint.to_string();
            format!("http://{address}").parse().map_err(|error| format!("invalid address {address}: {error}"))
        });
        let unverified = || UpstreamTls {
            server_name: None,
            roots: Roots::System,
            alt_names: Vec::new(),
            skip_verify: true,
            offers_h2: true,
        };
        let tls = picker.tls.clone().unwrap_or_else(unverified);
        let plaintext =
            picker.tls.is_none().then(|| Connector::new(&TransportConfig::h2(None))).transpose()?;
        Ok(Self(Arc::new(Inner {
            addresses: addresses.collect::<Result<_, String>>()?,
            next_index: AtomicUsize::new(0),
            tls: Connector::new(&TransportConfig::h2(Some(tls)))?,
            plaintext,
            uses_plaintext: AtomicBool::new(false),
        })))
    }
}

impl Inner {
    async fn open(&self) -> io::Result<UpstreamConnection> {
        if self.addresses.is_empty() {
            return Err(io::Error::other("the picker has no ready endpoints"));
        }
        let address = &self.addresses[self.next_index.fetch_add(1, Ordering::Relaxed) % self.addresses.len()];
        let Some(plaintext) = &self.plaintext else { return self.tls.clone().call(address.clone()).await };
        if !self.uses_plaintext.load(Ordering::Relaxed) {
            match self.tls.clone().call(address.clone()).await {
                Err(error) if is_tls_mismatch(&error) => self.uses_plaintext.store(true, Ordering::Relaxed),
                opened => return opened,
            }
        }
        let opened = plaintext.clone().call(address.clone()).await;
        if opened.is_err() {
            self.uses_plaintext.store(false, Ordering::Relaxed); // A restarted picker may use TLS.
        }
        opened
    }
}

/// Whether the error suggests that the server accepted the connection but does not use TLS.
fn is_tls_mismatch(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
    )
}

impl Service<Uri> for PickerConnector {
    type Response = UpstreamConnection;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<UpstreamConnection>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _name: Uri) -> Self::Future {
        let inner = Arc::clone(&self.0);
        Box::pin(async move { inner.open().await })
    }
}
