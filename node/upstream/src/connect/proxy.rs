//! Selects an HTTP proxy and opens tunnels through it with CONNECT (RFC 9110, section 9.3.6).

use std::io;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderValue, Uri};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tollgate_crds::{Egress, Login, Proxy};

use super::environment::ENVIRONMENT;
use super::race::tcp;

/// A CONNECT response is only a status line and a few headers.
const ANSWER_LIMIT: usize = 8 * 1024;

/// An HTTP proxy that supports CONNECT.
pub(super) struct Door {
    address: String,
    /// The value of `Proxy-Authorization`.
    login: Option<HeaderValue>,
}

/// Returns the proxy to use for `uri`, if any.
pub(super) fn on_the_way(egress: &Egress, uri: &Uri) -> io::Result<Option<Door>> {
    let proxy = match egress {
        Egress::Proxy(proxy) => Some(proxy),
        // Plain HTTP bypasses the proxy, because few proxies allow tunnels for anything but TLS.
        Egress::Surroundings if uri.scheme_str() == Some("https") => {
            let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
            ENVIRONMENT.proxy(host).map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?
        }
        Egress::Surroundings | Egress::Straight => None,
    };
    let Some(Proxy { address, login }) = proxy else { return Ok(None) };
    let login = login.as_ref().map(basic).transpose()?;
    Ok(Some(Door { address: address.clone(), login }))
}

fn basic(login: &Login) -> io::Result<HeaderValue> {
    let pair = BASE64_STANDARD.encode(format!("{}:{}", login.user, login.password.expose()));
    HeaderValue::try_from(format!("Basic {pair}")).map_err(io::Error::other)
}

impl Door {
    /// Opens a tunnel to `host`.
    pub(super) async fn open(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let target = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let mut question = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n").into_bytes();
        if let Some(login) = &self.login {
            question.extend([b"Proxy-Authorization: ", login.as_bytes(), b"\r\n"].concat());
        }
        question.extend(b"\r\n");
        let mut stream = tcp(&*self.address).await?;
        stream.write_all(&question).await?;
        let mut answer = Vec::with_capacity(256);
        while !answer.ends_with(b"\r\n\r\n") {
            if answer.len() >= ANSWER_LIMIT {
                return Err(io::Error::other("the proxy's CONNECT response is too long"));
            }
            answer.push(stream.read_u8().await?); // Byte by byte, to avoid consuming tunnel data.
        }
        let status = answer.split(|byte| *byte == b' ').nth(1).unwrap_or_default();
        if status.starts_with(b"2") {
            return Ok(stream);
        }
        let status = String::from_utf8_lossy(status);
        let why = match &*status {
            "407" if self.login.is_some() => ": the credentials were rejected",
            "407" => ": proxy authentication is required",
            _ => "",
        };
        let proxy = &self.address;
        Err(io::Error::other(format!("the proxy {proxy} refused CONNECT {target} with status {status}{why}")))
    }
}
