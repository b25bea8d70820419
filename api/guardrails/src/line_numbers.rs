//! Removes the line numbers that agents' tools put before the lines of a file.

/// What follows the number: in `cat -n`, in Claude Code, in other editors, and in `grep -n`.
const SEPARATORS: [&str; 6] = ["\t", "→", " | ", "| ", "|", ":"];

/// The line without its number, or the whole line if it has none.
pub(crate) fn strip(line: &str) -> &str {
    let unindented = line.trim_start_matches(' ');
    let after_number = unindented.trim_start_matches(|c: char| c.is_ascii_digit());
    if after_number.len() == unindented.len() {
        return line;
    }
    SEPARATORS.iter().find_map(|separator| after_number.strip_prefix(separator)).unwrap_or(line)
}
