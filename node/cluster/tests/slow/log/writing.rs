//! Tests of the log writer: when entries become readable, when they are acknowledged, and that errors are permanent.
//! The tests drive the writer manually, so they do not depend on timing.

use std::io;
use std::sync::mpsc;

use tollgate_cluster::engine::memory::MemoryDisk;
use tollgate_cluster::engine::writer::{self, Log, SyncCallback, Writer};
use tollgate_cluster::engine::{LogEngine, MetaKey};

use crate::log::bodies::{record, records};

/// Returns a callback that sends `name` and the outcome to a channel.
fn report_to(name: &'static str, to: &mpsc::Sender<(&'static str, bool)>) -> SyncCallback {
    let to = to.clone();
    Box::new(move |outcome: io::Result<()>| to.send((name, outcome.is_ok())).unwrap())
}

fn ignore_result() -> SyncCallback {
    Box::new(drop)
}

fn memory() -> (MemoryDisk, Log, Writer) {
    let disk = MemoryDisk::default();
    let (log, writer) = writer::without_thread(disk.open()).unwrap();
    (disk, log, writer)
}

#[tokio::test]
async fn entries_are_readable_before_sync_and_acknowledged_after() {
    let (disk, log, mut writer) = memory();
    let (to, outcomes) = mpsc::channel();
    log.append(records(1, 3), report_to("first", &to)).await.unwrap();
    log.append(records(4, 4), report_to("second", &to)).await.unwrap();
    assert_eq!(log.entries(2, 9).await.unwrap(), records(2, 4));
    assert_eq!(log.range().unwrap(), Some((1, 4)));
    assert!(outcomes.try_recv().is_err(), "nothing is durable yet");

    writer.run_batch();
    assert_eq!(outcomes.try_iter().collect::<Vec<_>>(), [("first", true), ("second", true)]);
    disk.crash(0);
    assert_eq!(disk.open().range().unwrap(), Some((1, 4)), "both were synced");
}

#[tokio::test]
async fn queued_read_is_unaffected_by_a_later_purge() {
    let disk = MemoryDisk::default();
    disk.open().append(&records(1, 9)).unwrap();
    let (log, mut writer) = writer::without_thread(disk.open()).unwrap();
    log.append(records(10, 11), ignore_result()).await.unwrap();

    // The read is already queued when the purge starts.
    let (entries, purged) = tokio::join!(log.entries(7, 12), async {
        log.purge(10).await.unwrap();
        let purged = log.range().unwrap();
        writer.run_batch();
        purged
    });
    assert_eq!(entries.unwrap(), records(7, 11), "asked for before the purge");
    assert_eq!(purged, Some((11, 11)));
    assert_eq!(log.entries(0, 99).await.unwrap(), records(11, 11));
}

#[tokio::test]
async fn purge_and_truncation_are_visible_immediately() {
    #[rustfmt::skip]
    let cuts = [
        // purged  truncated after   what is left
        (None,     Some(6),          Some((1, 6))),  // entries of another leader go
        (None,     None,             None),          // all of them
        (Some(4),  Some(6),          Some((5, 6))),  // both ends
        (Some(8),  None,             None),          // everything was applied
        (Some(12), None,             None),          // a snapshot goes further than the log
    ];
    for (purged, after, left) in cuts {
        let (disk, log, mut writer) = memory();
        log.append(records(1, 8), ignore_result()).await.unwrap();
        if purged.is_none() || after.is_some() {
            log.truncate_after(after).await.unwrap();
        }
        if let Some(purged) = purged {
            log.purge(purged).await.unwrap();
        }
        assert_eq!(log.range().unwrap(), left, "purged {purged:?}, after {after:?}");
        let expected = left.map_or(Vec::new(), |(first, last)| records(first, last));
        assert_eq!(log.entries(0, 99).await.unwrap(), expected);
        writer.flush_idle();
        disk.crash(0);
        assert_eq!(disk.open().range().unwrap(), left, "the engine has followed");
    }
}

#[tokio::test]
async fn unsynced_save_is_flushed_when_idle() {
    let (disk, log, mut writer) = memory();
    log.save_unsynced(MetaKey::Committed, b"3".to_vec()).await.unwrap();
    writer.run_batch();
    assert_eq!(disk.unsynced(), 1, "an unsynced save triggers no sync");
    writer.flush_idle();
    assert_eq!(disk.unsynced(), 0);
    assert_eq!(log.read(MetaKey::Committed).unwrap().as_deref(), Some(&b"3"[..]));
}

#[tokio::test]
async fn saving_a_vote_syncs_it_and_earlier_appends() {
    let disk = MemoryDisk::default();
    let (log, thread) = writer::start(disk.open()).unwrap();
    let (to, outcomes) = mpsc::channel();
    log.append(records(1, 2), report_to("before", &to)).await.unwrap();
    log.save(MetaKey::Vote, b"you".to_vec()).await.unwrap();
    assert_eq!(outcomes.try_recv(), Ok(("before", true)), "the earlier append is durable too");
    disk.crash(0);
    assert_eq!(disk.open().read(MetaKey::Vote).unwrap().as_deref(), Some(&b"you"[..]));
    drop(thread);
}

#[tokio::test]
async fn failed_sync_fails_pending_and_later_operations() {
    let (disk, log, mut writer) = memory();
    let (to, outcomes) = mpsc::channel();
    log.append(records(1, 2), report_to("durable", &to)).await.unwrap();
    writer.run_batch();
    disk.fail();
    log.append(records(3, 4), report_to("failed", &to)).await.unwrap();
    log.append(records(5, 5), report_to("with it", &to)).await.unwrap();
    writer.run_batch();
    assert_eq!(
        outcomes.try_iter().collect::<Vec<_>>(),
        [("durable", true), ("failed", false), ("with it", false)]
    );
    let refused = log.append(vec![record(6)], report_to("later", &to)).await.unwrap_err();
    assert_eq!(
        (refused.kind(), refused.to_string()),
        (io::ErrorKind::StorageFull, "the disk is full".to_owned())
    );
    assert!(log.entries(1, 2).await.is_err() && log.save(MetaKey::Vote, Vec::new()).await.is_err());
    assert!(log.failure().is_some());
    disk.crash(0);
    assert_eq!(disk.open().range().unwrap(), Some((1, 2)), "acknowledged entries survive");
}

#[tokio::test]
async fn engine_panic_fails_the_log() {
    struct Panics;
    #[rustfmt::skip]
    impl LogEngine for Panics {
        fn append(&mut self, _: &[tollgate_cluster::engine::Record]) -> io::Result<()> { panic!("on purpose") }
        fn truncate_after(&mut self, _: Option<u64>) -> io::Result<()> { Ok(()) }
        fn purge(&mut self, _: u64) -> io::Result<()> { Ok(()) }
        fn put(&mut self, _: MetaKey, _: &[u8]) -> io::Result<()> { Ok(()) }
        fn read(&self, _: MetaKey) -> io::Result<Option<Vec<u8>>> { Ok(None) }
        fn entries(&self, _: u64, _: u64) -> io::Result<Vec<tollgate_cluster::engine::Record>> { Ok(Vec::new()) }
        fn range(&self) -> io::Result<Option<(u64, u64)>> { Ok(None) }
        fn sync(&mut self) -> io::Result<()> { Ok(()) }
    }
    let (log, mut writer) = writer::without_thread(Panics).unwrap();
    let (to, outcomes) = mpsc::channel();
    log.append(records(1, 1), report_to("panicked", &to)).await.unwrap();
    writer.run_batch();
    assert_eq!(outcomes.try_recv(), Ok(("panicked", false)));
    assert_eq!(log.failure().unwrap().to_string(), "the log engine panicked");
}

#[tokio::test]
async fn full_queue_applies_backpressure() {
    let (_disk, log, mut writer) = memory();
    let large = |index| tollgate_cluster::engine::Record { index, body: vec![0; 40 << 20] };
    log.append(vec![large(1)], ignore_result()).await.unwrap();
    let (second, waited) = tokio::join!(log.append(vec![large(2)], ignore_result()), async {
        let waited = log.range().unwrap() == Some((1, 1));
        writer.run_batch();
        waited
    });
    second.unwrap();
    assert!(waited, "the queue was full");
    assert_eq!(log.range().unwrap(), Some((1, 2)));
}

#[tokio::test]
async fn stopped_log_is_flushed_and_rejects_writes() {
    let disk = MemoryDisk::default();
    let (log, thread) = writer::start(disk.open()).unwrap();
    log.save_unsynced(MetaKey::Committed, b"9".to_vec()).await.unwrap();
    drop(thread);
    assert_eq!(disk.unsynced(), 0);
    let refused = log.append(records(1, 1), ignore_result()).await.unwrap_err();
    assert_eq!(refused.to_string(), "the log is closed");
}
