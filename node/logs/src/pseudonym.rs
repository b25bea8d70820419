//! Erases a person from the ledger and the logs, by replacing their names with pseudonyms.
//!
//! A pseudonym is a keyed hash of the name, so every node chooses the same one, and a later erasure recognizes the rows
//! that an earlier one has changed.
//!
//! A request has four names: its consumer (`namespace/name`), API key, user and end user. Arrays of four names are in
//! this order. The operator lists the person's names, and each of the four is replaced only if it is the person's:
//!
//! - The consumer, with its key and its user, if the consumer or its user is listed.
//! - The key alone, if it is listed as `key` or `namespace/name/key`.
//! - The end user alone, if it is listed.
//!
//! A *run* is one erasure. It changes ledger rows ([`Pseudonymizer::row`]) and log *records*. Rows also reveal which
//! consumers are the person's. A node that missed the run repeats it on its logs later, from a [`HashedPerson`].

use std::collections::BTreeSet;
use std::ops::Range;

use ring::hmac;
use serde::{Deserialize, Serialize};
use tollgate_ratelimit::quota_state::rows::Rows;

use crate::quotes;

const PREFIX: &str = "pseudonym-";
/// The text that replaces the error message of a request that has reached a backend, because it may quote the prompt.
pub(crate) const ERASED: &str = "(erased)";
const HASH_BYTES: usize = 8;
/// The namespace of a consumer that is named without one.
const DEFAULT_NAMESPACE: &str = "default";

/// What identifies a person.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Person {
    /// Exact values of the columns `user`, `end_user`, `consumer` and `key`.
    pub names: BTreeSet<String>,
    /// The pseudonyms of the person's consumers. An older incident has no user, so it is matched by its consumer.
    pub consumers: BTreeSet<String>,
}

/// A [`Person`] without any name in plain text. It can be stored for the nodes that have yet to change their logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HashedPerson {
    /// The keyed hashes of [`Person::names`].
    pub names: BTreeSet<String>,
    /// The keyed hashes of the last part of each name, which may be the name of a key.
    pub key_names: BTreeSet<String>,
    /// The same as [`Person::consumers`].
    pub consumers: BTreeSet<String>,
}

/// The names in a row that can be a person's: consumer, key, user and end user, in the order of the columns.
pub type CallerNames = [String; 4];

/// How the person is involved in a request.
#[derive(Clone, Copy)]
pub(crate) struct Roles {
    /// The request's consumer is the person's, and so is its user.
    pub(crate) is_consumer: bool,
    /// The request's API key is the person's, even if the consumer is not.
    pub(crate) owns_key: bool,
    /// A trusted application sent the request on the person's behalf.
    pub(crate) is_end_user: bool,
}

impl Roles {
    pub(crate) const fn any(self) -> bool {
        self.is_consumer || self.owns_key || self.is_end_user
    }

    /// Returns `[user, end_user]`, with an empty string for a name that is someone else's or already a pseudonym.
    pub(crate) fn own_names<'n>(self, user: &'n str, end_user: &'n str) -> [&'n str; 2] {
        [(self.is_consumer, user), (self.is_end_user, end_user)]
            .map(|(is_own, name)| if is_own && !is_pseudonym(name) { name } else { "" })
    }
}

/// Applies one person's pseudonyms.
#[derive(Clone)]
pub struct Pseudonymizer {
    key: hmac::Key,
    /// The person. Their consumers are added as rows reveal them.
    pub person: Person,
    /// The real names of the person's consumers that rows have revealed so far, for the report to the operator.
    pub found_consumers: BTreeSet<String>,
    /// The entries of `person.names` that have matched a row or a Consumer so far, for the report to the operator.
    pub matched_names: BTreeSet<String>,
    /// The pseudonyms of `person.names`. They identify the user in a row that an earlier run has changed.
    name_pseudonyms: BTreeSet<String>,
    /// In a repeated run, the hashes that stand in for `person.names`. Otherwise empty.
    hashed: HashedPerson,
    /// Log records in this time range are not changed. It is empty unless an earlier run is repeated.
    spared_ms: Range<u64>,
}

impl Pseudonymizer {
    /// `secret` is the same on all nodes, and is kept by backups.
    pub fn new(secret: &[u8], person: Person) -> Self {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"tollgate pseudonyms");
        let key = hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref());
        let mut new = Self {
            key,
            person,
            found_consumers: BTreeSet::new(),
            matched_names: BTreeSet::new(),
            name_pseudonyms: BTreeSet::new(),
            hashed: HashedPerson::default(),
            spared_ms: 0..0,
        };
        new.name_pseudonyms = new.person.names.iter().map(|name| new.pseudonym(name)).collect();
        new
    }

    /// Repeats an earlier run on a node's logs. Records from `spared_ms` are newer than that run, and stay as they are.
    pub fn from_hashes(secret: &[u8], hashed: HashedPerson, spared_ms: Range<u64>) -> Self {
        let person = Person { names: BTreeSet::new(), consumers: hashed.consumers.clone() };
        Self { hashed, spared_ms, ..Self::new(secret, person) }
    }

    /// The person, for [`Self::from_hashes`].
    pub fn hashed_person(&self) -> HashedPerson {
        let Person { names, consumers } = &self.person;
        HashedPerson {
            names: names.iter().map(|name| self.hash(name)).collect(),
            key_names: names.iter().map(|name| self.hash(last_part(name))).collect(),
            consumers: consumers.clone(),
        }
    }

    /// The pseudonym of a name. Placeholders and pseudonyms stay as they are.
    pub fn pseudonym(&self, name: &str) -> String {
        // `Rows::OTHER` is the ledger's placeholder for names that did not fit in its table.
        if name.is_empty() || name == Rows::OTHER || is_pseudonym(name) {
            return name.to_owned();
        }
        self.hash(name)
    }

    fn hash(&self, name: &str) -> String {
        format!("{PREFIX}{}", hex::encode(&hmac::sign(&self.key, name.as_bytes()).as_ref()[..HASH_BYTES]))
    }

    /// Whether the operator has listed this name. A repeated run knows the list only by its hashes.
    fn is_listed(&self, name: &str) -> bool {
        self.person.names.contains(name) || self.has_hash_in(&self.hashed.names, name)
    }

    /// Whether `hashes` has the hash of `name`. The emptiness checks come first, to avoid hashing.
    fn has_hash_in(&self, hashes: &BTreeSet<String>, name: &str) -> bool {
        !hashes.is_empty() && !name.is_empty() && hashes.contains(&self.hash(name))
    }

    /// Whether a record of the logs from this time must stay as it is.
    pub(crate) fn spares(&self, time_ms: u64) -> bool {
        self.spared_ms.contains(&time_ms)
    }

    /// Whether content from this time and this caller must be erased.
    pub fn erases(&self, time_ms: u64, caller: [&str; 4]) -> bool {
        !self.spares(time_ms) && self.roles(caller).any()
    }

    /// Whether a consumer is the person's, judging by its name and its `user`. If so, it is added to
    /// `person.consumers`, so that `owns` later recognizes it without the user.
    pub fn claim_consumer(&mut self, consumer: &str, user: &str) -> bool {
        let is_own = self.person.names.contains(user)
            || self.name_pseudonyms.contains(user)
            || self.is_listed_consumer(consumer);
        if is_own && !self.found_consumers.contains(consumer) {
            let pseudonym = self.consumer_pseudonym(consumer);
            if pseudonym != consumer {
                self.found_consumers.insert(consumer.to_owned());
            }
            self.person.consumers.insert(pseudonym);
        }
        is_own
    }

    /// Returns a ledger row's new names, or `None` if they stay. Also records the consumer and the listed names that
    /// the row matches.
    pub fn row(&mut self, old @ [consumer, key, user, end_user]: [&str; 4]) -> Option<CallerNames> {
        let owns_consumer = self.claim_consumer(consumer, user);
        let is_listed_key = self.is_listed_key(consumer, key);
        let is_end_user = self.person.names.contains(end_user);
        if !(owns_consumer || is_listed_key || is_end_user) {
            return None;
        }
        self.note_names(old);
        let pseudonym_if =
            |is_personal: bool, name: &str| if is_personal { self.pseudonym(name) } else { name.to_owned() };
        let new = [
            if owns_consumer { self.consumer_pseudonym(consumer) } else { consumer.to_owned() },
            pseudonym_if(owns_consumer || is_listed_key, key),
            pseudonym_if(owns_consumer, user),
            pseudonym_if(is_end_user, end_user),
        ];
        (new != old).then_some(new)
    }

    /// Records in `matched_names` which of the person's names match this caller, in any accepted spelling.
    pub fn note_names(&mut self, [consumer, key, user, end_user]: [&str; 4]) {
        if self.matched_names.len() == self.person.names.len() {
            return;
        }
        let full_key = format!("{consumer}/{key}");
        let short_consumer = without_default_namespace(consumer).unwrap_or(consumer);
        let short_key = without_default_namespace(&full_key).unwrap_or(&full_key);
        for spelling in [consumer, short_consumer, key, &full_key, short_key, user, end_user] {
            if self.person.names.contains(spelling) {
                self.matched_names.insert(spelling.to_owned());
            }
        }
    }

    /// A record's message without the person. `user` and `end_user` are the record's names that are theirs, or empty.
    /// The whole message is erased if it may quote the prompt, or names the person in a way that cannot be replaced.
    pub(crate) fn message(
        &self,
        message: &str,
        may_quote_prompt: bool,
        [user, end_user]: [&str; 2],
    ) -> String {
        let replaced = self.text(message);
        let still_names_person = may_mention(&replaced, [user, end_user]);
        // `quotes::hide` returns `Some` if a part of the message is marked as possibly quoting content.
        let must_erase = may_quote_prompt || still_names_person || quotes::hide(message).is_some();
        if must_erase && !message.is_empty() { ERASED.to_owned() } else { replaced }
    }

    /// A quick test for skipping files: whether a consumer, key, user or end user with this name could be the person's.
    /// It has false positives, because the last part of a name such as `namespace/consumer/key` matches too.
    pub(crate) fn may_be_named_by(&self, value: &str) -> bool {
        self.owns(value)
            || self.is_listed(value)
            || self.person.names.iter().any(|name| last_part(name) == value)
            || self.has_hash_in(&self.hashed.key_names, value)
    }

    /// The person's roles in a request with these names.
    pub(crate) fn roles(&self, [consumer, key, user, end_user]: [&str; 4]) -> Roles {
        let is_consumer = self.is_listed(user) || self.owns(consumer);
        Roles {
            is_consumer,
            owns_key: is_consumer || self.is_listed_key(consumer, key),
            is_end_user: self.is_listed(end_user),
        }
    }

    /// Replaces the full names of the person's consumers and keys in a message.
    pub(crate) fn text(&self, text: &str) -> String {
        let words = text.split(' ').map(|word| self.replace_word(word).unwrap_or_else(|| word.to_owned()));
        words.collect::<Vec<_>>().join(" ")
    }

    /// Replaces a word that is the person's consumer (`namespace/name`), a key of that consumer (`namespace/name/key`),
    /// or the person's key at someone else's consumer. Keeps punctuation around it. Returns `None` for any other word.
    fn replace_word(&self, word: &str) -> Option<String> {
        let name = word.trim_matches(['`', '(', ')', ',', ';', ':', '.']);
        let (parent, last) = name.rsplit_once('/')?;
        let new = if self.owns(name) {
            self.consumer_pseudonym(name)
        } else if self.owns(parent) {
            format!("{}/{}", self.consumer_pseudonym(parent), self.pseudonym(last))
        } else if parent.contains('/') && self.is_listed_key(parent, last) {
            format!("{parent}/{}", self.pseudonym(last))
        } else {
            return None;
        };
        Some(word.replacen(name, &new, 1))
    }

    /// Whether the consumer is the person's: it is one of their names, or [`Self::claim_consumer`] has found it.
    /// `consumer` may be a real name or a pseudonym.
    pub(crate) fn owns(&self, consumer: &str) -> bool {
        self.is_listed_consumer(consumer)
            || self.person.consumers.contains(&self.consumer_pseudonym(consumer))
    }

    /// Whether the operator has listed this consumer in `person.names`. The default namespace may be omitted there.
    fn is_listed_consumer(&self, consumer: &str) -> bool {
        // Anonymous requests and the ledger's overflow rows have no namespace, and belong to nobody.
        if !consumer.contains('/') {
            return false;
        }
        without_default_namespace(consumer).is_some_and(|name| self.is_listed(name))
            || self.is_listed(consumer)
    }

    /// Whether one of the person's names is this key, with or without its consumer.
    pub(crate) fn is_listed_key(&self, consumer: &str, key: &str) -> bool {
        // Nearly all keys fail this test, which spares building their full names.
        let may_be_named = self.person.names.iter().any(|name| name.ends_with(key))
            || self.has_hash_in(&self.hashed.key_names, last_part(key));
        if key.is_empty() || !may_be_named {
            return false;
        }
        let is_listed_under = |owner: &str| self.is_listed(&format!("{owner}/{key}"));
        self.is_listed(key)
            || is_listed_under(consumer)
            || without_default_namespace(consumer).is_some_and(is_listed_under)
    }

    /// The pseudonym of a consumer. It keeps the namespace, so that totals by tenant do not change.
    pub fn consumer_pseudonym(&self, consumer: &str) -> String {
        match consumer.split_once('/') {
            Some((namespace, name)) if !is_pseudonym(name) => {
                format!("{namespace}/{}", self.pseudonym(consumer))
            }
            Some(_) | None => consumer.to_owned(),
        }
    }
}

/// Whether a message may contain one of these names. A budget's refusal encodes names, so only the first alphanumeric
/// word of each is compared: `ann` for `ann@example.com`. A non-ASCII end user always counts as mentioned.
fn may_mention(message: &str, [user, end_user]: [&str; 2]) -> bool {
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let first_words = [user, end_user].map(|name| name.split(is_separator).find(|word| !word.is_empty()));
    message.split(is_separator).any(|word| first_words.contains(&Some(word))) || !end_user.is_ascii()
}

/// Returns `name` for `default/name`, and `None` in any other namespace.
fn without_default_namespace(full_name: &str) -> Option<&str> {
    full_name.strip_prefix(DEFAULT_NAMESPACE)?.strip_prefix('/')
}

/// The text after the last `/`, such as `key` for `namespace/consumer/key`.
fn last_part(name: &str) -> &str {
    name.rsplit_once('/').map_or(name, |(_, last)| last)
}

fn is_pseudonym(name: &str) -> bool {
    name.strip_prefix(PREFIX)
        .is_some_and(|hash| hash.len() == 2 * HASH_BYTES && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::incidents::Incident;

    fn of(names: &[&str]) -> Pseudonymizer {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        Pseudonymizer::new(b"secret", Person { names, ..Person::default() })
    }

    #[test]
    fn only_the_persons_names_change_and_only_once() {
        #[rustfmt::skip]
        let rows = [
            // consumer, key, user, end user          changed
            (["default/a1", "pc", "ann", ""],         "cku-", "her consumer"),
            (["default/ann", "pc", "a@x", "joe"],     "cku-", "named like her"),
            (["default/app", "pc", "", "ann"],        "---e", "an application acts for her"),
            (["default/app", "ann", "", ""],          "-k--", "her key of a shared consumer"),
            (["default/ci", "k1", "", ""],            "-k--", "a key by its full name"),
            (["default/app", "k1", "", ""],           "----", "the same key name elsewhere"),
            (["other/ann", "pc", "other/ann", ""],    "----", "another tenant's Ann"),
            (["default/a1", "pc", "anna", "joann"],   "----", "the consumer's next user"),
        ];
        for (old, want, why) in rows {
            let mut names = of(&["ann", "ci/k1"]);
            let new = names.row(old).unwrap_or(old.map(str::to_owned));
            let changed = old
                .iter()
                .zip(&new)
                .zip("ckue".chars())
                .map(|((old, new), mark)| if old == new { '-' } else { mark });
            assert_eq!(changed.collect::<String>(), want, "{why}");
            assert_eq!(names.row(new.each_ref().map(String::as_str)), None, "{why}");
        }
    }

    #[test]
    fn hashes_identify_the_same_records_as_names_except_newer_ones() {
        let mut plain = of(&["ann", "ci/k1"]);
        plain.claim_consumer("default/a1", "ann");
        let person = plain.hashed_person();
        assert!(!format!("{person:?}").contains("ann") && !format!("{person:?}").contains("k1"));
        let hashed = Pseudonymizer::from_hashes(b"secret", person, 10..20);
        #[rustfmt::skip]
        let rows = [
            (["default/a1", "pc", "", ""],     true),
            (["default/a2", "pc", "ann", ""],  true),
            (["default/ann", "pc", "", ""],    true),
            (["default/app", "pc", "", "ann"], true),
            (["default/app", "ann", "", ""],   true),
            (["default/ci", "k1", "", ""],     true),
            (["default/app", "k1", "", ""],    false),
            (["other/ann", "pc", "joann", ""], false),
        ];
        for (names, is_named) in rows {
            assert_eq!([plain.roles(names).any(), hashed.roles(names).any()], [is_named; 2], "{names:?}");
            assert!(!is_named || names.iter().any(|name| hashed.may_be_named_by(name)), "{names:?}");
        }
        for (time_ms, is_changed) in [(9, true), (10, false), (20, true)] {
            let mut incident = Incident { time_ms, consumer: "default/a1".to_owned(), ..Incident::default() };
            assert_eq!(hashed.incident(&mut incident), is_changed, "at {time_ms}");
        }
    }

    #[test]
    fn a_later_run_finds_the_consumer_of_an_incident_in_changed_rows() {
        let row = of(&["ann"]).row(["default/a1", "pc", "ann", ""]).unwrap();
        let mut later = of(&["ann"]);
        later.row(row.each_ref().map(String::as_str));
        let message = "the key `default/a1/pc` has expired; Budget default/a12 is fine".to_owned();
        let mut incident = Incident { consumer: "default/a1".to_owned(), message, ..Incident::default() };
        assert!(later.incident(&mut incident));
        let want = format!("the key `{}/{}` has expired; Budget default/a12 is fine", row[0], row[1]);
        assert_eq!((&incident.consumer, &incident.message), (&row[0], &want));
        assert!(!later.incident(&mut incident));
    }
}
