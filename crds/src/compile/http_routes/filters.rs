//! Compiles HTTPRoute filters: header modifiers, URL rewrites and redirects.

use http::{HeaderName, HeaderValue};

use crate::load::Loaded;
use crate::problem::Problem;
use crate::resources::{
    HeaderModifier, HeaderSpec, HttpRouteFilter, PathModifier, RequestRedirect, UrlRewrite,
};
use crate::snapshot::{HeaderChanges, HttpChanges, PathChange, Redirect};

/// The default redirect status in Gateway API.
const DEFAULT_REDIRECT_STATUS: u16 = 302;
/// The allowed redirect statuses.
const REDIRECT_STATUSES: [u16; 5] = [301, 302, 303, 307, 308];

/// All filters of a rule, or of a backend.
#[derive(Default)]
pub(super) struct Filters {
    /// The changes to the headers of requests and responses.
    pub(super) changes: HttpChanges,
    /// The host that a `URLRewrite` sets.
    pub(super) host: Option<HeaderValue>,
    /// The change that a `URLRewrite` makes to the URL path.
    pub(super) path: Option<PathChange>,
    pub(super) redirect: Option<Redirect>,
}

/// Why a filter is invalid.
struct FilterError {
    /// The path of the invalid field within the filter, such as `.type`. It is empty for the filter itself.
    field: &'static str,
    /// The text that follows "expected" in the problem's message.
    expected: String,
}

impl Filters {
    /// Compiles the `filters` below `parent_field`. Returns `None` if one is invalid or unsupported, because requests
    /// must not be proxied without that filter.
    pub(super) fn read(
        loaded: &Loaded,
        parent_field: &str,
        filters: &[HttpRouteFilter],
        problems: &mut Vec<Problem>,
    ) -> Option<Self> {
        let mut compiled = Self::default();
        let mut all_valid = true;
        for (i, filter) in filters.iter().enumerate() {
            if let Err(FilterError { field, expected }) = compiled.add(filter) {
                problems.push(loaded.problem(&format!("{parent_field}.filters[{i}]{field}"), "", expected));
                all_valid = false;
            }
        }
        all_valid.then_some(compiled)
    }

    fn add(&mut self, filter: &HttpRouteFilter) -> Result<(), FilterError> {
        let HttpRouteFilter {
            filter_type,
            request_header_modifier,
            response_header_modifier,
            url_rewrite,
            request_redirect,
            .. // Unsupported filters are reported by their type.
        } = filter;
        match filter_type.as_str() {
            "RequestHeaderModifier" => {
                read_headers(request_header_modifier.as_ref(), &mut self.changes.request)
                    .map_err(|expected| FilterError { field: ".requestHeaderModifier", expected })
            }
            "ResponseHeaderModifier" => {
                read_headers(response_header_modifier.as_ref(), &mut self.changes.response)
                    .map_err(|expected| FilterError { field: ".responseHeaderModifier", expected })
            }
            "URLRewrite" => {
                let UrlRewrite { hostname, path } =
                    url_rewrite.as_ref().ok_or_else(|| missing("urlRewrite"))?;
                self.host = hostname.as_ref().and_then(|host| HeaderValue::from_bytes(host.as_bytes()).ok());
                let path = path.as_ref().map(read_path).transpose();
                self.path = path.map_err(|expected| FilterError { field: ".urlRewrite.path", expected })?;
                Ok(())
            }
            "RequestRedirect" => {
                let Some(redirect) = request_redirect else { return Err(missing("requestRedirect")) };
                self.redirect = Some(read_redirect(redirect)?);
                Ok(())
            }
            other => {
                let supported =
                    "RequestHeaderModifier, ResponseHeaderModifier, URLRewrite or RequestRedirect";
                let expected =
                    format!("{supported} ({other} is not supported, so the affected requests fail)");
                Err(FilterError { field: ".type", expected })
            }
        }
    }
}

/// The error for a filter that lacks the settings of its type.
fn missing(field: &str) -> FilterError {
    FilterError { field: "", expected: format!("the field {field}, which this filter type requires") }
}

/// Appends a header modifier's changes to `into`. An error describes what was expected.
fn read_headers(spec: Option<&HeaderModifier>, into: &mut HeaderChanges) -> Result<(), String> {
    let HeaderModifier { set, add, remove } = spec.ok_or("headers to set, add or remove")?;
    let header = |HeaderSpec { name, value }: &HeaderSpec| {
        let read = (HeaderName::from_bytes(name.as_bytes()), HeaderValue::from_bytes(value.as_bytes()));
        if let (Ok(name), Ok(value)) = read {
            // The value may be a credential, so it is kept out of error messages.
            Ok(crate::compile::edits::marked_as_secret(name, value))
        } else {
            Err(format!("a valid header name and value ({} is invalid)", &**name))
        }
    };
    into.set.extend(set.iter().map(header).collect::<Result<Vec<_>, _>>()?);
    into.add.extend(add.iter().map(header).collect::<Result<Vec<_>, _>>()?);
    let name = |name: &String| {
        HeaderName::from_bytes(name.as_bytes()).map_err(|_| format!("valid header names ({name} is invalid)"))
    };
    into.remove.extend(remove.iter().map(name).collect::<Result<Vec<_>, _>>()?);
    Ok(())
}

/// An error describes what was expected.
fn read_path(spec: &PathModifier) -> Result<PathChange, String> {
    let PathModifier { modifier_type: _, replace_full_path, replace_prefix_match } = spec;
    match (replace_full_path, replace_prefix_match) {
        (Some(full), None) if full.starts_with('/') => Ok(PathChange::Full(full.clone())),
        (None, Some(prefix)) if prefix.is_empty() || prefix.starts_with('/') => {
            Ok(PathChange::Prefix(prefix.clone()))
        }
        _ => Err("replaceFullPath or replacePrefixMatch, with a path that begins with a slash".to_owned()),
    }
}

fn read_redirect(spec: &RequestRedirect) -> Result<Redirect, FilterError> {
    let RequestRedirect { scheme, hostname, path, port, status_code } = spec;
    if scheme.as_deref().is_some_and(|scheme| scheme != "http" && scheme != "https") {
        return Err(FilterError { field: ".requestRedirect.scheme", expected: "http or https".to_owned() });
    }
    let status = status_code.unwrap_or(DEFAULT_REDIRECT_STATUS);
    if !REDIRECT_STATUSES.contains(&status) {
        return Err(FilterError {
            field: ".requestRedirect.statusCode",
            expected: "301, 302, 303, 307 or 308".to_owned(),
        });
    }
    let path = path.as_ref().map(read_path).transpose();
    let path = path.map_err(|expected| FilterError { field: ".requestRedirect.path", expected })?;
    let host = hostname.as_ref().map(|host| host.to_string());
    Ok(Redirect { scheme: scheme.clone(), host, port: *port, path, status })
}
