//! Decodes a fictional version 0 beside the current version, as a real format change would.

use serde::{Deserialize, Serialize};

use super::*;
use crate::quota_state::command::{LeaseId, SessionId};
use crate::quota_state::outcome::NotificationReason;

/// A fictional earlier notification format without a reason field.
mod v0 {
    use super::*;

    #[derive(Serialize, Deserialize)]
    pub(super) struct Nudge {
        pub(super) session: SessionId,
        pub(super) lease: LeaseId,
    }

    impl From<Nudge> for super::LeaseNotification {
        fn from(old: Nudge) -> Self {
            Self { session: old.session, lease: old.lease, reason: NotificationReason::Recalled }
        }
    }
}

const BOTH: Codec<LeaseNotification> = Codec {
    kind: b'N',
    name: "notification",
    max_bytes: 64,
    versions: &[(0, |body| bytes::read::<v0::Nudge>(body).map(LeaseNotification::from)), (1, bytes::read)],
};

#[test]
fn an_old_version_is_read_as_the_new_one() {
    let session = SessionId(7);
    let lease = LeaseId { index: 300, generation: 2 };
    let mut old = vec![b'N', 0];
    bytes::append(&v0::Nudge { session, lease }, &mut old);
    let new = LeaseNotification { session, lease, reason: NotificationReason::Recalled };

    assert_eq!(BOTH.decode(&old), Ok(new));
    assert_eq!(BOTH.encode(&new).map(|out| out[1]), Ok(1), "the newest version is written");
    assert_eq!(BOTH.decode(&BOTH.encode(&new).expect("short")), Ok(new));
    assert_eq!(
        decode_notification(&old),
        Err(WireError::Version { name: "notification", known: vec![1], got: 0 }),
        "a codec without version 0 rejects it"
    );
}

#[test]
fn decode_errors_name_the_expected_value() {
    let notification = LeaseNotification {
        session: SessionId(1),
        lease: LeaseId { index: 1, generation: 1 },
        reason: NotificationReason::Changed,
    };
    let good = encode_notification(&notification).expect("short");
    let with = |change: fn(&mut Vec<u8>)| {
        let mut bad = good.clone();
        change(&mut bad);
        decode_notification(&bad).expect_err("bad").to_string()
    };
    #[rustfmt::skip]
    let cases = [
        (with(Vec::clear), "expected a kind and a version byte, got 0 bytes"),
        (with(|bad| bad.truncate(1)), "expected a kind and a version byte, got 1 bytes"),
        (with(|bad| bad[0] = b'C'), "expected message kind notification, got 0x43"),
        (with(|bad| bad[1] = 9), "unsupported notification version 9, expected one of [1]"),
        (with(|bad| bad.push(0)), "cannot decode notification version 1: 1 unexpected trailing bytes"),
        (with(|bad| bad.resize(65, 0)), "notification of 65 bytes exceeds the limit of 64 bytes"),
    ];
    for (got, expected) in cases {
        assert_eq!(got, expected);
    }
    assert!(with(|bad| _ = bad.pop()).starts_with("cannot decode notification version 1: invalid encoding"));
}

#[test]
fn oversized_value_is_not_encoded() {
    let name = "x".repeat(MAX_COMMAND_BYTES);
    let bytes = MAX_COMMAND_BYTES + 2 + 1 + 4;
    assert_eq!(
        encode_command(&Command::DeleteBudget { name }),
        Err(WireError::TooLong { name: "command", bytes, max: MAX_COMMAND_BYTES })
    );
}
