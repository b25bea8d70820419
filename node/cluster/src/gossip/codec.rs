//! Serializes and deserializes chitchat messages.
//!
//! The wire format of chitchat 0.13 is private: only its own UDP socket can read and write it. The codec therefore
//! binds a chitchat socket and a plain socket to loopback, and passes each message between the two.
//!
//! ```text
//!  message ──▶ chitchat's socket ──▶ plain socket ──▶ bytes      (encode)
//!  message ◀── chitchat's socket ◀── plain socket ◀── bytes      (feed, take)
//! ```
//!
//! The plain socket is connected, so the kernel filters out other senders. The chitchat socket drops messages from any
//! other address. Another local process can only fill its receive queue, which causes ordinary packet loss.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context;
use chitchat::ChitchatEnvelope;
use chitchat::transport::{Socket, UdpSocket as ChitchatSocket};
use tokio::net::UdpSocket;
use tokio::time::timeout;

/// Far longer than a loopback transfer takes. On timeout, the datagram was lost or was not a chitchat message.
const TIMEOUT: Duration = Duration::from_millis(200);
/// Larger than any UDP payload.
pub(super) const MAX_DATAGRAM_BYTES: usize = 65_536;

/// The pair of loopback sockets.
pub(super) struct Codec {
    chitchat: ChitchatSocket,
    pub(super) chitchat_addr: SocketAddr,
    plain: UdpSocket,
    plain_addr: SocketAddr,
    buffer: Box<[u8]>,
}

impl Codec {
    pub(super) async fn open() -> anyhow::Result<Self> {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let chitchat = ChitchatSocket::open(loopback).await?;
        let chitchat_addr = chitchat.local_addr()?;
        let plain = UdpSocket::bind(loopback).await.context("binding the gossip codec to loopback")?;
        let plain_addr = plain.local_addr()?;
        plain.connect(chitchat_addr).await.context("connecting the gossip codec")?;
        Ok(Self { chitchat, chitchat_addr, plain, plain_addr, buffer: vec![0; MAX_DATAGRAM_BYTES].into() })
    }

    /// Serializes a message. After an error the sockets are replaced, so that a late datagram is not mistaken for the
    /// next one.
    pub(super) async fn encode(&mut self, message: ChitchatEnvelope) -> anyhow::Result<&[u8]> {
        match self.transfer(message).await {
            Ok(len) => Ok(&self.buffer[..len]),
            Err(error) => {
                *self = Self::open().await?;
                Err(error)
            }
        }
    }

    async fn transfer(&mut self, message: ChitchatEnvelope) -> anyhow::Result<usize> {
        self.chitchat.send(self.plain_addr, message).await?;
        let received = timeout(TIMEOUT, self.plain.recv(&mut self.buffer)).await;
        Ok(received.context("the gossip codec timed out encoding a message")??)
    }

    /// Submits the bytes of one message for decoding. Call [`take`](Self::take) before submitting the next.
    pub(super) async fn feed(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.plain.send(bytes).await.map(|_len| ())
    }

    /// Returns the decoded message, or `None` if the bytes were not a valid message. Cancel-safe.
    pub(super) async fn take(&mut self) -> anyhow::Result<Option<ChitchatEnvelope>> {
        // chitchat's socket skips invalid messages, so only a timeout reveals one. The sockets are then replaced, as in
        // `encode`.
        let Ok(received) = timeout(TIMEOUT, self.recv_from_plain()).await else {
            *self = Self::open().await?;
            return Ok(None);
        };
        received.map(Some)
    }

    async fn recv_from_plain(&mut self) -> anyhow::Result<ChitchatEnvelope> {
        loop {
            let received = self.chitchat.recv().await?;
            if received.from_addr == self.plain_addr {
                return Ok(received.envelope);
            }
            tracing::warn!(from = %received.from_addr, at = %self.chitchat_addr, "another local process sent to the gossip codec");
        }
    }
}
