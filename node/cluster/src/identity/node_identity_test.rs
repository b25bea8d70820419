//! Tests of persisting a node's identity and rejecting invalid data directories.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::identity::authority::AuthorityError;
use crate::identity::secret::Purpose;
use crate::identity::token::TokenRejection;

const NOW: Duration = Duration::from_hours(500_000);

fn now() -> SystemTime {
    UNIX_EPOCH + NOW
}

fn bootstrapped(path: &Path) -> NodeIdentity {
    NodeIdentity::bootstrap(Directory::open(path).unwrap(), 1, now()).unwrap()
}

fn reopened(path: &Path) -> NodeIdentity {
    match NodeIdentity::open(Directory::open(path).unwrap()).unwrap() {
        OpenedDirectory::Existing(identity) => *identity,
        OpenedDirectory::Empty(_) => panic!("the directory forgot its node"),
    }
}

#[test]
fn restart_keeps_the_identity_and_increments_the_incarnation() {
    let data = tempfile::tempdir().unwrap();
    let first = bootstrapped(data.path());
    let name = first.name();
    let leaf = first.leaf();
    let secret = first.secret().clone();
    assert_eq!(first.incarnation(), 1);
    drop(first);
    for incarnation in 2..5 {
        let again = reopened(data.path());
        assert_eq!((again.name(), again.incarnation(), again.secret()), (name, incarnation, &secret));
        assert_eq!(again.leaf().chain, leaf.chain);
    }
}

#[test]
fn reboot_updates_the_boot_id() {
    let data = tempfile::tempdir().unwrap();
    let mut identity = bootstrapped(data.path());
    identity.stored.boot = "another".to_owned();
    FILE.replace(&identity.directory, &identity.stored).unwrap();
    drop(identity);
    assert_eq!(reopened(data.path()).stored.boot, read_boot_id());
}

#[test]
fn corrupt_or_newer_directory_is_rejected_unchanged() {
    let data = tempfile::tempdir().unwrap();
    drop(bootstrapped(data.path()));
    let file = data.path().join("identity");
    let intact = fs::read(&file).unwrap();
    let newer = [&intact[..4], &9_u32.to_le_bytes(), &intact[8..]].concat();
    let longer = [intact.as_slice(), &[0]].concat();
    let mut cases = vec![(newer, "has format 9, but this version supports up to 1"), (longer, "checksum")];
    cases.extend((0..intact.len()).step_by(7).map(|length| (intact[..length].to_vec(), "is corrupt")));
    // Skip the format bytes: changing them would indicate a newer format.
    for at in (0..4).chain(8..intact.len()).step_by(5) {
        let mut flipped = intact.clone();
        flipped[at] ^= 4;
        cases.push((flipped, "is corrupt"));
    }
    for (content, expected) in cases {
        fs::write(&file, &content).unwrap();
        let error = NodeIdentity::open(Directory::open(data.path()).unwrap()).unwrap_err().to_string();
        assert!(error.contains(expected), "expected `{expected}`: {error}");
        assert_eq!(fs::read(&file).unwrap(), content, "a refused file was written to");
    }
}

#[test]
fn joining_node_reuses_its_key_until_admitted() {
    let first = tempfile::tempdir().unwrap();
    let second = tempfile::tempdir().unwrap();
    let founder = bootstrapped(first.path());
    let token = founder.token().unwrap().unwrap();
    let authority = Authority::open(
        founder.name().cluster,
        &founder.authority(),
        founder.encrypted_authority_key().unwrap(),
        founder.secret(),
    )
    .unwrap();

    let directory = Directory::open(second.path()).unwrap();
    let initial = JoiningNode::load_or_create(&directory).unwrap();
    let again = JoiningNode::load_or_create(&directory).unwrap();
    assert_eq!((initial.request, initial.public_key()), (again.request, again.public_key()));

    let key = again.public_key().to_vec();
    let stranger = KeyPair::generate().unwrap();
    let admission = |named, key: &[u8], authority: &Authority| JoinGrant {
        node: 7,
        certificate: authority.issue(named, key, now()).unwrap().to_vec(),
        authority: authority.certificate().to_vec(),
        secret: founder.secret().clone(),
    };
    let other = Authority::create(token.cluster, now());
    let wrong = [
        (admission(8, &key, &authority), "node-8."),
        (admission(7, stranger.public_key_raw(), &authority), "another key"),
        (admission(7, &key, &other), "does not match the fingerprint in the join token"),
    ];
    for (admission, expected) in wrong {
        let error = JoiningNode::load_or_create(&directory).unwrap().accept(&token, admission).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let admitted = again.accept(&token, admission(7, &key, &authority)).unwrap();
    let identity = NodeIdentity::joined(directory, admitted, now()).unwrap();
    assert_eq!(identity.name(), NodeName { node: 7, cluster: token.cluster });
    assert!(!second.path().join("joining").exists());
    drop(identity);
    assert!(matches!(reopened(second.path()).token(), Ok(None)));
}

#[test]
fn a_certificate_is_renewed_before_two_thirds_of_its_life() {
    let data = tempfile::tempdir().unwrap();
    let mut identity = bootstrapped(data.path());
    let day = Duration::from_hours(24);
    assert!(!identity.renewal_is_due(now()));
    assert!(!identity.renewal_is_due(now() + 200 * day));
    assert!(identity.renewal_is_due(now() - 40 * day), "a wrong clock has dated it");
    assert!(identity.renewal_is_due(now() + 243 * day), "two thirds of a year have passed");

    let encrypted_key = identity.encrypted_authority_key().unwrap().to_vec();
    let authority =
        Authority::open(identity.name().cluster, &identity.authority(), &encrypted_key, identity.secret())
            .unwrap();
    let before = identity.leaf();
    identity.renew(&authority, now() + 243 * day).unwrap();
    assert!(!identity.renewal_is_due(now() + 243 * day));
    assert_ne!(identity.leaf().chain[0], before.chain[0]);
    assert_ne!(identity.leaf().key, before.key);
    let renewed = identity.leaf().chain;
    drop(identity);
    assert_eq!(reopened(data.path()).leaf().chain, renewed);
}

#[test]
fn a_renewal_that_cannot_be_stored_stays_due() {
    let data = tempfile::tempdir().unwrap();
    let mut identity = bootstrapped(data.path());
    let encrypted_key = identity.encrypted_authority_key().unwrap().to_vec();
    let authority =
        Authority::open(identity.name().cluster, &identity.authority(), &encrypted_key, identity.secret())
            .unwrap();
    let expires_at = identity.certificate_expires_at();
    let later = now() + Duration::from_hours(243 * 24);

    // A directory in the place of the temporary file makes the write fail.
    fs::create_dir(data.path().join("identity.new")).unwrap();
    identity.renew(&authority, later).unwrap_err();
    assert!(identity.renewal_is_due(later));
    assert_eq!(identity.certificate_expires_at(), expires_at);
}

#[test]
fn a_token_is_replaced() {
    let data = tempfile::tempdir().unwrap();
    let identity = bootstrapped(data.path());
    let old = identity.token().unwrap().unwrap();
    let new = identity.new_token(None);
    identity.save_token(&new).unwrap();
    assert_eq!(identity.token().unwrap().unwrap(), new);
    assert_eq!((old.cluster, old.fingerprint), (new.cluster, new.fingerprint));
    assert_eq!(new.hash().verify(&old.secret, new.cluster, now()), Err(TokenRejection::Unknown));
}

#[test]
fn authority_requires_its_own_key() {
    let cluster = ClusterId::random();
    let secret = ClusterSecret::random();
    let one = Authority::create(cluster, now());
    let other = Authority::create(cluster, now());
    let opened = Authority::open(cluster, one.certificate(), &one.encrypted_key(&secret), &secret).unwrap();
    assert_eq!(opened.fingerprint(), one.fingerprint());
    let mixed = Authority::open(cluster, one.certificate(), &other.encrypted_key(&secret), &secret);
    assert_eq!(mixed.unwrap_err(), AuthorityError::KeyMismatch);
    let for_another_use = secret.encrypt(cluster, Purpose::Resources, b"x");
    assert!(Authority::open(cluster, one.certificate(), &for_another_use, &secret).is_err());
    for wrong in [&b""[..], &[4; 64], &[3; 65]] {
        assert!(matches!(one.issue(2, wrong, now()), Err(AuthorityError::PublicKey { .. })));
    }
}
