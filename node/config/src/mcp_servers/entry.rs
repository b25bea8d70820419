//! One server in an `mcpServers` file. Unknown fields are ignored, because MCP clients add their own.
//!
//! An `mcpServers` file is the JSON server list of MCP clients such as editors. Clients name some fields differently,
//! so several spellings are accepted. A server with a `command` runs as a child process (*stdio*). Any other needs a
//! URL.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use http::{HeaderName, HeaderValue, Uri};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tollgate_crds::SourceLocation;

use super::EntryError;
use super::variables::Variables;

/// The default of `maxProcesses`. A Node.js server takes about 80 MiB.
const DEFAULT_MAX_PROCESSES: u16 = 32;
/// The default of `idleTimeoutSeconds`.
const DEFAULT_IDLE_TIMEOUT_S: u32 = 900;
/// The max length of a server's name, which is part of a socket path.
const MAX_NAME_BYTES: usize = 200;

/// A valid, enabled server.
pub(super) struct Server {
    /// A valid resource name, which also prefixes the server's tool names.
    pub(super) name: String,
    pub(super) location: SourceLocation,
    pub(super) transport: Transport,
    pub(super) include_tools: Option<Vec<String>>,
    pub(super) exclude_tools: Vec<String>,
}

pub(super) enum Transport {
    Stdio(Program),
    Http { url: Uri, is_sse: bool, headers: BTreeMap<String, String> },
}

/// A stdio MCP server.
#[derive(Clone, PartialEq, Eq)]
pub struct Program {
    pub name: String,
    pub command: String,
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
    pub cwd: Option<PathBuf>,
    /// Whether one process serves all clients. Otherwise each client identity gets its own.
    pub is_shared: bool,
    /// The max number of processes on one node.
    pub max_processes: usize,
    pub idle_timeout: Duration,
    /// Whether a client's MCP roots, the directories that it offers to the server, may lie outside those in `args`.
    pub allows_any_roots: bool,
}

/// Validates one entry, and expands its variables. Returns `None` for a disabled server.
pub(super) fn read(
    name: &str,
    entry: &Value,
    location: SourceLocation,
    variables: &Variables<'_>,
) -> Result<Option<Server>, EntryError> {
    let mut entry = Entry { fields: entry, variables: variables.clone() };
    if entry.flag("disabled")? || entry.typed("enabled", "true or false")? == Some(false) {
        return Ok(None);
    }
    entry.check_spelling()?;

    // Make a valid resource name: `My Server!` becomes `my-server`.
    let name = name.to_lowercase().replace(|character: char| !character.is_ascii_alphanumeric(), "-");
    let name = name.trim_matches('-').to_owned();
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
        // The error is about the entry as a whole, so its field name is empty.
        return Err(EntryError::new(
            "",
            format!("a name with 1 to {MAX_NAME_BYTES} Latin letters or digits"),
        ));
    }

    if let Some(file) = entry.text("envFile")? {
        entry
            .variables
            .load_env_file(&file)
            .map_err(|error| EntryError::new("envFile", error.to_string()))?;
    }
    let transport = match entry.text("command")? {
        Some(command) => Transport::Stdio(entry.program(&name, command)?),
        None => entry.http()?,
    };

    // Windsurf, Roo Code and Kiro write `disabledTools` for `excludeTools`.
    let mut exclude_tools = entry.tools("excludeTools")?.unwrap_or_default();
    exclude_tools.extend(entry.tools("disabledTools")?.unwrap_or_default());
    // GitHub Copilot writes `tools` for `includeTools`, with `*` for all tools. So `tools` is used only if it is a list
    // of plain names, and `includeTools` is absent.
    let is_allowlist = entry.fields["tools"]
        .as_array()
        .is_some_and(|tools| tools.iter().all(|tool| tool.is_string() && tool != "*"));
    let include_field =
        if is_allowlist && entry.fields["includeTools"].is_null() { "tools" } else { "includeTools" };
    let include_tools = entry.tools(include_field)?;
    Ok(Some(Server { name, location, transport, include_tools, exclude_tools }))
}

/// The JSON fields of one server, and the variables that they may use.
struct Entry<'a> {
    fields: &'a Value,
    variables: Variables<'a>,
}

impl Entry<'_> {
    /// Rejects near misses of the fields that hide tools. Ignoring one would expose tools that were meant to be hidden.
    fn check_spelling(&self) -> Result<(), EntryError> {
        // Compare names without case, separators and the letters `d` and `s`, which form past tenses and plurals.
        // `excluded_tool` and `excludeTools` both become `excluetool`.
        let stem = |name: &str| name.to_lowercase().replace(['_', '-', 'd', 's'], "");
        for field in self.fields.as_object().into_iter().flatten().map(|(field, _)| field) {
            let mut known = ["includeTools", "excludeTools", "disabledTools", "disabled"].into_iter();
            if let Some(known) = known.find(|known| known != field && stem(known) == stem(field)) {
                return Err(EntryError::new(field.as_str(), format!("the name {known}")));
            }
        }
        Ok(())
    }

    /// Reads the fields of a stdio server.
    fn program(&self, name: &str, command: String) -> Result<Program, EntryError> {
        let args = self.typed::<Vec<Value>>("args", "a list")?.unwrap_or_default();
        let args =
            args.iter().enumerate().map(|(index, value)| self.expand(&format!("args[{index}]"), value));
        let mut env = self.variables.from_file.clone();
        env.extend(self.map("env")?);
        let limit = self.typed::<std::num::NonZeroU16>("maxProcesses", "a number from 1 to 65535")?;
        let idle_s = self.typed::<std::num::NonZeroU32>("idleTimeoutSeconds", "a positive whole number")?;
        Ok(Program {
            name: name.to_owned(),
            command,
            args: args.collect::<Result<_, _>>()?,
            env,
            cwd: self.variables.working_directory(self.text("cwd")?),
            is_shared: self.flag("shared")?,
            max_processes: limit.map_or(DEFAULT_MAX_PROCESSES, u16::from).into(),
            idle_timeout: Duration::from_secs(idle_s.map_or(DEFAULT_IDLE_TIMEOUT_S, u32::from).into()),
            allows_any_roots: self.flag("anyRoots")?,
        })
    }

    /// Reads the fields of an HTTP server.
    fn http(&self) -> Result<Transport, EntryError> {
        let field = ["httpUrl", "url", "serverUrl"].into_iter().find(|field| !self.fields[field].is_null());
        let field = field.ok_or_else(|| EntryError::new("", "a `url` or a `command`"))?;
        let url = self.text(field)?.and_then(|url| url.trim().parse::<Uri>().ok());
        let is_valid = |url: &Uri| {
            let Some(authority) = url.authority() else { return false };
            let is_host_only = authority.as_str() == url.host().unwrap_or_default();
            // `@` would end a user name.
            let is_host_and_port = url.port().is_some() && !authority.as_str().contains('@');
            matches!(url.scheme_str(), Some("http" | "https")) && (is_host_only || is_host_and_port)
        };
        let expected = "an http or https URL without a user name (put credentials in `headers`)";
        let url = url.filter(is_valid).ok_or_else(|| EntryError::new(field, expected))?;

        let mut headers = self.map("headers")?;
        for (name, value) in &mut headers {
            *value = value.trim().to_owned();
            if HeaderName::try_from(name).is_err() || HeaderValue::from_bytes(value.as_bytes()).is_err() {
                return Err(EntryError::new(
                    format!("headers.{}", name.escape_debug()),
                    "a valid header name and value",
                ));
            }
        }
        headers.retain(|_, value| !value.is_empty());
        Ok(Transport::Http {
            url,
            is_sse: self.fields["type"] == "sse" || self.fields["transport"] == "sse",
            headers,
        })
    }

    fn tools(&self, field: &str) -> Result<Option<Vec<String>>, EntryError> {
        let expected = "a list of tool names without wildcards";
        let tools = self.typed::<Vec<String>>(field, expected)?;
        if tools.iter().flatten().any(|tool| tool.contains('*')) {
            Err(EntryError::new(field, expected))
        } else {
            Ok(tools)
        }
    }

    /// Deserializes a field. Returns `None` if it is absent or null. `expected` describes the type for the error.
    fn typed<T: DeserializeOwned>(&self, field: &str, expected: &str) -> Result<Option<T>, EntryError> {
        serde_json::from_value(self.fields[field].clone()).map_err(|_| EntryError::new(field, expected))
    }

    fn flag(&self, field: &str) -> Result<bool, EntryError> {
        Ok(self.typed(field, "true or false")?.unwrap_or(false))
    }

    /// Reads an optional scalar field as text, with its variables expanded.
    fn text(&self, field: &str) -> Result<Option<String>, EntryError> {
        let value = &self.fields[field];
        if value.is_null() {
            return Ok(None);
        }
        self.expand(field, value).map(Some)
    }

    /// Reads an object of strings, such as `env`. A member with a null value is left out.
    fn map(&self, field: &str) -> Result<BTreeMap<String, String>, EntryError> {
        let map = self.typed::<BTreeMap<String, Value>>(field, "an object")?.unwrap_or_default();
        let expand = |(name, value): (String, Value)| {
            // Accept Gemini CLI's `$NAME` by rewriting it to `${NAME}`. Other values stay as they are.
            let value = value.as_str().and_then(super::variables::add_braces).map_or(value, Value::from);
            Ok((name.clone(), self.expand(&format!("{field}.{}", name.escape_debug()), &value)?))
        };
        map.into_iter().filter(|(_, value)| !value.is_null()).map(expand).collect()
    }

    /// Converts a scalar to text, and expands its variables.
    fn expand(&self, field: &str, value: &Value) -> Result<String, EntryError> {
        match value {
            Value::String(text) => {
                self.variables.expand(text).map_err(|error| EntryError::new(field, error.to_string()))
            }
            Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => Err(EntryError::new(field, "a string")),
        }
    }
}
