//! The name in a node's certificate: `node-<id>.<cluster>`.

use std::fmt;
use std::str::FromStr;

use rustls::pki_types::{CertificateDer, DnsName, ServerName};
use webpki::EndEntityCert;

use super::ClusterId;

/// Identifies a node in its certificate and in the TLS server name (SNI).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName {
    /// The node's Raft ID.
    pub node: u64,
    /// The node's cluster.
    pub cluster: ClusterId,
}

impl NodeName {
    /// Returns the first node name in a certificate. Does not verify the certificate.
    pub fn from_certificate(certificate: &CertificateDer<'_>) -> Result<Self, String> {
        let parsed = EndEntityCert::try_from(certificate).map_err(|error| format!("certificate: {error}"))?;
        let names: Vec<&str> = parsed.valid_dns_names().collect();
        let node_name = names.iter().find_map(|name| name.parse().ok());
        node_name.ok_or_else(|| {
            format!("expected a certificate for `node-<id>.<cluster>`, got one for [{}]", names.join(", "))
        })
    }

    /// The name as a TLS server name.
    pub fn server_name(&self) -> ServerName<'static> {
        dns_name(self.to_string())
    }
}

/// The server name that a joining node requests. Any node of the cluster accepts it.
pub(crate) fn join_server_name(cluster: ClusterId) -> ServerName<'static> {
    dns_name(format!("join.{cluster}"))
}

/// Extracts the cluster ID from a node name or a join server name.
pub(crate) fn requested_cluster(name: &str) -> Option<ClusterId> {
    let (_first_label, cluster) = name.split_once('.')?;
    cluster.parse().ok()
}

fn dns_name(name: String) -> ServerName<'static> {
    let name = DnsName::try_from(name)
        .expect("both labels are valid DNS labels, and the last one starts with a letter");
    ServerName::DnsName(name)
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node-{}.{}", self.node, self.cluster)
    }
}

impl FromStr for NodeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("expected `node-<id>.<cluster>`, got `{text}`");
        let (node, cluster) =
            text.strip_prefix("node-").and_then(|rest| rest.split_once('.')).ok_or_else(invalid)?;
        let name = Self {
            node: node.parse().map_err(|_| invalid())?,
            cluster: cluster.parse().map_err(|_| invalid())?,
        };
        // Accept only the canonical spelling, so that `node-007` is rejected.
        if name.to_string() == text { Ok(name) } else { Err(invalid()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_names_parse() {
        let cluster = "c0000000000000000000000000000001";
        #[rustfmt::skip]
        let cases = [
            // text                                   valid   why
            (format!("node-7.{cluster}"),             true),  // as it is written
            (format!("node-18446744073709551615.{cluster}"), true),  // the largest id
            (format!("node-07.{cluster}"),            false), // another spelling of 7
            (format!("node-+7.{cluster}"),            false), // what Rust's parser would take
            (format!("node-7.{}", &cluster[1..]),     false), // not a whole cluster id
            ("node-7.10000000000000000000000000000001".to_owned(), false), // could be an address
            (format!("NODE-7.{cluster}"),             false), // not ours
            ("node-7".to_owned(),                     false), // of no cluster
            (String::new(),                           false), // nothing
        ];
        for (text, valid) in cases {
            assert_eq!(text.parse::<NodeName>().is_ok(), valid, "{text}");
        }
    }

    #[test]
    fn every_id_forms_a_valid_host_name() {
        for _ in 0..200 {
            let name = NodeName { node: u64::MAX, cluster: ClusterId::random() };
            assert_eq!(name.server_name().to_str(), name.to_string());
            assert_eq!(requested_cluster(&name.to_string()), Some(name.cluster));
            assert_eq!(requested_cluster(&join_server_name(name.cluster).to_str()), Some(name.cluster));
        }
    }
}
