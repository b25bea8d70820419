//! Shutdown signals. Installing the handlers disables default termination, so every later wait must also watch for
//! shutdown.

use std::io::{self, IsTerminal as _};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Returns a future that completes on the first SIGTERM or SIGINT after this call, or when the terminal of the process
/// is closed.
pub fn shutdown_signal() -> Result<impl Future<Output = ()>, String> {
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let terminal_closed = terminal_closed(hangups()?, io::stderr().is_terminal());
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = terminal_closed => {}
        }
    })
}

/// Receives each SIGHUP after this call.
pub fn hangups() -> Result<Signal, String> {
    listen(SignalKind::hangup())
}

/// SIGHUP has two meanings: a log was rotated, or the terminal was closed. A closed terminal no longer responds as one.
async fn terminal_closed(mut hangups: Signal, had_terminal: bool) {
    while hangups.recv().await.is_some() {
        if had_terminal && !io::stderr().is_terminal() {
            return;
        }
    }
}

fn listen(kind: SignalKind) -> Result<Signal, String> {
    signal(kind).map_err(|error| format!("cannot install a signal handler: {error}"))
}
