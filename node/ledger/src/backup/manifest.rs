//! A backup's manifest. It is plain JSON, so that operators can read it without the passphrase.

use serde::{Deserialize, Serialize};
use tollgate_upstream::store::Store;

/// The version of the backup layout and its encryption. The state has its own data format.
pub(super) const FORMAT: u32 = 1;
const DIRECTORY: &str = "manifests";
/// Enough for the maximum number of segments.
const MAX_BYTES: u64 = 128 << 20;

/// Describes a finished backup.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) format: u32,
    pub(super) cluster: String,
    /// The salt for deriving the key from the passphrase.
    pub(super) salt: String,
    pub(super) state_bytes: u64,
    pub(super) state_sha256: String,
    /// The digests of the segments that the backup needs. A restore uses the authenticated list in the state instead.
    #[serde(rename = "volumes")]
    pub(super) segments: Vec<String>,
}

impl Manifest {
    pub(super) fn write(&self, store: &Store, id: &str) -> Result<(), String> {
        let json = serde_json::to_vec_pretty(self).expect("a manifest is plain data");
        store.put(&file_name(id), json.into()).map_err(|error| error.to_string())
    }

    pub(super) fn read(store: &Store, id: &str) -> Result<Self, String> {
        let name = file_name(id);
        let mut json = Vec::new();
        let size = store.size(&name).map_err(|error| error.to_string())?;
        let size = size.ok_or_else(|| format!("{name} does not exist"))?;
        store.read(&name, size.min(MAX_BYTES), &mut json).map_err(|error| error.to_string())?;
        Self::parse(&json)
    }

    fn parse(json: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Header {
            format: u32,
        }
        let damaged = |error: serde_json::Error| format!("the manifest is damaged: {error}");
        let Header { format } = serde_json::from_slice(json).map_err(damaged)?;
        if format > FORMAT {
            return Err(format!(
                "it has backup format {format}, but this version supports up to {FORMAT}: upgrade Tollgate"
            ));
        }
        serde_json::from_slice(json).map_err(damaged)
    }
}

/// The IDs of the finished backups, ordered by their times.
pub(super) fn list(store: &Store) -> Result<Vec<String>, String> {
    let names = store.list(DIRECTORY).map_err(|error| error.to_string())?;
    let mut ids: Vec<String> =
        names.iter().filter_map(|name| name.strip_suffix(".json")).map(str::to_owned).collect();
    ids.sort_unstable();
    Ok(ids)
}

pub(super) fn file_name(id: &str) -> String {
    format!("{DIRECTORY}/{id}.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_format_is_reported_before_its_fields_are_read() {
        assert!(Manifest::parse(br#"{"format": 2, "parts": []}"#).unwrap_err().contains("backup format 2"));
        assert!(Manifest::parse(br#"{"format": 1, "clus"#).unwrap_err().contains("damaged"));
    }
}
