//! Sets the ledger's retention. A change that can delete history must be confirmed.

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::segments::{RetentionChange, SegmentList};
use tollgate_cluster::state::archive::Archive;
use tollgate_cluster::state::history::{AuditEntry, Record};
use tollgate_cluster::state::retention;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::quota_state::rows::{Granularity, TimePeriod};
use tollgate_ratelimit::time::Timestamp;

use super::admin_request::AdminRequest;
use super::reply::JsonResult;
use super::segments;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("retention: expected days, such as 400d, or forever; got `{text}`")]
struct InvalidRetention {
    text: String,
}

/// Handles `/v1/volumes/retention`.
pub(super) async fn set(AdminRequest { admin, operator, body, .. }: AdminRequest) -> JsonResult<SegmentList> {
    let RetentionChange { keep, confirm } = body.json().await?;
    let days = parse(&keep).map_err(ApiError::bad_request)?;

    let history = &admin.gateway.history;
    let cluster = &history.cluster;
    cluster.catch_up().map_err(ApiError::unavailable)?;
    let (format, now, archive) = cluster.with_state(|state| {
        let format = state.cluster().map_or(0, |cluster| cluster.format);
        (format, state.quota().now(), state.history().archive.clone())
    });
    retention::check(format, days).map_err(|refused| ApiError::unprocessable(refused.to_string()))?;
    if !confirm && let Some(loss) = describe_loss(&archive, days, now) {
        return Err(ApiError::conflict(format!(
            "{loss}. Nothing was changed. To proceed, add --confirm (in the API, `confirm`)"
        )));
    }

    let entry = AuditEntry {
        at: clock::stamp(),
        by: operator,
        action: "changed".to_owned(),
        resource: "ledger retention".to_owned(),
        detail: format!("{} to {}", format_days(archive.retention.days), format_days(days)),
    };
    let written = cluster.record(Record::Retention(days, entry));
    written.and_then(|()| cluster.catch_up()).map_err(ApiError::unavailable)?;
    Ok(segments::describe(history))
}

/// Formats a retention as operators write it.
fn format_days(days: Option<u32>) -> String {
    days.map_or_else(|| "forever".to_owned(), |days| format!("{days}d"))
}

/// Requires the unit, so that a number of months or years is not read as days.
fn parse(text: &str) -> Result<Option<u32>, InvalidRetention> {
    if text == "forever" {
        return Ok(None);
    }
    let days = text.strip_suffix('d').and_then(|number| number.parse::<u32>().ok());
    days.map(Some).ok_or_else(|| InvalidRetention { text: text.to_owned() })
}

/// Describes what a change deletes. Returns `None` if it deletes nothing now and shortens nothing.
fn describe_loss(archive: &Archive, days: Option<u32>, now: Timestamp) -> Option<String> {
    let next = archive.retention.with_days(days, now);
    // Keeping the ledger forever deletes nothing.
    let days = days?;
    let expiring = || archive.segments.iter().filter(|segment| next.expires(segment.end_hour));
    let count = expiring().count();
    let rows = expiring().map(|segment| segment.rows).sum::<u64>();
    // The first day that is kept. The ledger counts time in hours since 1970.
    let cutoff = TimePeriod::of(Granularity::Day, now.day().saturating_sub(days).saturating_mul(24));
    let is_shorter = archive.retention.days.is_none_or(|current| days < current);
    if count == 0 && !is_shorter {
        return None;
    }
    Some(format!(
        "a retention of {days} days permanently deletes usage before {cutoff} from all nodes: {count} segments \
             with {rows} rows now, and one more day every day"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_needs_its_unit() {
        assert_eq!([parse("400d"), parse("forever")], [Ok(Some(400)), Ok(None)]);
        for text in ["", "d", "12", "12m", "1y", "-7d", "7.5d", "never", "99999999999d"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
