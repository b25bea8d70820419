//! A request to the admin API as its handler receives it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Uri};
use http_body_util::BodyExt as _;
use serde::de::DeserializeOwned;
use tollgate_admin_types::error::ApiError;

use super::Admin;
use super::principal::Principal;

const MAX_JSON_BYTES: usize = 64 << 10;

/// A long body is read in parts of this size. Each part has its own `--client-timeout`.
const PART_BYTES: usize = 4 << 20;

/// A request that its route's `Access` allows.
pub(super) struct AdminRequest {
    pub(super) admin: Arc<Admin>,
    pub(super) principal: Principal,
    pub(super) headers: HeaderMap,
    /// The caller's name and address, for the audit log.
    pub(super) operator: String,
    /// The caller's address.
    pub(super) client: std::net::IpAddr,
    pub(super) uri: Uri,
    /// The decoded path parameters, in order.
    pub(super) path: Vec<String>,
    pub(super) body: RequestBody,
}

/// Who asks this node for a change.
#[derive(Clone, Copy)]
pub(super) struct Requester<'a> {
    pub(super) admin: &'a Admin,
    pub(super) principal: &'a Principal,
    pub(super) operator: &'a str,
}

impl AdminRequest {
    pub(super) fn requester(&self) -> Requester<'_> {
        Requester { admin: &self.admin, principal: &self.principal, operator: &self.operator }
    }
}

/// A request body that has not been read yet.
pub(super) struct RequestBody {
    /// In lower case, without parameters.
    pub(super) media_type: String,
    /// What has been read.
    received: Vec<u8>,
    rest: Body,
    /// How long the client may take for each part of the body.
    timeout: Duration,
}

/// Why a request body was not received.
#[derive(Debug, thiserror::Error)]
pub(super) enum BodyError {
    #[error("expected at most {max_bytes} bytes: length limit exceeded")]
    TooLarge { max_bytes: usize },
    #[error("the request body did not arrive within {timeout:?}")]
    TimedOut { timeout: Duration },
    #[error("cannot read the request body: {0}")]
    Read(#[source] axum::Error),
}

impl RequestBody {
    pub(super) const fn new(media_type: String, body: Body, timeout: Duration) -> Self {
        Self { media_type, received: Vec::new(), rest: body, timeout }
    }

    /// Moves the body out of its request.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(String::new(), Body::empty(), self.timeout))
    }

    /// Buffers the first `MAX_JSON_BYTES`, which is the whole body of most requests. This runs before the request
    /// counts against a concurrency limit, so that a stalled client does not block others.
    pub(super) async fn receive_start(&mut self) -> Result<(), BodyError> {
        self.receive_beyond(MAX_JSON_BYTES).await
    }

    /// Reads the whole body, and fails if it exceeds `max_bytes`. The timeout restarts after every `PART_BYTES`, so a
    /// large upload may be slow if it makes progress.
    pub(super) async fn bytes(mut self, max_bytes: usize) -> Result<Bytes, BodyError> {
        while self.received.len() <= max_bytes {
            let part_end = self.received.len().saturating_add(PART_BYTES).min(max_bytes);
            self.receive_beyond(part_end).await?;
            // `receive_beyond` reads past `part_end` unless the body ends first.
            let has_ended = self.received.len() <= part_end;
            if has_ended {
                return Ok(self.received.into());
            }
        }
        Err(BodyError::TooLarge { max_bytes })
    }

    /// Reads until the body ends or more than `length` bytes have arrived.
    async fn receive_beyond(&mut self, length: usize) -> Result<(), BodyError> {
        let deadline = tokio::time::Instant::now() + self.timeout;
        while self.received.len() <= length {
            let frame = tokio::time::timeout_at(deadline, self.rest.frame()).await;
            let Some(frame) = frame.map_err(|_| BodyError::TimedOut { timeout: self.timeout })? else {
                // The body has ended. A later call must not poll it again.
                self.rest = Body::empty();
                break;
            };
            let frame = frame.map_err(BodyError::Read)?;
            self.received.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        }
        Ok(())
    }

    pub(super) async fn json<T: DeserializeOwned>(self) -> Result<T, ApiError> {
        let bytes = self.bytes(MAX_JSON_BYTES).await.map_err(ApiError::bad_request)?;
        serde_json::from_slice(&bytes)
            .map_err(|error| ApiError::bad_request(format!("invalid request body: {error}")))
    }
}
