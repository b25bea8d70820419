//! Shutdown signals. Installing the handlers disables default termination, so every later wait must also watch for
//! shutdown.

use tokio::signal::unix::{SignalKind, signal};

/// Returns a future that completes on the first SIGTERM or SIGINT after this call.
pub fn shutdown_signal() -> Result<impl Future<Output = ()>, String> {
    let listen = |kind| signal(kind).map_err(|error| format!("cannot install a signal handler: {error}"));
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
