//! A connection that goes over to another protocol, such as WebSocket (RFC 9110, section 7.8): from then on bytes pass both ways until
//! one side ends.

use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use hyper::body::Incoming as IncomingBody;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;

use crate::telemetry::context::{End, Trail};

/// What a client asked for.
pub(crate) struct Upgrade {
    client: OnUpgrade,
    protocol: HeaderValue,
}

impl Upgrade {
    /// None: it asked for nothing of the kind.
    pub(crate) fn asked(head: &mut Parts) -> Option<Self> {
        let protocol = head.headers.get(header::UPGRADE)?.clone();
        let client = head.extensions.remove::<OnUpgrade>()?;
        Some(Self { client, protocol })
    }

    /// Goes with the request or the answer, whose other headers for one hop end here.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, self.protocol.clone());
    }

    /// Carries both ways what follows the answer, if the upstream agreed. `held` is what the request keeps from others.
    pub(crate) fn begin(
        self,
        response: &mut Response<IncomingBody>,
        (trail, held): (Trail, impl Send + 'static),
    ) {
        let upstream = hyper::upgrade::on(response);
        tokio::spawn(async move {
            let (_until_it_ends, mut trail) = (held, trail); // Dropped, it is written.
            trail.end = End::UpstreamCut;
            if let (Ok(client), Ok(upstream)) = tokio::join!(self.client, upstream) {
                let (mut client, mut upstream) = (TokioIo::new(client), TokioIo::new(upstream));
                let carried = copy_bidirectional(&mut client, &mut upstream).await;
                trail.reply_bytes = carried.map_or(0, |(_, to_client)| to_client);
                trail.end = End::Whole;
            }
        });
    }

    /// Whether an upstream agreed.
    pub(crate) fn is_taken(response: &Response<IncomingBody>) -> bool {
        response.status() == StatusCode::SWITCHING_PROTOCOLS
    }
}
