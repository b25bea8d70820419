//! The short form of an AIServiceBackend: `url` instead of `backendRef` and `schema`, and `apiKey` instead of a Secret
//! and a BackendSecurityPolicy. It is not part of the CRD, because Kubernetes protects only Secrets.

use http::{HeaderValue, Uri};
use serde_json::{Map, Value, json};

use super::lines::Lines;
use super::shorthand::as_list;
use crate::providers::{self, Provider};
use crate::resources::TOLLGATE_GROUP;
use crate::schema::REDACTED;
use crate::schema::SchemaError;
use crate::snapshot::Sensitive;

pub(super) const KIND: &str = "AIServiceBackend";
/// The fields of the full form, which are safe to display. Any other field may be a misspelled `apiKey`.
const PUBLIC_FIELDS: [&str; 5] =
    ["schema", "backendRef", "headerMutation", "bodyMutation", "headerValueFilters"];
/// The schemas whose paths have no configurable prefix.
const FIXED_PATHS: [&str; 4] = ["AzureOpenAI", "AWSBedrock", "AWSAnthropic", "GCPAnthropic"];
/// The max number of URLs, which is also the max number of endpoints of a Backend.
const MAX_URLS: usize = 64;

/// The parts of the short form that the full form cannot express.
#[derive(Clone, Debug, Default)]
pub(crate) struct InlineBackend {
    /// The scheme of `url`, which decides about TLS on any port.
    pub(crate) is_https: Option<bool>,
    /// The `host:port` of each URL after the first, if `url` is a list.
    pub(crate) more_addresses: Vec<String>,
    pub(crate) api_key: Option<Sensitive>,
    /// The preset that `provider` names.
    pub(crate) provider: Option<&'static Provider>,
}

/// Removes `url` and `apiKey` from a spec, and adds the fields that `url` stands for. Errors never quote a value.
/// `lines` has the source text of values that came from variables.
pub(super) fn expand(spec: &mut Map<String, Value>, lines: &Lines) -> Result<InlineBackend, SchemaError> {
    let error = |field: &str, expected: &str| SchemaError {
        path: format!("spec.{field}"),
        value: String::new(),
        expected: expected.to_owned(),
    };
    // Both fields are removed even if one is invalid.
    let api_key = spec.remove("apiKey");
    let url = spec.remove("url");

    let mut inline = InlineBackend::default();
    if let Some(url) = url {
        inline = expand_urls(&url, spec).map_err(|expected| error("url", expected))?;
    }
    if let Some(key) = api_key {
        inline.api_key = Some(read_key(&key, lines).map_err(|expected| error("apiKey", expected))?);
    }
    Ok(inline)
}

/// Whether a field of the spec, before variables are substituted, is safe to display.
pub(super) fn is_displayable(name: &str, value: &Value) -> bool {
    let text = value.as_str().unwrap_or_default();
    // The default in `${NAME:-default}` may be a key, and so may the user name or the query of a URL.
    let is_variable = super::scalar::is_one_variable(text) && !text.contains(":-");
    PUBLIC_FIELDS.contains(&name)
        || is_variable
        || (name == "provider" && providers::named(text).is_some())
        || (name == "url" && as_list(value).iter().all(is_displayable_url))
}

fn is_displayable_url(url: &Value) -> bool {
    url.as_str().is_some_and(|text| !text.contains(['@', '?']))
}

/// Validates `apiKey`. An error describes what was expected.
fn read_key(value: &Value, lines: &Lines) -> Result<Sensitive, &'static str> {
    // YAML parses an unquoted variable that holds only digits as a number.
    let text =
        lines.text("spec.apiKey").or(value.as_str()).ok_or("a key as a string (put it in quotes)")?.trim();
    if text.is_empty() {
        Err("a key that is not empty (omit apiKey if the backend needs none)")
    } else if text == REDACTED {
        Err("the key itself, not the placeholder that `tollgate get` shows")
    } else if HeaderValue::from_bytes(text.as_bytes()).is_err() {
        Err("a key that is a valid HTTP header value")
    } else {
        Ok(Sensitive::new(text))
    }
}

/// Expands one URL, or a list of URLs that differ only in their host and port.
fn expand_urls(urls: &Value, spec: &mut Map<String, Value>) -> Result<InlineBackend, &'static str> {
    let urls = as_list(urls);
    let (first, others) = match urls {
        [first, others @ ..] if urls.len() <= MAX_URLS => (first, others),
        _ => return Err("from 1 to 64 URLs"),
    };
    // The first URL is expanded into `spec`. Each other one is expanded into a copy of the original spec, to compare
    // the results and to get its address.
    let original = spec.clone();
    let is_https = expand_url(first, spec)?;
    let mut more_addresses = Vec::new();
    for url in others {
        let mut other = original.clone();
        if expand_url(url, &mut other)? != is_https || other["schema"] != spec["schema"] {
            return Err("URLs with the same scheme and the same path");
        }
        let address = other["backendRef"]["name"].as_str().unwrap_or_default().to_owned();
        if spec["backendRef"]["name"] == address || more_addresses.contains(&address) {
            return Err("each URL once");
        }
        more_addresses.push(address);
    }
    Ok(InlineBackend { is_https: Some(is_https), more_addresses, api_key: None, provider: None })
}

/// Adds the `backendRef` and `schema` that the URL stands for. Returns whether it is an HTTPS URL.
fn expand_url(url: &Value, spec: &mut Map<String, Value>) -> Result<bool, &'static str> {
    const EXPECTED: &str = "an http:// or https:// URL without a user name, query or fragment";
    if spec.contains_key("backendRef") {
        return Err("either url or backendRef, not both");
    }
    let text = url.as_str().filter(|text| !text.contains(['?', '#'])).ok_or(EXPECTED)?;
    let uri: Uri = text.trim().parse().map_err(|_| EXPECTED)?;
    let (is_https, default_port) = match uri.scheme_str() {
        Some("https") => (true, 443),
        Some("http") => (false, 80),
        Some(_) | None => return Err(EXPECTED),
    };
    let authority = uri.authority().filter(|authority| !authority.as_str().contains('@')).ok_or(EXPECTED)?;
    // `port_u16` also returns `None` for an invalid port. The authority is then longer than its host.
    let port = match authority.port_u16() {
        None if authority.as_str() == authority.host() => default_port,
        Some(port) if port > 0 => port,
        Some(_) | None => return Err("a port from 1 to 65535"),
    };
    let name = format!("{}:{port}", authority.host());
    // A reference of kind `Host` has the address as its name, and needs no resource.
    spec.insert("backendRef".to_owned(), json!({"group": TOLLGATE_GROUP, "kind": "Host", "name": name}));
    complete_schema(spec, uri.path())?;
    Ok(is_https)
}

/// Sets the schema's default `name`, and makes the URL's path its `prefix`.
fn complete_schema(spec: &mut Map<String, Value>, url_path: &str) -> Result<(), &'static str> {
    // A `schema` of another type is left for validation to report.
    let Value::Object(schema) = spec.entry("schema").or_insert_with(|| json!({})) else { return Ok(()) };
    let name = schema.entry("name").or_insert_with(|| "OpenAI".into());
    let has_fixed_paths = FIXED_PATHS.iter().any(|fixed| name == fixed);
    let segments: Vec<&str> = url_path.split('/').filter(|segment| !segment.is_empty()).collect();
    if segments.is_empty() {
        return Ok(());
    }
    if has_fixed_paths {
        return Err("a URL without a path (this schema has fixed paths)");
    }

    let prefix = format!("/{}", segments.join("/"));
    let previous = schema.insert("prefix".to_owned(), prefix.into());
    if previous.is_some() {
        return Err("either a path in url or schema.prefix, not both");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Backend, CredentialKind, Problem, compile, parse, parse_as_is};

    const HEAD: &str = "kind: AIServiceBackend\nmetadata: {name: a}\nspec: ";

    fn backend(text: &str) -> (Option<std::sync::Arc<Backend>>, Vec<Problem>, String) {
        let (loaded, mut problems) = parse("a.yaml", &format!("{HEAD}{text}"), &|_| Some("0123".to_owned()));
        let (snapshot, more) = compile(&loaded);
        problems.extend(more);
        let backend = snapshot.backends.first().cloned();
        (backend, problems, loaded[0].source().redacted(crate::Audience::Admins).to_string())
    }

    #[test]
    fn the_url_sets_the_address_tls_and_prefix() {
        #[rustfmt::skip]
        let rows = [
            ("https://a.test/openai/v1/", "a.test:443",  true,  Some("/openai/v1")),
            ("https://a.test:8443//v1",   "a.test:8443", true,  Some("/v1")),  // TLS on any port
            ("http://a.test:443",         "a.test:443",  false, None),         // and only with https
            ("http://[::1]/",             "[::1]:80",    false, None),
        ];
        for (url, address, is_tls, prefix) in rows {
            let (backend, problems, _) = backend(&format!("{{url: \"{url}\"}}"));
            let backend = backend.unwrap_or_else(|| panic!("{url}: {problems:?}"));
            let got = (backend.endpoints[0].to_string(), backend.tls.is_some(), backend.prefix.as_deref());
            assert_eq!(got, (address.to_owned(), is_tls, prefix), "{url}");
            assert!(backend.credential.is_none());
        }
    }

    #[test]
    fn a_list_of_urls_gives_an_endpoint_each() {
        let (backend, problems, shown) = backend("{url: ['http://a.test/v1', 'http://b.test:81/v1/']}");
        let backend = backend.unwrap_or_else(|| panic!("{problems:?}"));
        let endpoints: Vec<String> = backend.endpoints.iter().map(ToString::to_string).collect();
        assert_eq!(endpoints, ["a.test:80", "b.test:81"]);
        assert!(shown.contains("http://b.test:81/v1/"), "{shown}");
    }

    #[test]
    fn the_schema_decides_how_the_key_is_sent() {
        #[rustfmt::skip]
        let rows = [
            ("OpenAI", CredentialKind::ApiKey),
            ("Anthropic", CredentialKind::AnthropicApiKey),
            ("AzureOpenAI", CredentialKind::AzureApiKey),
        ];
        for (schema, kind) in rows {
            let (backend, _, shown) =
                backend(&format!("\n  url: https://a.test\n  schema: {{name: {schema}}}\n  apiKey: ${{K}}"));
            let credential = backend.unwrap().credential.clone().unwrap();
            assert_eq!((credential.kind, credential.keys[0].secret.expose()), (kind, "0123"));
            assert!(shown.contains("${K}") && shown.contains("https://a.test"), "{shown}");
        }
    }

    #[test]
    fn mistakes_disable_the_backend_and_do_not_show_the_key() {
        let policy = "\n---\nkind: BackendSecurityPolicy\nmetadata: {name: a}\nspec: {type: AWSCredentials, awsCredentials: {region: r}, \
                      targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: a}]}";
        #[rustfmt::skip]
        let rows = [
            ("{url: a.test, apiKey: sk-1}",                                "", "spec.url"),
            ("{url: 'https://u:sk-1@a.test'}",                             "", "spec.url"),
            ("{url: 'https://a.test?key=sk-1'}",                           "", "spec.url"),
            ("{url: []}",                                                  "", "spec.url"),
            ("{url: ['https://a.test', 'https://u:sk-1@b.test']}",         "", "spec.url"),
            ("{url: ['https://a.test', 'http://b.test']}",                 "", "spec.url"),
            ("{url: ['https://a.test', 'https://b.test/v2']}",             "", "spec.url"),
            ("{url: ['https://a.test', 'https://a.test:443']}",            "", "spec.url"),
            ("{url: 'https://a.test:99999'}",                              "", "spec.url"),
            ("{url: 'https://a.test', backendRef: {name: b}}",             "", "spec.url"),
            ("{url: 'https://a.test/v1', schema: {prefix: /v2}}",          "", "spec.url"),
            ("{url: 'https://a.test/v1', schema: {name: AzureOpenAI}}",    "", "spec.url"),
            ("{url: 'https://a.test', apiKey: ''}",                        "", "spec.apiKey"),
            ("{url: 'https://a.test', apiKey: REDACTED}",                  "", "spec.apiKey"),
            ("{url: 'https://a.test', apiKey: [sk-1]}",                    "", "spec.apiKey"),
            ("{url: 'https://a.test', apiKey: \"sk-1\\nx\"}",              "", "spec.apiKey"),
            ("{url: 'https://a.test', api_key: sk-1}",                     "", "spec.api_key"),
            ("{url: 'https://a.test'}\napiKey: sk-1",                      "", "apiKey"),
            ("{url: 'https://a.test', apiKey: '${K:-sk-1}'}",          policy, "spec.apiKey"),
        ];
        for (spec, more, field) in rows {
            let (backend, problems, shown) = backend(&format!("{spec}{more}"));
            assert!(backend.is_none(), "{spec}");
            assert!(problems.iter().any(|problem| problem.field == field), "{spec}: {problems:?}");
            assert!(!format!("{problems:?} {shown}").contains("sk-1"), "{spec}: {problems:?} {shown}");
        }
    }

    #[test]
    fn api_server_objects_have_no_short_form() {
        let text = format!("apiVersion: aigateway.envoyproxy.io/v1beta1\n{HEAD}{{url: 'https://a.test'}}");
        assert!(parse_as_is("a", &text).0[0].is_rejected());
    }
}
