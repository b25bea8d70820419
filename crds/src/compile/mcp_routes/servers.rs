//! Compiles the MCP servers of a route: address, name, credentials, and tool and prompt filters.

use std::sync::Arc;

use http::HeaderName;
use regex::Regex;

use super::{annotations, exchange, user_sign_in};
use crate::compile::certificates;
use crate::compile::grants::{self, Referrer};
use crate::compile::http_routes::{Context, HttpTableBuilder};
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt, report_once};
use crate::resources::{
    AI_GROUP, ForwardedHeader, InjectionPolicy, McpApiKey, McpBackendRef, McpBackendSecurity, McpRouteSpec,
    NameSelector, PrefixMode,
};
use crate::snapshot::{
    Aws, Backend, Candidate, McpKey, McpKeyLocation, McpServer, NameFilter, NameList, ResourceName, Sensitive,
};

/// The default path of an MCP server.
const DEFAULT_PATH: &str = "/mcp";

/// An MCP server and the backend that serves it.
pub(super) struct ServerEntry {
    pub(super) candidate: Candidate,
    pub(super) server: McpServer,
}

/// Compiles every valid server and reports the others. Returns no servers at all if their tool names would be
/// ambiguous.
pub(super) fn compile(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    spec: &McpRouteSpec,
    http: &mut HttpTableBuilder,
    problems: &mut Vec<Problem>,
) -> Vec<ServerEntry> {
    let mut servers: Vec<ServerEntry> = Vec::new();
    for (i, reference) in spec.backend_refs.iter().enumerate() {
        let path = format!("spec.backendRefs[{i}]");
        match read_server(context, loaded, spec, reference, http) {
            Ok(server) => servers.push(server),
            Err(FieldError { field, value, expected }) => {
                report_once(problems, loaded.problem(&format!("{path}{field}"), value, expected));
            }
        }
    }
    // Without a prefix, the tool name alone must identify the server.
    let is_ambiguous =
        |entry: &&ServerEntry| !entry.server.is_prefixed && !entry.server.tools.is_explicit_list();
    if servers.iter().filter(is_ambiguous).count() > 1 {
        let expected =
            "at most one unprefixed server without toolSelector.include (otherwise tool names are ambiguous)";
        report_once(problems, loaded.problem("spec.prefixMode", "Never", expected));
        return Vec::new();
    }
    servers
}

/// Compiles one backend reference. An error's field is relative to that reference.
fn read_server(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    spec: &McpRouteSpec,
    reference: &McpBackendRef,
    http: &mut HttpTableBuilder,
) -> Result<ServerEntry, FieldError> {
    let McpBackendRef {
        group,
        kind,
        name,
        namespace,
        port,
        path,
        tool_selector,
        prompt_selector,
        security_policy,
        forward_headers,
        prefix_mode,
    } = reference;
    let own_ns = loaded.name.namespace.as_str();
    let target = ResourceName::new(namespace.as_ref().map_or(own_ns, |namespace| namespace), &**name);
    let group = group.as_deref().unwrap_or_default();
    let kind = kind.as_deref().unwrap_or("Service");
    let from = Referrer::new(AI_GROUP, "MCPRoute", own_ns);
    // A reference to another namespace needs a ReferenceGrant.
    let upstream = grants::check(context.index, from, group, kind, &target)
        .and_then(|()| context.upstreams.resolve_mcp(group, kind, &target, *port, loaded))
        .map_err(|expected| FieldError::new(".name", excerpt(name), expected))?;

    let aws = security_policy.as_ref().and_then(|policy| policy.aws_credentials.as_ref());
    let aws = aws.map(|aws| exchange::aws_signing(context.index, loaded, aws, &upstream)).transpose()?;
    let id = backend_name(kind, &target, *port, aws.as_ref());
    // A candidate is a backend with its weight in a rule. The server's rule has only this one, so the weight is 1.
    let candidate = http.candidate(Backend { aws, ..upstream.into_backend(id) }, 1);

    let prefix_mode = prefix_mode.or(spec.prefix_mode).unwrap_or(PrefixMode::Always);
    let key = security_policy.as_ref().and_then(|McpBackendSecurity { api_key, .. }| api_key.as_ref());
    let key = key.map(|key| read_key(context.index, loaded, key));
    let exchange = security_policy.as_ref().and_then(|policy| policy.token_exchange.as_ref());
    let exchange = exchange.map(|exchange| exchange::read(context.index, loaded, spec, exchange));

    // The transport and the extra headers come from the annotations of a Backend. A Service gets the defaults.
    let backend = if kind == "Backend" { context.index.backends.find(&target) } else { None };
    let backend = backend.map(|backend| backend.loaded);
    let invalid = |expected| FieldError::new(".name", excerpt(name), expected);
    let mut server = McpServer {
        transport: annotations::transport(backend).map_err(invalid)?,
        headers: annotations::headers(context.index, backend).map_err(invalid)?,
        name: name.to_string(),
        path: path.clone().unwrap_or_else(|| DEFAULT_PATH.to_owned()),
        is_prefixed: prefix_mode == PrefixMode::Always,
        tools: read_filter("toolSelector", tool_selector.as_ref())?,
        prompts: read_filter("promptSelector", prompt_selector.as_ref())?,
        key: key.transpose()?,
        forward_headers: read_forwarded(forward_headers)?,
        exchange: exchange.transpose()?,
        user_sign_in: None,
    };
    let sign_in = user_sign_in::read(context.index, loaded, reference, (&server, &candidate.backend))?;
    server.user_sign_in = sign_in.map(Arc::new);
    Ok(ServerEntry { candidate, server })
}

/// The name of a server's backend: `kind/name`, followed by `:port` and `@region` if it has them. The region is part of
/// the name because each signing region needs a separate backend.
fn backend_name(kind: &str, target: &ResourceName, port: Option<u16>, aws: Option<&Aws>) -> ResourceName {
    let mut id = format!("{}/{}", kind.to_ascii_lowercase(), target.name);
    if let Some(port) = port {
        id = format!("{id}:{port}");
    }
    if let Some(aws) = aws {
        id = format!("{id}@{}", aws.region);
    }
    ResourceName::new(&*target.namespace, id)
}

/// Compiles `forwardHeaders` into pairs of the client's header name and the name under which the server gets it.
fn read_forwarded(headers: &[ForwardedHeader]) -> Result<Vec<(HeaderName, HeaderName)>, FieldError> {
    let parse = |text: &str| HeaderName::from_bytes(text.as_bytes()).ok();
    let mut forwarded = Vec::new();
    for (i, header) in headers.iter().enumerate() {
        let outgoing = header.backend_header.as_deref().unwrap_or(&header.name);
        let (Some(incoming), Some(outgoing)) = (parse(&header.name), parse(outgoing)) else {
            let expected = "valid header names".to_owned();
            return Err(FieldError::new(format!(".forwardHeaders[{i}]"), excerpt(&header.name), expected));
        };
        forwarded.push((incoming, outgoing));
    }
    Ok(forwarded)
}

/// Compiles the API key that is sent to the server, and where it goes. The default is a bearer token.
fn read_key(index: &Index<'_>, loaded: &Loaded, key: &McpApiKey) -> Result<McpKey, FieldError> {
    let McpApiKey { secret_ref, inline, header, query_param, injection_policy } = key;
    let key_field = |field: &str| format!(".securityPolicy.apiKey.{field}");
    let value = match (secret_ref, inline) {
        (Some(reference), _) => {
            let from = Referrer::new(AI_GROUP, "MCPRoute", loaded.name.namespace.as_str());
            let error =
                |expected| FieldError::new(key_field("secretRef"), excerpt(&reference.name), expected);
            let found = certificates::secret(index, from, reference).map_err(error)?;
            // The problems of the Secret itself are discarded, and the error is reported on the route.
            certificates::text(found, "apiKey", &mut Vec::new()).map_err(error)?
        }
        (None, Some(inline)) => Sensitive::new(inline.clone()),
        (None, None) => {
            return Err(FieldError::new(key_field("secretRef"), "", "secretRef or inline"));
        }
    };
    let location = match (header, query_param) {
        (_, Some(name)) => McpKeyLocation::Query(name.clone()),
        (Some(name), None) => match HeaderName::from_bytes(name.as_bytes()) {
            Ok(name) if name == http::header::AUTHORIZATION => McpKeyLocation::Bearer,
            Ok(name) => McpKeyLocation::Header(name),
            Err(_) => return Err(FieldError::new(key_field("header"), excerpt(name), "a valid header name")),
        },
        (None, None) => McpKeyLocation::Bearer,
    };
    Ok(McpKey { value, location, only_if_absent: *injection_policy == Some(InjectionPolicy::IfNotPresent) })
}

/// Compiles the tool or prompt selector at `parent`. Without a selector, all names pass. If `include` is set,
/// `includeRegex` is ignored. The same holds for `exclude` and `excludeRegex`.
fn read_filter(parent: &str, selector: Option<&NameSelector>) -> Result<NameFilter, FieldError> {
    let Some(NameSelector { include, include_regex, exclude, exclude_regex }) = selector else {
        return Ok(NameFilter::default());
    };
    let names = |field: &str, exact: &Option<Vec<String>>, patterns: &Option<Vec<String>>| {
        if let Some(exact) = exact {
            return Ok(Some(NameList::Exact(exact.clone())));
        }
        let Some(patterns) = patterns else { return Ok(None) };
        let read = patterns.iter().map(|text| {
            let expected = |_| {
                FieldError::new(format!(".{parent}.{field}"), excerpt(text), "a regular expression (RE2)")
            };
            Regex::new(text).map_err(expected)
        });
        read.collect::<Result<_, FieldError>>().map(|patterns| Some(NameList::Patterns(patterns)))
    };
    Ok(NameFilter {
        include: names("includeRegex", include, include_regex)?,
        exclude: names("excludeRegex", exclude, exclude_regex)?,
    })
}
