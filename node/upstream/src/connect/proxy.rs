//! Selects an HTTP proxy and opens tunnels through it with CONNECT (RFC 9110, section 9.3.6).

use std::io;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::Uri;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tollgate_crds::{Egress, Proxy, ProxyCredentials};

use super::environment::ENVIRONMENT;
use super::race;

/// A CONNECT response is only a status line and a few headers.
const MAX_RESPONSE_BYTES: usize = 8 * 1024;

/// Returns the proxy to use for `uri`, if any.
pub(super) fn select<'e>(egress: &'e Egress, uri: &Uri) -> io::Result<Option<&'e Proxy>> {
    match egress {
        Egress::Proxy(proxy) => Ok(Some(proxy)),
        // Plain HTTP bypasses the proxy, because few proxies allow tunnels for anything but TLS.
        Egress::Environment if uri.scheme_str() == Some("https") => {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            ENVIRONMENT.proxy(host).map_err(|reason| io::Error::new(io::ErrorKind::InvalidInput, reason))
        }
        Egress::Environment | Egress::Direct => Ok(None),
    }
}

/// Opens a tunnel to `host` through a proxy.
pub(super) async fn open_tunnel(proxy: &Proxy, host: &str, port: u16) -> io::Result<TcpStream> {
    let Proxy { address, credentials } = proxy;
    let target = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n").into_bytes();
    if let Some(ProxyCredentials { user, password }) = credentials {
        let pair = BASE64_STANDARD.encode(format!("{user}:{}", password.expose()));
        request.extend(format!("Proxy-Authorization: Basic {pair}\r\n").into_bytes());
    }
    request.extend(b"\r\n");
    let mut stream = race::connect(race::resolve(address.as_str()).await?).await?;
    stream.write_all(&request).await?;
    let mut response = Vec::with_capacity(256);
    while !response.ends_with(b"\r\n\r\n") {
        if response.len() >= MAX_RESPONSE_BYTES {
            return Err(io::Error::other("the proxy's CONNECT response is too long"));
        }
        response.push(stream.read_u8().await?); // Byte by byte, to avoid consuming tunnel data.
    }
    let status = response.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
    if status.starts_with(b"2") {
        return Ok(stream);
    }
    let status = String::from_utf8_lossy(status);
    let hint = match &*status {
        "407" if credentials.is_some() => ": the credentials were rejected",
        "407" => ": proxy authentication is required",
        _ => "",
    };
    Err(io::Error::other(format!("the proxy {address} refused CONNECT {target} with status {status}{hint}")))
}
