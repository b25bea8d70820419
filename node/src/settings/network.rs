//! The arguments of `tollgate run` that describe the network around a node.

use clap::Args;
use tollgate_crds::{AddressDetection, Network};
use tollgate_pipeline::gateway::ReverseProxy;

#[derive(Debug, Args)]
pub(crate) struct NetworkArgs {
    /// Addresses or CIDR ranges of the reverse proxies whose X-Forwarded-For header is trusted, on both ports.
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = network)]
    trusted_proxy: Vec<Network>,

    /// Path under which a reverse proxy publishes the client port, such as /ai. Requests may have it or not.
    #[arg(long, value_name = "PATH", value_parser = path_prefix)]
    path_prefix: Option<&'static str>,

    /// Path under which a reverse proxy publishes the admin port. Requests may have it or not.
    #[arg(long, value_name = "PATH", value_parser = path_prefix)]
    pub(crate) admin_path_prefix: Option<&'static str>,
}

impl NetworkArgs {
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

/// Every request carries the prefix, so it is leaked instead of counted.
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
