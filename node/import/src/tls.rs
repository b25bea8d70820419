//! Converts `ssl_verify`, which is a boolean or the path of a CA bundle (`get_ssl_verify` in
//! `llms/custom_httpx/http_handler.py`).
//!
//! An AIServiceBackend's `url` cannot carry TLS settings, so a connection that has some gets a Backend resource.

use std::net::IpAddr;
use std::path::Path;

use serde_json::{Value, json};

use super::Import;
use super::backends::{Connection, DeploymentError, parse_url};
use super::fields::Fields;
use super::providers::PROVIDERS;
use super::variables::escape;

/// Moves the address of an HTTPS connection into a Backend, if the deployment has TLS settings.
pub(super) fn apply(
    import: &mut Import<'_>,
    params: &mut Fields<'_>,
    connection: &mut Connection,
) -> Result<(), DeploymentError> {
    let path = params.path_of("ssl_verify");
    let setting = params.text("ssl_verify").and_then(|template| import.variables.evaluate(&template));
    // `true` is the default, and needs no Backend.
    let setting = setting.filter(|setting| !setting.eq_ignore_ascii_case("true"));
    let (Some(setting), Some(url)) = (setting, connection.spec["url"].as_str()) else { return Ok(()) };
    let uri = parse_url(import, url)?;
    let (Some("https"), Some(host)) = (uri.scheme_str(), uri.host()) else { return Ok(()) };

    // Any other value than `false` is the path of a CA bundle.
    let tls = if !setting.eq_ignore_ascii_case("false") {
        json!({"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": bundle(import, &setting)?}]})
    } else if is_public_provider(host) {
        import.report.changed(path, "The certificate of a public provider is still verified");
        return Ok(());
    } else {
        import
            .report
            .changed(path, "The certificate is not verified. The address is that at the time of the import");
        json!({"insecureSkipVerify": true})
    };

    let host = host.trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(443);
    let endpoint = if host.parse::<IpAddr>().is_ok() {
        json!({"ip": {"address": host, "port": port}})
    } else {
        json!({"fqdn": {"hostname": host.to_ascii_lowercase(), "port": port}})
    };
    connection.address = Some(json!({"endpoints": [endpoint], "tls": tls}));
    // The Backend replaces the URL, whose path becomes the schema's prefix.
    let spec = &mut connection.spec;
    spec["url"] = Value::Null;
    spec["schema"]["name"] = spec["schema"]["name"].as_str().unwrap_or("OpenAI").into();
    if uri.path().len() > 1 {
        spec["schema"]["prefix"] = escape(uri.path()).into();
    }
    Ok(())
}

/// Whether this is the host of a provider's default URL.
fn is_public_provider(host: &str) -> bool {
    // The third part of `https://host/path` is the host.
    PROVIDERS
        .iter()
        .filter_map(|provider| provider.default_url)
        .any(|url| url.split('/').nth(2) == Some(host))
}

/// Returns the name of the ConfigMap with the certificates in `file`.
fn bundle(import: &mut Import<'_>, file: &str) -> Result<String, DeploymentError> {
    let text = (import.input.read_file)(Path::new(file)).map_err(|_| DeploymentError::UnreadableCaFile)?;
    let data = json!({"ca.crt": escape(&text)});
    let known = import.manifests.of_kind("ConfigMap").find(|map| map["data"] == data);
    if let Some(name) = known.and_then(|map| map["metadata"]["name"].as_str()) {
        return Ok(name.to_owned());
    }
    let name = import.manifests.name("ConfigMap", "ca");
    import.manifests.push(json!({"kind": "ConfigMap", "metadata": {"name": name}, "data": data}));
    Ok(name)
}
