//! Parses the YAML files of other programs, for import. It accepts what PyYAML accepts but YAML 1.2 forbids: repeated
//! keys, and lines of a flow collection that are indented too little.

use serde_json::Value;

use super::{split, yaml};

/// The max number of lines whose indentation is repaired. Each repair parses the whole text again.
const MAX_REPAIRS: usize = 2_000;

/// A parsed file.
#[derive(Debug, PartialEq, Eq)]
pub struct ForeignYaml {
    /// The content, or null if the file has none. Variables are not substituted.
    pub value: Value,
    /// The paths of keys that occur more than once. The last value applies.
    pub repeated_keys: Vec<String>,
}

/// Parses a file with one document. An error names the line.
pub fn parse_foreign(text: &str) -> Result<ForeignYaml, String> {
    let (text, first_line) = match split::documents(text)[..] {
        [] => ("", 1),
        [split::Document { text, first_line }] => (text, first_line),
        [_, split::Document { first_line, .. }, ..] => {
            return Err(format!("line {first_line}: expected one YAML document, got another"));
        }
    };
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    // Each round parses the text. If a line of a flow collection is indented too little, it is repaired for the next.
    let mut repaired = Vec::new();
    loop {
        let error = match yaml::read_with_repeats(&lines.join("\n")) {
            Ok((value, repeated_keys)) => return Ok(ForeignYaml { value, repeated_keys }),
            Err(error) => error,
        };
        let can_repair = is_flow_indentation(&error.value) && repaired.len() < MAX_REPAIRS;
        let at = error.line - 1;
        if !can_repair || at >= lines.len() || repaired.contains(&at) {
            let line = first_line + at;
            return Err(format!("line {line}: expected {}, got {}", error.expected, error.value));
        }
        // Indent the line further than any line before it.
        let indentation = |line: &String| line.len() - line.trim_start_matches([' ', '-']).len();
        let width = lines[..at].iter().map(indentation).max();
        lines[at] = " ".repeat(width.unwrap_or(0) + 1) + lines[at].trim_start();
        repaired.push(at);
    }
}

/// Whether the parser reports a line inside `[ ]` or `{ }`, where indentation has no meaning.
fn is_flow_indentation(message: &str) -> bool {
    message.contains("invalid indentation") && !message.contains("anchor")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_pyyaml_accepts_is_parsed() {
        #[rustfmt::skip]
        let rows = [
            ("\u{feff}a: 1\r\nb: ${X}\r\n",                      json!({"a": 1, "b": "${X}"}),       ""),
            ("a: {b: 1, c: 2, b: 3}",                            json!({"a": {"b": 3, "c": 2}}),     "a.b"),
            ("a:\n  b: [\n    {c: [d]},\n  ]\n  e: 1",           json!({"a": {"b": [{"c": ["d"]}], "e": 1}}), ""),
            ("a:\n  b: [\n  \"c\",\n  d\n]\n",                   json!({"a": {"b": ["c", "d"]}}),    ""),
            ("a:\n- b: {\n  \"c\": 1,\n  d: 2\n  }\n",           json!({"a": [{"b": {"c": 1, "d": 2}}]}), ""),
            ("x: &x {a: 1, b: 1}\ny: {<<: *x, b: 2}",            json!({"x": {"a": 1, "b": 1}, "y": {"a": 1, "b": 2}}), ""),
            ("# nothing\n",                                      json!(null),                        ""),
        ];
        for (text, value, repeated) in rows {
            let parsed = parse_foreign(text).unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(
                (parsed.value, parsed.repeated_keys.join(" ")),
                (value, repeated.to_owned()),
                "{text}"
            );
        }
    }

    #[test]
    fn errors_name_the_line() {
        for (text, line) in
            [("a: 1\n---\nb: 2", "line 2:"), ("#\n---\na: 1\n b: 2", "line 4:"), ("a: *b", "line 1:")]
        {
            let error = parse_foreign(text).unwrap_err();
            assert!(error.starts_with(line), "{text}: {error}");
        }
    }
}
