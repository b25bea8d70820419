//! Decrypts incoming datagrams. Malformed, unauthenticated, replayed and expired datagrams are dropped with a reason.
//!
//! Each datagram is accepted once: a sliding window tracks each session's recent counters, and the timestamp rejects
//! older traffic. A captured datagram can still be replayed to *another* node until it expires. That is harmless,
//! because gossip state is versioned.
//!
//! A *session* is a random ID that a node picks at each start and key rotation. Each session has its own key, derived
//! from the cluster's key, and numbers its datagrams with a *counter*.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;

use ring::aead::{Aad, LessSafeKey};

use super::encrypt::{HEADER_LEN, Header, Keyring, Session, TAG_LEN};
use super::limit::NewSessionLimiter;

/// The maximum clock skew plus network delay.
pub const MAX_SKEW_MS: u64 = 30_000;
/// Size of the replay window: how far below the highest counter a datagram may be.
const REPLAY_WINDOW: u64 = 128;
/// The maximum number of tracked sessions. Each node start creates one session, so this is far more than a cluster
/// needs within `MAX_SKEW_MS`.
const MAX_SESSIONS: usize = 4_096;
/// Rate limit per session. A node normally sends each peer a few datagrams per second.
const MAX_DATAGRAMS_PER_SECOND: u32 = 1_000;

/// The reason why a datagram was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// Shorter than a header and an authentication tag.
    Truncated,
    /// The format version is unknown.
    Garbage,
    /// Encrypted with another cluster's key, or with a key that was replaced.
    UnknownKey,
    /// Authentication failed.
    Forged,
    /// Already received, or older than the replay window.
    Replayed,
    /// Sent by this node.
    Reflected,
    /// Sent more than `MAX_SKEW_MS` ago, or the sender's clock is behind.
    Old,
    /// The sender's clock is ahead.
    Ahead,
    /// A rate limit or the session limit was exceeded.
    Crowded,
}

/// The node that a datagram names as its sender. This is authentic once the datagram has been decrypted.
pub(super) fn sender(datagram: &[u8]) -> Option<u64> {
    Some(Header::parse(datagram.first_chunk()?)?.sender)
}

/// Decrypts and authenticates a node's incoming datagrams.
pub struct Decryptor {
    keys: Keyring,
    own_session: Session,
    sessions: HashMap<Session, PeerSession>,
    limiter: NewSessionLimiter,
}

impl DropReason {
    /// All reasons, in declaration order.
    pub const ALL: [Self; 9] = [
        Self::Truncated,
        Self::Garbage,
        Self::UnknownKey,
        Self::Forged,
        Self::Replayed,
        Self::Reflected,
        Self::Old,
        Self::Ahead,
        Self::Crowded,
    ];

    /// The label used in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Truncated => "truncated",
            Self::Garbage => "garbage",
            Self::UnknownKey => "unknown_key",
            Self::Forged => "forged",
            Self::Replayed => "replayed",
            Self::Reflected => "reflected",
            Self::Old => "old",
            Self::Ahead => "ahead",
            Self::Crowded => "crowded",
        }
    }
}

impl Decryptor {
    /// Creates a decryptor. `own` is the session in which this node sends.
    pub fn new(keys: Keyring, own: Session) -> Self {
        Self { keys, own_session: own, sessions: HashMap::new(), limiter: NewSessionLimiter::default() }
    }

    /// Switches to new keys and to this node's new session.
    pub fn rotate(&mut self, keys: Keyring, own: Session) {
        self.sessions.retain(|_, session| keys.find(session.key_id).is_some());
        self.keys = keys;
        self.own_session = own;
    }

    /// Verifies a datagram and returns its plaintext.
    pub fn decrypt(&mut self, datagram: &[u8], from: IpAddr, now_ms: u64) -> Result<Vec<u8>, DropReason> {
        let (header_bytes, ciphertext) =
            datagram.split_first_chunk::<HEADER_LEN>().ok_or(DropReason::Truncated)?;
        if ciphertext.len() < TAG_LEN {
            return Err(DropReason::Truncated);
        }
        let header = Header::parse(header_bytes).ok_or(DropReason::Garbage)?;
        let key = self.keys.find(header.key_id).ok_or(DropReason::UnknownKey)?;
        if header.session == self.own_session {
            return Err(DropReason::Reflected);
        }
        check_time(header.time_ms, now_ms)?;

        let (session, plaintext) = match self.sessions.entry(header.session) {
            Entry::Occupied(known) => {
                let session = known.into_mut();
                if !session.is_fresh(header.counter) {
                    return Err(DropReason::Replayed);
                }
                let plaintext = decrypt_payload(&session.aead, &header, header_bytes, ciphertext)?;
                (session, plaintext)
            }
            Entry::Vacant(_) => {
                // Deriving a key costs CPU time, and the sender is not authenticated yet, so limit these attempts by
                // source address.
                if !self.limiter.admit(from, now_ms) {
                    return Err(DropReason::Crowded);
                }
                let aead = key.session_key(&header.session);
                let plaintext = decrypt_payload(&aead, &header, header_bytes, ciphertext)?;
                (self.track_session(&header, aead, now_ms)?, plaintext)
            }
        };
        // Only authenticated datagrams count, so a forger cannot use up a session's rate or move its window.
        session.check_rate(now_ms)?;
        session.mark_received(&header);
        Ok(plaintext)
    }

    /// Starts tracking a session whose sender has proved that it has the key.
    fn track_session(
        &mut self,
        header: &Header,
        aead: LessSafeKey,
        now_ms: u64,
    ) -> Result<&mut PeerSession, DropReason> {
        // Forget the sessions whose newest datagram has expired. That is safe, because a replay of their datagrams
        // would fail the timestamp check.
        self.sessions.retain(|_, session| session.newest_ms.saturating_add(MAX_SKEW_MS) >= now_ms);
        if self.sessions.len() >= MAX_SESSIONS {
            return Err(DropReason::Crowded);
        }
        Ok(self.sessions.entry(header.session).or_insert_with(|| PeerSession::new(header, aead)))
    }
}

/// Checks that a datagram's timestamp is within `MAX_SKEW_MS` of this node's clock.
fn check_time(time_ms: u64, now_ms: u64) -> Result<(), DropReason> {
    if time_ms.saturating_add(MAX_SKEW_MS) < now_ms {
        return Err(DropReason::Old);
    }
    if now_ms.saturating_add(MAX_SKEW_MS) < time_ms {
        return Err(DropReason::Ahead);
    }
    Ok(())
}

fn decrypt_payload(
    aead: &LessSafeKey,
    header: &Header,
    header_bytes: &[u8; HEADER_LEN],
    ciphertext: &[u8],
) -> Result<Vec<u8>, DropReason> {
    let mut message = ciphertext.to_vec();
    let len = aead
        .open_in_place(header.nonce(), Aad::from(header_bytes), &mut message)
        .map_err(|_unspecified| DropReason::Forged)?
        .len();
    message.truncate(len);
    Ok(message)
}

/// The key, replay window and rate limit of one peer session.
struct PeerSession {
    key_id: u64,
    aead: LessSafeKey,
    /// The highest counter received.
    highest: u64,
    /// Bitmap of recently received counters. Bit `n` is set if the counter `highest - n` was received.
    received: u128,
    /// The newest timestamp received.
    newest_ms: u64,
    /// The Unix second that the rate limit currently counts.
    second: u64,
    /// The datagrams received in that second.
    in_second: u32,
}

impl PeerSession {
    fn new(header: &Header, aead: LessSafeKey) -> Self {
        Self {
            key_id: header.key_id,
            aead,
            highest: header.counter,
            received: 0,
            newest_ms: header.time_ms,
            second: 0,
            in_second: 0,
        }
    }

    /// Whether a counter is new: above the highest one, or within the replay window and not received yet.
    fn is_fresh(&self, counter: u64) -> bool {
        match self.highest.checked_sub(counter) {
            None => true,
            Some(below) => below < REPLAY_WINDOW && (self.received >> below) & 1 == 0,
        }
    }

    /// Records a datagram in the replay window. Its counter must have passed `is_fresh`.
    fn mark_received(&mut self, header: &Header) {
        if let Some(below) = self.highest.checked_sub(header.counter) {
            self.received |= 1 << below;
        } else {
            // Slide the window forward, and set bit 0 for the new highest counter. A jump beyond the window clears all
            // other bits.
            let ahead = header.counter - self.highest;
            self.received = if ahead < REPLAY_WINDOW { (self.received << ahead) | 1 } else { 1 };
            self.highest = header.counter;
        }
        self.newest_ms = self.newest_ms.max(header.time_ms);
    }

    /// Counts a datagram against the session's rate limit.
    fn check_rate(&mut self, now_ms: u64) -> Result<(), DropReason> {
        let second = now_ms / 1_000;
        if second != self.second {
            self.second = second;
            self.in_second = 0;
        }
        self.in_second += 1;
        if self.in_second <= MAX_DATAGRAMS_PER_SECOND { Ok(()) } else { Err(DropReason::Crowded) }
    }
}

#[cfg(test)]
#[path = "decrypt_test.rs"]
mod tests;
