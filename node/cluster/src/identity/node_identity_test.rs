//! Tests of persisting a node's identity and rejecting invalid data directories.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use super::*;
use crate::identity::authority::AuthorityError;
use crate::identity::secret::Purpose;
use crate::identity::token::TokenRejection;
use crate::identity::wrapping::WrappingKey;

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
    let stranger = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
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
    assert_eq!(identity.leaf().key, before.key, "the cluster knows the node by its key");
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
    let new = JoinToken::new(old.cluster, Fingerprint::of(&identity.authority()), None);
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

/// Whether any file in the directory has these bytes.
fn has(path: &Path, bytes: &[u8]) -> bool {
    let mut files = fs::read_dir(path).unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap());
    files.any(|content| content.windows(bytes.len()).any(|window| window == bytes))
}

/// Creates a node whose secret has two versions. Returns everything that a thief would want from its directory.
fn secrets_of_new_node(path: &Path) -> [Vec<u8>; 4] {
    let mut identity = bootstrapped(path);
    let secret = identity.secret().rotated();
    identity.store_secret(&secret).unwrap();
    let token = identity.token().unwrap().unwrap().to_string();
    [secret.first().to_vec(), secret.later()[0].to_vec(), identity.stored.key.clone(), token.into_bytes()]
}

#[test]
fn a_wrapping_key_is_adopted_replaced_and_removed() {
    let data = tempfile::tempdir().unwrap();
    let secrets = secrets_of_new_node(data.path());
    let key = |byte: Option<u8>| Some(WrappingKey::new(&[byte?; 32]).unwrap());
    #[rustfmt::skip]
    let starts = [
        // current  previous  opens  is wrapped afterwards
        (None,      None,     true,  false),
        (Some(1),   None,     true,  true),
        (None,      None,     false, true),
        (Some(2),   None,     false, true),
        (Some(2),   Some(1),  true,  true),
        (Some(1),   None,     false, true),
        (Some(2),   None,     true,  true),
        (None,      Some(2),  true,  false),
    ];
    for (step, (current, previous, opens, is_wrapped)) in starts.into_iter().enumerate() {
        let wrapping = Wrapping { current: key(current), previous: key(previous) };
        assert_eq!(NodeIdentity::check_wrapping(data.path(), &wrapping).is_ok(), opens, "step {step}");
        let opened = NodeIdentity::open(Directory::open(data.path()).unwrap().with_wrapping(wrapping));
        assert_eq!(opened.is_ok(), opens, "step {step}");
        if let Ok(OpenedDirectory::Existing(identity)) = opened {
            assert_eq!(identity.secret().later()[0][..], secrets[1]);
            assert_eq!(identity.token().unwrap().unwrap().to_string().as_bytes(), secrets[3]);
        }
        assert_eq!(
            secrets.each_ref().map(|secret| has(data.path(), secret)),
            [!is_wrapped; 4],
            "step {step}"
        );
    }
}

#[test]
fn the_keys_of_a_removed_node_on_the_same_disk_are_wrapped_too() {
    let data = tempfile::tempdir().unwrap();
    let previous = data.path().join(PREVIOUS);
    let secrets = secrets_of_new_node(&previous);
    let wrapping = Wrapping { current: WrappingKey::new(&[1; 32]).ok(), previous: None };
    NodeIdentity::open(Directory::open(data.path()).unwrap().with_wrapping(wrapping)).unwrap();
    assert!(!secrets.iter().any(|secret| has(&previous, secret)));
}

#[test]
fn erased_keys_stay_erased() {
    let data = tempfile::tempdir().unwrap();
    let secrets = secrets_of_new_node(data.path());
    let mut identity = reopened(data.path());
    let unlinked = fs::File::open(data.path().join("identity")).unwrap();
    identity.erase().unwrap();
    identity.next_incarnation().unwrap_err();
    drop(identity);

    assert!(!secrets.iter().any(|secret| has(data.path(), secret)));
    assert!(std::io::read_to_string(unlinked).unwrap().bytes().all(|byte| byte == 0));
    let error = NodeIdentity::open(Directory::open(data.path()).unwrap()).unwrap_err();
    assert!(matches!(error, DirectoryError::Erased { .. }), "{error}");
}
