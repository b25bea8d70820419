//! Converts the servers of all `mcpServers` files to Backends and to one MCPRoute.
//!
//! The manifests are stored for the whole cluster, so they must also work on a *released* node: one that still runs an
//! earlier release during a rolling upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::Uri;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tollgate_crds::{MCP_HEADERS_ANNOTATION, MCP_TRANSPORT_ANNOTATION, Problem};

use super::entry::{Program, Server, Transport};
use super::{EntryError, McpServersFile};

/// The max number of names in a `toolSelector` list.
const MAX_LISTED_TOOLS: usize = 32;
/// The max length of a Unix socket's path.
const MAX_SOCKET_BYTES: usize = 107;

/// Collects the servers of several files.
#[derive(Default)]
pub(crate) struct Converter {
    /// The route's `backendRefs`, one for each valid server.
    references: Vec<Value>,
    names: BTreeSet<String>,
}

impl Converter {
    /// Returns the manifests of a file's servers, and its problems.
    pub(crate) fn add(&mut self, file: McpServersFile) -> (String, Vec<Problem>) {
        let McpServersFile { servers, mut problems } = file;
        let mut text = String::new();
        for server in servers {
            let (objects, reference) = convert(&server);
            let manifests = documents(&objects);
            let checked = validate(&manifests, &reference).and_then(|()| self.claim_name(&server.name));
            if let Err(error) = checked {
                problems.push(error.into_problem(&server.name, server.location));
            } else {
                text += &manifests;
                self.references.push(reference);
            }
        }
        (text, problems)
    }

    /// Records that a server has this name. Fails if an earlier server has it.
    fn claim_name(&mut self, name: &str) -> Result<(), EntryError> {
        if self.names.insert(name.to_owned()) {
            Ok(())
        } else {
            Err(EntryError::new("", "a unique name, ignoring case and punctuation"))
        }
    }

    /// The manifest of the route, or nothing if there is no server.
    pub(crate) fn finish(self) -> String {
        if self.references.is_empty() { String::new() } else { route(&self.references) }
    }
}

/// Parses one server's manifests with a trial route that has only its reference. One invalid reference would otherwise
/// make the shared route invalid.
fn validate(manifests: &str, reference: &Value) -> Result<(), EntryError> {
    let trial = manifests.to_owned() + &route(std::slice::from_ref(reference));
    // The trial needs no file name and no variables.
    let (_, problems) = tollgate_crds::parse("", &trial, &|_| None);
    match problems.into_iter().next() {
        Some(problem) => Err(EntryError::new(problem.field, problem.expected)),
        None => Ok(()),
    }
}

fn route(references: &[Value]) -> String {
    documents(&[object(
        "aigateway.envoyproxy.io/v1beta1",
        "MCPRoute",
        "tools",
        json!({"backendRefs": references}),
    )])
}

/// JSON is valid YAML. Variables are already expanded, so `$` is escaped.
fn documents(objects: &[Value]) -> String {
    objects.iter().map(|object| object.to_string().replace('$', "$$") + "\n---\n").collect()
}

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}});
    object[if kind == "Secret" { "stringData" } else { "spec" }] = spec;
    object
}

/// Returns a server's objects and its entry in the route's `backendRefs`.
fn convert(Server { name, transport, include_tools, exclude_tools, .. }: &Server) -> (Vec<Value>, Value) {
    let mut reference = json!({"name": name, "group": "gateway.envoyproxy.io", "kind": "Backend"});
    let mut objects = Vec::new();
    let mut annotations = BTreeMap::new();
    // What a Backend has no field for goes into its annotations: the transport, and the Secret with further headers.
    let endpoint = match transport {
        Transport::Stdio(program) => {
            annotations.insert(MCP_TRANSPORT_ANNOTATION, "stdio".to_owned());
            json!({"unix": {"path": released_socket(program)}})
        }
        Transport::Http { url, is_sse, headers } => {
            if *is_sse {
                annotations.insert(MCP_TRANSPORT_ANNOTATION, "sse".to_owned());
            }
            let query = url.query().map_or_default(|query| format!("?{query}"));
            reference["path"] = format!("{}{query}", url.path()).into();

            let mut headers = headers.clone();
            if let Some((header, key)) = take_api_key(&mut headers) {
                objects.push(object("v1", "Secret", &format!("{name}-key"), json!({"apiKey": key})));
                reference["securityPolicy"] =
                    json!({"apiKey": {"secretRef": {"name": format!("{name}-key")}, "header": header}});
            }
            if !headers.is_empty() {
                objects.push(object("v1", "Secret", &format!("{name}.headers"), json!(headers)));
                annotations.insert(MCP_HEADERS_ANNOTATION, format!("{name}.headers"));
            }
            http_endpoint(name, url, &mut objects)
        }
    };

    let mut backend =
        object("gateway.envoyproxy.io/v1alpha1", "Backend", name, json!({"endpoints": [endpoint]}));
    if !annotations.is_empty() {
        backend["metadata"]["annotations"] = json!(annotations);
    }
    objects.insert(0, backend);

    if let Some(tools) = include_tools {
        select_tools(&mut reference, "include", tools);
    }
    if !exclude_tools.is_empty() {
        select_tools(&mut reference, "exclude", exclude_tools);
    }
    (objects, reference)
}

/// Sets `field` in a reference's `toolSelector`. A list that is too long for it becomes a regular expression.
fn select_tools(reference: &mut Value, field: &str, tools: &[String]) {
    if tools.len() <= MAX_LISTED_TOOLS {
        reference["toolSelector"][field] = json!(tools);
    } else {
        let names: Vec<String> = tools.iter().map(|tool| regex::escape(tool)).collect();
        reference["toolSelector"][format!("{field}Regex")] = json!([format!("^(?:{})$", names.join("|"))]);
    }
}

/// Removes the first header that `securityPolicy.apiKey` can express, and returns its name and the key. That is any
/// header except an `Authorization` without `Bearer`. Released nodes know only that field, and not the annotation that
/// carries the other headers.
fn take_api_key(headers: &mut BTreeMap<String, String>) -> Option<(String, String)> {
    let (name, key) = headers.iter().find_map(|(name, value)| {
        let key =
            if name.eq_ignore_ascii_case("authorization") { value.strip_prefix("Bearer ")? } else { value };
        Some((name.clone(), key.to_owned()))
    })?;
    headers.remove(&name);
    Some((name, key))
}

/// The Backend endpoint of a URL. For HTTPS, also adds a BackendTLSPolicy to `objects`.
fn http_endpoint(name: &str, url: &Uri, objects: &mut Vec<Value>) -> Value {
    let is_tls = url.scheme_str() == Some("https");
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let port = url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
    if is_tls {
        let spec = json!({
            "targetRefs": [{"group": "gateway.envoyproxy.io", "kind": "Backend", "name": name}],
            "validation": {"wellKnownCACertificates": "System", "hostname": host},
        });
        objects.push(object("gateway.networking.k8s.io/v1", "BackendTLSPolicy", name, spec));
    }
    if host.parse::<std::net::IpAddr>().is_ok() {
        json!({"ip": {"address": host, "port": port}})
    } else {
        json!({"fqdn": {"hostname": host, "port": port}})
    }
}

/// The socket at which a released node serves the program. Nothing listens there otherwise, but a Backend needs an
/// endpoint, and this one keeps the released nodes working during a rolling upgrade.
pub(super) fn released_socket(Program { name, command, args, env, cwd, .. }: &Program) -> PathBuf {
    // The hashed text and the length of the suffix must stay exactly as a released node computes them.
    let text = format!(
        "Program {{ name: {name:?}, command: {command:?}, args: {args:?}, env: {env:?}, cwd: {cwd:?} }}"
    );
    let suffix = BASE64.encode(&digest(&SHA256, text.as_bytes()).as_ref()[..9]);
    let user = tollgate_runtime::machine::user_id();
    let path = std::env::temp_dir().join(format!("tollgate-tools-{user}/{name}-{suffix}.sock"));
    if path.as_os_str().len() <= MAX_SOCKET_BYTES { path } else { PathBuf::from("/dev/null") }
}
