//! How upstreams are reached: directly, or through an HTTP CONNECT proxy.

use std::fmt;

use super::backend::Sensitive;

/// The network path to an upstream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Egress {
    /// Without a proxy.
    #[default]
    Straight,
    /// Through this proxy.
    Proxy(Proxy),
    /// Through the proxy in the node's `HTTPS_PROXY`, except for hosts in `NO_PROXY`.
    Surroundings,
}

/// An HTTP CONNECT proxy. The connection to it is plaintext, and upstream TLS runs inside the tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Proxy {
    /// `host:port`.
    pub address: String,
    /// The credentials, if the proxy requires authentication.
    pub login: Option<Login>,
}

/// The username and password for a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Login {
    /// The username.
    pub user: String,
    /// The password.
    pub password: Sensitive,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, login } = self;
        match login {
            Some(Login { user, password }) => write!(f, "{address} as {user} {password}"),
            None => f.write_str(address),
        }
    }
}

impl fmt::Display for Egress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Straight => f.write_str("none"),
            Self::Proxy(proxy) => proxy.fmt(f),
            Self::Surroundings => f.write_str("from the node's environment"),
        }
    }
}
