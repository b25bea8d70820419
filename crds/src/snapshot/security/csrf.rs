//! A SecurityPolicy's protection against cross-site request forgery (Envoy Gateway 1.9, `tasks/security/csrf.md`).

use http::uri::Authority;
use http::{HeaderMap, Method, Uri, header};
use serde_json::Value;
use tollgate_ratelimit::selector::matches;

/// The origins from which a browser may send requests that change something, besides the request's own host.
#[derive(Debug)]
pub struct Csrf {
    /// Patterns for the host and port. The scheme is not compared.
    hosts: Vec<String>,
    /// The policy refuses nothing.
    is_dry_run: bool,
}

impl Csrf {
    /// Reads the field `csrf`. An entry that cannot be read allows no origin.
    pub(crate) fn read(spec: &Value) -> Self {
        // `shadowFraction` is the share of requests for which the check is not enforced. Only 100% has an effect here.
        let shadow = &spec["shadowFraction"];
        let is_dry_run =
            shadow["numerator"].as_u64().unwrap_or(0) >= shadow["denominator"].as_u64().unwrap_or(100);
        let origins = spec["additionalOrigins"].as_array().into_iter().flatten().filter_map(Value::as_str);
        Self {
            hosts: origins.map(|origin| without_scheme(origin).to_ascii_lowercase()).collect(),
            is_dry_run,
        }
    }

    /// Whether the request is allowed. Unlike in Envoy, it may lack an `Origin`: browsers always send one with these
    /// methods, and any other client could choose its own.
    pub fn allows(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> bool {
        if self.is_dry_run || method.is_safe() {
            return true;
        }
        let Some(origin) = headers.get(header::ORIGIN) else { return true };

        let source = without_scheme(origin.to_str().unwrap_or_default());
        let target =
            uri.authority().map(Authority::as_str).or_else(|| headers.get(header::HOST)?.to_str().ok());
        target == Some(source) || self.lists_origin(headers)
    }

    /// Whether the request's `Origin` is one of the `additionalOrigins`.
    pub fn lists_origin(&self, headers: &HeaderMap) -> bool {
        let Some(origin) = headers.get(header::ORIGIN) else { return false };
        let source = without_scheme(origin.to_str().unwrap_or_default());
        self.hosts.iter().any(|pattern| matches(pattern, source))
    }
}

fn without_scheme(origin: &str) -> &str {
    origin.split_once("://").map_or(origin, |(_, host)| host)
}
