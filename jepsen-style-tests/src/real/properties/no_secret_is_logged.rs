//! No log contains a client key, the provider key, the admin token or the join token.

use crate::real::history::History;

/// Lists the log lines that contain a secret.
pub fn check(history: &History) -> Vec<String> {
    history.secrets.clone()
}
