//! The arguments that concern Kubernetes clusters, tenants and pods.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use clap::{Args, Subcommand};
use tollgate_kubernetes::ServiceOptions;

use super::QueryArgs;

/// The Kubernetes arguments of `tollgate run`.
#[derive(Clone, Debug, Args)]
pub(crate) struct KubernetesArgs {
    /// Name of this node's Kubernetes cluster, in statuses and `tollgate kubernetes` [default: the region].
    #[arg(long, value_name = "NAME", value_parser = label)]
    pub(crate) kubernetes_cluster: Option<String>,

    /// Comma-separated namespaces whose resources affect all tenants. Every other namespace then affects only itself.
    ///
    /// The value in the config cluster applies to all nodes.
    #[arg(long, value_name = "NAMESPACES", value_delimiter = ',', value_parser = label)]
    platform_namespaces: Vec<String>,

    /// The Service through which clients reach the nodes. Its address is written to the status of each Gateway.
    #[arg(long, value_name = "NAMESPACE/NAME", value_parser = namespaced_name)]
    pub(crate) gateway_service: Option<String>,

    /// Give each Gateway its own Service, next to --gateway-service. The Services forward to these ports of the nodes.
    #[arg(long, value_name = "FIRST-LAST", value_parser = port_range, requires = "gateway_service")]
    service_per_gateway: Option<RangeInclusive<u16>>,

    /// The type of those Services.
    #[arg(long, value_name = "TYPE", default_value = "ClusterIP", value_parser = ["ClusterIP", "NodePort", "LoadBalancer"])]
    gateway_service_type: String,

    /// An annotation of those Services. Only a Gateway in a platform namespace can override it. Repeatable.
    #[arg(long, value_name = "NAME=VALUE", value_parser = annotation)]
    gateway_service_annotation: Vec<(String, String)>,

    /// Name of the StatefulSet pod that this node runs in.
    ///
    /// The node then leaves the cluster when the StatefulSet is scaled down, joins as a new node if it has left, and
    /// replaces the pod's previous node if the volume was lost.
    #[arg(long, value_name = "NAME", requires = "join")]
    pub(crate) pod: Option<String>,

    /// Kubernetes Secret that holds the admin token under the key `token`. Used if --admin-token is not set.
    ///
    /// If the Secret is empty, the node generates the token. The node follows changes, and also accepts a token under
    /// the key `previous-token`. It saves a copy in --admin-token-file or, unless it has a wrapping key, as
    /// `admin-token` in its data directory.
    #[arg(long, value_name = "SECRET")]
    pub(crate) admin_token_secret: Option<String>,
}

/// Subcommands of `tollgate kubernetes`.
#[derive(Debug, Subcommand)]
pub(crate) enum KubernetesCommand {
    /// List the Kubernetes clusters. Global resources come only from the config cluster.
    List(QueryArgs),
    /// Show how a standby cluster differs from the config cluster, and with --confirm make it the config cluster.
    Promote {
        /// Name of the standby cluster.
        cluster: String,
        /// Promote the cluster. Resources that it lacks are deleted.
        #[arg(long)]
        confirm: bool,
        #[command(flatten)]
        query: QueryArgs,
    },
    /// Remove a standby cluster that has no running node, and its endpoints.
    #[command(name = "remove", alias = "forget")]
    Forget {
        /// Name of the standby cluster.
        cluster: String,
        #[command(flatten)]
        query: QueryArgs,
    },
}

impl KubernetesArgs {
    pub(crate) fn service_options(&self) -> Option<ServiceOptions> {
        Some(ServiceOptions {
            ports: self.service_per_gateway.clone()?,
            service_type: self.gateway_service_type.clone(),
            annotations: self.gateway_service_annotation.iter().cloned().collect(),
        })
    }

    pub(crate) fn platform_namespaces(&self) -> BTreeSet<String> {
        self.platform_namespaces.iter().cloned().collect()
    }
}

/// Parses a DNS label (RFC 1123), as Kubernetes requires for namespaces.
fn label(text: &str) -> Result<String, String> {
    let text = text.trim();
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_valid = (1..=63).contains(&text.len()) && text.bytes().all(is_allowed);
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "expected 1 to 63 lowercase letters, digits or hyphens".to_owned())
}

fn namespaced_name(text: &str) -> Result<String, String> {
    let (namespace, name) = text.split_once('/').ok_or("expected NAMESPACE/NAME")?;
    Ok(format!("{}/{}", label(namespace)?, label(name)?))
}

fn port_range(text: &str) -> Result<RangeInclusive<u16>, &'static str> {
    let parse = |(first, last): (&str, &str)| Some(first.trim().parse().ok()?..=last.trim().parse().ok()?);
    let range = text.split_once('-').and_then(parse);
    let is_valid = |range: &RangeInclusive<u16>| *range.start() > 0 && (1..=4_096).contains(&range.len());
    range.filter(is_valid).ok_or("expected a range of at most 4096 ports, such as 20000-20255")
}

fn annotation(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())).ok_or("expected NAME=VALUE")
}
