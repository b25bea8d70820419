//! How upstreams are reached: directly, or through an HTTP CONNECT proxy.

use std::fmt;

use super::backend::Sensitive;

/// The network path to an upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Egress {
    /// Without a proxy.
    #[default]
    Direct,
    /// Through this proxy.
    Proxy(Proxy),
    /// Through the proxy in the node's `HTTPS_PROXY`, except for hosts in `NO_PROXY`.
    Environment,
}

/// An HTTP CONNECT proxy. The connection to it is plaintext, and upstream TLS runs inside the tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proxy {
    /// `host:port`.
    pub address: String,
    /// The credentials, if the proxy requires authentication.
    pub credentials: Option<ProxyCredentials>,
}

/// The username and password for a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ProxyCredentials {
    /// The username.
    pub user: String,
    /// The password.
    pub password: Sensitive,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, credentials } = self;
        match credentials {
            Some(ProxyCredentials { user, password }) => write!(f, "{address} as {user} {password}"),
            None => f.write_str(address),
        }
    }
}

impl fmt::Display for Egress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct => f.write_str("none"),
            Self::Proxy(proxy) => proxy.fmt(f),
            Self::Environment => f.write_str("from the node's environment"),
        }
    }
}
