//! The marker: a small file next to the log that records the log's progress.
//!
//! sled can reopen an unreadable file as an empty store without reporting an error. A voter that restarts empty under
//! its old ID may vote twice and undo committed grants, and no other node can detect that. The marker therefore records
//! the minimum that the log contains, and a log with less is rejected.
//!
//! **Updates.** The marker only detects data loss and adds no durability, so it is not written on every commit. It is
//! written after the data it describes is durable, and it is lowered before a truncation, so it is never ahead of the
//! log. It is updated on every vote (votes are rare, and a lost vote allows a second one), about once per second under
//! load, when the log becomes idle, and on a clean shutdown. The only loss that the marker can miss is therefore that
//! of the entries synced in the last second before a crash. A killed process or a power loss cannot lose synced
//! entries, but damage to the file's last blocks can. The tip file (see `tip`) detects such a loss.
//!
//! The format is human-readable:
//!
//! ```text
//! tollgate-log 1
//! cluster 0000000000000000000000000000002a
//! node 7
//! reached 1234
//! votes 3
//! sum 89abcdef
//! ```

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use super::error::{OpenError, Owner};

/// The format version of the log and its marker. Newer versions are rejected.
pub(super) const FORMAT: u64 = 1;

/// How much a log contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogProgress {
    /// The last index, stored or purged.
    pub index: Option<u64>,
    /// The number of votes saved.
    pub votes: u64,
}

impl LogProgress {
    /// Whether this includes everything in `other`.
    pub(super) fn covers(self, other: Self) -> bool {
        self.index >= other.index && self.votes >= other.votes
    }
}

/// Reads the marker. Returns `None` if the file does not exist.
pub(super) fn load(path: &Path, owner: Owner) -> Result<Option<LogProgress>, OpenError> {
    let text = match fs::read(path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(OpenError::Io { path: path.to_owned(), source }),
    };
    let format = text.lines().next().and_then(|line| parse_number(line, "tollgate-log", 10));
    if let Some(found) = format
        && found > u128::from(FORMAT)
    {
        return Err(OpenError::Newer { path: path.to_owned(), found, supported: FORMAT });
    }
    let (found, progress) =
        parse(&text).map_err(|detail| OpenError::Corrupt { path: path.to_owned(), detail })?;
    if found != owner {
        return Err(OpenError::Foreign { path: path.to_owned(), found, expected: owner });
    }
    Ok(Some(progress))
}

/// Replaces the marker atomically. The new marker is durable when this returns.
pub(super) fn store(path: &Path, owner: Owner, progress: LogProgress) -> io::Result<()> {
    let next = path.with_extension("next");
    let mut file = File::create(&next)?;
    file.write_all(render(owner, progress).as_bytes())?;
    file.sync_all()?;
    fs::rename(&next, path)?;
    let directory = path.parent().ok_or_else(|| io::Error::other("the marker has no parent folder"))?;
    File::open(directory)?.sync_all()
}

fn render(owner: Owner, progress: LogProgress) -> String {
    let Owner { cluster, node } = owner;
    let index = progress.index.map_or("nothing".to_owned(), |index| index.to_string());
    let votes = progress.votes;
    let text = format!(
        "tollgate-log {FORMAT}\ncluster {cluster:032x}\nnode {node}\nreached {index}\nvotes {votes}\n"
    );
    let sum = crc32fast::hash(text.as_bytes());
    format!("{text}sum {sum:08x}\n")
}

fn parse(text: &str) -> Result<(Owner, LogProgress), String> {
    let (body, sum) = text.split_at(text.rfind("sum ").unwrap_or(text.len()));
    let expected = crc32fast::hash(body.as_bytes());
    if parse_number(sum.trim_end(), "sum", 16) != Some(u128::from(expected)) {
        return Err(format!("expected a last line \"sum {expected:08x}\", got {sum:?}"));
    }
    let lines: Vec<&str> = body.lines().collect();
    let [_, cluster, node, progress, votes] = lines[..] else {
        return Err(format!("expected 6 lines, got {}", lines.len() + 1));
    };
    let field = |line, name, radix| {
        parse_number(line, name, radix).ok_or_else(|| format!("expected `{name} <number>`, got {line:?}"))
    };
    let u64_field = |line, name| {
        let value = field(line, name, 10)?;
        u64::try_from(value).map_err(|_| format!("{name}: expected at most {}, got {value}", u64::MAX))
    };
    let owner = Owner { cluster: field(cluster, "cluster", 16)?, node: u64_field(node, "node")? };
    let index = if progress == "reached nothing" { None } else { Some(u64_field(progress, "reached")?) };
    Ok((owner, LogProgress { index, votes: u64_field(votes, "votes")? }))
}

/// Parses a line of the form `name number`.
fn parse_number(line: &str, name: &str, radix: u32) -> Option<u128> {
    let (found, digits) = line.split_once(' ')?;
    if found != name {
        return None;
    }
    u128::from_str_radix(digits, radix).ok()
}
