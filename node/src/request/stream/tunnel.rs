//! Protocol upgrades such as WebSocket (RFC 9110, section 7.8). After the handshake, bytes are copied in both directions
//! until one side closes.

use http::request::Parts;
use http::{HeaderMap, HeaderValue, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;
use tollgate_upstream::ways::Seated;

use crate::request::settle::Settling;
use crate::telemetry::context::End;

/// A client's request to switch protocols.
pub(crate) struct Upgrade {
    client: OnUpgrade,
    protocol: HeaderValue,
}

/// An upgrade that the upstream accepted.
pub(crate) struct Tunnel {
    client: OnUpgrade,
    upstream: OnUpgrade,
    seated: Seated,
}

impl Upgrade {
    /// Takes the upgrade out of a request, if it has one.
    pub(crate) fn asked(head: &mut Parts) -> Option<Self> {
        let protocol = head.headers.get(header::UPGRADE)?.clone();
        let client = head.extensions.remove::<OnUpgrade>()?;
        Some(Self { client, protocol })
    }

    /// Adds the upgrade headers, which were removed with the other hop-by-hop headers.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, self.protocol.clone());
    }

    pub(crate) fn accepted(self, upstream: OnUpgrade, seated: Seated) -> Box<Tunnel> {
        Box::new(Tunnel { client: self.client, upstream, seated })
    }
}

impl Tunnel {
    /// Copies bytes until the connection ends, then settles the request.
    pub(crate) async fn run(self, mut settling: Settling) {
        let Self { client, upstream, seated: _seated } = self;
        let trail = settling.trail();
        trail.end = End::UpstreamCut;
        if let (Ok(client), Ok(upstream)) = tokio::join!(client, upstream) {
            let copied = copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(upstream)).await;
            trail.reply_bytes = copied.map_or(0, |(_, to_client)| to_client);
            trail.end = End::Whole;
        }
    }
}
