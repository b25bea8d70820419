//! Tests of datagram decryption: which datagrams are accepted, and why the others are dropped.

use super::super::encrypt::{Encryptor, Key, Keyring, ShortSecret};
use super::*;

const NOW: u64 = 1_700_000_000_000;
const SECRET: &[u8] = b"a secret of 32 random bytes, say";
const OTHER_SECRET: &[u8] = b"another secret, of 33 bytes even";
const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

fn key(secret: &[u8], cluster: &str) -> Key {
    Key::derive(secret, cluster).unwrap()
}

fn ours() -> Key {
    key(SECRET, "cluster-a")
}

fn encryptor() -> Encryptor {
    Encryptor::new(&ours(), 7, [7; 16])
}

fn decryptor() -> Decryptor {
    Decryptor::new(Keyring::single(ours()), [1; 16])
}

#[test]
fn encryption_round_trips_and_hides_the_plaintext() {
    for message in [vec![], b"hello".to_vec(), vec![9; 60_000]] {
        let datagram = encryptor().encrypt(&message, NOW);
        assert!(message.len() < 5 || !datagram.windows(message.len()).any(|window| window == message));
        assert_eq!(decryptor().decrypt(&datagram, PEER, NOW), Ok(message));
    }
}

#[test]
#[rustfmt::skip]
fn invalid_datagrams_report_the_drop_reason() {
    let good = encryptor().encrypt(b"hello", NOW);
    let foreign = |secret, cluster| Encryptor::new(&key(secret, cluster), 7, [7; 16]).encrypt(b"hello", NOW);
    let mut other_version = good.clone();
    other_version[0] = 2;
    let own = Encryptor::new(&ours(), 1, [1; 16]).encrypt(b"hello", NOW);
    let cases = [
        // datagram                           at                       outcome                     why
        (good.clone(),                        NOW,                     Ok(())),                    // as it was sent
        (good.clone(),                        NOW + MAX_SKEW_MS,      Ok(())),                    // just not too old
        (good.clone(),                        NOW + MAX_SKEW_MS + 1,  Err(DropReason::Old)),
        (good.clone(),                        NOW - MAX_SKEW_MS,      Ok(())),                    // a fast clock within bounds
        (good.clone(),                        NOW - MAX_SKEW_MS - 1,  Err(DropReason::Ahead)),
        (vec![],                              NOW,                     Err(DropReason::Truncated)),
        (b"junk".to_vec(),                    NOW,                     Err(DropReason::Truncated)),
        (good[..HEADER_LEN + 15].to_vec(),    NOW,                     Err(DropReason::Truncated)),   // shorter than the tag
        (good[..good.len() - 1].to_vec(),     NOW,                     Err(DropReason::Forged)),      // its last byte is missing
        ([good.as_slice(), b"x"].concat(),    NOW,                     Err(DropReason::Forged)),      // a byte too many
        (vec![0; 1_000],                      NOW,                     Err(DropReason::Garbage)),
        (other_version,                       NOW,                     Err(DropReason::Garbage)),     // another format
        (foreign(SECRET, "cluster-b"),        NOW,                     Err(DropReason::UnknownKey)),  // the same secret elsewhere
        (foreign(OTHER_SECRET, "cluster-a"),  NOW,                     Err(DropReason::UnknownKey)),  // the same name, another secret
        (own,                                 NOW,                     Err(DropReason::Reflected)),   // our own, sent back
    ];
    for (number, (datagram, at, outcome)) in cases.into_iter().enumerate() {
        assert_eq!(decryptor().decrypt(&datagram, PEER, at).map(|_message| ()), outcome, "case {number}");
    }
}

#[test]
fn every_flipped_bit_is_detected() {
    let good = encryptor().encrypt(b"hello", NOW);
    for bit in 0..good.len() * 8 {
        let mut corrupted = good.clone();
        corrupted[bit / 8] ^= 1 << (bit % 8);
        assert!(decryptor().decrypt(&corrupted, PEER, NOW).is_err(), "bit {bit} was flipped");
    }
    // Repeat within an established session.
    let mut opener = decryptor();
    let mut sealer = encryptor();
    opener.decrypt(&sealer.encrypt(b"first", NOW), PEER, NOW).unwrap();
    let good = sealer.encrypt(b"hello", NOW);
    for bit in 0..good.len() * 8 {
        let mut corrupted = good.clone();
        corrupted[bit / 8] ^= 1 << (bit % 8);
        assert!(opener.decrypt(&corrupted, PEER, NOW).is_err(), "bit {bit} was flipped in a known session");
    }
    assert_eq!(opener.decrypt(&good, PEER, NOW), Ok(b"hello".to_vec()), "the counter is still unused");
}

#[test]
fn replayed_datagrams_are_dropped() {
    let mut sealer = encryptor();
    let sent: Vec<_> = (0..400_u32).map(|n| sealer.encrypt(&n.to_be_bytes(), NOW)).collect();
    let mut opener = decryptor();
    let mut open = |n: usize| opener.decrypt(&sent[n], PEER, NOW).map(|_message| ());
    #[rustfmt::skip]
    let steps = [
        // datagram  outcome                    why
        (10,         Ok(())),                   // the first to arrive
        (10,         Err(DropReason::Replayed)),
        ( 9,         Ok(())),                   // reordered
        ( 9,         Err(DropReason::Replayed)),
        (12,         Ok(())),
        (11,         Ok(())),
        (10,         Err(DropReason::Replayed)),   // remembered past newer ones
        (200,        Ok(())),                   // past the whole window
        (73,         Ok(())),                   // the oldest counter in the window
        (72,         Err(DropReason::Replayed)),   // older than the window
        (12,         Err(DropReason::Replayed)),
        (327,        Ok(())),                   // moves the window by one less than its width
        (200,        Err(DropReason::Replayed)),   // now the oldest counter in the window
        (201,        Ok(())),
    ];
    for (step, (datagram, outcome)) in steps.into_iter().enumerate() {
        assert_eq!(open(datagram), outcome, "step {step}: datagram {datagram}");
    }
}

#[test]
fn a_forgotten_session_cannot_be_replayed() {
    let mut opener = decryptor();
    let old = encryptor().encrypt(b"old", NOW);
    opener.decrypt(&old, PEER, NOW).unwrap();
    let later = NOW + MAX_SKEW_MS + 1;
    let mut other = Encryptor::new(&ours(), 8, [8; 16]);
    opener.decrypt(&other.encrypt(b"new", later), PEER, later).unwrap();
    assert_eq!(opener.sessions.len(), 1, "the silent session is forgotten");
    assert_eq!(opener.decrypt(&old, PEER, later), Err(DropReason::Old));
}

#[test]
#[rustfmt::skip]
fn key_rotation_loses_no_datagrams() {
    let old = ours();
let new = key(OTHER_SECRET, "cluster-a");
    let rings = [
        Keyring::single(old.clone()),
        Keyring { send: old.clone(), also: Some(new.clone()) },
        Keyring { send: new.clone(), also: Some(old) },
        Keyring::single(new),
    ];
    let can_decrypt = |sender: usize, receiver: usize| {
        let datagram = Encryptor::new(&rings[sender].send, 7, [7; 16]).encrypt(b"hello", NOW);
        Decryptor::new(rings[receiver].clone(), [1; 16]).decrypt(&datagram, PEER, NOW).is_ok()
    };
    for step in 0..3 {
        assert!(can_decrypt(step, step + 1) && can_decrypt(step + 1, step), "nodes one step apart can communicate, step {step}");
    }
    assert!(!can_decrypt(0, 3) && !can_decrypt(3, 0), "a replaced key is rejected");
}

#[test]
fn key_rotation_closes_sessions_of_removed_keys() {
    let mut opener = decryptor();
    let mut sealer = encryptor();
    opener.decrypt(&sealer.encrypt(b"hello", NOW), PEER, NOW).unwrap();
    opener.rotate(Keyring::single(key(OTHER_SECRET, "cluster-a")), [2; 16]);
    assert_eq!(opener.decrypt(&sealer.encrypt(b"hello", NOW), PEER, NOW), Err(DropReason::UnknownKey));
    assert!(opener.sessions.is_empty());
}

#[test]
fn floods_are_rate_limited() {
    let mut opener = decryptor();
    let mut sealer = encryptor();
    opener.decrypt(&sealer.encrypt(b"hello", NOW), PEER, NOW).unwrap();
    // An attacker at the peer's address who knows the key id.
    let forged = |n: u8| {
        let mut datagram = Encryptor::new(&ours(), 9, [n; 16]).encrypt(b"hello", NOW);
        *datagram.last_mut().unwrap() ^= 1;
        datagram
    };
    let outcomes: Vec<_> = (100..200).map(|n| opener.decrypt(&forged(n), PEER, NOW)).collect();
    let tried = outcomes.iter().filter(|outcome| **outcome == Err(DropReason::Forged)).count();
    assert_eq!(tried, 63, "the peer's own first datagram was the 64th");
    assert_eq!(outcomes.last(), Some(&Err(DropReason::Crowded)));
    assert_eq!(opener.sessions.len(), 1, "forged datagrams create no sessions");
    assert!(opener.decrypt(&sealer.encrypt(b"still heard", NOW), PEER, NOW).is_ok());
    // A member that floods the node.
    let accepted =
        (0..2_000).filter(|_| opener.decrypt(&sealer.encrypt(b"", NOW), PEER, NOW).is_ok()).count();
    assert!(accepted < 1_000, "{accepted} datagrams were accepted in one second");
    assert!(
        opener.decrypt(&sealer.encrypt(b"", NOW), PEER, NOW + 1_000).is_ok(),
        "the limit resets each second"
    );
}

#[test]
fn short_secrets_are_rejected_and_keys_are_redacted() {
    assert_eq!(Key::derive(b"", "cluster-a").unwrap_err(), ShortSecret { len: 0 });
    assert!(Key::derive(&[1; 15], "cluster-a").unwrap_err().to_string().contains("15 bytes"));
    let shown = format!("{:?}", ours());
    assert!(shown.starts_with("Key(") && shown.len() < 30, "the key itself is not shown: {shown}");
}
