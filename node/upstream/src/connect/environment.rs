//! Parses `HTTPS_PROXY` and `NO_PROXY` as curl does. The process environment is read once.

use std::net::IpAddr;
use std::sync::LazyLock;

use http::Uri;
use percent_encoding::percent_decode_str;
use tollgate_crds::{Proxy, ProxyCredentials, Sensitive};

/// Used if the proxy URL has no port.
const DEFAULT_PORT: u16 = 80;

/// The proxy settings from environment variables.
pub(super) struct Environment {
    proxy: Option<Result<Proxy, String>>,
    no_proxy: Vec<NoProxyRule>,
}

/// A `NO_PROXY` entry: hosts that are reached directly.
enum NoProxyRule {
    All,
    /// A domain and all its subdomains.
    Domain(String),
    /// An IP address and a prefix length.
    Network(IpAddr, u32),
}

/// The proxy settings of this process.
pub(super) static ENVIRONMENT: LazyLock<Environment> =
    LazyLock::new(|| Environment::new(&|name| std::env::var(name).ok()));

impl Environment {
    fn new(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        // The uppercase name takes precedence over the lowercase one.
        let lookup = |name: &str| {
            let lookup = variable(name).or_else(|| variable(&name.to_lowercase()));
            lookup.map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let no_proxy = lookup("NO_PROXY").unwrap_or_default();
        let no_proxy = no_proxy.split([',', ' ']).filter(|entry| !entry.is_empty()).map(NoProxyRule::parse);
        Self { proxy: lookup("HTTPS_PROXY").map(|url| parse_proxy(&url)), no_proxy: no_proxy.collect() }
    }

    /// Returns the proxy to use for `host`, if any. Fails if `HTTPS_PROXY` is invalid.
    pub(super) fn proxy(&self, host: &str) -> Result<Option<&Proxy>, &str> {
        match &self.proxy {
            Some(proxy) if !self.no_proxy.iter().any(|rule| rule.matches(host)) => {
                proxy.as_ref().map(Some).map_err(String::as_str)
            }
            Some(_) | None => Ok(None),
        }
    }
}

/// Parses a proxy URL. The error omits the URL, which may contain a password.
fn parse_proxy(url: &str) -> Result<Proxy, String> {
    let invalid = || "HTTPS_PROXY: expected http://host:port, or http://user:password@host:port".to_owned();
    // The scheme is optional.
    let full = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    let uri: Uri = full.parse().map_err(|_| invalid())?;
    let (Some("http"), Some(host), Some(authority)) = (uri.scheme_str(), uri.host(), uri.authority()) else {
        return Err(invalid());
    };
    let login = match authority.as_str().rsplit_once('@') {
        None => None,
        Some((login, _)) => {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            let decode = |text| percent_decode_str(text).decode_utf8().map_err(|_| invalid());
            let user = decode(user)?;
            let password = decode(password)?;
            Some(ProxyCredentials { user: user.into_owned(), password: Sensitive::new(password) })
        }
    };
    Ok(Proxy { address: format!("{host}:{}", uri.port_u16().unwrap_or(DEFAULT_PORT)), credentials: login })
}

impl NoProxyRule {
    fn parse(text: &str) -> Self {
        if text == "*" {
            return Self::All;
        }
        let (address, bits) =
            text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        match (address.trim_matches(['[', ']']).parse::<IpAddr>(), bits.map(str::parse)) {
            // A single address. `matches` caps the prefix length at the length of the address.
            (Ok(address), None) => Self::Network(address, u32::MAX),
            (Ok(address), Some(Ok(bits))) => Self::Network(address, bits),
            (Ok(_), Some(Err(_))) | (Err(_), _) => {
                Self::Domain(text.trim_start_matches("*.").trim_matches('.').to_lowercase())
            }
        }
    }

    fn matches(&self, host: &str) -> bool {
        match (self, host.parse::<IpAddr>()) {
            (Self::All, _) => true,
            (Self::Domain(domain), Err(_)) => {
                let host = host.to_lowercase();
                let subdomain = host.strip_suffix(domain.as_str());
                subdomain.is_some_and(|subdomain| subdomain.is_empty() || subdomain.ends_with('.'))
            }
            (Self::Network(IpAddr::V4(network), bits), Ok(IpAddr::V4(address))) => {
                let differing_bits = network.to_bits() ^ address.to_bits();
                differing_bits.leading_zeros() >= *bits.min(&32)
            }
            (Self::Network(IpAddr::V6(network), bits), Ok(IpAddr::V6(address))) => {
                let differing_bits = network.to_bits() ^ address.to_bits();
                differing_bits.leading_zeros() >= *bits.min(&128)
            }
            (Self::Domain(_) | Self::Network(..), _) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(proxy: &str, exceptions: &str) -> Environment {
        Environment::new(&|name| match name {
            "HTTPS_PROXY" => Some(proxy.to_owned()),
            "no_proxy" => Some(exceptions.to_owned()),
            _ => None,
        })
    }

    #[test]
    fn no_proxy_hosts_connect_directly() {
        let exceptions = "example.com, .internal,10.0.0.0/8 192.168.1.7,fd00::/8,*.svc";
        let environment = environment("proxy:3128", exceptions);
        #[rustfmt::skip]
        let cases = [
            // host              direct    why
            ("api.openai.com",   false,    "not listed"),
            ("example.com",      true,     "the name"),
            ("API.Example.com",  true,     "below it, in any case"),
            ("notexample.com",   false,    "labels, not letters"),
            ("a.internal",       true,     "a dot at the front says the same"),
            ("m.default.svc",    true,     "so does a star"),
            ("10.1.2.3",         true,     "in the network"),
            ("11.1.2.3",         false,    "in another"),
            ("192.168.1.7",      true,     "the address"),
            ("192.168.1.8",      false,    "another"),
            ("fd00::1",          true,     "in the network"),
            ("fe80::1",          false,    "in another"),
        ];
        for (host, is_direct, why) in cases {
            assert_eq!(environment.proxy(host).unwrap().is_none(), is_direct, "{host}: {why}");
        }
        assert!(self::environment("proxy", "*").proxy("a").unwrap().is_none());
    }

    #[test]
    fn proxies_are_read_as_curl_reads_them() {
        #[rustfmt::skip]
        let cases = [
            // HTTPS_PROXY                    address          login
            ("http://proxy:3128",             "proxy:3128",    None),
            ("http://proxy/",                 "proxy:80",      None),
            ("proxy:3128",                    "proxy:3128",    None),
            ("http://me:p%40ss@proxy:3128",   "proxy:3128",    Some(("me", "p@ss"))),
            ("http://[::1]:3128",             "[::1]:3128",    None),
        ];
        for (url, address, login) in cases {
            let environment = environment(url, "");
            let proxy = environment.proxy("a").unwrap().unwrap();
            let found = proxy.credentials.as_ref().map(|login| (&*login.user, login.password.expose()));
            assert_eq!((&*proxy.address, found), (address, login), "{url}");
        }
        for url in ["socks5://proxy:1", "https://proxy:1", "http://me:s3cret@"] {
            let environment = environment(url, "");
            let why = environment.proxy("a").unwrap_err();
            assert!(why.contains("http://host:port") && !why.contains("s3cret"), "{url}: {why}");
        }
        assert!(environment("", "").proxy("a").unwrap().is_none());
    }
}
