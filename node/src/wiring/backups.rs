//! Starts scheduled backups, if the settings ask for them.

use std::sync::Arc;

use tollgate_history::History;
use tollgate_ledger::backup::ScheduleStatus;

use crate::settings::Run;

/// Returns the schedule's status for `/metrics`, or `None` without `--backup-to`.
pub(super) fn start_backups(
    settings: &Run,
    history: &History,
) -> Result<Option<Arc<ScheduleStatus>>, String> {
    let Some(schedule) = settings.backups.schedule()? else { return Ok(None) };
    let status = schedule.start(Arc::clone(&history.archiver));
    status.map(Some).map_err(|error| format!("--backup-to: {error}"))
}
