//! Tells public addresses from those of private networks and of the machine itself, for URLs that are not trusted.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Whether an address is globally reachable, by IANA's registries of special-purpose addresses (RFC 6890).
pub fn is_public_address(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => is_public_v4(address),
        IpAddr::V6(address) => is_public_v6(address),
    }
}

fn is_public_v4(address: Ipv4Addr) -> bool {
    // "This network", shared address space, protocol assignments, benchmarking, and multicast and reserved.
    let is_special = matches!(
        address.octets(),
        [0 | 224.., ..] | [100, 64..=127, ..] | [192, 0, 0, _] | [198, 18 | 19, ..]
    );
    let is_local = address.is_private() || address.is_loopback() || address.is_link_local();
    !is_special && !is_local && !address.is_documentation()
}

fn is_public_v6(address: Ipv6Addr) -> bool {
    match address.segments() {
        // NAT64 (RFC 6052) leads to the IPv4 address in the last 32 bits.
        [0x64, 0xff9b, 0, 0, 0, 0, high, low] => {
            is_public_v4((u32::from(high) << 16 | u32::from(low)).into())
        }
        // Protocol assignments such as Teredo, documentation, and 6to4.
        [0x2001, 0..0x200 | 0xdb8, ..] | [0x2002, ..] => false,
        [first, ..] => (0x2000..0x4000).contains(&first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the numbers are checked, so nothing is sent.
    #[test]
    fn special_addresses_are_not_public() {
        let public = "1.2.3.4 100.128.0.1 172.32.0.1 2600::1 ::ffff:1.2.3.4 64:ff9b::1.2.3.4";
        let special = "0.0.0.0 127.0.0.2 10.1.2.3 172.16.0.1 192.168.0.1 169.254.0.1 100.64.0.1 198.18.0.1 224.0.0.1 \
                       255.255.255.255 :: ::1 fd00::1 fe80::1 ff02::1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1 2002:a00:1::";
        for (addresses, expected) in [(public, true), (special, false)] {
            for address in addresses.split(' ') {
                assert_eq!(is_public_address(address.parse().unwrap()), expected, "{address}");
            }
        }
    }

    #[tokio::test]
    async fn a_name_with_a_private_address_is_not_connected_to() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let uri: http::Uri =
            format!("http://localhost:{}/", listener.local_addr().unwrap().port()).parse().unwrap();
        let transport = crate::connect::TransportConfig::for_uri(&uri, tollgate_crds::Egress::Direct);
        let connect = async |transport| {
            let mut connector = crate::connect::Connector::new(&transport).unwrap();
            tower_service::Service::call(&mut connector, uri.clone()).await.is_ok()
        };
        assert!(!connect(transport.clone().public_only()).await);
        assert!(listener.accept().is_err());
        assert!(connect(transport).await);
    }
}
