//! Handovers between data directories, without a network.

use tempfile::TempDir;
use tollgate_ratelimit::time::DAY_MS;

use super::*;
use crate::content;
use crate::incidents::{self, Incident};
use crate::pseudonym::{Person, Pseudonymizer};
use crate::requests::{self, Limits, Request};
use tollgate_runtime::clock::unix_ms;

struct Node {
    logs: Logs,
    origin: Origin,
    _data: TempDir,
}

fn node(id: u64, retention_ms: u64) -> Node {
    let data = tempfile::tempdir().unwrap();
    let requests = RequestLog::new(data.path(), Limits { retention_ms, max_bytes: 1 << 30 });
    let incidents = Incidents::new(data.path(), LogClock::default());
    let content = ContentStore::new(content::Setup {
        directory: data.path().join(disk::CONTENT),
        max_bytes: 1 << 30,
        secret: Box::new(|version| (version == 0).then_some([1; 32])),
        policies: Box::new(|| Vec::new().into()),
        export: None,
        clock: LogClock::default(),
    });
    let logs = Logs::new(Arc::new(requests), Arc::new(incidents), Arc::new(content));
    Node { logs, origin: Origin { node: id, name: format!("node {id}") }, _data: data }
}

/// Records a refused request of the consumer `ann`.
fn refuse(node: &Node, id: &str, time_ms: u64) {
    let request = Request {
        time_ms,
        request_id: id.into(),
        consumer: "default/ann".into(),
        kind: "refused".into(),
        status: 429,
        ..Request::default()
    };
    node.logs.requests.record(&request);
    node.logs.incidents.record(Incident::of(&request).unwrap());
}

fn send(bundle: &Bundle, to: &Logs) {
    let open = bundle.open().unwrap().unwrap();
    to.begin(&open.offer).unwrap();
    for chunk in open.offer.chunks() {
        to.write(&open.offer, chunk, &open.read(chunk).unwrap()).unwrap();
    }
    to.install(&open.offer).unwrap();
}

/// Sends every bundle twice, as after a lost response.
fn hand_over(from: &Node, to: &Node) {
    from.logs.close().unwrap();
    for bundle in from.logs.bundles(&from.origin) {
        send(&bundle, &to.logs);
        send(&bundle, &to.logs);
        bundle.delete().unwrap();
    }
    assert!(from.logs.bundles(&from.origin).is_empty());
}

fn search(node: &Node, at_ms: u64) -> requests::Found {
    node.logs.requests.search(&requests::Search { limit: 10, ..requests::Search::default() }, at_ms)
}

#[test]
fn records_keep_their_node_and_their_retention_across_two_handovers() {
    let start_ms = unix_ms();
    let first = node(1, 20 * DAY_MS);
    let second = node(2, 5 * DAY_MS);
    let third = node(3, 10 * DAY_MS);
    refuse(&first, "a", start_ms);
    refuse(&second, "b", start_ms + 1);
    refuse(&third, "c", start_ms + 2);
    hand_over(&first, &second);
    hand_over(&second, &third);

    // A rewritten file keeps its origin too.
    let names =
        Pseudonymizer::new(b"secret", Person { names: ["ann".to_owned()].into(), ..Person::default() });
    assert_eq!(third.logs.requests.pseudonymize(&names).unwrap(), 3);
    assert_eq!(third.logs.incidents.pseudonymize(&names).unwrap(), 3);

    let origins = [None, Some(second.origin.clone()), Some(first.origin.clone())];
    assert_eq!(search(&third, start_ms).origins, origins);
    let found = third.logs.incidents.search(&incidents::Search::default()).incidents;
    assert_eq!(found.into_iter().map(|incident| incident.origin).collect::<Vec<_>>(), origins);

    for (days, expected) in [(4, "cba"), (6, "ca"), (11, "a"), (21, "")] {
        let found = search(&third, start_ms + days * DAY_MS).requests;
        let ids: String = found.iter().map(|request| &*request.request_id).collect();
        assert_eq!(ids, expected, "after {days} days");
        assert_eq!(third.logs.requests.bundles(&third.origin).len(), expected.len(), "after {days} days");
    }
}

#[test]
fn a_file_of_several_chunks_is_installed_only_if_it_is_complete() {
    let from = node(1, DAY_MS);
    let to = node(2, DAY_MS);
    let bytes: Vec<u8> = (0..=250).cycle().take(2 * CHUNK_BYTES + 7).collect();
    fs::create_dir(from.logs.incidents.directory()).unwrap();
    fs::write(from.logs.incidents.directory().join("5.jsonl"), &bytes).unwrap();
    let bundle = from.logs.bundles(&from.origin).remove(0);

    let open = bundle.open().unwrap().unwrap();
    let chunks = open.offer.chunks();
    to.logs.begin(&open.offer).unwrap();
    assert!(to.logs.write(&open.offer, chunks[1], &open.read(chunks[1]).unwrap()).is_err());
    assert!(to.logs.write(&open.offer, chunks[0], &[]).is_err());
    to.logs.write(&open.offer, chunks[0], &open.read(chunks[0]).unwrap()).unwrap();
    assert!(to.logs.install(&open.offer).is_err());
    assert!(to.logs.bundles(&to.origin).is_empty());

    let incoming = || disk::entries(&to.logs.incidents.directory().join(INCOMING)).count();
    to.logs.delete_abandoned().unwrap();
    assert_eq!(incoming(), 1, "the transfer may continue");
    to.logs.transfers().clear();
    to.logs.delete_abandoned().unwrap();
    assert_eq!(incoming(), 0);

    send(&bundle, &to.logs);
    assert_eq!(fs::read(&to.logs.bundles(&to.origin)[0].paths[0]).unwrap(), bytes);
}

#[test]
fn an_offer_must_name_an_inherited_file_within_its_log() {
    let to = node(2, DAY_MS);
    #[rustfmt::skip]
    let rows = [
        (Log::Requests,  "1-2-3-4@1@a.segment",     1, true),
        (Log::Requests,  "1-2-3.segment",           1, false),
        (Log::Incidents, "5-6@1@a.jsonl",           1, true),
        (Log::Incidents, "5.jsonl",                 1, false),
        (Log::Content,   "a/b/1-2-re@1@a.entries",  3, true),
        (Log::Content,   "a/b/1-2-re@1@a.entries",  1, false),
        (Log::Content,   "a/b/1-2-re.entries",      3, false),
        (Log::Content,   "../b/1-2-re@1@a.entries", 3, false),
    ];
    for (log, name, parts, is_valid) in rows {
        let offer =
            Offer { transfer: 1, log, name: name.to_owned(), sizes: vec![0; parts], needs_export: false };
        assert_eq!(to.logs.destination(&offer).is_some(), is_valid, "{name}");
    }
}
