//! With a wrapping key, a copy of a data directory holds no secret.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tollgate_harness::cluster::Cluster;
use tollgate_harness::mock::Mock;
use tollgate_harness::{Process, until};

use super::rotation::{LOOPBACK, copy_of, features, succeeds};
use crate::request_log::{chat, provider, read_content, run, send};

const KEY: &str = "Yk3mQ0v8Zr5tW2xN7bLcJ4hF9sD1gA6e";
const OTHER_KEY: &str = "p9Tq2Lx0Rw7yU4iO1aS8dF5gH3jK6lZc";

/// The content of all files below a directory.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            all.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    all
}

#[tokio::test]
async fn a_cluster_adopts_a_wrapping_key_and_a_copy_of_its_disk_is_useless() {
    let mock = Mock::start(provider).await;
    let mut cluster = Cluster::start(3, &features(&mock)).await;
    let first = cluster.running().next().unwrap();
    let id = send(first, &chat("ann", "good", "my lumbago"), 200).await;
    let authorization = mock.take_requests()[0].headers()["authorization"].to_str().unwrap().to_owned();
    let unwrapped = "no --wrapping-key-file or other wrapping key: node-0, node-1, node-2";
    until("doctor", async || run(first, "doctor", "").await.1.contains(unwrapped).then_some(())).await;

    // The identity ends with the node's private key and a time.
    let identity = std::fs::read(cluster.data(0).join("identity")).unwrap();
    let token = std::fs::read(cluster.data(0).join("join-token")).unwrap();
    let provider_key = authorization.strip_prefix("Bearer ").unwrap().as_bytes();
    let private_key = &identity[identity.len() - 110..][..32];
    let markers = [private_key, token.trim_ascii(), provider_key, b"lumbago", KEY.as_bytes()];

    let key_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key_file, format!("{KEY}\n")).unwrap();
    let path = key_file.path().display().to_string();
    let sources = [
        ("TOLLGATE_WRAPPING_KEY", KEY.to_owned()),
        ("TOLLGATE_WRAPPING_KEY_COMMAND", format!("cat {path}")),
        ("TOLLGATE_WRAPPING_KEY_FILE", path),
    ];
    for (index, (name, value)) in sources.into_iter().enumerate() {
        cluster.stop(index).await;
        cluster.variables = vec![(name.to_owned(), value)];
        cluster.restart(index).await;
        cluster.nodes[index].as_mut().unwrap().process.announced("encrypted this node's keys ").await;
    }
    let first = cluster.running().next().unwrap();
    until("doctor", async || (!run(first, "doctor", "").await.1.contains("wrapping key")).then_some(()))
        .await;
    let rotated = succeeds(first, "rotate ca").await;
    let new_token = rotated.lines().last().unwrap().as_bytes();
    assert!(read_content(first, &id).await.expect(200).text().contains("lumbago"));
    succeeds(first, "snapshot").await;

    cluster.stop(0).await;
    let stolen = copy_of(cluster.data(0));
    let before = files(stolen.path());
    for (path, content) in &before {
        for (index, marker) in markers.iter().chain([&new_token]).enumerate() {
            assert!(memchr::memmem::find(content, marker).is_none(), "marker {index} in {}", path.display());
        }
    }
    // A node that does not start cannot be recovered.
    let arguments = [&LOOPBACK[..], &["--data", stolen.path().to_str().unwrap()]].concat();
    for (variables, message) in [
        (&[][..], "it is encrypted with a wrapping key"),
        (&[("TOLLGATE_WRAPPING_KEY", OTHER_KEY)], "it is encrypted with another wrapping key"),
    ] {
        let (code, output) = Process::run(&arguments, variables).await;
        assert!(code == 1 && output.contains(message), "{output}");
        assert!(files(stolen.path()) == before, "{message}: the directory has changed");
    }

    let keys = [("TOLLGATE_WRAPPING_KEY", OTHER_KEY), ("TOLLGATE_PREVIOUS_WRAPPING_KEY", KEY)];
    cluster.variables = keys.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    cluster.restart(0).await;
    send(cluster.running().next().unwrap(), &chat("ann", "good", "Hi"), 200).await;
}

#[tokio::test]
async fn a_mistake_in_the_source_of_the_key_is_named() {
    let data = tempfile::tempdir().unwrap();
    let inside = data.path().join("key");
    std::fs::write(&inside, KEY).unwrap();
    let failing = format!("echo {KEY}; exit 3");
    #[rustfmt::skip]
    let rows = [
        ("TOLLGATE_WRAPPING_KEY",         "",                       "at least 32 bytes, got 0"),
        ("TOLLGATE_WRAPPING_KEY",         "hunter2",                "at least 32 bytes, got 7"),
        ("TOLLGATE_WRAPPING_KEY_FILE",    "/nonexistent",           "No such file"),
        ("TOLLGATE_WRAPPING_KEY_FILE",    inside.to_str().unwrap(), "must not be in the data directory"),
        ("TOLLGATE_WRAPPING_KEY_COMMAND", &failing,                 "the command has failed (exit status: 3)"),
        ("TOLLGATE_WRAPPING_KEY_COMMAND", "yes",                    "at most 65536 bytes"),
    ];
    for (name, value, message) in rows {
        let arguments = [&LOOPBACK[..], &["--data", data.path().to_str().unwrap()]].concat();
        let (code, output) = Process::run(&arguments, &[(name, value)]).await;
        assert!(code == 1 && output.contains(message) && !output.contains(KEY), "{output}");
        assert_eq!(files(data.path()).len(), 1);
    }
}
