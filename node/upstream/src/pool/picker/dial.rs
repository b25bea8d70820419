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

use crate::connect::{Connector, Link, Reach};

/// Opens connections to a picker's endpoints in round-robin order.
#[derive(Clone)]
pub(super) struct Dial(Arc<Ways>);

struct Ways {
    addresses: Vec<Uri>,
    turn: AtomicUsize,
    /// Uses the configured TLS settings, or else accepts any certificate.
    first: Connector,
    /// The plaintext fallback. Only set if no TLS settings are configured.
    clear: Option<Connector>,
    /// The picker was found to use plaintext.
    is_clear: AtomicBool,
}

impl Dial {
    pub(super) fn new(picker: &crds::Picker) -> Result<Self, String> {
        let addresses = picker.endpoints.iter().map(|endpoint| {
            let address = endpoint.to_string();
            format!("http://{address}").parse().map_err(|error| format!("invalid address {address}: {error}"))
        });
        let any = || UpstreamTls {
            server_name: None,
            roots: Roots::System,
            alt_names: Vec::new(),
            skip_verify: true,
            offers_h2: true,
        };
        let tls = picker.tls.clone().unwrap_or_else(any);
        let clear = picker.tls.is_none().then(|| Connector::new(&Reach::h2(None))).transpose()?;
        Ok(Self(Arc::new(Ways {
            addresses: addresses.collect::<Result<_, String>>()?,
            turn: AtomicUsize::new(0),
            first: Connector::new(&Reach::h2(Some(tls)))?,
            clear,
            is_clear: AtomicBool::new(false),
        })))
    }
}

impl Ways {
    async fn open(&self) -> io::Result<Link> {
        if self.addresses.is_empty() {
            return Err(io::Error::other("the picker has no ready endpoints"));
        }
        let address = &self.addresses[self.turn.fetch_add(1, Ordering::Relaxed) % self.addresses.len()];
        let Some(clear) = &self.clear else { return self.first.clone().call(address.clone()).await };
        if !self.is_clear.load(Ordering::Relaxed) {
            match self.first.clone().call(address.clone()).await {
                Err(error) if is_about_tls(&error) => self.is_clear.store(true, Ordering::Relaxed),
                opened => return opened,
            }
        }
        let opened = clear.clone().call(address.clone()).await;
        if opened.is_err() {
            self.is_clear.store(false, Ordering::Relaxed); // Its replacement may use TLS.
        }
        opened
    }
}

/// Whether the error suggests that the server accepted the connection but does not use TLS.
fn is_about_tls(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
    )
}

impl Service<Uri> for Dial {
    type Response = Link;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Link>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _name: Uri) -> Self::Future {
        let ways = Arc::clone(&self.0);
        Box::pin(async move { ways.open().await })
    }
}
