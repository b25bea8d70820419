//! Replays the files at the points at which a process could be killed.

use std::borrow::Cow;
use std::fs;
use std::task::{Context, Poll};

use futures_util::future::join_all;
use tollgate_ratelimit::journal::{Intent, LastBatch, replay};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::{RowKey, Usage};

use super::*;

fn journal() -> (tempfile::TempDir, Arc<Journal>) {
    let directory = tempfile::tempdir().unwrap();
    let journal = Journal::create(directory.path(), 1, Opened::default(), Handle::current()).unwrap();
    journal.lock().was_slow = false;
    (directory, Arc::new(journal))
}

fn reserve(journal: &Arc<Journal>, hold: u64) -> PendingWrite {
    let key = Arc::new(RowKey { consumer: "c".into(), model: "m".into(), backend: "b".into(), hour: 0 });
    let intent = Cow::Owned(Intent { key, usage: Usage::default(), cost_nano_usd: 0, prices: 0 });
    let record = Record::Reserved { hold, parts: Cow::Borrowed(&[]), intent };
    journal.append_and_write(journal.lock(), record).unwrap()
}

/// The session and the number of open reservations that a restart would find.
fn after_a_crash(journal: &Journal) -> (u32, usize) {
    let files = fs::read_dir(&journal.directory).unwrap().map(|entry| entry.unwrap().path());
    let newest = files.filter(|path| path.extension().is_none()).max().unwrap();
    let replayed = replay(&fs::read(newest).unwrap(), Opened::default().boot).unwrap();
    assert_eq!(replayed.truncation, None);
    (replayed.opened().session.0, replayed.open_reservations())
}

fn poll(write: &PendingWrite) -> Poll<Result<(), JournalFailed>> {
    write.poll(&mut Context::from_waker(Waker::noop()))
}

#[tokio::test]
async fn requests_that_are_ready_together_share_a_write() {
    let (_directory, journal) = journal();
    (0..4).for_each(|hold| drop(reserve(&journal, hold)));
    assert_eq!(after_a_crash(&journal).1, 4, "a dropped write happens at once");
    let request = async |hold| {
        reserve(&journal, hold).grouped().await.unwrap();
        after_a_crash(&journal).1
    };
    assert_eq!(join_all((4..8).map(request)).await, [8; 4]);
}

#[tokio::test]
async fn a_worker_does_not_write_during_a_flush() {
    let (_directory, journal) = journal();
    let write = journal.while_flushing(Flush::Periodic, || {
        let _blocked = lock(&journal.file);
        let write = reserve(&journal, 1);
        assert_eq!(poll(&write), Poll::Pending);
        write
    });
    journal.lock().was_slow = true;
    write.grouped().await.unwrap();
    assert_eq!(after_a_crash(&journal).1, 1);
}

#[tokio::test]
async fn records_during_a_checkpoint_are_in_both_files() {
    let (directory, journal) = journal();
    drop(reserve(&journal, 1));
    let mut unwritten = None;
    journal.checkpoint(|| {
        let state = journal.lock().start_checkpoint();
        let written = reserve(&journal, 2);
        journal.write();
        assert_eq!((poll(&written), after_a_crash(&journal).1), (Poll::Ready(Ok(())), 2));
        unwritten = Some(reserve(&journal, 3));
        state
    });
    assert_eq!((poll(&unwritten.unwrap()), after_a_crash(&journal).1), (Poll::Ready(Ok(())), 3));
    reserve(&journal, 4).grouped().await.unwrap();
    assert_eq!((after_a_crash(&journal).1, fs::read_dir(directory.path()).unwrap().count()), (4, 1));
}

#[tokio::test]
async fn a_checkpoint_stores_what_ended_while_the_disk_failed() {
    let (_directory, journal) = journal();
    reserve(&journal, 1).grouped().await.unwrap();
    journal.set_failure(&io::ErrorKind::StorageFull.into());
    drop(journal.append_and_write(journal.lock(), Record::Released { hold: 1 }));
    assert_eq!((journal.flush(Flush::BeforeBatch), after_a_crash(&journal).1), (Err(JournalFailed), 1));
    journal.checkpoint_if_needed();
    assert_eq!((journal.flush(Flush::BeforeBatch), after_a_crash(&journal).1), (Ok(()), 0));
}

#[tokio::test]
async fn a_new_session_that_cannot_be_stored_refuses_requests_until_it_can() {
    let (directory, journal) = journal();
    reserve(&journal, 1).grouped().await.unwrap();
    let obstacle = file::path(directory.path(), 2).with_extension("new");
    fs::create_dir(&obstacle).unwrap();
    journal.resume(Opened { session: SessionId(7), ..Opened::default() }, LastBatch::Refused);
    assert_eq!(reserve(&journal, 2).grouped().await, Err(JournalFailed));
    assert_eq!(after_a_crash(&journal), (0, 1));
    fs::remove_dir(obstacle).unwrap();
    journal.checkpoint_if_needed();
    assert_eq!((journal.failure(), after_a_crash(&journal)), (None, (7, 2)));
}
