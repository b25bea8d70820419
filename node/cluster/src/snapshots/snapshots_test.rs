//! Tests of the on-disk snapshot store: named snapshots are complete, two are kept, and partial files are removed.

use std::path::Path;

use super::folder::Disk;
use super::*;

fn shelf(folder: &Path) -> SnapshotStore {
    SnapshotStore::open(Arc::new(Disk::open(folder.to_owned()).expect("a folder"))).expect("a store")
}

fn names(folder: &Path) -> Vec<String> {
    let names = std::fs::read_dir(folder).expect("a folder");
    let mut names: Vec<_> =
        names.map(|entry| entry.expect("an entry").file_name().into_string().expect("text")).collect();
    names.sort();
    names
}

fn put(shelf: &SnapshotStore, index: u64) {
    let mut part = shelf.begin().expect("room");
    part.write_all(format!("up to {index}").as_bytes()).expect("room");
    shelf.commit(part.finish().expect("room"), SnapshotPosition { index, term: 1 }).expect("room");
}

#[test]
fn the_last_two_are_kept() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path().join("snapshots");
    let shelf = shelf(&folder);
    for index in [5, 9, 100, 20] {
        put(&shelf, index);
    }
    assert_eq!(shelf.list().expect("names").iter().map(|place| place.index).collect::<Vec<_>>(), [100, 20]);
    assert_eq!(names(&folder), ["snapshot-100-1", "snapshot-20-1"], "numbers are compared as numbers");

    let mut newest = shelf.snapshot(SnapshotPosition { index: 100, term: 1 }).expect("there");
    put(&shelf, 101);
    put(&shelf, 102);
    let mut text = String::new();
    newest.read_to_string(&mut text).expect("what was opened can be read to its end");
    assert_eq!((text.as_str(), newest.length()), ("up to 100", 9));
}

#[test]
fn what_was_not_kept_was_never_there() {
    let folder = tempfile::tempdir().expect("a folder");
    let folder = folder.path();
    let shelf = shelf(folder);
    let mut part = shelf.begin().expect("room");
    part.write_all(b"half").expect("room");
    assert_eq!(names(folder), ["0.part"]);
    drop(part);
    assert_eq!(names(folder), [""; 0], "a part that is given up");

    let finished = shelf.begin().expect("room").finish().expect("room");
    assert_eq!(names(folder), ["1.part"]);
    drop(finished);
    assert_eq!(names(folder), [""; 0], "a snapshot that nobody installs");

    let died = shelf.begin().expect("room");
    std::mem::forget(died);
    put(&shelf, 7);
    assert_eq!(names(folder), ["2.part", "snapshot-7-1"], "a process that died");
    let again = super::SnapshotStore::open(Arc::new(Disk::open(folder.to_owned()).expect("a folder")))
        .expect("a store");
    assert_eq!(names(folder), ["snapshot-7-1"], "the next start cleans up");
    assert_eq!(again.list().expect("names").len(), 1);
}

#[test]
fn what_is_set_aside_is_no_snapshot_any_more() {
    let folder = tempfile::tempdir().expect("a folder");
    let shelf = shelf(folder.path());
    put(&shelf, 7);
    put(&shelf, 8);
    shelf.quarantine(SnapshotPosition { index: 8, term: 1 }).expect("renamed");
    assert_eq!(names(folder.path()), ["snapshot-7-1", "snapshot-8-1.damaged"]);
    assert_eq!(shelf.list().expect("names"), [SnapshotPosition { index: 7, term: 1 }]);
}
