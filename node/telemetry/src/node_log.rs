//! The node's own log, on standard error. Logging never waits for whatever reads it.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use metrics::Counter;

use super::line_log::{LineLog, Mode};

static DROPPED: LazyLock<Arc<AtomicU64>> = LazyLock::new(Arc::default);

/// A handle to the log. Each write must be one or more whole lines.
#[derive(Clone)]
pub struct NodeLog(Arc<LineLog>);

impl NodeLog {
    /// Starts the writer thread.
    pub fn start() -> io::Result<Self> {
        let mut reported = 0;
        let write = move |lines: &[u8]| {
            io::stderr().write_all(lines)?;
            let dropped = dropped_lines();
            if lines.is_empty() || dropped == reported {
                return Ok(());
            }
            tracing::warn!("{} log lines were dropped, because the log was not read", dropped - reported);
            reported = dropped;
            Ok(())
        };
        let dropped = Counter::from_arc(Arc::<AtomicU64>::clone(&DROPPED));
        Ok(Self(Arc::new(LineLog::start("log", Mode::Ordered, dropped, write)?)))
    }

    /// Waits for a short time until the buffered lines are written. Call it before the process exits.
    pub fn finish(&self) {
        let _nobody_reads_a_warning = self.0.flush();
    }
}

impl Write for NodeLog {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        self.0.push(|buffer| buffer.extend_from_slice(lines));
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The number of lines that this process has dropped.
pub fn dropped_lines() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}
