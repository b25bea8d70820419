//! Lists the ledger's segments, and closes the current one on demand.

use std::sync::atomic::Ordering;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::segments::{SegmentList, SegmentStatus};
use tollgate_history::History;
use tollgate_ratelimit::quota_state::rows::{Granularity, TimePeriod};

use super::admin_request::AdminRequest;
use super::reply::{Json, JsonResult};

pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> Json<SegmentList> {
    describe(&admin.gateway.history)
}

pub(super) fn describe(history: &History) -> Json<SegmentList> {
    let (format, rows, archive) = history.cluster.with_state(|state| {
        let format = state.cluster().map(|cluster| cluster.format);
        (format, state.quota().rows().count(), state.history().archive.clone())
    });
    let segments = archive.segments.iter().map(|one| SegmentStatus {
        digest: one.digest.to_string(),
        since: format_hour(one.first_hour),
        until: format_hour(one.end_hour),
        rows: one.rows,
        bytes: one.bytes,
        here: history.archiver.setup.directory.segment(one.digest).exists(),
        damaged: history.archiver.setup.directory.is_damaged(one.digest),
    });
    Json(SegmentList {
        format,
        segments: segments.collect(),
        retention_days: archive.retention.days,
        expired: archive.expired.len(),
        rows_in_memory: rows + archive.closing.map_or(0, |closing| closing.rows.count()),
        exported: history.exported.as_ref().map(|count| count.load(Ordering::Relaxed)),
    })
}

pub(super) async fn close(request: AdminRequest) -> JsonResult<SegmentList> {
    request.admin.gateway.history.archiver.close().map_err(ApiError::unavailable)?;
    Ok(list(request).await)
}

pub(super) fn format_hour(hour: u32) -> String {
    TimePeriod::of(Granularity::Hour, hour).to_string()
}
