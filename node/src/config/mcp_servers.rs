//! Converts an `mcpServers` JSON file to manifests. The file gives a URL or a stdio command for each MCP server.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::Uri;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::{Value, json};

/// The contents of an `mcpServers` file.
#[derive(Debug, Deserialize)]
pub(crate) struct McpServersFile {
    #[serde(alias = "servers")]
    #[serde(rename = "mcpServers")]
    servers: BTreeMap<String, ServerEntry>,
}

/// One server in the file. Unknown fields are ignored, because MCP clients add their own.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServerEntry {
    #[serde(rename = "type", alias = "transport")]
    kind: Option<String>,
    #[serde(alias = "serverUrl", alias = "httpUrl")]
    url: Option<String>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    command: Option<String>,
    #[serde(default)]
    args: Vec<String>,
    #[serde(default)]
    env: BTreeMap<String, String>,
    cwd: Option<PathBuf>,
    /// A tool allowlist. This field is an extension from Envoy AI Gateway.
    include_tools: Option<Vec<String>>,
    #[serde(default)]
    disabled: bool,
}

/// The command line of a stdio MCP server. Its `Debug` output is hashed into the socket path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Program {
    pub(crate) name: String,
    pub(crate) command: String,
    pub(crate) args: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) cwd: Option<PathBuf>,
}

impl Program {
    /// The path of the server's Unix socket. It is the same on every node, so that all nodes can share one
    /// configuration.
    pub(crate) fn socket(&self) -> PathBuf {
        let hash = digest(&SHA256, format!("{self:?}").as_bytes());
        let suffix = BASE64.encode(&hash.as_ref()[..9]);
        socket_dir().join(format!("{}-{suffix}.sock", self.name))
    }
}

/// The directory of the sockets, which is private to the current user.
pub(crate) fn socket_dir() -> PathBuf {
    let user = std::fs::metadata("/proc/self").map_or(0, |process| process.uid());
    std::env::temp_dir().join(format!("tollgate-tools-{user}"))
}

/// Converts an `mcpServers` file to manifests. Returns `None` if `text` is not such a file.
pub(crate) fn manifests(text: &str) -> Option<Result<String, String>> {
    let looks_like_list = text.trim_start().starts_with('{')
        && (text.contains("\"mcpServers\"") || text.contains("\"servers\""));
    let file: Value = match looks_like_list.then(|| serde_json::from_str(text))? {
        Ok(file) => file,
        // A manifest in YAML's flow style.
        Err(_) if text.contains("kind:") || text.contains("\"kind\"") => return None,
        Err(error) => return Some(Err(format!("invalid JSON: {error}"))),
    };
    if file.get("apiVersion").is_some() || file.get("kind").is_some() {
        return None;
    }
    let file: Result<McpServersFile, _> = serde_json::from_value(file);
    Some(file.map_err(|error| format!("expected `mcpServers`: {error}")).and_then(|file| file.manifests()))
}

impl McpServersFile {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Returns the enabled stdio servers.
    pub(crate) fn programs(&self) -> Vec<Program> {
        let enabled = self.servers.iter().filter(|(_, server)| !server.disabled);
        enabled.filter_map(|(name, server)| server.program(&resource_name(name))).collect()
    }

    fn manifests(&self) -> Result<String, String> {
        let (mut objects, mut references) = (Vec::new(), Vec::new());
        for (name, server) in self.servers.iter().filter(|(_, server)| !server.disabled) {
            let with_name = |reason: String| format!("mcpServers.{name}: {reason}");
            let mut reference =
                json!({"name": resource_name(name), "group": "gateway.envoyproxy.io", "kind": "Backend"});
            server.append_manifests(&resource_name(name), &mut reference, &mut objects).map_err(with_name)?;
            if let Some(tools) = &server.include_tools {
                reference["toolSelector"] = json!({"include": tools});
            }
            references.push(reference);
        }
        objects.push(json!({
            "apiVersion": "aigateway.envoyproxy.io/v1beta1",
            "kind": "MCPRoute",
            "metadata": {"name": "tools"},
            "spec": {"backendRefs": references},
        }));
        // JSON is valid YAML.
        let objects: Vec<String> = objects.iter().map(Value::to_string).collect();
        Ok(objects.join("\n---\n"))
    }
}

impl ServerEntry {
    fn program(&self, name: &str) -> Option<Program> {
        let text = |text: &String| expand_variables(text, &|name| std::env::var(name).ok());
        Some(Program {
            name: name.to_owned(),
            command: text(self.command.as_ref()?),
            args: self.args.iter().map(text).collect(),
            env: self.env.iter().map(|(name, value)| (name.clone(), text(value))).collect(),
            cwd: self.cwd.clone(),
        })
    }

    fn append_manifests(
        &self,
        name: &str,
        reference: &mut Value,
        objects: &mut Vec<Value>,
    ) -> Result<(), String> {
        let backend = |endpoint: Value| {
            json!({
                "apiVersion": "gateway.envoyproxy.io/v1alpha1",
                "kind": "Backend",
                "metadata": {"name": name},
                "spec": {"endpoints": [endpoint]},
            })
        };
        if let Some(program) = self.program(name) {
            objects.push(backend(json!({"unix": {"path": program.socket()}})));
            return Ok(());
        }
        let url = self.url.as_ref().ok_or("expected a `url` or a `command`")?;
        if self.kind.as_deref() == Some("sse") {
            return Err("expected Streamable HTTP: the older `sse` transport is not supported".to_owned());
        }
        let url = expand_variables(url, &|name| std::env::var(name).ok());
        let uri: Uri = url.parse().map_err(|_| format!("expected a URL, got {url}"))?;
        let is_tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(format!("expected an http or https URL, got {url}")),
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
        let is_address = host.parse::<std::net::IpAddr>().is_ok();
        objects.push(backend(if is_address {
            json!({"ip": {"address": host, "port": port}})
        } else {
            json!({"fqdn": {"hostname": host, "port": port}})
        }));
        if is_tls {
            objects.push(json!({
                "apiVersion": "gateway.networking.k8s.io/v1",
                "kind": "BackendTLSPolicy",
                "metadata": {"name": name},
                "spec": {
                    "targetRefs": [{"group": "gateway.envoyproxy.io", "kind": "Backend", "name": name}],
                    "validation": {"wellKnownCACertificates": "System", "hostname": host},
                },
            }));
        }
        reference["path"] = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str).into();
        let mut headers = self.headers.iter();
        if let Some((header, value)) = headers.next() {
            let value = value.strip_prefix("Bearer ").unwrap_or(value);
            objects.push(json!({
                "apiVersion": "v1",
                "kind": "Secret",
                "metadata": {"name": format!("{name}-key")},
                "stringData": {"apiKey": value},
            }));
            let key = json!({"secretRef": {"name": format!("{name}-key")}, "header": header});
            reference["securityPolicy"] = json!({"apiKey": key});
        }
        match headers.next() {
            Some((second, _)) => Err(format!("expected at most one header, got a second one: {second}")),
            None => Ok(()),
        }
    }
}

/// Converts a server name to a valid resource name, which also prefixes the server's tool names.
fn resource_name(name: &str) -> String {
    let plain = name.to_lowercase().replace(|character: char| !character.is_ascii_alphanumeric(), "-");
    plain.trim_matches('-').to_owned()
}

/// Expands `${NAME}` and `${NAME:-default}`.
fn expand_variables(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> String {
    let (mut out, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${") {
        let Some((name, tail)) = after.split_once('}') else { break };
        let (name, default) = name.split_once(":-").unwrap_or((name, ""));
        out.push_str(before);
        out.push_str(&variable(name).unwrap_or_else(|| default.to_owned()));
        rest = tail;
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_mcp_servers_file_becomes_valid_manifests() {
        let text = r#"{"mcpServers": {
            "My Files": {"command": "npx", "args": ["-y", "files"], "env": {"ROOT": "/tmp"}},
            "web": {"type": "http", "url": "https://web.example/mcp?a=1", "headers": {"Authorization": "Bearer k"}},
            "off": {"command": "never", "disabled": true}
        }}"#;
        let manifests = manifests(text).unwrap().unwrap();
        let (loaded, problems) = tollgate_crds::parse("mcp.json", &manifests, &|_| None);
        assert_eq!(problems, []);
        let names: Vec<String> = loaded.iter().map(|one| format!("{} {}", one.kind, one.name.name)).collect();
        let want =
            ["Backend my-files", "Backend web", "BackendTLSPolicy web", "Secret web-key", "MCPRoute tools"];
        assert_eq!(names, want);
        let programs = McpServersFile::parse(text).unwrap().programs();
        assert_eq!(programs.len(), 1);
        assert!(manifests.contains(programs[0].socket().to_str().unwrap()));
    }

    #[test]
    fn other_files_are_ignored_and_errors_are_reported() {
        #[rustfmt::skip]
        let rows = [
            ("kind: Gateway",                                                   None),
            (r#"{"kind": "Gateway", "servers": {}}"#,                           None),
            (r#"{"mcpServers": {"a": {}}}"#,                                    Some("mcpServers.a: expected a `url` or a `command`")),
            (r#"{"mcpServers": {"a": {"url": "ftp://a"}}}"#,                    Some("an http or https URL")),
            (r#"{"mcpServers": {"a": {"url": "http://a/sse", "type": "sse"}}}"#, Some("Streamable HTTP")),
            (r#"{"mcpServers": {"a": {"url": "http://a"},}}"#,                  Some("trailing comma at line 1")),
            (r#"{"mcpServers": [1]}"#,                                          Some("expected `mcpServers`")),
        ];
        for (text, want) in rows {
            let fault = manifests(text).map(|read| read.unwrap_err());
            assert_eq!(fault.is_some(), want.is_some(), "{text}");
            assert!(fault.unwrap_or_default().contains(want.unwrap_or_default()), "{text}");
        }
    }

    #[test]
    fn environment_variables_are_expanded() {
        let variable = |name: &str| (name == "A").then(|| "1".to_owned());
        for (text, want) in [("x${A}y", "x1y"), ("${B:-2}${A}", "21"), ("${B}", ""), ("${A", "${A")] {
            assert_eq!(expand_variables(text, &variable), want, "{text}");
        }
    }
}
