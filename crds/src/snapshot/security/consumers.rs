//! Finds consumers by credential: the SHA-256 hash of an API key, or the issuer and subject of a verified token.
//!
//! Only hashes of keys are stored. They are compared in constant time, so timing does not reveal how close a guess was.

use std::hash::{Hash, Hasher};
use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use ring::digest::{SHA256, digest};
use tollgate_ratelimit::selector::Dimension;

use super::{Consumer, KeyRecord};
use crate::snapshot::ResourceName;
use crate::snapshot::name_index::{NameIndex, Spellings};

/// The reason why an API key is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRejection {
    /// No consumer has this key.
    Unknown,
    /// The key has expired.
    Expired(KeyRecord),
}

/// All consumers.
#[derive(Clone, Debug, Default)]
pub struct ConsumerTable {
    by_key: imbl::HashMap<Digest, Arc<KeyRecord>>,
    /// The hash of each key, by `KeyRecord::key`.
    digests: OrdMap<Arc<str>, Digest>,
    /// The ID and the name of each key that has an ID. Several keys may have the same.
    ids: OrdSet<(Arc<str>, Arc<str>)>,
    /// The hashes that [`ConsumerTable::revoke`] has disabled.
    revoked: imbl::HashSet<Digest>,
    /// The consumers by token issuer, and then by subject.
    by_subject: OrdMap<String, OrdMap<String, Arc<Consumer>>>,
    by_name: OrdMap<Box<str>, Arc<Consumer>>,
    /// The consumers' organizations, teams and users.
    names: NameIndex,
    auth_required: bool,
}

/// The SHA-256 hash of an API key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digest([u8; 32]);

/// The error for a key or subject that already has an owner.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DuplicateCredential {
    pub(crate) owner: String,
}

impl ConsumerTable {
    /// Looks up an API key and checks its expiry against the Unix time `now_s`.
    pub fn find(&self, presented: &[u8], now_s: u64) -> Result<&KeyRecord, KeyRejection> {
        // If a manifest's `$ALICE_KEY` was never substituted, that text became the key. Anyone who can read the
        // manifest knows it, so such keys are never accepted. The same goes for the placeholder of a hidden key.
        let is_public = |text: &str| crate::is_unexpanded_variable(text) || text == crate::REDACTED;
        if str::from_utf8(presented).is_ok_and(is_public) {
            return Err(KeyRejection::Unknown);
        }
        let record = self.enabled(&Digest::of(presented)).ok_or(KeyRejection::Unknown)?;
        match record.not_after_s {
            Some(not_after_s) if not_after_s <= now_s => Err(KeyRejection::Expired(record.clone())),
            Some(_) | None => Ok(record),
        }
    }

    /// Looks up the consumer for a token's issuer and subject. The caller must have verified the token.
    pub fn by_subject(&self, issuer: &str, subject: &str) -> Option<&Arc<Consumer>> {
        self.by_subject.get(issuer)?.get(subject)
    }

    /// The consumers that the tokens of an issuer can authenticate.
    pub fn of_issuer(&self, issuer: &str) -> impl Iterator<Item = &Arc<Consumer>> {
        self.by_subject.get(issuer).into_iter().flat_map(OrdMap::values)
    }

    /// Looks up the consumer for a name in a client certificate. A listener of `gateway` must have verified it.
    pub fn by_certificate(&self, gateway: &ResourceName, name: &str) -> Option<&Arc<Consumer>> {
        self.by_subject(&Self::certificate_issuer(&String::from(gateway)), name)
    }

    /// The pseudo-issuer under which `by_subject` stores the names in a Gateway's client certificates. It starts with a
    /// NUL, so that it cannot collide with the issuer of a token.
    pub(crate) fn certificate_issuer(gateway: &str) -> String {
        ["\0", gateway].concat()
    }

    /// Looks up a consumer by `namespace/name`.
    pub fn by_name(&self, full_name: &str) -> Option<&Arc<Consumer>> {
        self.by_name.get(full_name)
    }

    /// Looks up the consumer of the key named `namespace/consumer/key`. The key need not exist.
    pub(crate) fn by_key_name(&self, key: &str) -> Option<&Arc<Consumer>> {
        self.by_name(key.rsplit_once('/')?.0)
    }

    /// Whether a token or a certificate can authenticate the consumer. Scans all subjects.
    pub fn has_subject(&self, consumer: &Consumer) -> bool {
        self.by_subject.values().flat_map(OrdMap::values).any(|one| one.name == consumer.name)
    }

    /// Returns all consumers, ordered by name.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Arc<Consumer>> {
        self.by_name.values()
    }

    /// The distinct organizations, teams or users of the consumers.
    pub fn names<'a>(&'a self, dimension: Dimension, wanted: Spellings<'a>) -> impl Iterator<Item = &'a str> {
        self.names.find(dimension, wanted)
    }

    /// The issuers of the Consumers' subjects. An issuer stays in this list after its last subject is removed.
    pub(crate) fn subject_issuers(&self) -> impl Iterator<Item = &String> {
        self.by_subject.keys()
    }

    /// The names that start with `prefix`, in order.
    pub(crate) fn names_from<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let later = self.by_name.range::<_, str>((Bound::Included(prefix), Bound::Unbounded));
        later.map(|(name, _)| &**name).take_while(move |name| name.starts_with(prefix))
    }

    /// Returns all keys that are not revoked, in arbitrary order.
    pub fn keys(&self) -> impl Iterator<Item = &KeyRecord> {
        self.by_key.iter().filter(|(digest, _)| !self.revoked.contains(*digest)).map(|(_, record)| &**record)
    }

    /// Returns a consumer's keys that are not revoked, ordered by name.
    pub fn keys_of(&self, consumer: &Consumer) -> impl Iterator<Item = &KeyRecord> + use<'_> {
        // Key names start with their consumer's name, so its keys are adjacent in the sorted map.
        let prefix = format!("{}/", consumer.full_name);
        let later = self.digests.range::<_, Arc<str>>(Arc::<str>::from(prefix.as_str())..);
        later
            .take_while(move |(name, _)| name.starts_with(&prefix))
            .filter_map(|(_, digest)| self.enabled(digest))
    }

    /// Returns the revoked keys in arbitrary order.
    pub fn revoked_keys(&self) -> impl Iterator<Item = &KeyRecord> {
        self.revoked.iter().filter_map(|digest| self.by_key.get(digest).map(Arc::as_ref))
    }

    /// Disables the key with this hash, so that it is rejected as unknown. Its consumer is kept, so revoking the last
    /// key does not allow anonymous requests. A hash is `sha256:` followed by 64 hex digits, and anything else is
    /// ignored.
    pub fn revoke(&mut self, hash: &str) {
        self.revoked.extend(Digest::parse(hash));
    }

    /// Replaces the set of revoked hashes with that of `other`.
    pub fn revoke_like(&mut self, other: &Self) {
        self.revoked = other.revoked.clone();
    }

    /// Whether a key has this hash and is not revoked.
    pub fn is_enabled(&self, hash: &str) -> bool {
        Digest::parse(hash).is_some_and(|digest| self.enabled(&digest).is_some())
    }

    /// Looks up a key by its hash, even if it is revoked.
    pub fn by_hash(&self, hash: &str) -> Option<&KeyRecord> {
        self.by_digest(&Digest::parse(hash)?)
    }

    /// Looks up the key named `namespace/consumer/key`, even if it is revoked.
    pub fn key(&self, name: &str) -> Option<&KeyRecord> {
        self.by_digest(self.digests.get(name)?)
    }

    /// The keys with this ID that are not revoked, ordered by name.
    pub fn keys_with_id<'a>(&'a self, id: &str) -> impl Iterator<Item = &'a KeyRecord> + use<'a> {
        let id = Arc::<str>::from(id);
        let later = self.ids.range((Arc::clone(&id), Arc::<str>::from(""))..);
        later
            .take_while(move |(other, _)| *other == id)
            .filter_map(|(_, name)| self.enabled(self.digests.get(name)?))
    }

    /// Returns the hash of the key named `namespace/consumer/key`, even if it is revoked.
    pub fn hash_of(&self, key: &str) -> Option<String> {
        let Digest(bytes) = self.digests.get(key)?;
        Some(format!("sha256:{}", hex::encode(bytes)))
    }

    pub(crate) fn by_digest(&self, digest: &Digest) -> Option<&KeyRecord> {
        self.by_key.get(digest).map(Arc::as_ref)
    }

    /// Looks up a key, unless it is revoked.
    fn enabled(&self, digest: &Digest) -> Option<&KeyRecord> {
        let record = self.by_digest(digest)?;
        if self.revoked.contains(digest) { None } else { Some(record) }
    }

    /// Whether anonymous requests are allowed, which is the case only if no Consumer is defined. An invalid Consumer
    /// counts as defined, so that a configuration error never disables authentication. For the Consumers of tenants,
    /// see [`Snapshot::requires_auth`](crate::Snapshot::requires_auth).
    pub fn allows_anonymous(&self) -> bool {
        !self.auth_required
    }

    /// Requires authentication, even if there are no consumers.
    pub fn require_auth(&mut self) {
        self.auth_required = true;
    }
}

impl Digest {
    /// Hashes an API key.
    pub(crate) fn of(key: &[u8]) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, key).as_ref());
        Self(bytes)
    }

    /// Parses `sha256:` followed by 64 hex digits.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text.strip_prefix("sha256:")?, &mut bytes).ok()?;
        Some(Self(bytes))
    }
}

impl PartialEq for Digest {
    /// Compares in constant time.
    fn eq(&self, other: &Self) -> bool {
        // The differences of all bytes are combined, without stopping at the first.
        self.0.iter().zip(&other.0).fold(0, |differing, (a, b)| differing | (a ^ b)) == 0
    }
}

impl Eq for Digest {}

impl Hash for Digest {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl ConsumerTable {
    /// Adds a consumer. Its credentials are added separately.
    pub(crate) fn add(&mut self, consumer: &Arc<Consumer>) {
        self.remove(&consumer.full_name);
        self.by_name.insert(consumer.full_name.as_str().into(), Arc::clone(consumer));
        self.names.add(consumer.caller_names());
    }

    /// Removes a consumer. Its credentials are removed separately.
    pub(crate) fn remove(&mut self, full_name: &str) -> Option<Arc<Consumer>> {
        let consumer = self.by_name.remove(full_name)?;
        self.names.remove(consumer.caller_names());
        Some(consumer)
    }

    /// Adds an API key. If the key is already registered, the first owner keeps it.
    pub(crate) fn add_key(&mut self, digest: Digest, record: KeyRecord) -> Result<(), DuplicateCredential> {
        if let Some(other) = self.by_key.get(&digest) {
            return Err(DuplicateCredential { owner: other.key.to_string() });
        }
        self.digests.insert(Arc::clone(&record.key), digest);
        if let Some(id) = record.id() {
            self.ids.insert((Arc::clone(id), Arc::clone(&record.key)));
        }
        self.by_key.insert(digest, Arc::new(record));
        Ok(())
    }

    pub(crate) fn remove_key(&mut self, digest: &Digest) {
        if let Some(record) = self.by_key.remove(digest) {
            self.digests.remove(&record.key);
            if let Some(id) = record.id() {
                self.ids.remove(&(Arc::clone(id), Arc::clone(&record.key)));
            }
        }
    }

    /// Adds a token subject. If the subject is already registered, the first owner keeps it.
    pub(crate) fn add_subject(
        &mut self,
        issuer: &str,
        subject: &str,
        consumer: &Arc<Consumer>,
    ) -> Result<(), DuplicateCredential> {
        let subjects = self.by_subject.entry(issuer.to_owned()).or_default();
        if let Some(other) = subjects.get(subject) {
            return Err(DuplicateCredential { owner: other.full_name.clone() });
        }
        subjects.insert(subject.to_owned(), Arc::clone(consumer));
        Ok(())
    }

    pub(crate) fn remove_subject(&mut self, issuer: &str, subject: &str) {
        if let Some(subjects) = self.by_subject.get_mut(issuer) {
            subjects.remove(subject);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::snapshot::{Allowlist, KeySuccessors};

    fn consumer(name: &str) -> Arc<Consumer> {
        Arc::new(Consumer {
            name: ResourceName::new("default", name),
            full_name: format!("default/{name}"),
            organization: None,
            team: None,
            user: None,
            labels: BTreeMap::new(),
            trusted_for_end_users: false,
            model_aliases: [].into(),
            allowlist: Allowlist::default(),
            bound_by: None,
            key_successors: KeySuccessors::default(),
            end_user: None,
            identity: 0,
            is_tenant: false,
        })
    }

    #[test]
    fn a_key_is_found_by_its_hash_until_it_expires() {
        let mut builder = ConsumerTable::default();
        let record = |key: &str, not_after_s| KeyRecord {
            consumer: consumer("alice"),
            key: key.into(),
            not_after_s,
            allowlist: None,
            is_suspended: false,
            details: None,
        };
        builder.add_key(Digest::of(b"sk-1"), record("one", Some(100))).unwrap();
        assert_eq!(
            builder.add_key(Digest::of(b"sk-1"), record("two", None)),
            Err(DuplicateCredential { owner: "one".into() })
        );
        builder.add_key(Digest::of(b"sk-2"), record("two", None)).unwrap();
        let table = builder;
        #[rustfmt::skip]
        let rows = [
            ("sk-1", 99,       Ok("one"),                                           "its last second"),
            ("sk-1", 100,      Err(KeyRejection::Expired(record("one", Some(100)))), "over"),
            ("sk-2", u64::MAX, Ok("two"),                                           "for ever"),
            ("sk-3", 0,        Err(KeyRejection::Unknown),                            "nobody's"),
            ("",     0,        Err(KeyRejection::Unknown),                            "no key is nobody's"),
        ];
        for (key, now_s, want, why) in rows {
            let got = table.find(key.as_bytes(), now_s).map(|record| &*record.key);
            assert_eq!(got, want, "{why}");
        }
    }

    #[test]
    fn revoking_the_only_key_keeps_authentication_on() {
        let mut builder = ConsumerTable::default();
        let alice = consumer("alice");
        builder.add(&alice);
        builder.require_auth();
        let record = KeyRecord { key: "one".into(), ..KeyRecord::keyless(alice) };
        builder.add_key(Digest::of(b"sk-1"), record.clone()).unwrap();
        let mut table = builder;
        let hash = table.hash_of("one").unwrap();
        assert!(table.is_enabled(&hash));
        table.revoke(&hash);
        assert_eq!(table.find(b"sk-1", 0), Err(KeyRejection::Unknown));
        assert!(!table.is_enabled(&hash) && !table.allows_anonymous());
        assert_eq!(table.by_hash(&hash), Some(&record));
        assert_eq!(table.hash_of("one"), Some(hash));
    }

    #[test]
    fn hashes_are_those_of_sha256() {
        // FIPS 180-4, the message "abc".
        let abc = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(Digest::parse(abc), Some(Digest::of(b"abc")));
        assert_ne!(Digest::parse(abc), Some(Digest::of(b"abd")));
        assert_eq!(Digest::parse(&abc[..70]), None);
    }

    #[test]
    fn subjects_are_scoped_to_their_issuer() {
        let mut builder = ConsumerTable::default();
        builder.add_subject("https://a", "1", &consumer("alice")).unwrap();
        builder.add_subject("https://b", "1", &consumer("bob")).unwrap();
        let taken = builder.add_subject("https://a", "1", &consumer("eve"));
        assert_eq!(taken, Err(DuplicateCredential { owner: "default/alice".into() }));
        let table = builder;
        let name =
            |issuer, subject| table.by_subject(issuer, subject).map(|consumer| consumer.name.name.as_str());
        assert_eq!(name("https://a", "1"), Some("alice"));
        assert_eq!(name("https://b", "1"), Some("bob"));
        assert_eq!((name("https://a", "2"), name("https://c", "1")), (None, None));
    }
}
