//! The node's side of `tollgate backup`: an encrypted copy of the state, and the segments in parts. The client writes
//! them to the destination, so the node needs no access to it.

use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use tollgate_admin_types::backup::BackupRequest;
use tollgate_admin_types::error::ApiError;
use tollgate_cluster::backup::{self, BackupKey};
use tollgate_cluster::state::State;
use tollgate_cluster::state::archive::Digest;
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::wallet::clock;

use super::admin_request::AdminRequest;
use super::reply::{Content, Reply, response};

const OCTET_STREAM: &str = "application/octet-stream";

/// A binary response.
pub(super) struct Binary(Bytes);

impl Reply for Binary {
    fn into_response(self) -> Response {
        response(StatusCode::OK, OCTET_STREAM, self.0)
    }

    fn responses() -> Vec<(StatusCode, Content)> {
        vec![(StatusCode::OK, Content::of::<String>(OCTET_STREAM))]
    }
}

/// Returns the current state. The audit entry is written first, so no copy leaves the cluster without one.
pub(super) async fn state(
    AdminRequest { admin, operator, body, .. }: AdminRequest,
) -> Result<Binary, ApiError> {
    let BackupRequest { key } = body.json().await?;
    let key = key.parse::<BackupKey>().map_err(ApiError::bad_request)?;

    let cluster = &admin.gateway.history.cluster;
    let node = cluster.node();
    let no_quorum =
        |error: String| ApiError::unavailable(format!("a backup needs the cluster's leader: {error}"));
    if cluster.with_state(State::keeps_history) {
        let action = "backup".to_owned();
        let resource = "cluster".to_owned();
        let detail = format!("on node {}", node.member().name);
        let entry = AuditEntry { at: clock::stamp(), by: operator, action, resource, detail };
        cluster.record(Record::Audit(entry)).map_err(no_quorum)?;
    }

    cluster.catch_up().map_err(no_quorum)?;
    let bytes = backup::encrypt(node.replica(), node.keyring(), &key)
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error))?;
    Ok(Binary(bytes.into()))
}

/// Returns one part of a segment, from this node or from another.
pub(super) async fn segment(AdminRequest { admin, path, .. }: AdminRequest) -> Result<Binary, ApiError> {
    let [digest, part] = &path[..] else { return Err(ApiError::bad_request("expected a digest and a part")) };
    let digest = digest.parse::<Digest>().map_err(ApiError::bad_request)?;
    let index = part
        .parse::<usize>()
        .map_err(|_| ApiError::bad_request(format!("part: expected a number, got `{part}`")))?;
    let bytes = admin.gateway.history.archiver.read_part(digest, index);
    bytes.map(Binary).ok_or_else(|| ApiError::not_found(format!("no reachable node has segment {digest}")))
}
