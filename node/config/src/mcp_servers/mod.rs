//! Reads the `mcpServers` files of editors and agents, which give a URL or a stdio command for each MCP server, and
//! converts them to manifests. An invalid entry is reported and skipped, and the others are served.

mod entry;
mod manifests;
mod variables;

use std::path::Path;
use std::sync::Arc;

use jsonc_parser::ParseOptions;
use jsonc_parser::errors::ParseError;
use serde_json::Value;
use tollgate_crds::{Problem, ProblemKind, Severity, SourceLocation};

use entry::{Server, Transport};
use variables::Variables;

pub use entry::Program;
pub(super) use manifests::Converter;

/// The valid servers of one file, and the problems of the others.
pub struct McpServersFile {
    servers: Vec<Server>,
    problems: Vec<Problem>,
}

/// Why no server of an `mcpServers` file can be read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum McpServersError {
    #[error("invalid JSON: {0}")]
    InvalidJson(#[source] Arc<ParseError>),
    #[error("expected `mcpServers` or `servers`, with an object of servers by name")]
    NoServers,
}

/// JSON with comments and trailing commas, as VS Code saves it. Other deviations are more likely mistakes.
const JSONC: ParseOptions = ParseOptions {
    allow_comments: true,
    allow_trailing_commas: true,
    allow_loose_object_property_names: false,
    allow_missing_commas: false,
    allow_single_quoted_strings: false,
    allow_hexadecimal_numbers: false,
    allow_unary_plus_numbers: false,
    allow_bare_decimal_point_numbers: false,
    allow_non_finite_numbers: false,
    allow_extended_string_escapes: false,
};

/// Returns `None` if `text` is not an `mcpServers` file.
pub fn parse(path: &Path, text: &str) -> Option<Result<McpServersFile, McpServersError>> {
    parse_with(path, text, &|name| std::env::var(name).ok())
}

fn parse_with(
    path: &Path,
    text: &str,
    environment: &dyn Fn(&str) -> Option<String>,
) -> Option<Result<McpServersFile, McpServersError>> {
    let text = text.trim_start_matches('\u{feff}');
    // Such a file starts with an object or a comment, and mentions a list of servers.
    let is_candidate = text.trim_start().starts_with(['{', '/'])
        && (text.contains("\"mcpServers\"") || text.contains("\"servers\""));
    if !is_candidate {
        return None;
    }

    let file: Value = match jsonc_parser::parse_to_serde_value(text, &JSONC) {
        Ok(file) => file,
        // A manifest in YAML's flow style.
        Err(_) if text.contains("kind:") || text.contains("\"kind\"") => return None,
        Err(error) => return Some(Err(McpServersError::InvalidJson(error.into()))),
    };
    if file.get("apiVersion").is_some() || file.get("kind").is_some() {
        return None;
    }

    // VS Code's settings.json has the list under `mcp`.
    let section = file.get("mcp").filter(|section| section.get("servers").is_some()).unwrap_or(&file);
    let Some(entries) = section.get("mcpServers").or(section.get("servers")).and_then(Value::as_object)
    else {
        return Some(Err(McpServersError::NoServers));
    };

    let variables = Variables::new(path, &section["inputs"], environment);
    let mut parsed = McpServersFile { servers: Vec::new(), problems: Vec::new() };
    for (name, entry) in entries {
        // The parsed value has no positions, so the entry's line is taken to be the first that has its quoted name.
        let line = text.lines().position(|line| line.contains(&Value::from(name.as_str()).to_string()));
        let location = SourceLocation { file: path.display().to_string(), line: line.unwrap_or(0) + 1 };
        match entry::read(name, entry, location.clone(), &variables) {
            Ok(server) => parsed.servers.extend(server),
            Err(error) => parsed.problems.push(error.into_problem(name, location)),
        }
    }
    Some(Ok(parsed))
}

impl McpServersFile {
    /// The enabled stdio servers.
    pub fn into_programs(self) -> impl Iterator<Item = Program> {
        self.servers.into_iter().filter_map(|server| match server.transport {
            Transport::Stdio(program) => Some(program),
            Transport::Http { .. } => None,
        })
    }
}

/// A problem with one field of an entry. It never contains the field's value, which may be a secret.
#[derive(Debug)]
struct EntryError {
    field: String,
    expected: String,
}

impl EntryError {
    fn new(field: impl Into<String>, expected: impl Into<String>) -> Self {
        Self { field: field.into(), expected: expected.into() }
    }

    fn into_problem(self, server: &str, location: SourceLocation) -> Problem {
        Problem {
            resource: format!("mcpServers.{}", server.escape_debug()),
            field: self.field,
            value: String::new(),
            expected: format!("{} (this server is skipped)", self.expected),
            kind: ProblemKind::Other,
            severity: Severity::Rejected,
            location: Some(location),
        }
    }
}

#[cfg(test)]
#[path = "mcp_servers_test.rs"]
mod tests;
