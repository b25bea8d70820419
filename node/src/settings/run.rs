//! Resolves the arguments of `tollgate run` to the values that the node uses.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tollgate_crds::CompileSettings;

use super::{DEFAULT_CLUSTER, DEFAULT_LISTEN, Run};

impl Run {
    /// All configuration paths: manifests and `mcpServers` files.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        [&self.files[..], &self.mcp_config].concat()
    }

    /// The arguments that affect how resources are compiled.
    pub(crate) fn compile_settings(&self) -> CompileSettings {
        let cluster = self.cluster.or_else(|| DEFAULT_CLUSTER.parse().ok());
        CompileSettings {
            platform_namespaces: self.in_kubernetes.platform_namespaces(),
            client_port: Some(self.listen().port()),
            reserved_ports: cluster.into_iter().chain([self.admin]).map(|address| address.port()).collect(),
            gateway_ports: None, // They come from the registry of Kubernetes clusters.
        }
    }

    /// The address for client requests.
    pub(crate) fn listen(&self) -> SocketAddr {
        self.listen.unwrap_or_else(|| DEFAULT_LISTEN.parse().expect("the default address is valid"))
    }

    /// Whether all Gateway ports are opened, even if the `--listen` address reaches every listener.
    pub(crate) fn opens_all_ports(&self) -> bool {
        self.gateway_ports || self.listen.is_none()
    }

    /// The data directory.
    pub(crate) fn data(&self) -> Result<PathBuf, String> {
        data_directory(self.data.clone())
    }

    /// The value of `--voters`, if given.
    pub(crate) fn voters(&self) -> Option<u8> {
        self.voters.as_deref().map(|voters| voters.parse().expect("clap accepts only 1, 3 and 5"))
    }

    /// The node's name.
    pub(crate) fn node(&self) -> String {
        let hostname = || std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
        let named = self.node.clone().or_else(hostname).map(|name| name.trim().to_owned());
        named.filter(|name| !name.is_empty()).unwrap_or_else(|| "node".to_owned())
    }

    /// How long a request may wait for budget that in-flight requests have reserved.
    pub(crate) fn reserved_budget_wait(&self) -> Duration {
        self.admission_wait.unwrap_or(Duration::from_secs(5))
    }
}

/// The value of `--data`, or its default.
pub(super) fn data_directory(data: Option<PathBuf>) -> Result<PathBuf, String> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let data_home = || variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(".local/share")));
    let directory = data.or_else(|| Some(data_home()?.join("tollgate")));
    directory.ok_or_else(|| "cannot choose a data directory because HOME is not set: pass --data".to_owned())
}
