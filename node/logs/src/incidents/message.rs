//! The format of an incident's message: clauses, of which the failed attempts are the last. Logs store it as one text.

const SEPARATOR: &str = "; ";
const ATTEMPT_MARKER: &str = " did not serve: ";

/// The clause for an attempt at `backend` that failed with `error`.
pub fn failed_attempt(backend: &str, error: &str) -> String {
    format!("{backend}{ATTEMPT_MARKER}{error}")
}

/// Joins clauses to a message.
pub fn join(clauses: &[String]) -> String {
    clauses.join(SEPARATOR)
}

/// The clauses before the failed attempts, which the client did not see.
pub fn without_attempts(message: &str) -> &str {
    let end = message.find(ATTEMPT_MARKER).and_then(|marker| message[..marker].rfind(SEPARATOR));
    &message[..end.unwrap_or(message.len())]
}
