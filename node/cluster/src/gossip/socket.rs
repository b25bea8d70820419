//! The transport for chitchat: a UDP socket that encrypts every datagram. Those for a tunnel's address go there
//! instead.
//!
//! UDP has no queue other than the kernel's receive buffer. Datagrams that do not fit are lost, which gossip
//! tolerates.
//!
//! chitchat is the gossip library. Only its own socket can serialize its messages, so `Codec` converts between messages
//! and bytes. Decoding takes two steps: `feed` submits the bytes, and `take` returns the message.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport};
use chitchat::{ChitchatEnvelope, ChitchatMessage};
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::sync::watch;

use super::arrivals::{Arrivals, Protocol};
use super::codec::{Codec, MAX_DATAGRAM_BYTES};
use super::decrypt::{Decryptor, DropReason, sender};
use super::encrypt::{Encryptor, Keyring};
use super::throttle::Throttle;
use super::tunnels::{self, Tunnels};
use crate::clock;

/// Most socket errors affect only one datagram. This many in a row mean that the socket has failed.
const MAX_CONSECUTIVE_ERRORS: u32 = 64;
const ERROR_BACKOFF: Duration = Duration::from_millis(50);
/// Counter of datagrams sent.
pub(crate) const SENT: &str = "tollgate.gossip.datagrams_sent";
/// Counter of datagrams that could not be sent.
pub(crate) const UNSENT: &str = "tollgate.gossip.datagrams_unsent";
/// Counter of datagrams received and decrypted.
pub(crate) const RECEIVED: &str = "tollgate.gossip.datagrams_received";
/// Counter of datagrams received and dropped, by reason.
pub(crate) const DROPPED: &str = "tollgate.gossip.datagrams_dropped";

/// Wall-clock time in Unix milliseconds.
pub(super) fn unix_ms() -> u64 {
    clock::stamp().0 // Ignores brief clock jumps, which would make all datagrams look old.
}

/// Creates encrypted sockets on top of a UDP socket that is already bound.
pub(super) struct EncryptedTransport {
    pub(super) udp: Arc<UdpSocket>,
    /// `None` if the node has no TCP connections to other nodes.
    pub(super) tunnels: Option<Tunnels>,
    pub(super) keys: watch::Receiver<Keyring>,
    pub(super) node: u64,
    pub(super) stats: Arc<SocketStats>,
    pub(super) throttle: Arc<Throttle>,
}

/// What the socket has seen since the node started: dropped datagrams by reason, failed sends, bytes sent and senders.
#[derive(Debug, Default)]
pub(super) struct SocketStats {
    dropped: [AtomicU64; DropReason::ALL.len()],
    unsent: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
    pub(super) arrivals: Mutex<Arrivals>,
}

impl SocketStats {
    pub(super) fn dropped(&self) -> Vec<(DropReason, u64)> {
        let count = |reason: DropReason| self.dropped[reason as usize].load(Ordering::Relaxed);
        DropReason::ALL.into_iter().map(|reason| (reason, count(reason))).collect()
    }

    fn count_unsent(&self) {
        self.unsent.fetch_add(1, Ordering::Relaxed);
        metrics::counter!(UNSENT).increment(1);
    }

    fn count_dropped(&self, drop_reason: DropReason) {
        self.dropped[drop_reason as usize].fetch_add(1, Ordering::Relaxed);
        metrics::counter!(DROPPED, "reason" => drop_reason.name()).increment(1);
    }
}

#[async_trait]
impl Transport for EncryptedTransport {
    /// Ignores the address, because the socket is already bound.
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let keys = self.keys.clone();
        let keyring = keys.borrow().clone();
        let encryptor = Encryptor::new(&keyring.send, self.node, rand::random());
        Ok(Box::new(EncryptedSocket {
            udp: Arc::clone(&self.udp),
            tunnels: self.tunnels.clone(),
            codec: Codec::open().await?,
            decryptor: Decryptor::new(keyring, encryptor.session()),
            encryptor,
            keys,
            node: self.node,
            stats: Arc::clone(&self.stats),
            throttle: Arc::clone(&self.throttle),
            buffer: vec![0; MAX_DATAGRAM_BYTES].into(),
            in_codec: None,
            errors: 0,
        }))
    }
}

struct EncryptedSocket {
    udp: Arc<UdpSocket>,
    tunnels: Option<Tunnels>,
    codec: Codec,
    encryptor: Encryptor,
    decryptor: Decryptor,
    keys: watch::Receiver<Keyring>,
    node: u64,
    stats: Arc<SocketStats>,
    throttle: Arc<Throttle>,
    buffer: Box<[u8]>,
    /// The sender and datagram length of the message that the codec is decoding.
    in_codec: Option<(SocketAddr, usize)>,
    /// The number of consecutive receive errors.
    errors: u32,
}

#[async_trait]
impl Socket for EncryptedSocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.udp.local_addr()?)
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> anyhow::Result<SendOutcome> {
        // `Syn` starts an exchange. Responses are never throttled.
        if matches!(envelope.message, ChitchatMessage::Syn { .. }) && !self.throttle.allows_exchange() {
            return Ok(SendOutcome { num_bytes_sent: 0 });
        }
        self.refresh_keys();
        let message = self.codec.encode(envelope).await?;
        let datagram = self.encryptor.encrypt(message, unix_ms());
        let num_bytes_sent = datagram.len();
        if let Some((tunnels, node)) = self.tunnels.as_ref().zip(tunnels::node_at(to)) {
            tunnels.send(node, datagram.into());
        } else {
            self.udp.send_to(&datagram, to).await.inspect_err(|_error| self.stats.count_unsent())?;
        }
        self.stats.sent_bytes.fetch_add(num_bytes_sent as u64, Ordering::Relaxed);
        metrics::counter!(SENT).increment(1);
        Ok(SendOutcome { num_bytes_sent })
    }

    /// Cancel-safe, because chitchat cancels this call in order to send. A received datagram is kept for the next call.
    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        loop {
            if let Some((from_addr, num_bytes_received)) = self.in_codec {
                let message = self.codec.take().await?;
                self.in_codec = None;
                if let Some(envelope) = message {
                    return Ok(RecvOutcome { from_addr, envelope, num_bytes_received });
                }
                tracing::debug!(%from_addr, "a peer sent gossip in an unsupported format");
            }
            let (len, from) = self.receive().await?;
            self.refresh_keys();
            match self.decryptor.decrypt(&self.buffer[..len], from.ip(), unix_ms()) {
                Ok(message) => {
                    metrics::counter!(RECEIVED).increment(1);
                    self.record_arrival(len, from);
                    match self.codec.feed(&message).await {
                        Ok(()) => self.in_codec = Some((from, len)),
                        // Treat it as packet loss.
                        Err(error) => tracing::debug!(%error, "cannot pass a gossip datagram to the codec"),
                    }
                }
                Err(drop_reason) => {
                    self.stats.count_dropped(drop_reason);
                    tracing::debug!(%from, len, reason = drop_reason.name(), "dropped a gossip datagram");
                }
            }
        }
    }
}

impl EncryptedSocket {
    /// Records the sender of the authenticated datagram in the buffer.
    fn record_arrival(&self, len: usize, from: SocketAddr) {
        let protocol = if tunnels::node_at(from).is_some() { Protocol::Tcp } else { Protocol::Udp };
        if let Some(node) = sender(&self.buffer[..len]) {
            self.stats.arrivals.lock().record(node, protocol, clock::now());
        }
    }

    /// Reads the next datagram into the buffer, from UDP or a tunnel.
    async fn receive(&mut self) -> anyhow::Result<(usize, SocketAddr)> {
        loop {
            let tunnelled = OptionFuture::from(self.tunnels.as_ref().map(Tunnels::receive));
            let received = tokio::select! {
                received = self.udp.recv_from(&mut self.buffer) => received,
                Some((node, datagram)) = tunnelled => {
                    // A datagram that is cut short fails to decrypt.
                    let len = datagram.len().min(self.buffer.len());
                    self.buffer[..len].copy_from_slice(&datagram[..len]);
                    return Ok((len, tunnels::address_of(node)));
                }
            };
            match received {
                Ok(received) => {
                    self.errors = 0;
                    return Ok(received);
                }
                Err(error) => {
                    self.errors += 1;
                    if self.errors >= MAX_CONSECUTIVE_ERRORS {
                        return Err(error.into());
                    }
                    tracing::debug!(%error, "cannot receive a gossip datagram");
                    tokio::time::sleep(ERROR_BACKOFF).await;
                }
            }
        }
    }

    /// Applies a key rotation, if there was one, and starts a new session for the new key.
    fn refresh_keys(&mut self) {
        if self.keys.has_changed().unwrap_or(false) {
            let keyring = self.keys.borrow_and_update().clone();
            self.encryptor = Encryptor::new(&keyring.send, self.node, rand::random());
            self.decryptor.rotate(keyring, self.encryptor.session());
        }
    }
}

#[cfg(test)]
#[path = "socket_test.rs"]
mod tests;
