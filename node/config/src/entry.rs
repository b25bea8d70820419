//! The stored form of a resource: its source, its text and, if that is invalid, its last valid version.
//!
//! Entries are encrypted, and the ciphertext is bound to the resource's key. Earlier releases encrypted only some
//! kinds.
//!
//! A Consumer's entry also has an *identity*: a number that tells it apart from earlier Consumers with the same name.
//! The identity 0 means none.

use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use tollgate_cluster::identity::secret::{DecryptError, Purpose};
use tollgate_cluster::keyring::Keyring;
use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::resources::{KeyParts, MAX_MANIFEST_BYTES, Manifest, ResourceKey};
use tollgate_crds::{Audience, Loaded, Problem, ProblemKind, ResourceSource, Severity};

/// Version of the entry format. Increment it when older releases could not read new entries.
const FORMAT: u32 = 1;
/// Upper bound on the bytes that encryption adds.
const ENCRYPTION_OVERHEAD_BYTES: usize = 64;
/// Max size of an encoded entry.
pub const MAX_ENTRY_BYTES: usize = MAX_MANIFEST_BYTES - ENCRYPTION_OVERHEAD_BYTES;

/// The origin of a resource. One source cannot overwrite the resources of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    /// A node's configuration files.
    Files,
    /// The admin API.
    Api,
    /// The Kubernetes API server.
    Kubernetes(Origin),
    /// This node's environment variables. Never used for stored entries.
    Environment,
}

/// Identifies one version of a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub uid: String,
    /// Increases with every change to the object, unless the API server's storage was rolled back.
    pub resource_version: u64,
}

/// A resource as it is serialized in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub source: Source,
    /// In Unix seconds.
    pub written_at_s: u64,
    /// The latest version, which may be invalid.
    pub written: ResourceSource,
    /// The last valid version, which stays active while `written` is invalid.
    pub good: Option<ResourceSource>,
    /// Set if `written` must not take effect until a broken policy is fixed. Since data format 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
}

/// Holds back a version of a resource until a broken policy is fixed. A policy is *broken* if it is so invalid that
/// nothing says which requests it applies to. See [`crate::hold`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The approximate revision of the store at which the policy broke. A hold that is older than every currently
    /// broken policy has no effect.
    pub since: u64,
    /// The version that serves meanwhile, or `None` for a new resource.
    pub earlier: Option<ResourceSource>,
}

/// The JSON form of an entry.
#[derive(Serialize, Deserialize)]
struct Versioned<E> {
    format: u32,
    /// A Consumer's identity. See [`crate::identities`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    identity: Option<u64>,
    #[serde(flatten)]
    entry: E,
}

/// An entry together with its parsed versions.
#[derive(Debug)]
pub struct StoredResource {
    /// The entry's revision in the store, or 0 if it is not stored.
    pub revision: u64,
    pub entry: Entry,
    /// A Consumer's identity, or 0. See [`crate::identities`].
    pub(crate) identity: u64,
    /// `entry.written`, parsed. `None` if it cannot be parsed.
    pub written: Option<Arc<Loaded>>,
    /// `entry.good`, parsed.
    pub good: Option<Arc<Loaded>>,
    /// Problems of this resource alone, independent of other resources.
    pub problems: Vec<Problem>,
    /// For a route, the provider names that it mentions, which may refer to providers from the environment. The
    /// `defaults` module caches them here, because it needs them again after every change of any resource.
    pub(crate) providers: OnceLock<Box<[String]>>,
}

/// Resources by key. A clone is cheap, because it shares all unchanged resources. See [`crate::resource_map`].
pub type ResourceMap = imbl::OrdMap<ResourceKey, Arc<StoredResource>>;

/// Compares by address. Two maps share their unchanged resources, so this finds their differences without comparing any
/// contents.
impl PartialEq for StoredResource {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

/// Why a stored entry cannot be read. It becomes `Problem::expected`, which is printed after the word "expected".
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("a stored resource that can be decoded: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("format {FORMAT} or older, got format {format}: upgrade this node")]
    NewerFormat { format: u32 },
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
}

impl Entry {
    /// Whether the resource waits for a broken policy, and has never been in force.
    pub(crate) fn is_new_and_held(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.earlier.is_none())
    }

    /// The version that serves: the last valid one if it is kept, and otherwise the latest.
    pub(crate) fn active(&self) -> &ResourceSource {
        self.good.as_ref().unwrap_or(&self.written)
    }

    /// Serializes the entry without encryption.
    pub fn encode(&self) -> Vec<u8> {
        self.encode_with(0)
    }

    /// Parses the last valid version, if there is one. Its problems are dropped, because only those of the latest
    /// version are reported.
    fn load_good(&self) -> Option<Loaded> {
        let (loaded, _problems) = self.good.as_ref()?.load();
        loaded
    }

    /// Serializes the entry with a Consumer's identity, or with none if that is 0.
    fn encode_with(&self, identity: u64) -> Vec<u8> {
        let identity = if identity == 0 { None } else { Some(identity) };
        serde_json::to_vec(&Versioned { format: FORMAT, identity, entry: self })
            .expect("strings and numbers serialize to JSON")
    }

    /// Returns the entry and its identity.
    fn decode(bytes: &[u8]) -> Result<(Self, u64), DecodeError> {
        // Read only the format first, because a newer entry may not parse at all.
        #[derive(Deserialize)]
        struct Header {
            format: u32,
        }
        let Header { format } = serde_json::from_slice(bytes)?;
        if format > FORMAT {
            return Err(DecodeError::NewerFormat { format });
        }
        let Versioned { entry, identity, .. } = serde_json::from_slice(bytes)?;
        Ok((entry, identity.unwrap_or(0)))
    }
}

impl StoredResource {
    /// Parses both versions of an entry.
    pub fn parse(revision: u64, entry: Entry) -> Self {
        Self::with_identity(revision, entry, 0)
    }

    /// Like `parse`, with a Consumer's identity.
    pub(crate) fn with_identity(revision: u64, entry: Entry, identity: u64) -> Self {
        let wrap = |mut loaded: Loaded| {
            loaded.stored_identity = identity;
            Arc::new(loaded)
        };
        let (written, problems) = entry.written.load();
        let good = entry.load_good().map(wrap);
        Self {
            revision,
            written: written.map(wrap),
            good,
            problems,
            entry,
            identity,
            providers: OnceLock::new(),
        }
    }

    /// Wraps a newly parsed resource that has no previous version.
    pub fn new(loaded: Loaded, problems: Vec<Problem>, source: Source, written_at_s: u64) -> Self {
        let entry = Entry { source, written_at_s, written: loaded.source().clone(), good: None, hold: None };
        Self {
            revision: 0,
            identity: 0,
            entry,
            written: Some(Arc::new(loaded)),
            good: None,
            problems,
            providers: OnceLock::new(),
        }
    }

    /// Like `parse`, for an entry whose latest version is already parsed, without problems.
    pub(crate) fn with_parsed(entry: Entry, written: Arc<Loaded>) -> Self {
        let good = entry.load_good().map(Arc::new);
        Self {
            revision: 0,
            identity: 0,
            entry,
            written: Some(written),
            good,
            problems: Vec::new(),
            providers: OnceLock::new(),
        }
    }

    /// Returns a copy with a new source and timestamp.
    #[must_use]
    pub fn with_source(&self, source: Source, written_at_s: u64) -> Self {
        self.with_entry(Entry { source, written_at_s, ..self.entry.clone() })
    }

    /// Returns a copy with another entry, which must have the same versions.
    pub(crate) fn with_entry(&self, entry: Entry) -> Self {
        Self {
            revision: self.revision,
            identity: self.identity,
            entry,
            written: self.written.clone(),
            good: self.good.clone(),
            problems: self.problems.clone(),
            providers: self.providers.clone(),
        }
    }

    /// Whether the resource passes the checks that do not involve other resources.
    pub fn is_valid(&self) -> bool {
        let rejected = self.problems.iter().any(|problem| problem.severity == Severity::Rejected);
        !rejected && self.written.as_ref().is_some_and(|written| !written.is_rejected())
    }
}

/// Converts entries to and from their stored form.
#[derive(Clone)]
pub(crate) struct EntryCodec {
    pub keyring: Keyring,
}

impl EntryCodec {
    /// Encodes an entry for the store.
    pub(crate) fn encode(&self, key: &ResourceKey, entry: &Entry, identity: u64) -> Manifest {
        let bytes = entry.encode_with(identity);

        // The key is authenticated too, so the ciphertext cannot be moved to another resource.
        let name = key.to_string();
        let secret = self.keyring.secret();
        let encrypted =
            secret.encrypt_named(self.keyring.cluster(), Purpose::Resources, (&bytes[..], &*name));
        Manifest::Encrypted(Ciphertext(encrypted))
    }

    /// Encrypts an entry that an earlier release stored in the clear. Returns `None` if the entry is already encrypted,
    /// or if neither its latest nor its last valid version has a secret. A version has one if redacting it changes
    /// anything.
    pub(crate) fn encrypt_old(&self, key: &ResourceKey, manifest: &Manifest) -> Option<Manifest> {
        let Manifest::Plain(bytes) = manifest else { return None };
        let (entry, identity) = Entry::decode(bytes).ok()?;
        let has_secret =
            |source: &ResourceSource| source.to_raw_json() != Some(source.redacted(Audience::Others));
        entry.good.iter().chain([&entry.written]).any(has_secret).then(|| self.encode(key, &entry, identity))
    }

    /// Decodes a stored entry and its identity.
    pub(crate) fn decode(&self, key: &ResourceKey, manifest: &Manifest) -> Result<(Entry, u64), DecodeError> {
        match manifest {
            Manifest::Plain(bytes) => Entry::decode(bytes),
            Manifest::Encrypted(Ciphertext(bytes)) => {
                let secret = self.keyring.secret();
                let decrypted = secret.decrypt_named(
                    self.keyring.cluster(),
                    Purpose::Resources,
                    (bytes, &key.to_string()),
                );
                Entry::decode(&decrypted?)
            }
        }
    }
}

/// Returns the store key of a resource.
pub fn key_of(loaded: &Loaded) -> ResourceKey {
    // The store needs a name. A policy without one is invalid, but it must still be stored: an invalid policy blocks
    // the requests that it might have covered.
    let name = if loaded.name.name.is_empty() { "-" } else { &loaded.name.name };
    ResourceKey::new(loaded.group(), loaded.kind, &loaded.name.namespace, name)
}

/// Formats a key as in `Problem::resource`.
pub fn name_of(key: &ResourceKey) -> String {
    let KeyParts { group: _, kind, namespace, name } = &**key;
    if namespace.is_empty() { format!("{kind} {name}") } else { format!("{kind} {namespace}/{name}") }
}

/// Returns a problem that rejects a whole resource.
pub(super) fn rejection(resource: String, expected: String) -> Problem {
    let field = String::new();
    let value = String::new();
    Problem {
        resource,
        field,
        value,
        expected,
        kind: ProblemKind::Other,
        severity: Severity::Rejected,
        location: None,
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Files => "files",
            Self::Api => "api",
            Self::Kubernetes(_) => "kubernetes",
            Self::Environment => "environment",
        })
    }
}

#[cfg(test)]
mod tests {
    use tollgate_cluster::identity::ClusterId;
    use tollgate_cluster::identity::secret::ClusterSecret;

    use super::*;

    fn codec() -> EntryCodec {
        EntryCodec { keyring: Keyring::fixed(ClusterId::random(), ClusterSecret::random()) }
    }

    fn entry(text: &str) -> (ResourceKey, Entry) {
        let variable = |name: &str| (name == "KEY").then(|| "sk-1".to_owned());
        let (loaded, _) = tollgate_crds::parse("a.yaml", text, &variable);
        let written = loaded[0].source().clone();
        (
            key_of(&loaded[0]),
            Entry { source: Source::Files, written_at_s: 7, written, good: None, hold: None },
        )
    }

    const SECRET: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nstringData: {k: sk-1}\n";
    const BACKEND: &str =
        "kind: AIServiceBackend\nmetadata: {name: a}\nspec: {url: 'http://a', apiKey: sk-1}\n";
    const MAP: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {k: VALUE}\n";

    #[test]
    fn entries_are_encrypted_and_bound_to_their_key() {
        let vault = codec();
        for text in [SECRET, BACKEND, &MAP.replace("VALUE", "sk-1")] {
            let (key, entry) = entry(text);
            let manifest = vault.encode(&key, &entry, 7);
            assert_eq!(vault.decode(&key, &manifest).unwrap(), (entry.clone(), 7), "{text}");
            let (Manifest::Plain(bytes) | Manifest::Encrypted(Ciphertext(bytes))) = &manifest;
            assert!(!String::from_utf8_lossy(bytes).contains("sk-1"), "{text}");
            assert_eq!(
                vault.decode(&key, &Manifest::Plain(entry.encode())).unwrap(),
                (entry, 0),
                "as earlier releases stored it"
            );
            let other = ResourceKey::new(&key.group, &key.kind, &key.namespace, "b");
            assert!(vault.decode(&other, &manifest).is_err(), "moved to another name: {text}");
        }
    }

    #[test]
    fn an_old_entry_is_encrypted_if_it_has_a_secret() {
        let route =
            "kind: MCPRoute\nmetadata: {name: a}\nspec: {backendRefs: [{name: b, path: '/mcp?key=sk-1'}]}";
        for (text, has_secret) in [(route, true), (MAP, false)] {
            let (key, entry) = entry(text);
            let vault = codec();
            let encrypted = vault.encrypt_old(&key, &Manifest::Plain(entry.encode()));
            assert_eq!(
                encrypted.map(|manifest| vault.decode(&key, &manifest).unwrap().0),
                has_secret.then_some(entry)
            );
        }
    }

    #[test]
    fn a_newer_format_is_reported() {
        let (key, entry) = entry(MAP);
        let text = String::from_utf8(entry.encode()).unwrap().replace("\"format\":1", "\"format\":2");
        let error = codec().decode(&key, &Manifest::Plain(text.into_bytes())).unwrap_err();
        assert!(error.to_string().contains("format 2"), "{error}");
        assert!(codec().decode(&key, &Manifest::Plain(b"{".to_vec())).is_err());
    }
}
