//! Writes a command's output. Clients choose model names and end user IDs, so no control character but a line break or
//! a tab reaches the terminal.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::process::ExitCode;

/// Writes to stdout. A pipe closed by the reader is not an error.
pub(super) fn print(text: &str) -> ExitCode {
    match io::stdout().write_all(escaped(text).as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => fail(&error.to_string()),
        Ok(()) | Err(_) => ExitCode::SUCCESS,
    }
}

/// Writes a line to stderr.
pub(super) fn report(line: &str) {
    eprintln!("{}", escaped(line));
}

/// Prints the error and returns a failure exit code.
pub(super) fn fail(reason: &str) -> ExitCode {
    report(&format!("tollgate: {reason}"));
    ExitCode::FAILURE
}

/// Replaces control characters with escapes such as `\u001b`, so that JSON and YAML strings keep their values.
fn escaped(text: &str) -> Cow<'_, str> {
    let is_unsafe = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut result = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let starts_crlf = c == '\r' && chars.peek() == Some(&'\n');
        if is_unsafe(c) && !starts_crlf {
            let _infallible = write!(result, "\\u{:04x}", u32::from(c));
        } else {
            result.push(c);
        }
    }
    Cow::Owned(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_json_keeps_its_value() {
        assert_eq!(escaped("a\u{1b}[2J\rb\tc\r\n"), "a\\u001b[2J\\u000db\tc\r\n");
        let name = "gpt-\u{9b}2J\u{7f}";
        let printed = escaped(&serde_json::to_string(name).unwrap()).into_owned();
        assert!(!printed.contains(char::is_control));
        assert_eq!(serde_json::from_str::<String>(&printed).unwrap(), name);
    }
}
