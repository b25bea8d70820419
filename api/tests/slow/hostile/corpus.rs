//! Fuzzing inputs: the golden files by kind.

use std::path::PathBuf;

/// Every golden file.
#[derive(Default)]
pub(crate) struct Corpus {
    /// Client and upstream request bodies.
    pub(crate) requests: Vec<Vec<u8>>,
    /// Client and upstream non-streaming responses.
    pub(crate) replies: Vec<Vec<u8>>,
    /// Client and upstream streams.
    pub(crate) streams: Vec<String>,
}

impl Corpus {
    /// Reads the files below the directory `testdata`.
    pub(crate) fn read(testdata: &str) -> Self {
        let mut corpus = Self::default();
        let mut directories = vec![PathBuf::from(testdata)];
        let mut files = Vec::new();
        while let Some(directory) = directories.pop() {
            for entry in std::fs::read_dir(directory).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() { directories.push(path) } else { files.push(path) }
            }
        }
        files.sort(); // So that a round is the same on every machine.
        for file in files {
            let name = file.file_name().unwrap().to_str().unwrap();
            let body = std::fs::read(&file).unwrap();
            match file.extension().and_then(|ending| ending.to_str()) {
                Some("sse") => corpus.streams.push(String::from_utf8(body).unwrap()),
                Some("json") if name.contains("reply") => corpus.replies.push(body),
                Some("json") => corpus.requests.push(body),
                Some(_) | None => {}
            }
        }
        assert!(corpus.requests.len() > 50 && corpus.replies.len() > 50 && corpus.streams.len() > 50);
        corpus
    }
}
