//! Stores the join token in the data directory.
//!
//! Anyone with the token can join and receive all of the cluster's keys. So if the node has a wrapping key, the token
//! is *wrapped* (encrypted with that key) like the node's own keys. The wrapped file has another name, because
//! operators copy the plain file to get the token.

use super::directory::{Directory, DirectoryError};
use super::token::JoinToken;

pub(super) const PLAIN: &str = "join-token";
pub(super) const WRAPPED: &str = "join-token.wrapped";

pub(super) fn read(directory: &Directory) -> Result<Option<JoinToken>, DirectoryError> {
    let name = name(directory);
    let Some(text) = directory.read_secret(name)? else { return Ok(None) };
    let corrupt = |reason: String| directory.corrupt(name, reason);
    let text = String::from_utf8(text).map_err(|_| corrupt("expected one line of ASCII".to_owned()))?;
    text.parse().map(Some).map_err(corrupt)
}

pub(super) fn write(directory: &Directory, token: &JoinToken) -> Result<(), DirectoryError> {
    directory.replace_secret(name(directory), format!("{token}\n").as_bytes())
}

pub(super) fn erase(directory: &Directory) -> Result<(), DirectoryError> {
    directory.erase(PLAIN)?;
    directory.erase(WRAPPED)
}

/// Converts the token after a wrapping key was added, replaced or removed.
pub(super) fn rewrap(directory: &Directory) -> Result<(), DirectoryError> {
    let other_name = if directory.is_wrapped() { PLAIN } else { WRAPPED };
    if let Some(text) = directory.read_secret(other_name)? {
        directory.replace_secret(name(directory), &text)?;
        directory.erase(other_name)?;
    }
    directory.rewrap(name(directory)).map(drop)
}

/// The name of the token's file with the directory's current configuration.
const fn name(directory: &Directory) -> &'static str {
    if directory.is_wrapped() { WRAPPED } else { PLAIN }
}
