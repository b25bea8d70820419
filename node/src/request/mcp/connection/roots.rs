//! Keeps a client's roots within the directories that a stdio server's arguments name.
//!
//! Roots are paths on the client's machine, but a stdio server opens them on the node's. The official filesystem server
//! replaces its allowed directories with them, so a client could otherwise read the node's keys.

use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use tollgate_api::mcp::Fields;

use super::Connection;
use crate::config::mcp_servers::Program;

/// Removes the forbidden roots from a client's result.
pub(super) fn restrict(connection: &Connection, result: &mut Fields) {
    let program = connection.program().map(|installed| &installed.program);
    let Some(program) = program.filter(|program| !program.allows_any_roots && result.get("roots").is_some())
    else {
        return;
    };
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

fn directories(program: &Program) -> Vec<PathBuf> {
    let resolve = |argument: &String| {
        let path = match argument.strip_prefix("~/").or((argument == "~").then_some("")) {
            Some(rest) => std::env::home_dir()?.join(rest),
            None => program.cwd.as_deref().unwrap_or(Path::new(".")).join(argument),
        };
        path.canonicalize().ok().filter(|path| path.is_dir())
    };
    program.args.iter().filter_map(resolve).collect()
}

/// URIs that a server could resolve differently than the gateway are not within any directory.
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
        let folder = tempfile::tempdir().unwrap();
        let top = folder.path().canonicalize().unwrap();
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
