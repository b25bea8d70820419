//! Work that outlives its request.

/// Runs the rest of an abandoned request in the background. It keeps its concurrency slot and its timeouts.
pub(crate) fn detach(rest: impl Future<Output = ()> + Send + 'static) {
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        runtime.spawn(tollgate_runtime::compute::movable(rest));
    }
}
