//! Reads the files and directories given with `-f`, in a stable order.
//!
//! A file has either Kubernetes-style manifests, or an `mcpServers` list in the format that MCP clients use. The
//! servers of all such lists are converted to manifests, with one MCP route for all of them.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use tollgate_crds::Problem;

use super::mcp_servers::{self, Converter, McpServersError};

/// A larger file is assumed to be a mistake.
const MAX_FILE_BYTES: u64 = 64 * 1024 * 1024;

/// File timestamps are coarse. A file modified more recently than this can change again without a new timestamp.
const MIN_STABLE_AGE: Duration = Duration::from_secs(2);

/// A file's contents, or the error from reading it.
pub struct File {
    pub path: PathBuf,
    pub text: Result<String, FileError>,
    /// Set for an `mcpServers` file: the problems of its invalid entries.
    pub server_list: Option<Vec<Problem>>,
}

/// Why a file yields no manifests. The message does not name the file.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Io(Arc<io::Error>),
    #[error("expected at most {MAX_FILE_BYTES} bytes, got {bytes}")]
    TooLarge { bytes: u64 },
    #[error("expected UTF-8 text, got invalid UTF-16")]
    InvalidUtf16,
    #[error("expected UTF-8 text, got invalid bytes on line {line}")]
    InvalidUtf8 { line: usize },
    #[error(transparent)]
    McpServers(#[from] McpServersError),
    /// Another `mcpServers` file of the same route is invalid.
    #[error("an MCP route that also needs {}", other.display())]
    IncompleteMcpRoute { other: PathBuf },
}

impl From<io::Error> for FileError {
    fn from(error: io::Error) -> Self {
        Self::Io(Arc::new(error))
    }
}

/// A reload is needed only if the reported message changes. `io::Error` has no equality of its own.
impl PartialEq for FileError {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}

impl Eq for FileError {}

/// Reads the files in `paths`. A directory expands to its `.yaml`, `.yml` and `.json` files, sorted by name. An
/// unreadable path does not affect the others. An `mcpServers` file is converted to manifests.
pub fn read(paths: &[PathBuf]) -> Vec<File> {
    let mut files = read_as_is(paths);
    let mut converter = Converter::default();
    // The `mcpServers` files. `parse` returns `None` for any other file.
    let mut lists = Vec::new();
    for file in &mut files {
        let Some(parsed) = file.text.as_ref().ok().and_then(|text| mcp_servers::parse(&file.path, text))
        else {
            continue;
        };
        match parsed {
            Ok(parsed) => {
                let (manifests, problems) = converter.add(parsed);
                file.text = Ok(manifests);
                file.server_list = Some(problems);
            }
            Err(error) => {
                file.text = Err(error.into());
                file.server_list = Some(Vec::new());
            }
        }
        lists.push(file);
    }
    // The lists share one route, which would lose servers if one list is invalid. So mark all of them as unreadable,
    // which keeps their last valid version active.
    if let Some(invalid) = lists.iter().find(|file| file.text.is_err()).map(|file| file.path.clone()) {
        for file in lists.into_iter().filter(|file| file.text.is_ok()) {
            file.text = Err(FileError::IncompleteMcpRoute { other: invalid.clone() });
        }
    } else if let Some(Ok(text)) = lists.first_mut().map(|file| &mut file.text) {
        // The shared route is appended to the first file.
        *text += &converter.finish();
    }
    files
}

/// Like `read`, but does not convert `mcpServers` files.
pub fn read_as_is(paths: &[PathBuf]) -> Vec<File> {
    let mut files = Vec::new();
    for path in paths {
        match expand(path) {
            Ok(found) => files.extend(found.into_iter().map(|path| File {
                text: read_text(&path),
                path,
                server_list: None,
            })),
            Err(error) => {
                files.push(File { path: path.clone(), text: Err(error.into()), server_list: None });
            }
        }
    }
    files
}

/// Returns the directory entries that `read` skips because they cannot be examined, such as dangling links.
pub(crate) fn broken_entries(paths: &[PathBuf]) -> Vec<File> {
    let entries = paths.iter().filter_map(|path| manifest_entries(path).ok()).flatten();
    let broken = entries.filter_map(|path| {
        let error = fs::metadata(&path).err()?;
        Some(File { path, text: Err(error.into()), server_list: None })
    });
    broken.collect()
}

/// Returns the latest modification time of the files in Unix seconds, or `None` if there are no files.
pub(crate) fn written_at_s(paths: &[PathBuf]) -> Option<u64> {
    let files = paths.iter().filter_map(|path| expand(path).ok()).flatten();
    let written = files.filter_map(|path| fs::metadata(path).and_then(|file| file.modified()).ok()).max()?;
    Some(written.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs())
}

/// A file's path, inode, size and ctime, which reveal a change without reading the file.
#[derive(PartialEq, Eq)]
pub(crate) struct Fingerprint {
    path: PathBuf,
    /// `None` if the file cannot be examined.
    stat: Option<Stat>,
}

#[derive(PartialEq, Eq)]
struct Stat {
    inode: u64,
    bytes: u64,
    ctime_s: i64,
    ctime_ns: i64,
}

/// Returns the files' fingerprints, or `None` if a file was modified too recently for its fingerprint to be reliable.
pub(crate) fn fingerprints(paths: &[PathBuf]) -> Option<Vec<Fingerprint>> {
    let fingerprint = |path: PathBuf| {
        let Ok(file) = fs::metadata(&path) else { return Some(Fingerprint { path, stat: None }) };
        // A modification time that is unknown or in the future is not reliable either.
        let age = file.modified().ok()?.elapsed().ok()?;
        if age <= MIN_STABLE_AGE {
            return None;
        }
        let stat =
            Stat { inode: file.ino(), bytes: file.len(), ctime_s: file.ctime(), ctime_ns: file.ctime_nsec() };
        Some(Fingerprint { path, stat: Some(stat) })
    };
    let files = paths.iter().flat_map(|path| expand(path).unwrap_or_else(|_| vec![path.clone()]));
    let broken = broken_entries(paths).into_iter().map(|file| file.path);
    files.chain(broken).map(fingerprint).collect()
}

/// The manifest files in a directory, or else the path itself.
fn expand(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut found = manifest_entries(path)?;
    found.retain(|path| path.is_file());
    Ok(found)
}

/// Returns the entries of a directory that are named like manifests, sorted by name.
fn manifest_entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let manifest = path
            .extension()
            .is_some_and(|extension| ["yaml", "yml", "json"].iter().any(|known| extension == *known));
        if manifest {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Reads a file as text. Fails if it is too large, or is neither UTF-8 nor UTF-16.
pub(super) fn read_text(path: &Path) -> Result<String, FileError> {
    let length = fs::metadata(path)?.len();
    if length > MAX_FILE_BYTES {
        return Err(FileError::TooLarge { bytes: length });
    }
    let text = decode(fs::read(path)?)?;
    // Old editors end lines with CR only. Convert them, or several YAML documents would be read as one.
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

/// Decodes UTF-8, or UTF-16 as written by Windows editors and shells. Without a byte order mark, the encoding is
/// detected from the first character, which is ASCII in any manifest.
fn decode(bytes: Vec<u8>) -> Result<String, FileError> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        if !bytes.len().is_multiple_of(2) {
            return Err(FileError::InvalidUtf16);
        }
        let units: Vec<u16> = bytes.as_chunks::<2>().0.iter().map(|pair| unit([pair[0], pair[1]])).collect();
        String::from_utf16(&units).map_err(|_| FileError::InvalidUtf16)
    };
    match bytes[..] {
        // A byte order mark.
        [0xFF, 0xFE, ref rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, ref rest @ ..] => utf16(rest, u16::from_be_bytes),
        // An ASCII character in UTF-16, which has one zero byte.
        [1..=0x7F, 0, ..] => utf16(&bytes, u16::from_le_bytes),
        [0, 1..=0x7F, ..] => utf16(&bytes, u16::from_be_bytes),
        _ => String::from_utf8(bytes).map_err(|error| {
            let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
            FileError::InvalidUtf8 { line: valid.split(|byte| *byte == b'\n').count() }
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_files_are_decoded() {
        let text = "kind: Müll\r\n";
        let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let little = wide(u16::to_le_bytes);
        let big = wide(u16::to_be_bytes);
        #[rustfmt::skip]
        let rows = [
            (text.as_bytes().to_vec(),                      Ok(text),     "UTF-8"),
            ([&[0xFF, 0xFE], &little[..]].concat(),         Ok(text),     "UTF-16 with its mark"),
            ([&[0xFE, 0xFF], &big[..]].concat(),            Ok(text),     "the other way round"),
            (little.clone(),                                Ok(text),     "without a mark"),
            (big,                                           Ok(text),     "the same"),
            (little[..little.len() - 1].to_vec(),           Err("invalid UTF-16"), "half a character"),
            (b"a: 1\nb: M\xFCll\n".to_vec(),               Err("line 2"), "Latin-1"),
            (Vec::new(),                                    Ok(""),       "nothing"),
        ];
        for (bytes, want, why) in rows {
            match (decode(bytes), want) {
                (Ok(text), Ok(want)) => assert_eq!(text, want, "{why}"),
                (Err(error), Err(want)) => assert!(error.to_string().contains(want), "{why}: {error}"),
                (got, want) => panic!("{why}: {got:?}, not {want:?}"),
            }
        }
    }

    #[test]
    fn a_directory_expands_to_its_manifests_in_order() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["b.yaml", "a.yml", "c.json", "notes.txt", ".hidden.swp"] {
            fs::write(directory.path().join(name), name).unwrap();
        }
        fs::create_dir(directory.path().join("d.yaml")).unwrap();
        let missing = directory.path().join("missing.yaml");
        let files = read(&[directory.path().to_owned(), missing.clone()]);
        let texts: Vec<_> = files.iter().filter_map(|file| file.text.as_deref().ok()).collect();
        assert_eq!(texts, ["a.yml", "b.yaml", "c.json"]);
        let wrong: Vec<_> = files.iter().filter(|file| file.text.is_err()).map(|file| &file.path).collect();
        assert_eq!(wrong, [&missing]);
    }
}
