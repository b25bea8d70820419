//! Compiles the MCP servers of a route: address, name, credentials, and tool and prompt filters.

use http::HeaderName;
use regex::Regex;
use tollgate_api::edit::BodyEdits;

use super::{Context, exchange};
use crate::compile::certificates;
use crate::compile::endpoints::Site;
use crate::compile::grants::{Grants, Reference};
use crate::compile::http_routes::{Http, backend};
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, shown};
use crate::resources::{
    AI_GROUP, ForwardedHeader, Injection, McpApiKey, McpBackendRef, McpBackendSecurity, McpRouteSpec,
    NameSelector, PrefixMode,
};
use crate::snapshot::{
    Backend, Candidate, HeaderEdits, McpKey, McpKeyPlace, McpServer, NameFilter, Names, ResourceName,
    Sensitive,
};

/// The default path of an MCP server.
const PATH: &str = "/mcp";

/// An MCP server and the backend that serves it.
pub(super) struct Read {
    pub(super) candidate: Candidate,
    pub(super) server: McpServer,
}

/// Compiles every valid server and reports the others.
pub(super) fn read_servers(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    spec: &McpRouteSpec,
    http: &mut Http,
    problems: &mut Vec<Problem>,
) -> Vec<Read> {
    let mut servers: Vec<Read> = Vec::new();
    for (at, reference) in spec.backend_refs.iter().enumerate() {
        let path = format!("spec.backendRefs[{at}]");
        match read_server(context, loaded, (spec, reference), http) {
            Ok(server) => servers.push(server),
            Err((field, value, what)) => {
                let problem = loaded.problem(&format!("{path}{field}"), value, what);
                if !problems.contains(&problem) {
                    problems.push(problem);
                }
            }
        }
    }
    // A tool's name alone must identify its server.
    let open = |one: &&Read| !one.server.is_prefixed && !one.server.tools.is_a_list();
    if servers.iter().filter(open).count() > 1 {
        let what =
            "toolSelector.include on all unprefixed servers but one (otherwise tool names are ambiguous)";
        let problem = loaded.problem("spec.prefixMode", "Never", what);
        if !problems.contains(&problem) {
            problems.push(problem);
        }
        return Vec::new();
    }
    servers
}

fn read_server(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    (spec, reference): (&McpRouteSpec, &McpBackendRef),
    http: &mut Http,
) -> Result<Read, FieldError> {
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
    let own = loaded.name.namespace.as_str();
    let target = ResourceName::new(namespace.as_ref().map_or(own, |namespace| namespace), &**name);
    let (group, kind) = (group.as_deref().unwrap_or_default(), kind.as_deref().unwrap_or("Service"));
    let permission = Reference { from: (AI_GROUP, "MCPRoute", own), to: (group, kind), target: &target };
    let site = if context.index.grants.permit(permission) {
        context.sites.of_mcp((group, kind), &target, (*port, loaded))
    } else {
        Err(Grants::wanted(permission))
    };
    let site: Site = site.map_err(|what| (".name".to_owned(), shown(name), what))?;
    let called = format!("{}/{}", kind.to_ascii_lowercase(), target.name);
    let called = port.map_or(called.clone(), |port| format!("{called}:{port}"));
    let aws = security_policy.as_ref().and_then(|policy| policy.aws_credentials.as_ref());
    let aws = aws.map(|aws| exchange::signed(context.index, loaded, (aws, &site))).transpose()?;
    // A different signing region needs a separate backend.
    let called = aws.as_ref().map_or(called.clone(), |aws| format!("{called}@{}", aws.region));
    let called = ResourceName::new(&*target.namespace, called);
    let backend = http.backend(called, |name| Backend { aws, ..backend(name, site) });
    let candidate = Candidate {
        backend,
        model_override: None,
        is_context_fallback: false,
        weight: 1,
        priority: 0,
        headers: HeaderEdits::default(),
        body: BodyEdits::default(),
    };
    let prefix_mode = prefix_mode.or(spec.prefix_mode).unwrap_or(PrefixMode::Always);
    let filter = |field: &str, selector: &Option<NameSelector>| {
        selector.as_ref().map_or(Ok(NameFilter::default()), |selector| {
            filter(selector).map_err(|(name, value, what)| (format!(".{field}.{name}"), value, what))
        })
    };
    let key = security_policy.as_ref().and_then(|McpBackendSecurity { api_key, .. }| api_key.as_ref());
    let key = key.map(|key| read_key(context.index, loaded, key));
    let exchange = security_policy.as_ref().and_then(|policy| policy.token_exchange.as_ref());
    let exchange = exchange.map(|exchange| exchange::read(context.index, (loaded, spec), exchange));
    let server = McpServer {
        name: name.to_string(),
        path: path.clone().unwrap_or_else(|| PATH.to_owned()),
        is_prefixed: prefix_mode == PrefixMode::Always,
        tools: filter("toolSelector", tool_selector)?,
        prompts: filter("promptSelector", prompt_selector)?,
        key: key.transpose()?,
        forwarded: read_forwarded(forward_headers)?,
        exchange: exchange.transpose()?,
    };
    Ok(Read { candidate, server })
}

fn read_forwarded(headers: &[ForwardedHeader]) -> Result<Vec<(HeaderName, HeaderName)>, FieldError> {
    let named = |text: &str| HeaderName::from_bytes(text.as_bytes()).ok();
    let mut forwarded = Vec::new();
    for (at, header) in headers.iter().enumerate() {
        let there = header.backend_header.as_deref().unwrap_or(&header.name);
        let (Some(here), Some(there)) = (named(&header.name), named(there)) else {
            let what = "valid header names".to_owned();
            return Err((format!(".forwardHeaders[{at}]"), shown(&header.name), what));
        };
        forwarded.push((here, there));
    }
    Ok(forwarded)
}

fn read_key(index: &Index<'_>, loaded: &Loaded, key: &McpApiKey) -> Result<McpKey, FieldError> {
    let McpApiKey { secret_ref, inline, header, query_param, injection_policy } = key;
    let at = |field: &str| format!(".securityPolicy.apiKey.{field}");
    let value = match (secret_ref, inline) {
        (Some(reference), _) => {
            let from = (AI_GROUP, "MCPRoute", loaded.name.namespace.as_str());
            let fault = |what| (at("secretRef"), shown(&reference.name), what);
            let found = certificates::secret(index, from, reference).map_err(fault)?;
            certificates::text(found, "apiKey", &mut Vec::new()).map_err(fault)?
        }
        (None, Some(inline)) => Sensitive::new(inline.clone()),
        (None, None) => return Err((at("secretRef"), String::new(), "secretRef or inline".to_owned())),
    };
    let place = match (header, query_param) {
        (_, Some(name)) => McpKeyPlace::Query(name.clone()),
        (Some(name), None) => match HeaderName::from_bytes(name.as_bytes()) {
            Ok(name) if name == http::header::AUTHORIZATION => McpKeyPlace::Bearer,
            Ok(name) => McpKeyPlace::Header(name),
            Err(_) => return Err((at("header"), shown(name), "a valid header name".to_owned())),
        },
        (None, None) => McpKeyPlace::Bearer,
    };
    Ok(McpKey { value, place, only_if_absent: *injection_policy == Some(Injection::IfNotPresent) })
}

fn filter(selector: &NameSelector) -> Result<NameFilter, FieldError> {
    let NameSelector { include, include_regex, exclude, exclude_regex } = selector;
    let names = |field: &str, exact: &Option<Vec<String>>, patterns: &Option<Vec<String>>| {
        if let Some(exact) = exact {
            return Ok(Some(Names::Exact(exact.clone())));
        }
        let Some(patterns) = patterns else { return Ok(None) };
        let read = patterns.iter().map(|text| {
            let what = |_| (field.to_owned(), shown(text), "a regular expression (RE2)".to_owned());
            Regex::new(text).map_err(what)
        });
        read.collect::<Result<_, FieldError>>().map(|patterns| Some(Names::Patterns(patterns)))
    };
    Ok(NameFilter {
        include: names("includeRegex", include, include_regex)?,
        exclude: names("excludeRegex", exclude, exclude_regex)?,
    })
}
