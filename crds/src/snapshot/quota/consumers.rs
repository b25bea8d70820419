//! Finds consumers by credential: the SHA-256 hash of an API key, or the issuer and subject of a verified token.
//!
//! Only hashes of keys are stored. They are compared in constant time, so timing does not reveal how close a guess was.

use std::collections::{BTreeMap, HashMap};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ring::digest::{SHA256, digest};

use super::Allowed;
use crate::snapshot::ResourceName;

/// An authenticated client, as identified in budgets and the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// The resource's name.
    pub name: ResourceName,
    /// The name as `namespace/name`, under which the ledger records usage.
    pub full_name: String,
    /// The consumer's organization.
    pub organization: Option<String>,
    /// The consumer's team.
    pub team: Option<String>,
    /// The user that the consumer represents.
    pub user: Option<String>,
    /// Additional attributes that budgets can match or be split by.
    pub labels: BTreeMap<String, String>,
    /// Whether the consumer may name an end user in its requests.
    pub trusted_for_end_users: bool,
    /// The models, routes and Gateways that the consumer may use.
    pub allowed: Allowed,
    /// The end user of the current request. If `None`, the consumer acts for itself.
    pub end_user: Option<String>,
}

/// A registered API key and its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The consumer that owns the key.
    pub consumer: Arc<Consumer>,
    /// The key's name as `namespace/consumer/key`. Key names are unique only within a consumer.
    pub key: Arc<str>,
    /// The Unix time in seconds from which the key is refused.
    pub not_after_s: Option<u64>,
    /// Restrictions for this key, in addition to those of the consumer.
    pub allowed: Option<Arc<Allowed>>,
}

/// The reason why an API key is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyRefused {
    /// No consumer has this key.
    Unknown,
    /// The key has expired.
    Expired {
        /// The key, as `namespace/consumer/key`.
        key: String,
    },
}

/// All consumers.
#[derive(Debug, Default)]
pub struct ConsumerTable {
    by_key: HashMap<Digest, Holder>,
    by_subject: HashMap<String, HashMap<String, Arc<Consumer>>>,
    all: Vec<Arc<Consumer>>,
    /// Requires authentication even if `all` is empty, for example because a Consumer is invalid.
    is_closed: bool,
}

/// The SHA-256 hash of an API key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digest([u8; 32]);

/// The error for a key or subject that already has an owner.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Taken {
    pub(crate) by: String,
}

/// Builds a [`ConsumerTable`].
#[derive(Debug, Default)]
pub(crate) struct ConsumerBuilder(ConsumerTable);

impl ConsumerTable {
    /// Looks up an API key and checks its expiry against the Unix time `now_s`.
    pub fn find(&self, presented: &[u8], now_s: u64) -> Result<&Holder, KeyRefused> {
        let holder = self.by_key.get(&Digest::of(presented)).ok_or(KeyRefused::Unknown)?;
        match holder.not_after_s {
            Some(not_after_s) if not_after_s <= now_s => {
                Err(KeyRefused::Expired { key: holder.key.to_string() })
            }
            Some(_) | None => Ok(holder),
        }
    }

    /// Looks up the consumer for a token's issuer and subject. The caller must have verified the token.
    pub fn by_subject(&self, issuer: &str, subject: &str) -> Option<&Arc<Consumer>> {
        self.by_subject.get(issuer)?.get(subject)
    }

    /// Returns all consumers in resource order.
    pub fn all(&self) -> &[Arc<Consumer>] {
        &self.all
    }

    /// Returns all keys in arbitrary order.
    pub fn keys(&self) -> impl Iterator<Item = &Holder> {
        self.by_key.values()
    }

    pub(super) fn keys_of(&self, consumer: &Consumer) -> usize {
        self.by_key.values().filter(|holder| holder.consumer.name == consumer.name).count()
    }

    /// Whether anonymous requests are allowed, which is the case only if no Consumer is defined. An invalid Consumer
    /// counts as defined, so that a configuration error never disables authentication.
    pub fn is_open(&self) -> bool {
        self.all.is_empty() && !self.is_closed
    }

    /// Requires authentication, even if there are no consumers.
    pub fn close(&mut self) {
        self.is_closed = true;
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
        self.0.iter().zip(&other.0).fold(0, |differing, (a, b)| differing | (a ^ b)) == 0
    }
}

impl Eq for Digest {}

impl Hash for Digest {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl ConsumerBuilder {
    /// Requires authentication, because a Consumer is defined but invalid.
    pub(crate) fn close(&mut self) {
        self.0.close();
    }

    /// Adds a consumer. Its credentials are added separately.
    pub(crate) fn add(&mut self, consumer: &Arc<Consumer>) {
        self.0.all.push(Arc::clone(consumer));
    }

    /// Adds an API key. If the key is already registered, the first owner keeps it.
    pub(crate) fn add_key(&mut self, digest: Digest, holder: Holder) -> Result<(), Taken> {
        if let Some(other) = self.0.by_key.get(&digest) {
            return Err(Taken { by: other.key.to_string() });
        }
        self.0.by_key.insert(digest, holder);
        Ok(())
    }

    /// Adds a token subject. If the subject is already registered, the first owner keeps it.
    pub(crate) fn add_subject(
        &mut self,
        (issuer, subject): (&str, &str),
        consumer: &Arc<Consumer>,
    ) -> Result<(), Taken> {
        let subjects = self.0.by_subject.entry(issuer.to_owned()).or_default();
        if let Some(other) = subjects.get(subject) {
            return Err(Taken { by: other.full_name.clone() });
        }
        subjects.insert(subject.to_owned(), Arc::clone(consumer));
        Ok(())
    }

    pub(crate) fn build(self) -> ConsumerTable {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(name: &str) -> Arc<Consumer> {
        Arc::new(Consumer {
            name: ResourceName::new("default", name),
            full_name: format!("default/{name}"),
            organization: None,
            team: None,
            user: None,
            labels: BTreeMap::new(),
            trusted_for_end_users: false,
            allowed: Allowed::default(),
            end_user: None,
        })
    }

    #[test]
    fn a_key_is_found_by_its_hash_until_it_expires() {
        let mut builder = ConsumerBuilder::default();
        let holder = |key: &str, not_after_s| Holder {
            consumer: consumer("alice"),
            key: key.into(),
            not_after_s,
            allowed: None,
        };
        builder.add_key(Digest::of(b"sk-1"), holder("one", Some(100))).unwrap();
        assert_eq!(
            builder.add_key(Digest::of(b"sk-1"), holder("two", None)),
            Err(Taken { by: "one".into() })
        );
        builder.add_key(Digest::of(b"sk-2"), holder("two", None)).unwrap();
        let table = builder.build();
        #[rustfmt::skip]
        let rows = [
            ("sk-1", 99,       Ok("one"),                                           "its last second"),
            ("sk-1", 100,      Err(KeyRefused::Expired { key: "one".into() }),      "over"),
            ("sk-2", u64::MAX, Ok("two"),                                           "for ever"),
            ("sk-3", 0,        Err(KeyRefused::Unknown),                            "nobody's"),
            ("",     0,        Err(KeyRefused::Unknown),                            "no key is nobody's"),
        ];
        for (key, now_s, want, why) in rows {
            let got = table.find(key.as_bytes(), now_s).map(|holder| &*holder.key);
            assert_eq!(got, want, "{why}");
        }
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
    fn a_subject_is_one_issuers() {
        let mut builder = ConsumerBuilder::default();
        builder.add_subject(("https://a", "1"), &consumer("alice")).unwrap();
        builder.add_subject(("https://b", "1"), &consumer("bob")).unwrap();
        let taken = builder.add_subject(("https://a", "1"), &consumer("eve"));
        assert_eq!(taken, Err(Taken { by: "default/alice".into() }));
        let table = builder.build();
        let name =
            |issuer, subject| table.by_subject(issuer, subject).map(|consumer| consumer.name.name.as_str());
        assert_eq!(name("https://a", "1"), Some("alice"));
        assert_eq!(name("https://b", "1"), Some("bob"));
        assert_eq!((name("https://a", "2"), name("https://c", "1")), (None, None));
    }
}
