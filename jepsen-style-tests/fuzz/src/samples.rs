//! Reads the project's own files from which the targets take their samples.

use std::path::Path;

use crate::corpus::Corpus;

/// The golden requests, responses and streams of the API dialects.
pub(crate) fn golden() -> Corpus {
    Corpus::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../api/testdata"))
}

/// The files in a directory of this crate, ordered by name. A missing directory has none.
pub(crate) fn files(directory: &str) -> Vec<Vec<u8>> {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory));
    let mut paths: Vec<_> = entries.into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).expect("a sample is readable")).collect()
}
