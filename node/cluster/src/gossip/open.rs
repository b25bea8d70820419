//! Decrypts incoming datagrams. Malformed, unauthenticated, replayed and expired datagrams are dropped with a reason.
//!
//! Each datagram is accepted once: a sliding window tracks each session's recent counters, and the timestamp rejects
//! older traffic. A captured datagram can still be replayed to *another* node until it expires. That is harmless,
//! because gossip state is versioned.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;

use ring::aead::{Aad, LessSafeKey};

use super::limit::Strangers;
use super::seal::{HEADER_LEN, Header, Keyring, Session, TAG_LEN};

/// The maximum clock skew plus network delay.
pub const SKEW_MOST_MS: u64 = 30_000;
/// Size of the replay window: how far below the highest counter a datagram may be.
const WINDOW: u64 = 128;
/// The maximum number of tracked sessions: node starts within `MAX_SKEW_MS`. Far more than the number of nodes.
const SESSIONS_MOST: usize = 4_096;
/// Rate limit per session. A node normally sends each peer a few datagrams per second.
const PER_SESSION_MOST: u32 = 1_000;

/// The reason why a datagram was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dropped {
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

/// Decrypts and authenticates a node's incoming datagrams.
pub struct Opener {
    keys: Keyring,
    own: Session,
    sessions: HashMap<Session, Track>,
    strangers: Strangers,
}

impl Dropped {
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

impl Opener {
    /// Creates a decryptor. `own` is the session in which this node sends.
    pub fn new(keys: Keyring, own: Session) -> Self {
        Self { keys, own, sessions: HashMap::new(), strangers: Strangers::default() }
    }

    /// Switches to new keys and to this node's new session.
    pub fn renew(&mut self, keys: Keyring, own: Session) {
        self.sessions.retain(|_, track| keys.find(track.key_id).is_some());
        self.keys = keys;
        self.own = own;
    }

    /// Verifies a datagram and returns its plaintext.
    pub fn open(&mut self, datagram: &[u8], from: IpAddr, now_ms: u64) -> Result<Vec<u8>, Dropped> {
        let (clear, sealed) = datagram.split_first_chunk::<HEADER_LEN>().ok_or(Dropped::Truncated)?;
        if sealed.len() < TAG_LEN {
            return Err(Dropped::Truncated);
        }
        let header = Header::parse(clear).ok_or(Dropped::Garbage)?;
        let key = self.keys.find(header.key_id).ok_or(Dropped::UnknownKey)?;
        if header.session == self.own {
            return Err(Dropped::Reflected);
        }
        check_time(header.time_ms, now_ms)?;

        let (track, opened) = match self.sessions.entry(header.session) {
            Entry::Occupied(known) => {
                let track = known.into_mut();
                if !track.is_fresh(header.counter) {
                    return Err(Dropped::Replayed);
                }
                let opened = unseal(&track.aead, &header, clear, sealed)?;
                (track, opened)
            }
            Entry::Vacant(_) => {
                if !self.strangers.admit(from, now_ms) {
                    return Err(Dropped::Crowded);
                }
                let aead = key.of_session(&header.session);
                let opened = unseal(&aead, &header, clear, sealed)?;
                (self.remember(&header, aead, now_ms)?, opened)
            }
        };
        track.count(now_ms)?;
        track.mark(&header);
        Ok(opened)
    }

    /// Starts tracking a session whose sender has proved that it has the key.
    fn remember(&mut self, header: &Header, aead: LessSafeKey, now_ms: u64) -> Result<&mut Track, Dropped> {
        // Evicting these is safe: a replay of their datagrams would fail the timestamp check.
        self.sessions.retain(|_, track| track.newest_ms.saturating_add(SKEW_MOST_MS) >= now_ms);
        if self.sessions.len() >= SESSIONS_MOST {
            return Err(Dropped::Crowded);
        }
        Ok(self.sessions.entry(header.session).or_insert_with(|| Track::new(header, aead)))
    }
}

fn check_time(time_ms: u64, now_ms: u64) -> Result<(), Dropped> {
    if time_ms.saturating_add(SKEW_MOST_MS) < now_ms {
        return Err(Dropped::Old);
    }
    if now_ms.saturating_add(SKEW_MOST_MS) < time_ms {
        return Err(Dropped::Ahead);
    }
    Ok(())
}

fn unseal(
    aead: &LessSafeKey,
    header: &Header,
    clear: &[u8; HEADER_LEN],
    sealed: &[u8],
) -> Result<Vec<u8>, Dropped> {
    let mut message = sealed.to_vec();
    let len = aead
        .open_in_place(header.nonce(), Aad::from(clear), &mut message)
        .map_err(|_unspecified| Dropped::Forged)?
        .len();
    message.truncate(len);
    Ok(message)
}

/// The key, replay window and rate limit of one peer session.
struct Track {
    key_id: u64,
    aead: LessSafeKey,
    /// The highest counter received.
    highest: u64,
    /// Bitmap of recently received counters. Bit 0 is `highest`.
    came: u128,
    newest_ms: u64,
    second: u64,
    in_second: u32,
}

impl Track {
    fn new(header: &Header, aead: LessSafeKey) -> Self {
        Self {
            key_id: header.key_id,
            aead,
            highest: header.counter,
            came: 0,
            newest_ms: header.time_ms,
            second: 0,
            in_second: 0,
        }
    }

    fn is_fresh(&self, counter: u64) -> bool {
        match self.highest.checked_sub(counter) {
            None => true,
            Some(below) => below < WINDOW && (self.came >> below) & 1 == 0,
        }
    }

    fn mark(&mut self, header: &Header) {
        if let Some(below) = self.highest.checked_sub(header.counter) {
            self.came |= 1 << below;
        } else {
            let ahead = header.counter - self.highest;
            self.came = if ahead < WINDOW { (self.came << ahead) | 1 } else { 1 };
            self.highest = header.counter;
        }
        self.newest_ms = self.newest_ms.max(header.time_ms);
    }

    /// Counts a datagram against the session's rate limit.
    fn count(&mut self, now_ms: u64) -> Result<(), Dropped> {
        let second = now_ms / 1_000;
        if second != self.second {
            self.second = second;
            self.in_second = 0;
        }
        self.in_second += 1;
        if self.in_second <= PER_SESSION_MOST { Ok(()) } else { Err(Dropped::Crowded) }
    }
}

#[cfg(test)]
#[path = "open_test.rs"]
mod tests;
