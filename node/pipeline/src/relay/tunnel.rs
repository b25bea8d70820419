//! Protocol upgrades such as WebSocket (RFC 9110, section 7.8). After the handshake, bytes are copied in both directions
//! until one side closes.

use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tollgate_telemetry::context::EndReason;
use tollgate_upstream::selection::InFlightGuard;

use crate::call::Upgrade;
use crate::settle::SettlementGuard;

/// An upgrade that the upstream accepted.
pub struct Tunnel {
    client: OnUpgrade,
    upstream: OnUpgrade,
    in_flight: InFlightGuard,
}

impl Upgrade {
    /// Takes the upgrade out of a request, if it has one.
    pub(crate) fn from_request(parts: &mut Parts) -> Option<Self> {
        let protocol = parts.headers.get(header::UPGRADE)?.clone();
        let client = parts.extensions.remove::<OnUpgrade>()?;
        Some(Self { client, protocol })
    }

    /// Adds the upgrade headers, which were removed with the other hop-by-hop headers.
    pub(crate) fn write_headers(&self, headers: &mut HeaderMap) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, self.protocol.clone());
    }

    pub(crate) fn into_tunnel(self, upstream: OnUpgrade, in_flight: InFlightGuard) -> Box<Tunnel> {
        Box::new(Tunnel { client: self.client, upstream, in_flight })
    }
}

impl Tunnel {
    /// Copies bytes until the connection ends, then settles the request.
    pub(crate) async fn run(self, mut settlement: SettlementGuard) {
        let Self { client, upstream, in_flight: _in_flight } = self;
        let context = settlement.context();
        context.end = EndReason::UpstreamClosed;
        if let (Ok(client), Ok(upstream)) = tokio::join!(client, upstream) {
            let copied = copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(upstream)).await;
            context.reply_bytes = copied.map_or(0, |(_, to_client)| to_client);
            context.end = EndReason::Complete;
        }
    }
}
