//! Why a user has no token for a server. No message contains a token, or free text from the provider.

/// A failure to connect a user, or to get their token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The user has no grant that can still be used.
    #[error("you are not connected")]
    NotConnected,
    /// The browser's request is not valid, or not for its user.
    #[error("{0}")]
    Denied(String),
    /// The MCP server or its provider has failed, or breaks the specification.
    #[error("{0}")]
    Provider(String),
    /// The cluster cannot do it now.
    #[error("{0}")]
    Unavailable(String),
}

/// An OAuth error code that is safe to show. The standard codes are short words with underscores.
pub(crate) fn error_code(text: &str) -> String {
    let is_code = text.len() <= 40 && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    if is_code { text.to_owned() } else { "an unknown error".to_owned() }
}
