//! The variables and `.env` files of an `mcpServers` file, as in VS Code's "Variables reference" and Cursor's "Config
//! interpolation".

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::files::{FileError, read_text};

/// Resolves the variables of one file or entry.
#[derive(Clone)]
pub(super) struct Variables<'a> {
    workspace: PathBuf,
    /// Whether the file is in an editor's directory, such as `.vscode`.
    is_in_editor_directory: bool,
    /// VS Code's `inputs`.
    inputs: &'a Value,
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// The variables of the entry's `envFile`.
    pub(super) from_file: BTreeMap<String, String>,
}

/// Why a variable has no value. The messages are phrases that follow "expected".
#[derive(Debug, thiserror::Error)]
pub(super) enum VariableError {
    #[error("a readable file at {}: {source}", path.display())]
    UnreadableEnvFile { path: PathBuf, source: FileError },
    #[error("NAME=value on line {line} of {}", path.display())]
    InvalidEnvFile { path: PathBuf, line: usize },
    #[error("a `}}` after `${{` (write `$${{` for a literal `${{`)")]
    Unclosed,
    #[error("the variable {name} to be set, for ${{input:{id}}}")]
    UnsetInput { name: String, id: String },
    #[error("the variable {0} to be set, or a default: ${{{0}:-…}}", name.escape_debug())]
    Unset { name: String },
}

impl<'a> Variables<'a> {
    /// The workspace is the directory of `file` or, if that is an editor's such as `.vscode`, its parent.
    pub(super) fn new(
        file: &Path,
        inputs: &'a Value,
        environment: &'a dyn Fn(&str) -> Option<String>,
    ) -> Self {
        let mut workspace = std::path::absolute(file).unwrap_or_default();
        workspace.pop();
        let is_in_editor_directory =
            [".vscode", ".cursor", ".gemini", ".roo"].iter().any(|editor| workspace.ends_with(editor));
        if is_in_editor_directory {
            workspace.pop();
        }
        Self { workspace, is_in_editor_directory, inputs, environment, from_file: BTreeMap::new() }
    }

    /// The directory in which a server starts, given its entry's `cwd`. An editor starts its servers in the workspace,
    /// so for an editor's file `cwd` is relative to that.
    pub(super) fn working_directory(&self, cwd: Option<String>) -> Option<PathBuf> {
        if self.is_in_editor_directory {
            Some(self.workspace.join(cwd.unwrap_or_default()))
        } else {
            cwd.map(PathBuf::from)
        }
    }

    pub(super) fn load_env_file(&mut self, path: &str) -> Result<(), VariableError> {
        let path = self.workspace.join(path);
        let text = read_text(&path)
            .map_err(|source| VariableError::UnreadableEnvFile { path: path.clone(), source })?;
        self.from_file = parse_env(&text).map_err(|line| VariableError::InvalidEnvFile { path, line })?;
        Ok(())
    }

    /// Expands every `${…}`. `$${` is a literal `${`.
    pub(super) fn expand(&self, text: &str) -> Result<String, VariableError> {
        let mut out = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${") {
            out.push_str(before);
            if before.ends_with('$') {
                out.push('{');
                rest = after;
                continue;
            }
            let (name, tail) = after.split_once('}').ok_or(VariableError::Unclosed)?;
            out.push_str(&self.value(name)?);
            rest = tail;
        }
        Ok(out + rest)
    }

    /// The value of one variable. `inside` is the text between its braces.
    fn value(&self, inside: &str) -> Result<String, VariableError> {
        let lookup = |name: &str| self.from_file.get(name).cloned().or_else(|| (self.environment)(name));
        if let Some(id) = inside.strip_prefix("input:") {
            // Nobody can be prompted, so an input comes from the variable of the same name, or from its default.
            let name = id.to_uppercase().replace(|character: char| !character.is_ascii_alphanumeric(), "_");
            let input = self.inputs.as_array().into_iter().flatten().find(|input| input["id"] == id);
            let default = || input?["default"].as_str().map(str::to_owned);
            return lookup(&name)
                .or_else(default)
                .ok_or_else(|| VariableError::UnsetInput { name, id: id.to_owned() });
        }
        let name = match inside {
            "workspaceFolder" | "workspaceRoot" => return Ok(self.workspace.display().to_string()),
            "workspaceFolderBasename" => {
                return Ok(self.workspace.file_name().unwrap_or_default().display().to_string());
            }
            "pathSeparator" | "/" => return Ok("/".to_owned()),
            "userHome" => "HOME",
            _ => inside.strip_prefix("env:").unwrap_or(inside),
        };
        match name.split_once(":-") {
            Some((name, default)) => {
                Ok(lookup(name).filter(|value| !value.is_empty()).unwrap_or_else(|| default.to_owned()))
            }
            None => lookup(name).ok_or_else(|| VariableError::Unset { name: name.to_owned() }),
        }
    }
}

/// Rewrites `$NAME` and `Bearer $NAME`, as Gemini CLI's files have them, to use `${NAME}`. Returns `None` for any other
/// value, whose `$` is literal.
pub(super) fn add_braces(value: &str) -> Option<String> {
    let (prefix, name) = value.split_once('$').filter(|(prefix, _)| matches!(*prefix, "" | "Bearer "))?;
    let is_name = name.starts_with(|first: char| first.is_ascii_uppercase())
        && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_');
    is_name.then(|| format!("{prefix}${{{name}}}"))
}

/// Parses a `.env` file, or returns the number of the first invalid line. Unlike the `dotenvy` crate, it expands no
/// variables: editors do not, and a password may contain `$`.
pub(super) fn parse_env(text: &str) -> Result<BTreeMap<String, String>, usize> {
    let mut variables = BTreeMap::new();
    let mut lines = (1..).zip(text.trim_start_matches('\u{feff}').lines());
    while let Some((number, line)) = lines.next() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.strip_prefix("export ").unwrap_or(line).split_once('=').ok_or(number)?;
        let name = name.trim();
        let value = value.trim_start();
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(number);
        }
        let value = match value.chars().next().filter(|first| matches!(first, '"' | '\'')) {
            Some(quote) => {
                unquote(&value[1..], quote, &mut lines.by_ref().map(|(_, line)| line)).ok_or(number)?
            }
            None => value.split(" #").next().unwrap_or_default().trim_end().to_owned(),
        };
        variables.insert(name.to_owned(), value);
    }
    Ok(variables)
}

/// Reads up to the closing quote, which may be on a later line. Only double quotes have escapes.
fn unquote<'a>(mut line: &'a str, quote: char, rest: &mut impl Iterator<Item = &'a str>) -> Option<String> {
    let mut value = String::new();
    loop {
        let mut characters = line.chars().peekable();
        while let Some(character) = characters.next() {
            if character == quote {
                let tail: String = characters.collect();
                return (tail.trim().is_empty() || tail.trim_start().starts_with('#')).then_some(value);
            }
            let escaped = if character == '\\' && quote == '"' {
                characters.next_if(|next| matches!(next, 'n' | '"' | '\\'))
            } else {
                None
            };
            value.push(match escaped {
                Some('n') => '\n',
                Some(literal) => literal,
                None => character,
            });
        }
        value.push('\n');
        line = rest.next()?;
    }
}
