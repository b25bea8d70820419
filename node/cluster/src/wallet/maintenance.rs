//! Flushes and checkpoints a wallet's journal, beside the driver, so that a slow disk does not delay its messages.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tollgate_runtime::ticks::next_tick;

use super::journal::{Flush, Journal};

/// Time between two flushes of the journal.
/// Larger: a power failure loses more usage. Smaller: the disk is busier.
const FLUSH_INTERVAL: Duration = Duration::from_millis(50);
/// Time between two checks whether the journal needs a checkpoint.
/// Larger: the file overshoots its size. Smaller: idle nodes wake more often.
const CHECKPOINT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped. The journal logs and reports its own errors.
pub(super) async fn maintain(journal: Arc<Journal>) -> Infallible {
    let mut checked_at = Instant::now();
    loop {
        next_tick(FLUSH_INTERVAL).await;
        let is_check_due = checked_at.elapsed() >= CHECKPOINT_CHECK_INTERVAL;
        if is_check_due {
            checked_at = Instant::now();
        } else if journal.is_flushed() {
            continue;
        }
        let journal = Arc::clone(&journal);
        let _already_logged = spawn_blocking(move || {
            if is_check_due {
                journal.checkpoint_if_needed();
            }
            journal.flush(Flush::Periodic)
        })
        .await;
    }
}
