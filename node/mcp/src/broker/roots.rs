//! Manages *roots*, the directories that an MCP client exposes to a server.
//!
//! Clients of one connection can have different roots, but the server remembers only the last ones that it asked for.
//! [`refresh`] makes it ask again before another client's call.
//!
//! Roots are paths on the client's machine, but a stdio server opens them on the node's. The official filesystem server
//! replaces its allowed directories with them, so a client could read the node's keys. [`restrict`] therefore keeps
//! only the roots within the directories that the server's arguments name.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tollgate_api::mcp::Fields;
use tollgate_config::mcp_servers::Program;
use tollgate_pipeline::CheckedMessage;

use super::{Client, Connection};
use crate::transport::SHORT_TIMEOUT;

/// How long a server has to ask for the roots after the first change. A server that never does delays one call
/// by this time.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(2);
/// How long a server gets to apply the roots once it has read them. It does not confirm that.
const APPLY_WAIT: Duration = Duration::from_millis(50);

/// Whose roots the server has.
#[derive(Default)]
pub(super) struct RootsState {
    /// The client that was asked last.
    pub(super) client: Option<String>,
    /// The server's ID of that request, until the response has been sent.
    pub(super) pending: Option<String>,
    reaction: Reaction,
}

/// What a server does when it is told that the roots have changed.
#[derive(Clone, Copy, Default)]
enum Reaction {
    #[default]
    Unknown,
    Asks,
    Ignores,
}

/// Makes a server that keeps another client's roots ask for those of `client`, whose call is about to start.
pub(super) async fn refresh(connection: &Arc<Connection>, client: &Client) {
    let mut state = connection.roots.subscribe();
    // Nothing to do if the server has never asked for roots, or has those of this client.
    if state.borrow_and_update().client.as_ref().is_none_or(|other| *other == client.id) {
        return;
    }
    let changed = CheckedMessage::notification("notifications/roots/list_changed", &json!({}));
    if connection.write(&changed, None).await.is_err() {
        return;
    }

    let reaction = state.borrow().reaction;
    let wait = match reaction {
        Reaction::Ignores => return,
        Reaction::Unknown => FIRST_REQUEST_WAIT,
        Reaction::Asks => SHORT_TIMEOUT,
    };
    let has_asked = timeout(wait, state.changed()).await.is_ok();
    // Returning `false` wakes nobody. Other calls would mistake a wake-up for the server's request.
    connection.roots.send_if_modified(|state| {
        state.reaction = if has_asked { Reaction::Asks } else { Reaction::Ignores };
        false
    });
    if !has_asked {
        return;
    }

    let _answered_or_slow =
        timeout(SHORT_TIMEOUT, state.wait_for(|state| state.pending.is_none())).await.is_ok();
    // A server reads its messages in order, so it has the roots when it answers a later ping.
    let ping = CheckedMessage::request(&0, "ping", &json!({}));
    let _read_or_slow = connection.request(ping, FIRST_REQUEST_WAIT).await;
    sleep(APPLY_WAIT).await;
}

/// Wakes the call that waits for the server to have the roots, if `message` was the response with them.
pub(super) fn note_sent(connection: &Connection, message: &CheckedMessage) {
    connection.roots.send_if_modified(|state| {
        let is_answer = state.pending.as_deref() == Some(message.id_or_null().get());
        if is_answer {
            state.pending = None;
        }
        is_answer
    });
}

/// Removes the forbidden roots from a client's result. Nothing is removed if the server allows any roots, or if its
/// arguments name no directory.
pub(super) fn restrict(connection: &Connection, result: &mut Fields) {
    let Some(installed) = connection.program() else { return };
    let program = &installed.program;
    if program.allows_any_roots || result.get("roots").is_none() {
        return;
    }
    let directories = directories(program);
    if !directories.is_empty() {
        let mut roots = result.list("roots").unwrap_or_default();
        roots.retain(|root| {
            Fields::read(root)
                .and_then(|root| root.text("uri"))
                .is_some_and(|uri| is_within(&uri, &directories))
        });
        result.set("roots", &roots);
    }
}

/// The existing directories that a program's arguments name.
fn directories(program: &Program) -> Vec<PathBuf> {
    let resolve = |argument: &str| {
        let path = if argument == "~" {
            std::env::home_dir()?
        } else if let Some(rest) = argument.strip_prefix("~/") {
            std::env::home_dir()?.join(rest)
        } else {
            program.cwd.as_deref().unwrap_or(Path::new(".")).join(argument)
        };
        path.canonicalize().ok().filter(|path| path.is_dir())
    };
    // A directory can also be part of an argument, as in `sh -c "server /srv"` or `--root=/srv`.
    let words = program.args.iter().flat_map(|argument| argument.split([' ', '=', '"', '\'', ';']));
    let words = words.filter(|word| word.starts_with(['/', '~']) && word.contains(char::is_alphanumeric));
    program.args.iter().map(String::as_str).chain(words).filter_map(resolve).collect()
}

/// Whether a `file://` URI is in one of `directories`. A URI that a server could resolve differently than the gateway,
/// such as one with `..`, is rejected.
fn is_within(uri: &str, directories: &[PathBuf]) -> bool {
    let path = uri.strip_prefix("file://").and_then(|path| percent_decode_str(path).decode_utf8().ok());
    let is_plain = |path: &str| {
        path.starts_with('/')
            && !path.contains("..")
            && !path.contains(|c: char| c.is_control() || "?#\\%".contains(c))
    };
    let path = path.filter(|path| is_plain(path)).and_then(|path| Path::new(&*path).canonicalize().ok());
    path.is_some_and(|path| directories.iter().any(|directory| path.starts_with(directory)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_can_only_narrow_the_directories() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        for name in ["docs/my notes", "docs2"] {
            std::fs::create_dir_all(top.join(name)).unwrap();
        }
        std::os::unix::fs::symlink(&top, top.join("docs/link")).unwrap();
        #[rustfmt::skip]
        let rows = [
            ("/docs", true), ("/docs/my%20notes", true), ("", false), ("/docs2", false), ("/docs/link", false),
            ("/docs/%2e%2e", false), ("/docs/missing", false),
        ];
        for (path, want) in rows {
            assert_eq!(
                is_within(&format!("file://{}{path}", top.display()), &[top.join("docs")]),
                want,
                "{path}"
            );
        }
    }
}
