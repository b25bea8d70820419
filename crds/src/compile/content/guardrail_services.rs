//! Compiles the `service` of a Guardrail rule: an external API that the gateway asks to check texts, such as Presidio,
//! Bedrock Guardrails or OpenAI's moderation.
//!
//! A service has a [`Protocol`], and is reached either at a `url` or through an AIServiceBackend. An invalid setting
//! gives a [`FieldError`] that is shown as "expected …". Its field is relative to `service`, such as `.url`, and the
//! caller adds the rest of the path.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Uri};
use serde_json::Value;
use tollgate_guardrails::service::{Protocol, names};

use crate::compile::context::Context;
use crate::compile::endpoints::Upstream;
use crate::compile::key_values;
use crate::compile::quota::read_duration;
use crate::compile::roles::is_base_url;
use crate::load::Loaded;
use crate::problem::{Expected, FieldError, Problem, excerpt};
use crate::resources::{GuardrailServiceSpec, NameText, ServiceApi, Untyped};
use crate::snapshot::{Backend, Egress, Endpoint, GuardrailService, ResourceName, Roots, UpstreamTls};

const TIMEOUT_RANGE: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_mins(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default score from which a finding of Presidio, a PII detector, counts. Presidio gives 0.4 to a phone number
/// without context, and less to what is only a run of digits.
const DEFAULT_THRESHOLD_PERCENT: u8 = 40;

/// Where a service is called.
struct Location {
    backend: Arc<Backend>,
    /// The path prefix of the service's API.
    base_path: String,
}

/// Compiles the service of the rule with the index `rule` in the Guardrail `loaded`. Warnings go to `problems`.
pub(super) fn read(
    context: &Context<'_, '_>,
    loaded: &Loaded,
    rule: usize,
    spec: &GuardrailServiceSpec,
    problems: &mut Vec<Problem>,
) -> Result<GuardrailService, FieldError> {
    let protocol = protocol(spec)?;
    let Location { backend, base_path } = match (&spec.url, &spec.backend) {
        (Some(url), None) => location_of_url(loaded, rule, spec, url)?,
        (None, Some(name)) => {
            let name = ResourceName::new(&*loaded.name.namespace, &**name);
            location_of_backend(context, spec, &name)?
        }
        (Some(_), Some(_)) | (None, None) => return Err(invalid_location(spec.api)),
    };

    let mut api_key = None;
    if let Some(reference) = &spec.api_key_ref {
        let field = format!("spec.rules[{rule}].service.apiKeyRef");
        let key = key_values::local_secret(context.index, loaded, &field, reference, problems);
        api_key = key.filter(|key| HeaderValue::from_bytes(key.expose().trim().as_bytes()).is_ok());
        if api_key.is_none() {
            return Err(expected_at(".apiKeyRef", "a key that is a valid HTTP header value"));
        }
    }
    let timeout =
        read_duration(".timeout", spec.timeout.as_ref(), &TIMEOUT_RANGE)?.unwrap_or(DEFAULT_TIMEOUT);
    let has_unknown_names = report_unknown_names(loaded, rule, spec, problems);

    let path = protocol.path(&base_path);
    Ok(GuardrailService {
        // This text changes whenever a setting changes that the service's verdicts depend on.
        identity: format!("{} {:?} {path} {protocol:?}", loaded.name, backend.endpoints),
        api_key,
        timeout,
        fails_open: spec.fail_open,
        has_resource: spec.backend.is_some(),
        has_unknown_names,
        protocol,
        backend,
        path,
    })
}

/// The location of a service that is given by `url`. It gets a backend of its own.
fn location_of_url(
    loaded: &Loaded,
    rule: usize,
    spec: &GuardrailServiceSpec,
    url: &str,
) -> Result<Location, FieldError> {
    // Calls to Bedrock must be signed, which only an AIServiceBackend can do.
    if spec.api == ServiceApi::Bedrock {
        return Err(invalid_location(spec.api));
    }
    let name = ResourceName::new(&*loaded.name.namespace, format!("guardrail/{}/{rule}", loaded.name.name));
    let labels = spec.labels.iter().map(|(name, value)| (name.clone(), value.to_string())).collect();
    let expected = "an http:// or https:// URL without a user name or query";
    backend_at(url, name, labels).ok_or_else(|| expected_at(".url", expected))
}

/// The location of a service behind the AIServiceBackend `name`, which supplies the labels and the credentials.
fn location_of_backend(
    context: &Context<'_, '_>,
    spec: &GuardrailServiceSpec,
    name: &ResourceName,
) -> Result<Location, FieldError> {
    if !spec.labels.is_empty() {
        return Err(expected_at(".labels", "no labels, because those of the backend apply"));
    }
    if spec.api_key_ref.is_some() {
        return Err(invalid_location(spec.api));
    }
    let Some(backend) = context.backends.iter().find(|backend| backend.name == *name) else {
        return Err(expected_at(".backend", context.index.missing("AIServiceBackend", name)));
    };
    let default_prefix = if spec.api == ServiceApi::Moderation { "/v1" } else { "" };
    let prefix = backend.prefix.as_deref().unwrap_or(default_prefix).trim_start_matches('/');
    Ok(Location { backend: Arc::clone(backend), base_path: format!("/{prefix}") })
}

/// The error for an invalid combination of `url`, `apiKeyRef` and `backend`.
fn invalid_location(api: ServiceApi) -> FieldError {
    let expected = if api == ServiceApi::Bedrock {
        "backend, which signs the calls, and no url or apiKeyRef"
    } else {
        "either url with an optional apiKeyRef, or backend"
    };
    expected_at("", expected)
}

/// Warns about the moderation categories and Presidio entities that the gateway does not know, which are probably
/// typos. Returns whether there are any.
fn report_unknown_names(
    loaded: &Loaded,
    rule: usize,
    spec: &GuardrailServiceSpec,
    problems: &mut Vec<Problem>,
) -> bool {
    let lists = [
        ("categories", &spec.categories, &names::CATEGORIES[..], "OpenAI never reports it"),
        (
            "entities",
            &spec.entities,
            &names::ENTITIES[..],
            "it matches only if the analyzer has a recognizer for it",
        ),
    ];
    let count_before = problems.len();
    for (field, listed, known, consequence) in lists {
        for (i, name) in listed.iter().enumerate().filter(|(_, name)| names::spelling(known, name).is_none())
        {
            let expected = format!("one of {} ({consequence})", known.join(", "));
            let warning = loaded.ignored(&format!("spec.rules[{rule}].service.{field}[{i}]"), expected);
            problems.push(Problem { value: excerpt(name), ..warning });
        }
    }
    problems.len() > count_before
}

/// Compiles the settings of the service's API. A setting that belongs to another API is an error.
fn protocol(spec: &GuardrailServiceSpec) -> Result<Protocol, FieldError> {
    let GuardrailServiceSpec {
        api,
        url: _,
        api_key_ref: _,
        backend: _,
        labels: _,
        timeout: _,
        fail_open: _,
        parameters,
        language,
        entities,
        score_threshold_percent: threshold,
        guardrail_identifier: identifier,
        guardrail_version: version,
        model,
        categories,
    } = spec;

    // For each API, whether one of the settings that belong to it is set.
    let settings = [
        (ServiceApi::Generic, !parameters.is_empty()),
        (ServiceApi::Presidio, language.is_some() || !entities.is_empty() || threshold.is_some()),
        (ServiceApi::Bedrock, identifier.is_some() || version.is_some()),
        (ServiceApi::Moderation, model.is_some() || !categories.is_empty()),
    ];
    if let Some((other, _)) = settings.into_iter().find(|(owner, is_set)| owner != api && *is_set) {
        return Err(expected_at("", format!("only the settings of its type, and none of {other:?}")));
    }

    Ok(match api {
        ServiceApi::Generic => Protocol::Generic {
            parameters: parameters
                .iter()
                .map(|(name, Untyped(value))| (name, value.clone()))
                .collect::<Value>(),
        },
        ServiceApi::Presidio => Protocol::Presidio {
            language: language.as_deref().unwrap_or("en").to_owned(),
            entities: canonical_names(entities, &names::ENTITIES[..]),
            threshold: f64::from(threshold.unwrap_or(DEFAULT_THRESHOLD_PERCENT)) / 100.0,
        },
        ServiceApi::Bedrock => {
            let (Some(identifier), Some(version)) = (identifier, version) else {
                return Err(expected_at("", "guardrailIdentifier and guardrailVersion"));
            };
            Protocol::Bedrock { identifier: identifier.clone(), version: version.clone() }
        }
        ServiceApi::Moderation => Protocol::Moderation {
            model: model.as_deref().unwrap_or("omni-moderation-latest").to_owned(),
            categories: canonical_names(categories, &names::CATEGORIES[..]),
        },
    })
}

/// Replaces each name in `listed` with its spelling in `known`. An unknown name stays as it is written.
fn canonical_names(listed: &[NameText], known: &[&'static str]) -> Vec<String> {
    listed.iter().map(|name| names::spelling(known, name).unwrap_or(name).to_owned()).collect()
}

/// Builds a backend for the host of `url`. The URL's path is the base path. Returns `None` if the URL is invalid.
fn backend_at(url: &str, name: ResourceName, labels: BTreeMap<String, String>) -> Option<Location> {
    if !is_base_url(url) {
        return None;
    }
    let uri: Uri = url.parse().ok()?;

    let is_https = uri.scheme_str() == Some("https");
    let host = uri.host()?.trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(if is_https { 443 } else { 80 });
    let tls = is_https.then(|| UpstreamTls {
        server_name: None,
        roots: Roots::System,
        alt_names: Vec::new(),
        skip_verify: false,
        offers_h2: true,
    });
    let upstream = Upstream {
        endpoints: vec![Endpoint::Host { host: host.to_owned(), port }],
        tls,
        ..Upstream::default()
    };
    // The service is reached through the proxy that `HTTPS_PROXY` and `NO_PROXY` select.
    let backend = Backend { egress: Egress::Environment, labels, ..upstream.into_backend(name) };
    Some(Location { backend: Arc::new(backend), base_path: uri.path().to_owned() })
}

/// The error "expected `expected`" for `field`, without an offending value. An empty `field` means the whole service.
fn expected_at(field: &str, expected: impl Into<Expected>) -> FieldError {
    FieldError::new(field, "", expected)
}
