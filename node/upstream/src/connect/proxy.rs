//! Selects an HTTP proxy and opens tunnels through it with CONNECT (RFC 9110, section 9.3.6).

use std::io;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderValue, Uri};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tollgate_crds::{Egress, Proxy, ProxyCredentials};

use super::environment::ENVIRONMENT;
use super::race::tcp;

/// A CONNECT response is only a status line and a few headers.
const MAX_RESPONSE_BYTES: usize = 8 * 1024;

/// An HTTP proxy that supports CONNECT.
pub(super) struct ConnectProxy {
    address: String,
    /// The value of `Proxy-Authorization`.
    authorization: Option<HeaderValue>,
}

/// Returns the proxy to use for `uri`, if any.
pub(super) fn select(egress: &Egress, uri: &Uri) -> io::Result<Option<ConnectProxy>> {
    let proxy = match egress {
        Egress::Proxy(proxy) => Some(proxy),
        // Plain HTTP bypasses the proxy, because few proxies allow tunnels for anything but TLS.
        Egress::Environment if uri.scheme_str() == Some("https") => {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            ENVIRONMENT.proxy(host).map_err(|reason| io::Error::new(io::ErrorKind::InvalidInput, reason))?
        }
        Egress::Environment | Egress::Direct => None,
    };
    let Some(Proxy { address, credentials: login }) = proxy else { return Ok(None) };
    let login = login.as_ref().map(basic_auth).transpose()?;
    Ok(Some(ConnectProxy { address: address.clone(), authorization: login }))
}

fn basic_auth(login: &ProxyCredentials) -> io::Result<HeaderValue> {
    let pair = BASE64_STANDARD.encode(format!("{}:{}", login.user, login.password.expose()));
    HeaderValue::try_from(format!("Basic {pair}")).map_err(io::Error::other)
}

impl ConnectProxy {
    /// Opens a tunnel to `host`.
    pub(super) async fn open(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let target = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n").into_bytes();
        if let Some(login) = &self.authorization {
            request.extend([b"Proxy-Authorization: ", login.as_bytes(), b"\r\n"].concat());
        }
        request.extend(b"\r\n");
        let mut stream = tcp(&*self.address).await?;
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
            "407" if self.authorization.is_some() => ": the credentials were rejected",
            "407" => ": proxy authentication is required",
            _ => "",
        };
        let proxy = &self.address;
        Err(io::Error::other(format!(
            "the proxy {proxy} refused CONNECT {target} with status {status}{hint}"
        )))
    }
}
