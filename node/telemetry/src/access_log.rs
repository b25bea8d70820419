//! The access log: one JSON line per request. A file is opened again after it was rotated.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metrics::Counter;
use tollgate_runtime::throttle::Throttle;

use super::context::RequestContext;
use super::line_log::{LineLog, Mode};
use super::log_line;

/// The destination of the access log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sink {
    Off,
    Stdout,
    File(PathBuf),
}

/// A handle to the access log.
pub struct AccessLog {
    lines: Option<LineLog>,
    must_reopen: Arc<AtomicBool>,
}

/// The file that the log is written to.
struct LogFile {
    path: PathBuf,
    /// `None` until the writer thread has opened a named pipe, which waits for the pipe's reader.
    file: Option<File>,
    must_reopen: Arc<AtomicBool>,
    warnings: Throttle,
}

impl AccessLog {
    /// Opens the sink and starts the writer thread, which exits when the log is dropped.
    pub fn open(sink: &Sink, dropped: Counter) -> io::Result<Self> {
        let must_reopen = Arc::default();
        let lines = match sink {
            Sink::Off => None,
            Sink::Stdout => Some(LineLog::start("access-log", Mode::Batched, dropped, write_to_stdout)?),
            Sink::File(path) => {
                let mut file = LogFile {
                    path: path.clone(),
                    file: if is_pipe(path) { None } else { Some(open(path)?) },
                    must_reopen: Arc::clone(&must_reopen),
                    warnings: Throttle::default(),
                };
                let lines =
                    LineLog::start("access-log", Mode::Batched, dropped, move |lines| file.write(lines))?;
                // A pipe's reader waits until the pipe is opened.
                lines.wake();
                Some(lines)
            }
        };
        Ok(Self { lines, must_reopen })
    }

    /// Makes the writer open the log's file again.
    pub fn reopen(&self) {
        self.must_reopen.store(true, Ordering::Relaxed);
        if let Some(lines) = &self.lines {
            lines.wake();
        }
    }

    /// Waits for a short time until the buffered lines are written.
    pub fn flush(&self) {
        if self.lines.as_ref().is_some_and(|lines| lines.flush().is_err()) {
            tracing::warn!("cannot flush the access log; its last lines are lost");
        }
    }

    /// Buffers the log line for a finished request.
    pub fn record(&self, context: &RequestContext) {
        if let Some(lines) = &self.lines {
            lines.push(|buffer| log_line::write(buffer, context));
        }
    }
}

impl LogFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        let written = self.append(lines);
        if let Err(error) = &written
            && self.warnings.is_due()
        {
            tracing::warn!(
                "cannot write the access log {}, so lines are dropped: {error}",
                self.path.display()
            );
        }
        written
    }

    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        let must_reopen = self.must_reopen.swap(false, Ordering::Relaxed);
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(open(&self.path)?),
        };
        if must_reopen || (!lines.is_empty() && was_rotated(&self.path, file)) {
            match open(&self.path) {
                Ok(reopened) => *file = reopened,
                Err(error) if self.warnings.is_due() => {
                    let path = self.path.display();
                    tracing::warn!(
                        "cannot open the access log {path} again, so the old file stays in use: {error}"
                    );
                }
                Err(_already_logged) => {}
            }
        }
        file.write_all(lines)
    }
}

/// Whether `file` is no longer at `path`, because it was renamed or deleted.
fn was_rotated(path: &Path, file: &File) -> bool {
    let identity = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    fs::metadata(path).map(identity).ok() != file.metadata().map(identity).ok()
}

fn is_pipe(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_fifo())
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

fn write_to_stdout(lines: &[u8]) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(lines)?;
    stdout.flush()
}
