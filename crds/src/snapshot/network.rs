//! Address ranges, and how a client's address is found behind proxies.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use http::{HeaderMap, HeaderName};

const FORWARDED_FOR: &str = "x-forwarded-for";
/// The number of bits before the IPv4 address in an IPv4-mapped IPv6 address.
const IPV4_MAPPED_PREFIX_BITS: u8 = 96;

/// An IP address range in CIDR notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Network {
    address: IpAddr,
    prefix_len: u8,
}

/// Where the client's address is read from, if not from the socket (Envoy Gateway, `ClientIPDetectionSettings`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressDetection {
    /// This many proxies have each appended an address to `X-Forwarded-For`.
    Hops(usize),
    /// The proxies in these ranges append to `X-Forwarded-For`.
    Proxies(Vec<Network>),
    /// A proxy sets this header.
    Header {
        /// The header's name.
        name: HeaderName,
        /// Whether a request without a valid address in the header is refused.
        is_required: bool,
    },
}

impl Network {
    /// Parses `10.0.0.0/8` or a single address.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let max_bits = if address.is_ipv4() { 32 } else { 128 };
        let bits = match bits {
            Some(bits) => bits.parse().ok()?,
            None => max_bits,
        };
        if bits > max_bits {
            return None;
        }

        // Clients' addresses are compared in their canonical form, so a range such as `::ffff:10.0.0.0/104` becomes
        // `10.0.0.0/8`.
        let canonical = address.to_canonical();
        if canonical != address && bits >= IPV4_MAPPED_PREFIX_BITS {
            return Some(Self { address: canonical, prefix_len: bits - IPV4_MAPPED_PREFIX_BITS });
        }
        Some(Self { address, prefix_len: bits })
    }

    /// Whether the address is in this range.
    pub fn contains(&self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address.to_canonical()) {
            (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
            (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
        };
        common_bits >= u32::from(self.prefix_len)
    }

    /// Whether all of `other` is in this range.
    pub fn covers(&self, other: &Self) -> bool {
        other.prefix_len >= self.prefix_len && self.contains(other.address)
    }
}

impl AddressDetection {
    /// The client's address, for a request from the socket address `peer`. `None` if the request must be refused.
    pub fn client(&self, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
        match self {
            Self::Hops(0) => Some(peer),
            Self::Hops(hops) => Some(forwarded_for(headers).nth(hops - 1).unwrap_or(peer)),
            Self::Proxies(proxies) => {
                let is_proxy = |address| proxies.iter().any(|network| network.contains(address));
                // Walk back from the peer. The client is the first address that is not a trusted proxy.
                let mut client = peer;
                let mut earlier = forwarded_for(headers);
                while is_proxy(client)
                    && let Some(address) = earlier.next()
                {
                    client = address;
                }
                Some(client)
            }
            Self::Header { name, is_required } => {
                let sent = headers.get_all(name).iter().next_back();
                let address = sent.and_then(|value| parse_address(value.as_bytes()));
                if *is_required { address } else { Some(address.unwrap_or(peer)) }
            }
        }
    }
}

/// The entries of `X-Forwarded-For`, from right to left. An entry that is not an address becomes `0.0.0.0`, so that it
/// passes no allow-list.
fn forwarded_for(headers: &HeaderMap) -> impl Iterator<Item = IpAddr> {
    let lines = headers.get_all(FORWARDED_FOR).into_iter().rev();
    let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
    entries.map(|entry| parse_address(entry).unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
}

/// Parses an address with or without a port. Some proxies, such as Azure's Application Gateway, add the port.
fn parse_address(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?.trim();
    text.parse().ok().or_else(|| text.parse().ok().map(|socket: SocketAddr| socket.ip()))
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_read_and_matched() {
        #[rustfmt::skip]
        let rows = [
            ("10.0.0.0/8",      "10.1.2.3",        Some(true),  "inside"),
            ("10.0.0.0/8",      "11.1.2.3",        Some(false), "outside"),
            ("10.0.0.0/8",      "::ffff:10.1.2.3", Some(true),  "IPv4-mapped address"),
            ("10.1.2.3",        "10.1.2.3",        Some(true),  "one address"),
            ("::ffff:10.0.0.0/104", "10.1.2.3",    Some(true),  "an IPv4-mapped range"),
            ("0.0.0.0/0",       "8.8.8.8",         Some(true),  "all of IPv4"),
            ("0.0.0.0/0",       "::1",             Some(false), "and no IPv6"),
            ("2001:db8::/32",   "2001:db8::1",     Some(true),  "inside"),
            ("2001:db8::/32",   "2001:db9::1",     Some(false), "outside"),
            ("10.0.0.0/33",     "10.0.0.0",        None,        "more bits than it has"),
            ("10.0.0.0/-1",     "10.0.0.0",        None,        "no number"),
            ("10.0.0/8",        "10.0.0.0",        None,        "no address"),
            ("",                "10.0.0.0",        None,        "nothing"),
        ];
        for (network, address, want, why) in rows {
            let address = address.parse().unwrap();
            let got = Network::parse(network).map(|network| network.contains(address));
            assert_eq!(got, want, "{network} {address}: {why}");
        }
    }

    #[test]
    fn a_client_cannot_choose_its_address() {
        use AddressDetection::{Header, Hops, Proxies};
        let proxies = || Proxies(vec![Network::parse("10.0.0.0/8").unwrap()]);
        let header = |is_required| Header { name: HeaderName::from_static(FORWARDED_FOR), is_required };
        #[rustfmt::skip]
        let rows: [(_, _, &[&str], _, _); _] = [
            (proxies(),     "8.8.8.8",  &["1.1.1.1"],                    Some("8.8.8.8"),  "the peer is no proxy"),
            (proxies(),     "10.0.0.1", &[],                             Some("10.0.0.1"), "the proxy's own request"),
            (proxies(),     "10.0.0.1", &["1.1.1.1, 2.2.2.2, 10.0.0.2"], Some("2.2.2.2"),  "the client wrote the first"),
            (proxies(),     "10.0.0.1", &["10.9.9.9", "2.2.2.2:77"],     Some("2.2.2.2"),  "two lines, and a port"),
            (proxies(),     "10.0.0.1", &["10.0.0.3, 10.0.0.2"],         Some("10.0.0.3"), "an internal client"),
            (proxies(),     "10.0.0.1", &["1.1.1.1, unknown"],           Some("0.0.0.0"),  "the proxy did not know"),
            (Hops(0),       "10.0.0.1", &["1.1.1.1"],                    Some("10.0.0.1"), "no proxy"),
            (Hops(2),       "10.0.0.1", &["1.1.1.1, 2.2.2.2, 3.3.3.3"],  Some("2.2.2.2"),  "second from the right"),
            (Hops(2),       "10.0.0.1", &["1.1.1.1"],                    Some("10.0.0.1"), "too few entries"),
            (header(true),  "10.0.0.1", &["[::2]:77"],                   Some("::2"),      "the header"),
            (header(true),  "10.0.0.1", &["x"],                          None,             "it fails closed"),
            (header(false), "10.0.0.1", &[],                             Some("10.0.0.1"), "it falls back"),
        ];
        for (detection, peer, lines, want, why) in rows {
            let headers =
                lines.iter().map(|line| (HeaderName::from_static(FORWARDED_FOR), line.parse().unwrap()));
            let client = detection.client(peer.parse().unwrap(), &headers.collect());
            assert_eq!(client, want.map(|address| address.parse().unwrap()), "{why}");
        }
    }
}
