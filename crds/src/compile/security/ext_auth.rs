//! Compiles `extAuth`, which lets an external service allow or deny each request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use http::uri::PathAndQuery;
use http::{HeaderName, StatusCode};

use crate::compile::certificates;
use crate::compile::endpoints::UpstreamResolver;
use crate::compile::grants::{self, Referrer};
use crate::compile::index::Index;
use crate::load::Loaded;
use crate::problem::{Expected, FieldError, Problem, ProblemKind, excerpt};
use crate::resources::Untyped;
use crate::resources::{ContextExtension, ENVOY_GROUP, ExtAuthService, ExtAuthSpec, HttpBackendRef};
use crate::snapshot::{Backend, ExtAuth, ExtAuthProtocol, ResourceName, Rule};

/// Envoy Gateway's default.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns `None` and reports a problem if the check cannot be enforced. `path` is the field of `spec` in `loaded`.
pub(in crate::compile) fn compile(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    loaded: &Loaded,
    path: &str,
    spec: &ExtAuthSpec,
    problems: &mut Vec<Problem>,
) -> Option<Arc<ExtAuth>> {
    let has_settings =
        [&spec.grpc, &spec.http].into_iter().flatten().any(|service| service.backend_settings.is_some());
    if has_settings {
        problems.push(loaded.ignored(path, "no backendSettings (the default connection settings apply)"));
    }
    if spec.include_route_metadata {
        problems.push(loaded.ignored(path, "no includeRouteMetadata (routes have no Envoy metadata)"));
    }

    match read(index, upstreams, loaded, spec, problems) {
        Ok(compiled) => Some(Arc::new(compiled)),
        Err(FieldError { field, value, expected }) => {
            let expected = expected.followed_by("; nothing that it protects is served");
            problems.push(loaded.problem(&format!("{path}{field}"), value, expected));
            None
        }
    }
}

/// The backends of the authorization services that protect these rules.
pub(in crate::compile) fn backends(rules: &[Arc<Rule>]) -> impl Iterator<Item = Arc<Backend>> {
    let checks = rules.iter().filter_map(|rule| rule.access.as_ref()?.external.as_ref());
    let by_name: BTreeMap<_, _> =
        checks.flat_map(|check| &check.backends).map(|backend| (&backend.name, backend)).collect();
    by_name.into_values().cloned()
}

/// Compiles the service and its settings. An error's field is relative to `extAuth`.
fn read(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    loaded: &Loaded,
    spec: &ExtAuthSpec,
    problems: &mut Vec<Problem>,
) -> Result<ExtAuth, FieldError> {
    let (field, service, protocol) = match (&spec.grpc, &spec.http) {
        (Some(grpc), None) => {
            let extensions = spec.context_extensions.iter();
            let context = extensions
                .map(|extension| context_extension(index, loaded, extension, problems))
                .collect::<Result<BTreeMap<_, _>, _>>()?;
            (".grpc", grpc, ExtAuthProtocol::Grpc { context })
        }
        (None, Some(http)) => (".http", http, http_protocol(http)?),
        (None, None) | (Some(_), Some(_)) => {
            return Err(FieldError::new("", "", "either grpc or http"));
        }
    };
    // A reference with the weight 0 gets no traffic.
    let references =
        service.backend_ref.iter().chain(&service.backend_refs).filter(|reference| reference.weight > 0);
    let backends = references.enumerate().map(|(number, reference)| {
        let name = format!("extauth/{}/{}/{number}", loaded.kind.to_ascii_lowercase(), loaded.name.name);
        let mut backend = backend(index, upstreams, loaded, reference, name).map_err(|expected| {
            FieldError::new(format!("{field}.backendRefs"), excerpt(&reference.name), expected)
        })?;
        // gRPC requires HTTP/2.
        if spec.grpc.is_some() {
            backend.h2 = true;
            backend.tls.iter_mut().for_each(|tls| tls.offers_h2 = true);
        }
        Ok(Arc::new(backend))
    });
    let backends = backends.collect::<Result<Vec<_>, FieldError>>()?;
    if backends.is_empty() {
        return Err(FieldError::new(format!("{field}.backendRefs"), "none", "a Service or Backend"));
    }
    let timeout = spec.timeout.as_ref().map(crate::resources::GatewayDuration::to_duration);
    Ok(ExtAuth {
        backends,
        protocol,
        request_headers: header_names(&spec.headers_to_ext_auth),
        max_body_bytes: spec.body_to_ext_auth.as_ref().map(|body| body.max_request_bytes as usize),
        timeout: timeout.filter(|timeout| !timeout.is_zero()).unwrap_or(DEFAULT_TIMEOUT),
        // Whether requests are allowed if the service fails. Otherwise they get `error_status`.
        fails_open: spec.fail_open,
        error_status: spec
            .status_on_error
            .and_then(|code| StatusCode::from_u16(code).ok())
            .unwrap_or(StatusCode::FORBIDDEN),
        recomputes_route: spec.recompute_route,
    })
}

/// Compiles the settings of an HTTP service. The request's path is appended to `path`, but not to `pathOverride`.
fn http_protocol(service: &ExtAuthService) -> Result<ExtAuthProtocol, FieldError> {
    let invalid = |path: &str, expected: &str| FieldError::new(".http.path", excerpt(path), expected);
    let path = match (&service.path, &service.path_override) {
        (Some(path), Some(_)) => return Err(invalid(path, "either path or pathOverride")),
        (path, other) => path.as_deref().or(other.as_deref()).unwrap_or("/"),
    };
    if !path.starts_with('/') || path.parse::<PathAndQuery>().is_err() {
        return Err(invalid(path, "a URL path that starts with /"));
    }
    let appends_path = service.path_override.is_none();
    let path = if appends_path { path.trim_end_matches('/') } else { path }.to_owned();
    Ok(ExtAuthProtocol::Http {
        path,
        appends_path,
        response_headers: header_names(&service.headers_to_backend),
    })
}

/// Resolves a reference to the service into a backend with this `name`. An error describes what was expected.
pub(in crate::compile) fn backend(
    index: &Index<'_>,
    upstreams: &UpstreamResolver<'_, '_>,
    loaded: &Loaded,
    reference: &HttpBackendRef,
    name: String,
) -> Result<Backend, Expected> {
    let namespace = loaded.name.namespace.as_str();
    let kind = (&*reference.group, &*reference.kind);
    let target = ResourceName::new(reference.namespace.as_deref().unwrap_or(namespace), &*reference.name);
    let from = Referrer::new(loaded.group(), loaded.kind, namespace);
    // A reference to another namespace needs a ReferenceGrant.
    grants::check(index, from, &reference.group, &reference.kind, &target)?;
    let upstream = match kind {
        ("", "Service") => upstreams.resolve_service(&target, reference.port, loaded),
        (ENVOY_GROUP, "Backend") => upstreams.resolve_backend(&target),
        _ => Err(ProblemKind::WrongKind
            .expecting(format!("a Service of the core group or a Backend of group {ENVOY_GROUP}"))),
    };
    Ok(upstream?.into_backend(ResourceName::new(namespace, name)))
}

/// Resolves a context extension: a name and a value that are sent to a gRPC service with each check.
fn context_extension(
    index: &Index<'_>,
    loaded: &Loaded,
    ContextExtension { name, source, value, value_ref }: &ContextExtension,
    problems: &mut Vec<Problem>,
) -> Result<(String, String), FieldError> {
    let text = match (value, value_ref) {
        (Some(value), None) if source.as_deref() != Some("ValueRef") => Ok(value.clone()),
        (None, Some(reference)) => referenced_value(index, loaded, reference, problems),
        _ => Err("either value or valueRef".into()),
    };
    text.map(|text| (name.clone(), text))
        .map_err(|expected| FieldError::new(".contextExtensions", excerpt(name), expected))
}

/// Reads the key of a Secret or ConfigMap that a `valueRef` names. An error describes what was expected.
fn referenced_value(
    index: &Index<'_>,
    loaded: &Loaded,
    Untyped(reference): &Untyped,
    problems: &mut Vec<Problem>,
) -> Result<String, Expected> {
    let field = |name: &str| reference[name].as_str().unwrap_or_default();
    let key = field("key");
    let target = ResourceName::new(&*loaded.name.namespace, field("name"));
    match field("kind") {
        "Secret" => {
            let text = certificates::text(index.secret(&target)?, key, problems)?;
            Ok(text.expose().to_owned())
        }
        "ConfigMap" => {
            let config_map = index.config_map(&target)?;
            let text = config_map.loaded.json()["data"][key].as_str().map(str::to_owned);
            text.ok_or_else(|| format!("a ConfigMap with the key {key}").into())
        }
        _ => Err("a valueRef to a ConfigMap or Secret".to_owned().into()),
    }
}

fn header_names(names: &[crate::resources::HeaderName]) -> Vec<HeaderName> {
    names.iter().filter_map(|name| HeaderName::from_bytes(name.as_bytes()).ok()).collect()
}
