//! Replays the files at the points at which a process could be killed.

use std::borrow::Cow;
use std::fs;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;

use futures_util::future::join_all;
use tollgate_ratelimit::journal::{BootId, Intent, LastBatch, replay};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::{RowKey, Usage};
use tollgate_runtime::workers::Workers;

use super::*;

fn journal() -> (tempfile::TempDir, Arc<Journal>) {
    let directory = tempfile::tempdir().unwrap();
    let journal = Journal::create(directory.path(), 1, Opened::default(), Handle::current()).unwrap();
    (directory, Arc::new(journal))
}

fn reserve(journal: &Arc<Journal>, hold: u64) -> PendingWrite {
    let key = Arc::new(RowKey { consumer: "c".into(), model: "m".into(), backend: "b".into(), hour: 0 });
    let intent = Cow::Owned(Intent { key, usage: Usage::default(), cost_nano_usd: 0, prices: 0 });
    journal.append(|| Record::Reserved { hold, portions: Cow::Borrowed(&[]), intent })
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
    write.poll_written(&mut Context::from_waker(Waker::noop()))
}

#[tokio::test]
async fn requests_that_are_ready_together_share_a_write() {
    let (_directory, journal) = journal();
    let workers = Workers::start(1, &Handle::current()).unwrap();
    let request = move |hold| {
        let journal = Arc::clone(&journal);
        async move {
            reserve(&journal, hold).await.unwrap();
            after_a_crash(&journal).1
        }
    };
    assert_eq!(workers.next().spawn(join_all((0..4).map(request))).await.unwrap(), [4; 4]);
}

#[tokio::test]
async fn the_records_of_all_workers_are_written_in_order() {
    const HOLDS: u64 = 2_000;
    let (_directory, journal) = journal();
    let workers = Workers::start(2, &Handle::current()).unwrap();
    let (reserved, to_release) = std::sync::mpsc::channel();
    let reserving = Arc::clone(&journal);
    workers.next().spawn(async move {
        for hold in 0..HOLDS {
            drop(reserve(&reserving, hold));
            reserved.send(hold).unwrap();
        }
    });
    let releasing = Arc::clone(&journal);
    let released = workers.next().spawn(async move {
        let writes = to_release.into_iter().map(|hold| releasing.append(|| Record::Released { hold }));
        writes.last().unwrap().await
    });
    // A release that overtook its reservation would break the journal.
    while !released.is_finished() {
        journal.write();
    }
    assert_eq!((released.await.unwrap(), journal.records()), (Ok(()), 2 * HOLDS));
    assert_eq!((journal.failure(), after_a_crash(&journal).1), (None, 0));
}

#[tokio::test]
async fn only_a_wait_with_a_max_stall_ends_while_the_disk_stalls() {
    let (_directory, journal) = journal();
    let patient = {
        let _blocked = journal.file.lock();
        let patient = reserve(&journal, 1);
        let impatient = reserve(&journal, 2).with_max_stall(Duration::from_millis(1));
        journal.check_for_stall();
        assert_eq!(poll(&impatient), Poll::Pending);
        thread::sleep(Duration::from_millis(600));
        journal.check_for_stall();
        assert_eq!((poll(&patient), poll(&impatient)), (Poll::Pending, Poll::Ready(Err(JournalFailed))));
        patient
    };
    patient.await.unwrap();
    journal.check_for_stall();
    assert_eq!((after_a_crash(&journal).1, journal.stalled_for()), (2, Duration::ZERO));
}

#[tokio::test]
async fn records_during_a_checkpoint_are_in_both_files() {
    let (directory, journal) = journal();
    drop(reserve(&journal, 1));
    let mut unwritten = None;
    journal.checkpoint(|| {
        let state = journal.current_log().start_checkpoint();
        let written = reserve(&journal, 2);
        journal.write();
        assert_eq!((poll(&written), after_a_crash(&journal).1), (Poll::Ready(Ok(())), 2));
        unwritten = Some(reserve(&journal, 3));
        state
    });
    assert_eq!((poll(&unwritten.unwrap()), after_a_crash(&journal).1), (Poll::Ready(Ok(())), 3));
    reserve(&journal, 4).await.unwrap();
    assert_eq!((after_a_crash(&journal).1, fs::read_dir(directory.path()).unwrap().count()), (4, 1));
}

#[tokio::test]
async fn a_checkpoint_stores_what_ended_while_the_disk_failed() {
    let (_directory, journal) = journal();
    reserve(&journal, 1).await.unwrap();
    journal.set_failure(&io::ErrorKind::StorageFull.into());
    drop(journal.append(|| Record::Released { hold: 1 }));
    assert_eq!((journal.flush(Flush::BeforeBatch), after_a_crash(&journal).1), (Err(JournalFailed), 1));
    journal.checkpoint_if_needed();
    assert_eq!((journal.flush(Flush::BeforeBatch), after_a_crash(&journal).1), (Ok(()), 0));
}

#[tokio::test]
async fn a_new_session_that_cannot_be_stored_refuses_requests_until_it_can() {
    let (directory, journal) = journal();
    reserve(&journal, 1).await.unwrap();
    let obstacle = file::path(directory.path(), 2).with_extension("new");
    fs::create_dir(&obstacle).unwrap();
    journal.resume(Opened { session: SessionId(7), ..Opened::default() }, LastBatch::Refused);
    assert_eq!(reserve(&journal, 2).await, Err(JournalFailed));
    assert_eq!(after_a_crash(&journal), (0, 1));
    fs::remove_dir(obstacle).unwrap();
    journal.checkpoint_if_needed();
    assert_eq!((journal.failure(), after_a_crash(&journal)), (None, (7, 2)));
}

#[tokio::test]
async fn records_from_before_a_failed_write_are_lost_only_if_they_cannot_be_flushed() {
    for does_flush_fail in [false, true] {
        let (_directory, journal) = journal();
        reserve(&journal, 1).await.unwrap();
        journal.set_failure(&io::ErrorKind::StorageFull.into());
        if does_flush_fail {
            journal.file.lock().as_mut().unwrap().fail_flushes();
        }
        assert_eq!(journal.flush(Flush::Periodic), Err(JournalFailed));
        assert_eq!(journal.may_have_lost_records.load(Ordering::Relaxed), does_flush_fail);
        assert_eq!(journal.is_flushed(), !does_flush_fail);
    }
}

#[test]
fn a_journal_that_names_only_the_boot_is_complete_in_that_boot() {
    let mut bytes = Vec::new();
    let opened = Opened { boot: BootId([7; 16]), ..Opened::default() };
    Writer::begin(1, &mut bytes).append(&Record::Opened(opened), &mut bytes).unwrap();
    let is_complete = |boot| page_cache::replay(&bytes, boot, &std::env::temp_dir()).unwrap().complete;
    assert_eq!([is_complete(BootId([7; 16])), is_complete(BootId([8; 16]))], [true, false]);
}
