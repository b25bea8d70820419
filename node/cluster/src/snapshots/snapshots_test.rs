//! Tests of the on-disk snapshot store: named snapshots are complete, two are kept, and partial files are removed.

use std::path::Path;

use super::directory::Disk;
use super::*;

fn open_store(directory: &Path) -> SnapshotStore {
    SnapshotStore::open(Arc::new(Disk::open(directory.to_owned()).expect("a directory"))).expect("a store")
}

fn names(directory: &Path) -> Vec<String> {
    let names = std::fs::read_dir(directory).expect("a directory");
    let mut names: Vec<_> =
        names.map(|entry| entry.expect("an entry").file_name().into_string().expect("text")).collect();
    names.sort();
    names
}

fn put(store: &SnapshotStore, index: u64) {
    let mut part = store.begin().expect("room");
    part.write_all(format!("up to {index}").as_bytes()).expect("room");
    store.commit(part.finish().expect("room"), SnapshotPosition { index, term: 1 }).expect("room");
}

#[test]
fn the_last_two_are_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path().join("snapshots");
    let store = open_store(&directory);
    for index in [5, 9, 100, 20] {
        put(&store, index);
    }
    assert_eq!(
        store.list().expect("names").iter().map(|position| position.index).collect::<Vec<_>>(),
        [100, 20]
    );
    assert_eq!(names(&directory), ["snapshot-100-1", "snapshot-20-1"], "numbers are compared as numbers");

    let mut newest = store.snapshot(SnapshotPosition { index: 100, term: 1 }).expect("there");
    put(&store, 101);
    put(&store, 102);
    let mut text = String::new();
    newest.read_to_string(&mut text).expect("what was opened can be read to its end");
    assert_eq!((text.as_str(), newest.length()), ("up to 100", 9));
}

#[test]
fn uncommitted_snapshots_are_removed() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    let store = open_store(directory);
    let mut part = store.begin().expect("room");
    part.write_all(b"half").expect("room");
    assert_eq!(names(directory), ["0.part"]);
    drop(part);
    assert_eq!(names(directory), [""; 0], "a part that is given up");

    let finished = store.begin().expect("room").finish().expect("room");
    assert_eq!(names(directory), ["1.part"]);
    drop(finished);
    assert_eq!(names(directory), [""; 0], "a snapshot that nobody installs");

    let died = store.begin().expect("room");
    std::mem::forget(died);
    put(&store, 7);
    assert_eq!(names(directory), ["2.part", "snapshot-7-1"], "a process that died");
    let again = super::SnapshotStore::open(Arc::new(Disk::open(directory.to_owned()).expect("a directory")))
        .expect("a store");
    assert_eq!(names(directory), ["snapshot-7-1"], "the next start cleans up");
    assert_eq!(again.list().expect("names").len(), 1);
}

#[test]
fn quarantined_snapshots_are_not_listed() {
    let directory = tempfile::tempdir().expect("a directory");
    let store = open_store(directory.path());
    put(&store, 7);
    put(&store, 8);
    store.quarantine(SnapshotPosition { index: 8, term: 1 }).expect("renamed");
    assert_eq!(names(directory.path()), ["snapshot-7-1", "snapshot-8-1.damaged"]);
    assert_eq!(store.list().expect("names"), [SnapshotPosition { index: 7, term: 1 }]);
}
