//! Keeps silent connections alive, and ends those whose peer has vanished.
//!
//! A machine that is switched off closes nothing. By default, Linux retransmits to it for 15 minutes. The caller
//! would wait for its timeout, and be charged an estimate for all that time.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::Stream;

/// NAT gateways forget a silent connection: Azure's after 4 minutes, and AWS's after 350 seconds. A model can reason
/// for longer than that.
/// <https://learn.microsoft.com/azure/nat-gateway/nat-gateway-resource#idle-timeout-timers>
/// <https://docs.aws.amazon.com/vpc/latest/userguide/nat-gateway-troubleshooting.html>
const CLIENT_KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_mins(1)).with_interval(Duration::from_secs(15));
/// Three probes fit into [`DEFAULT_ACK_TIMEOUT`], so a lost one does not end a call.
const UPSTREAM_KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(15)).with_interval(Duration::from_secs(5));

/// How long a backend's kernel may take to acknowledge data or a keepalive probe (`TCP_USER_TIMEOUT` in tcp(7)).
static ACK_TIMEOUT: OnceLock<Duration> = OnceLock::new();
const DEFAULT_ACK_TIMEOUT: Duration = Duration::from_secs(30);
/// A server's kernel acknowledges this much even if the server does not read: half of Linux's initial receive window.
const MAX_UNREAD_BYTES: usize = 32 * 1024;

/// Lifts [`ACK_TIMEOUT`] from an HTTP/1 connection during a large request. The timeout also applies while the server's
/// receive buffer is full, and a busy model server may leave a request unread for minutes. An HTTP/2 server always
/// reads.
#[derive(Default)]
pub(super) struct AckTimeout {
    /// The bytes that were written since the server last sent any.
    unanswered_bytes: usize,
    is_lifted: bool,
}

/// Sets how long a backend may take to acknowledge data. Only the first call has an effect.
pub fn configure_ack_timeout(timeout: Duration) {
    ACK_TIMEOUT.get_or_init(|| timeout);
}

fn ack_timeout() -> Duration {
    ACK_TIMEOUT.get().copied().unwrap_or(DEFAULT_ACK_TIMEOUT)
}

/// Makes a silent connection to a client send TCP keepalive probes.
pub fn watch_client(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_tcp_keepalive(&CLIENT_KEEPALIVE)
}

/// Makes a silent connection to a backend send TCP keepalive probes, and fail if the backend stops acknowledging.
pub(super) fn watch_upstream(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_tcp_keepalive(&UPSTREAM_KEEPALIVE)?;
    set_ack_timeout(stream, Some(ack_timeout()))
}

impl AckTimeout {
    pub(super) const fn record_read(&mut self) {
        self.unanswered_bytes = 0;
    }

    pub(super) fn record_write(&mut self, stream: &dyn Stream, bytes: usize) {
        self.unanswered_bytes = self.unanswered_bytes.saturating_add(bytes);
        let is_large = self.unanswered_bytes > MAX_UNREAD_BYTES;
        if is_large == self.is_lifted {
            return;
        }
        self.is_lifted = is_large;
        if let Some(socket) = stream.tcp() {
            let timeout = if is_large { None } else { Some(ack_timeout()) };
            let _fails_only_on_a_closed_socket = set_ack_timeout(socket, timeout);
        }
    }
}

#[cfg(target_os = "linux")]
fn set_ack_timeout(stream: &TcpStream, timeout: Option<Duration>) -> io::Result<()> {
    SockRef::from(stream).set_tcp_user_timeout(timeout)
}

#[cfg(not(target_os = "linux"))]
fn set_ack_timeout(_stream: &TcpStream, _timeout: Option<Duration>) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tollgate_crds::Egress;

    use super::super::{Connector, TransportConfig};
    use super::*;

    #[tokio::test]
    async fn the_timeout_is_lifted_only_during_a_large_request() {
        let configured = Duration::from_mins(15);
        configure_ack_timeout(configured);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let connector = Connector::new(&TransportConfig::for_uri(&uri, Egress::Direct)).unwrap();
        let mut client = crate::send::connect(&connector, &uri).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        #[rustfmt::skip]
        let steps = [
            // bytes           is answered  timeout            why
            (MAX_UNREAD_BYTES, true,        Some(configured),  "a small request"),
            (MAX_UNREAD_BYTES, false,       Some(configured),  "each request counts alone"),
            (1,                true,        None,              "this one has become large"),
            (1,                true,        Some(configured),  "the next one is small again"),
        ];
        for (bytes, is_answered, timeout, why) in steps {
            client.write_all(&vec![0; bytes]).await.unwrap();
            assert_eq!(SockRef::from(client.tcp().unwrap()).tcp_user_timeout().unwrap(), timeout, "{why}");
            server.read_exact(&mut vec![0; bytes]).await.unwrap();
            if is_answered {
                server.write_u8(0).await.unwrap();
                client.read_u8().await.unwrap();
            }
        }
    }
}
