//! Protocol upgrades such as WebSocket (RFC 9110, section 7.8). After the handshake, bytes are copied in both
//! directions until one side closes.

use std::sync::Arc;

use futures_util::future::OptionFuture;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tollgate_telemetry::context::EndReason;
use tollgate_upstream::selection::InFlightGuard;

use super::unmetered::{REVOKED, Revoked};
use crate::call::Upgrade;
use crate::call::connection::Connection;
use crate::request::Request;

/// An upgrade that the upstream accepted.
pub struct Tunnel {
    client: OnUpgrade,
    upstream: OnUpgrade,
    in_flight: InFlightGuard,
    revoked: Option<Revoked>,
    /// The tunnel outlives the task that served the connection.
    connection: Arc<Connection>,
}

impl Tunnel {
    pub(crate) fn new(
        upgrade: Upgrade,
        upstream: OnUpgrade,
        in_flight: InFlightGuard,
        revoked: Option<Revoked>,
    ) -> Box<Self> {
        Box::new(Self {
            client: upgrade.client,
            upstream,
            in_flight,
            revoked,
            connection: upgrade.connection,
        })
    }

    /// Copies bytes until the connection ends, then settles the request.
    pub(crate) async fn run(self, mut request: Box<Request>) {
        let Self { client, upstream, revoked, in_flight: _in_flight, connection: _connection } = self;
        let context = &mut request.context;
        context.end = EndReason::UpstreamClosed;
        if let (Ok(client), Ok(upstream)) = tokio::join!(client, upstream) {
            let mut client = TokioIo::new(client);
            let mut upstream = TokioIo::new(upstream);
            tokio::select! {
                copied = copy_bidirectional(&mut client, &mut upstream) => {
                    context.reply_bytes = copied.map_or(0, |(_, to_client)| to_client);
                    context.end = EndReason::Complete;
                }
                Some(()) = OptionFuture::from(revoked) => context.end = REVOKED,
            }
        }
    }
}
