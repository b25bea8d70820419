//! Writes lines of text without ever making their author wait.
//!
//! Lines go into buffers, and a dedicated thread writes them out, so a slow disk or a reader that has paused blocks no
//! request. When a buffer is full, lines are dropped and counted.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, Thread};
use std::time::Duration;

use metrics::Counter;
use parking_lot::Mutex;
use tollgate_runtime::workers::PerWorker;

/// The max wait for a flush, in case the log's reader is stuck.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// The max size of a buffer, about 8,000 lines of the access log.
const MAX_BUFFER_BYTES: usize = 4 * 1024 * 1024;
/// The capacity that a buffer keeps after it was written out.
const MAX_SPARE_BYTES: usize = 512 * 1024;
/// How long the lines of a [`Mode::Batched`] log are collected.
const BATCH_INTERVAL: Duration = Duration::from_millis(50);

/// What a log is optimized for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Many lines. Each worker has its own buffer, and many lines share a write.
    Batched,
    /// Few lines, which are written at once and in order.
    Ordered,
}

/// A handle to a log. Its thread exits when it is dropped.
pub(crate) struct LineLog {
    shared: Arc<Shared>,
    writer: Thread,
}

struct Shared {
    mode: Mode,
    buffers: PerWorker<Mutex<Vec<u8>>>,
    dropped: Counter,
    /// One sender for each pending [`LineLog::flush`]. The writer signals it after writing the buffered lines.
    flushes: Mutex<Vec<SyncSender<()>>>,
    is_closed: AtomicBool,
}

/// The log's reader has not taken the last lines in time.
pub(crate) struct FlushTimeout;

impl LineLog {
    /// Starts the thread `name`. Each time it wakes, it calls `write` with each buffer: whole lines, or nothing.
    pub(crate) fn start(
        name: &str,
        mode: Mode,
        dropped: Counter,
        write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            mode,
            buffers: PerWorker::default(),
            dropped,
            flushes: Mutex::default(),
            is_closed: AtomicBool::new(false),
        });
        let for_writer = Arc::clone(&shared);
        let writer = thread::Builder::new().name(name.to_owned()).spawn(move || for_writer.run(write))?;
        Ok(Self { shared, writer: writer.thread().clone() })
    }

    /// Buffers the line that `format` appends.
    pub(crate) fn push(&self, format: impl FnOnce(&mut Vec<u8>)) {
        let buffers = &self.shared.buffers;
        let buffer = match self.shared.mode {
            Mode::Batched => buffers.local(),
            Mode::Ordered => buffers.all().next().expect("there is at least one core"),
        };
        let mut buffer = buffer.lock();
        let was_empty = buffer.is_empty();
        let result = append(&mut buffer, MAX_BUFFER_BYTES, format);
        drop(buffer);
        if result.is_err() {
            self.shared.dropped.increment(1);
        } else if was_empty {
            self.wake();
        }
    }

    pub(crate) fn wake(&self) {
        self.writer.unpark();
    }

    /// Waits for a short time until the buffered lines are written.
    pub(crate) fn flush(&self) -> Result<(), FlushTimeout> {
        let (done, is_done) = mpsc::sync_channel(1);
        self.shared.flushes.lock().push(done);
        self.wake();
        is_done.recv_timeout(FLUSH_TIMEOUT).map_err(|_| FlushTimeout)
    }
}

impl Drop for LineLog {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, Ordering::Release);
        self.wake();
    }
}

impl Shared {
    fn run(&self, mut write: impl FnMut(&[u8]) -> io::Result<()>) {
        let mut lines = Vec::new();
        let mut is_closed = false;
        while !is_closed {
            thread::park();
            is_closed = self.is_closed.load(Ordering::Acquire);
            let flushes = std::mem::take(&mut *self.flushes.lock());
            for buffer in self.buffers.all() {
                // The buffer is exchanged for an empty one, so that workers do not have to grow a new one.
                std::mem::swap(&mut *buffer.lock(), &mut lines);
                if write(&lines).is_err() {
                    self.dropped.increment(memchr::memchr_iter(b'\n', &lines).count() as u64);
                }
                lines.clear();
                lines.shrink_to(MAX_SPARE_BYTES);
            }
            for done in flushes {
                let _may_have_timed_out = done.try_send(());
            }
            if self.mode == Mode::Batched {
                thread::sleep(BATCH_INTERVAL);
            }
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
