//! Tests of what a backup contains, and of the data directory that is restored from it.

use std::fs;

use tollgate_ratelimit::time::Timestamp;

use super::*;
use crate::identity::directory::Directory;
use crate::identity::node_identity::{NodeIdentity, OpenedDirectory};
use crate::state::Proposal;
use crate::state::archive::{Digest, Step};
use crate::state::cluster::{Bootstrap, FORMAT, Secrets};
use crate::state::history::{AuditEntry, Record};
use crate::state::nodes::Member;
use crate::state::resources::{Edit, Expected, Manifest, ResourceKey};

const KEY: BackupKey = BackupKey([7; 32]);

fn member() -> Member {
    Member { name: "a".to_owned(), address: "a:1".to_owned(), ..Member::default() }
}

fn resource() -> ResourceKey {
    let [group, kind, namespace, name] = ["", "Secret", "default", "openai"].map(str::to_owned);
    ResourceKey::new(&group, &kind, &namespace, &name)
}

/// A state with a gossip key, an encrypted resource and a segment that is being closed.
fn original() -> Backup {
    let cluster = ClusterId::random();
    let secret = ClusterSecret::random();
    let secrets = Secrets { gossip_keys: vec![Ciphertext(vec![1; 48])], ..Secrets::default() };
    let bootstrap =
        Bootstrap { cluster: cluster.bytes(), format: FORMAT, first: member(), voters: 1, secrets };
    let name = resource().to_string();
    let text = secret.encrypt_named(cluster, Purpose::Resources, (&b"sk-1"[..], name.as_str()));
    let manifest = Some(Manifest::Encrypted(Ciphertext(text)));
    let segment = Segment { digest: Digest([1; 32]), bytes: 1, rows: 1, first_hour: 0, end_hour: 1 };
    let proposals = [
        Proposal::Bootstrap(Box::new(bootstrap)),
        Proposal::Edit(vec![Edit { key: resource(), expects: Expected::Any, manifest }]),
        Proposal::Record(Record::Segment(0, Step::Seal)),
        Proposal::Record(Record::Segment(0, Step::Offer(segment))),
    ];
    let mut state = State::new(0);
    for (index, proposal) in (2..).zip(&proposals) {
        state.apply(index, proposal).unwrap();
    }
    Backup { state, index: 5, cluster, secret }
}

fn entry() -> AuditEntry {
    let [by, action, resource, detail] = ["me", "restore", "cluster", ""].map(str::to_owned);
    AuditEntry { at: Timestamp(1), by, action, resource, detail }
}

#[test]
fn a_backup_needs_its_key_and_has_no_cluster_credentials() {
    let mut bytes = original().encrypt(&KEY).unwrap();
    assert!(!String::from_utf8_lossy(&bytes).contains("openai"));
    let backup = Backup::decrypt(&bytes, &KEY).unwrap();
    assert_eq!((backup.index, &backup.state.cluster().unwrap().secrets), (5, &Secrets::default()));
    assert!(Backup::decrypt(&bytes, &BackupKey([8; 32])).err().unwrap().contains("passphrase"));
    for at in [3, 16, 40, bytes.len() - 1] {
        assert!(Backup::decrypt(&bytes[..at], &KEY).is_err(), "{at} bytes");
        bytes[at] ^= 1;
        assert!(Backup::decrypt(&bytes, &KEY).is_err(), "byte {at}");
        bytes[at] ^= 1;
    }
}

#[test]
fn a_restored_state_belongs_to_a_new_cluster() {
    let data = tempfile::tempdir().unwrap();
    let original = original();
    let old_cluster = original.cluster;
    let old_secret = original.secret.clone();
    let old_key = object_key(&original.state, old_cluster, &old_secret);
    let backup = Backup::decrypt(&original.encrypt(&KEY).unwrap(), &KEY).unwrap();
    let cluster = RestoreDirectory::begin(data.path()).unwrap().finish(backup, &entry()).unwrap();

    let state = State::read(&fs::read(data.path().join("restored")).unwrap()[..], 0).unwrap().state;
    let OpenedDirectory::Existing(identity) =
        NodeIdentity::open(Directory::open(data.path()).unwrap()).unwrap()
    else {
        panic!("the directory has no identity");
    };
    assert!(cluster != old_cluster && *identity.secret() != old_secret);
    assert_eq!(object_key(&state, cluster, identity.secret()), old_key);
    assert_eq!((state.cluster_id(), state.nodes().all().count()), (cluster.bytes(), 0));
    assert_eq!(state.cluster().unwrap().secrets, identity.initial_secrets().unwrap());
    assert_eq!(*state.history().audit[0], entry());
    assert_eq!((state.history().archive.sealed(), state.history().archive.offered()), (1, None));
    let Manifest::Encrypted(text) = &state.resources().resource(&resource()).unwrap().manifest else {
        panic!("the resource is not encrypted");
    };
    let name = resource().to_string();
    let plain =
        identity.secret().decrypt_named(cluster, Purpose::Resources, (text.0.as_slice(), name.as_str()));
    assert_eq!(plain.unwrap(), b"sk-1");
}

#[test]
fn an_unfinished_restore_can_be_repeated_but_not_started() {
    let data = tempfile::tempdir().unwrap();
    let start = || prepare_first_start(&Directory::open(data.path()).unwrap(), &member());
    drop(RestoreDirectory::begin(data.path()).unwrap());
    assert!(start().unwrap_err().contains("did not finish"));
    RestoreDirectory::begin(data.path()).unwrap().finish(original(), &entry()).unwrap();
    for _ in 0..2 {
        assert!(RestoreDirectory::begin(data.path()).err().unwrap().contains("not empty"));
        start().unwrap();
    }
}
