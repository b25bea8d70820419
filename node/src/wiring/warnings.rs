//! Warns about set-ups that work, but are probably not what the operator means.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tollgate_admin::doctor::open_routes_with_credentials;
use tollgate_config::Config;

use crate::settings::{Run, STARTER_FILE};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Mentions the file of `tollgate init` if it is in the working directory, and the node has no files.
pub(super) fn mention_ignored_file(settings: &Run) {
    if settings.files().is_empty() && Path::new(STARTER_FILE).is_file() {
        tracing::warn!(
            "{STARTER_FILE} in this directory is ignored; to use it, run `tollgate run -f {STARTER_FILE}`"
        );
    }
}

/// Warns whenever a route begins to serve a provider's key to the network without authentication.
pub(super) async fn watch_open_routes(config: Config, listen: SocketAddr) {
    if listen.ip().is_loopback() {
        return;
    }
    let mut checked_revision = 0;
    let mut reported = BTreeSet::new();
    loop {
        let active = config.latest();
        if active.revision != checked_revision {
            checked_revision = active.revision;
            let open = open_routes_with_credentials(&active.snapshot);
            if !open.is_subset(&reported) {
                let routes = open.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
                tracing::warn!(
                    %routes,
                    "anybody who can reach {listen} can use the provider keys, because these routes need no \
                     authentication; create an API key with `tollgate key create NAME`"
                );
            }
            reported = open;
        }
        drop(active);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
