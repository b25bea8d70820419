//! The arguments of `tollgate run` that describe the network around a node.

use std::path::PathBuf;

use clap::Args;
use tollgate_admin::port::AdminPort;
use tollgate_admin::tls::{CertificateError, CertificateFiles};
use tollgate_crds::{AddressDetection, Network};
use tollgate_pipeline::state::gateway::ReverseProxy;

#[derive(Debug, Args)]
pub(crate) struct NetworkArgs {
    /// Addresses or CIDR ranges of the reverse proxies whose X-Forwarded-For header is trusted, on both ports.
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = network)]
    trusted_proxy: Vec<Network>,

    /// Path under which a reverse proxy publishes the client port, such as /ai. Requests may have it or not.
    #[arg(long, value_name = "PATH", value_parser = path_prefix)]
    path_prefix: Option<&'static str>,

    /// URL at which clients reach the gateway, for the console [default: the console's host with the port of --listen].
    #[arg(long, value_name = "URL", env = "TOLLGATE_CLIENT_URL", value_parser = client_url)]
    pub(crate) client_url: Option<http::Uri>,

    /// Path under which a reverse proxy publishes the admin port. Requests may have it or not.
    #[arg(long, value_name = "PATH", value_parser = path_prefix)]
    admin_path_prefix: Option<&'static str>,

    /// PEM file with the admin port's certificate chain. It turns TLS on, and is reloaded on change.
    #[arg(long, value_name = "FILE", requires = "admin_tls_key")]
    admin_tls_cert: Option<PathBuf>,

    /// PEM file with the private key of --admin-tls-cert.
    #[arg(long, value_name = "FILE", requires = "admin_tls_cert")]
    admin_tls_key: Option<PathBuf>,
}

impl NetworkArgs {
    pub(crate) fn admin_port(&self) -> Result<AdminPort, CertificateError> {
        let files = self.admin_tls_cert.clone().zip(self.admin_tls_key.clone());
        let certificate = files.map(|(chain, key)| CertificateFiles::open(chain, key)).transpose()?;
        Ok(AdminPort::new(certificate, self.admin_path_prefix.unwrap_or_default()))
    }

    pub(crate) fn reverse_proxy(&self) -> ReverseProxy {
        ReverseProxy {
            address_detection: AddressDetection::Proxies(self.trusted_proxy.clone()),
            path_prefix: self.path_prefix.unwrap_or_default(),
        }
    }
}

fn network(text: &str) -> Result<Network, &'static str> {
    Network::parse(text.trim()).ok_or("expected an IP address, or a range such as 10.0.0.0/8")
}

/// Parses `--client-url`, and removes a trailing `/v1`. SDKs differ in whether their base URL has it, so the console
/// adds it where needed.
fn client_url(text: &str) -> Result<http::Uri, &'static str> {
    const EXPECTED: &str = "expected a URL such as https://ai.example.com";
    if text.contains(['?', '#', '@']) {
        return Err(EXPECTED);
    }
    let base = text.trim().trim_end_matches('/');
    let base = base.strip_suffix("/v1").unwrap_or(base);
    let url: http::Uri = base.parse().map_err(|_| EXPECTED)?;
    if matches!(url.scheme_str(), Some("http" | "https")) { Ok(url) } else { Err(EXPECTED) }
}

/// Normalizes a path prefix, such as `ai/` to `/ai`. Every request carries it, so it is leaked to avoid an `Arc`.
fn path_prefix(text: &str) -> Result<&'static str, &'static str> {
    let segments: Vec<&str> = text.split('/').filter(|segment| !segment.is_empty()).collect();
    let is_plain = |segment: &&str| {
        !segment.starts_with('.')
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))
    };
    if !segments.iter().all(is_plain) || segments.first() == Some(&"v1") {
        return Err(
            "expected a path such as /ai, of letters, digits and `-._~`, that does not start with /v1",
        );
    }
    Ok(segments.iter().flat_map(|segment| ["/", segment]).collect::<String>().leak())
}
