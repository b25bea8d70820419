//! The access log: one JSON line per request.
//!
//! Workers format lines into sharded buffers, and a dedicated thread writes them out, so a slow disk or terminal never
//! blocks a request. When a buffer is full, lines are dropped and counted.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metrics::Counter;
use tollgate_runtime::workers;

use super::context::RequestContext;
use super::log_line;

const SHARDS: usize = 8;
const FLUSH_INTERVAL: Duration = Duration::from_millis(50);
/// The max wait for the final flush at shutdown, in case the log's reader is stuck.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// The max buffered bytes per shard, about 8,000 lines.
const MAX_SHARD_BYTES: usize = 4 * 1024 * 1024;
/// The capacity that a buffer keeps after it was written out.
const MAX_SPARE_BYTES: usize = 512 * 1024;

/// The destination of the access log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sink {
    Off,
    Stdout,
    File(PathBuf),
}

/// A handle to the access log.
pub struct AccessLog {
    writer: Option<Writer>,
}

struct Writer {
    shared: Arc<Shared>,
    /// Requests a flush. The writer confirms it on the enclosed channel.
    flush: SyncSender<SyncSender<()>>,
}

struct Shared {
    shards: [Mutex<Vec<u8>>; SHARDS],
    dropped: Counter,
}

impl AccessLog {
    /// Opens the sink and starts the writer thread, which exits when the log is dropped.
    pub fn open(sink: &Sink, dropped: Counter) -> io::Result<Self> {
        let mut out: Box<dyn Write + Send> = match sink {
            Sink::Off => return Ok(Self { writer: None }),
            Sink::Stdout => Box::new(io::stdout()),
            Sink::File(path) => Box::new(File::options().create(true).append(true).open(path)?),
        };
        let shared = Arc::new(Shared { shards: Default::default(), dropped });
        let (flush, flush_requests) = mpsc::sync_channel::<SyncSender<()>>(1);
        let lines = Arc::clone(&shared);
        std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
            let mut spare = Vec::new();
            loop {
                let request = flush_requests.recv_timeout(FLUSH_INTERVAL);
                lines.write_out(&mut spare, &mut out);
                match request {
                    Ok(done) => _ = done.try_send(()), // The caller may have timed out.
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        })?;
        Ok(Self { writer: Some(Writer { shared, flush }) })
    }

    /// Writes out the buffered lines, and waits up to `FLUSH_TIMEOUT` for that to finish.
    pub fn flush(&self) {
        let Some(Writer { flush, .. }) = &self.writer else { return };
        let (done_tx, done_rx) = mpsc::sync_channel(1);
        let is_requested = flush.try_send(done_tx).is_ok();
        if !is_requested || done_rx.recv_timeout(FLUSH_TIMEOUT).is_err() {
            tracing::warn!("cannot flush the access log; its last lines are lost");
        }
    }

    /// Buffers the log line for a finished request.
    pub fn record(&self, context: &RequestContext) {
        let Some(Writer { shared, .. }) = &self.writer else { return };
        let shard = &shared.shards[workers::index() % SHARDS];
        let mut buffer = shard.lock().unwrap_or_else(PoisonError::into_inner);
        let result = append(&mut buffer, MAX_SHARD_BYTES, |buffer| log_line::write(buffer, context));
        if result.is_err() {
            shared.dropped.increment(1);
        }
    }
}

impl Shared {
    /// Swaps each shard's buffer with the empty `lines`, so that workers do not have to grow a new one.
    fn write_out(&self, lines: &mut Vec<u8>, out: &mut impl Write) {
        for shard in &self.shards {
            let mut shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
            if shard.is_empty() {
                continue;
            }
            std::mem::swap(&mut *shard, lines);
            drop(shard);
            if out.write_all(lines).and_then(|()| out.flush()).is_err() {
                self.dropped.increment(memchr::memchr_iter(b'\n', lines).count() as u64);
            }
            lines.clear();
            lines.shrink_to(MAX_SPARE_BYTES);
        }
    }
}

/// The line does not fit in the buffer.
#[derive(Debug, PartialEq, Eq)]
struct BufferFull;

/// Appends a complete line, or nothing if the buffer would exceed `limit`.
fn append(buffer: &mut Vec<u8>, limit: usize, write: impl FnOnce(&mut Vec<u8>)) -> Result<(), BufferFull> {
    let before = buffer.len();
    write(buffer);
    if buffer.len() <= limit {
        return Ok(());
    }
    buffer.truncate(before);
    Err(BufferFull)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_exceeds_the_buffer_limit_is_dropped() {
        let mut buffer = Vec::new();
        #[rustfmt::skip]
        let steps = [
            // line            outcome     why
            (&b"12345\n"[..],  Ok(()),     "there is room"),
            (b"123456789\n",   Err(BufferFull),  "it alone would pass the limit"),
            (b"678\n",         Ok(()),     "a shorter one fits to the byte"),
            (b"\n",            Err(BufferFull),  "full"),
        ];
        for (line, outcome, why) in steps {
            assert_eq!(append(&mut buffer, 10, |buffer| buffer.extend(line)), outcome, "{why}");
        }
        assert_eq!(buffer, b"12345\n678\n");
    }
}
