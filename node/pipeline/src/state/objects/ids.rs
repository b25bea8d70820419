//! The gateway's IDs for stored objects. Clients keep them for years, so their format must not change.
//!
//! ```text
//! ID         resp_ tg0x base32(nonce, encrypt(flags, owner, account, provider's ID))
//! name       tg0n base32(tag, key number) _ the client's name
//! reasoning  tg0r base32(account) _ the provider's text
//! ```
//!
//! - An *ID* keeps the provider's prefix, such as `resp_`, and hides the rest.
//! - A *name*, such as a file name, is marked before it goes to the provider. The provider lists all objects of an
//!   account together, and the mark shows which of them belong to an owner.
//! - Encrypted *reasoning* is marked with its account, because only that account can decrypt it.
//!
//! The nonce is a MAC of the plaintext (SIV, RFC 5297), so one object always gets the same ID.
//!
//! A stored object is a file, response, batch or the like that a provider keeps. Its *owner* is the consumer or team
//! that may use it, and its *account* is the backend and API key that store it.

use data_encoding::BASE32_DNSSEC as BASE32;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use tollgate_crds::ResourceName;
use tollgate_history::owner::Owner;
use tollgate_identity::consumer::Consumer;

/// All markers start with this.
pub(crate) const MARKER: &str = "tg0";
const ID_MARKER: &str = "tg0x";
const NAME_MARKER: &str = "tg0n";
const REASONING_MARKER: &str = "tg0r";
/// The length of the base32 part of a marked name or reasoning, which encodes ten bytes.
const TAG_CHARS: usize = 16;
/// The prefixes that stay readable, because clients and people tell objects apart by them.
const PREFIXES: [&str; 12] = [
    "resp_",
    "conv_",
    "file-",
    "file_",
    "assistant-",
    "vs_",
    "vsfb_",
    "cntr_",
    "container_",
    "msg_",
    "batch_",
    "msgbatch_",
];

/// A keyed hash of a backend's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendId([u8; 6]);

/// Where an object is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProviderAccount {
    pub backend: BackendId,
    /// The number of the backend's API key, or 0 if it has none. The number stays the same when the secret is rotated.
    pub key: u32,
}

/// What the gateway knows about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub owner: Owner,
    pub account: ProviderAccount,
    /// Whether the object refers to other objects that a client named by the provider's ID. Those may belong to
    /// anybody. The IDs within this object must then not be encrypted for its owner, because that would grant access to
    /// them.
    pub(crate) has_unowned: bool,
}

/// Encrypts and decrypts IDs.
pub struct ObjectCipher {
    mac: hmac::Key,
    cipher: LessSafeKey,
}

impl ObjectCipher {
    pub(crate) fn new(key: [u8; 32]) -> Self {
        let mac = hmac::Key::new(hmac::HMAC_SHA256, &key);
        // The encryption key is derived from the MAC key.
        let cipher = UnboundKey::new(&CHACHA20_POLY1305, hmac::sign(&mac, b"cipher").as_ref());
        Self { mac, cipher: LessSafeKey::new(cipher.expect("the cipher takes a 32-byte key")) }
    }

    /// The secret from which Guardrails derive the placeholders for masked values.
    pub(crate) fn mask_secret(&self) -> [u8; 32] {
        self.tag(&[b"masks"])
    }

    /// The key of an entry in the response cache.
    pub(crate) fn cache_key(&self, parts: [&[u8]; 3]) -> [u8; 32] {
        let [description, body, unmasked_body] = parts;
        self.tag(&[b"response cache", description, body, unmasked_body])
    }

    /// The owner ID of the values that were masked for a consumer, or for one of its end users. No client has it.
    pub(crate) fn masks_of(&self, consumer: &Consumer, end_user: Option<&str>) -> Owner {
        let kind: &[u8] = if end_user.is_some() { b"end user's masks" } else { b"consumer's masks" };
        Owner(self.tag(&[kind, consumer.owner().as_bytes(), end_user.unwrap_or_default().as_bytes()]))
    }

    /// The owner ID of the consumer's own objects.
    pub(crate) fn consumer(&self, consumer: &Consumer) -> Owner {
        Owner(self.tag(&[b"consumer", consumer.owner().as_bytes()]))
    }

    /// The owner ID of the objects that the consumer's team shares. `None` if it has no team.
    pub(crate) fn team(&self, consumer: &Consumer) -> Option<Owner> {
        let consumer = consumer.authenticated()?;
        let organization = consumer.organization.as_deref().unwrap_or_default();
        Some(Owner(self.tag(&[b"team", organization.as_bytes(), consumer.team.as_ref()?.as_bytes()])))
    }

    pub fn backend(&self, name: &ResourceName) -> BackendId {
        BackendId(self.tag(&[b"backend", name.namespace.as_bytes(), name.name.as_bytes()]))
    }

    /// Returns the ID that clients see. Of a path or URL, only the last segment is replaced.
    pub fn encrypt(&self, origin: Origin, provider_id: &str) -> String {
        let (directory, segment) = split_last_segment(provider_id);
        let prefix = PREFIXES.into_iter().find(|prefix| segment.starts_with(prefix)).unwrap_or_default();
        let rest = &segment.as_bytes()[prefix.len()..];
        // The plaintext is one byte of flags, the owner, the account, and the provider's ID without its prefix. The
        // prefix is authenticated but not encrypted.
        let mut data =
            [&[u8::from(origin.has_unowned)], &origin.owner.0[..], &origin.account.to_bytes(), rest].concat();
        let nonce: [u8; NONCE_LEN] = self.tag(&[b"nonce", prefix.as_bytes(), &data]);
        let result = self.cipher.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(prefix),
            &mut data,
        );
        result.expect("an ID is far below the cipher's max length");
        [directory, prefix, ID_MARKER, &BASE32.encode(&[&nonce, &data[..]].concat())].concat()
    }

    /// Returns an object's origin and the provider's ID. `None` unless this cluster issued `id`.
    pub fn decrypt(&self, id: &str) -> Option<(Origin, String)> {
        let (directory, segment) = split_last_segment(id);
        let (prefix, encoded) = segment.split_once(ID_MARKER)?;
        let mut bytes = BASE32.decode(encoded.as_bytes()).ok()?;
        let (nonce, data) = bytes.split_first_chunk_mut()?;
        let data =
            self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(prefix), data).ok()?;
        let (flags, data) = data.split_first()?;
        let (owner, data) = data.split_first_chunk()?;
        let (account, rest) = data.split_first_chunk()?;
        let origin = Origin {
            owner: Owner(*owner),
            account: ProviderAccount::from_bytes(*account),
            has_unowned: *flags != 0,
        };
        Some((origin, [directory, prefix, std::str::from_utf8(rest).ok()?].concat()))
    }

    /// The prefix that marks an object's name as its owner's. The mark is in the name, because that is the only field
    /// that the gateway can set and the provider lists.
    pub fn name_prefix(&self, Origin { owner, account, .. }: Origin) -> String {
        let tag: [u8; 6] = self.tag(&[b"name", &owner.0, &account.backend.0]);
        format!("{NAME_MARKER}{}_", BASE32.encode(&[&tag[..], &account.key.to_le_bytes()].concat()))
    }

    /// The origin of a listed object, if its name has the prefix of `owner`.
    pub fn origin_of_name(&self, name: &str, owner: Owner, backend: BackendId) -> Option<Origin> {
        // The prefix has six bytes of MAC and then the key's number. An account has the same layout, so its parser
        // extracts the number. The MAC is verified by building the prefix again.
        let (tag, _) = split_tag(name, NAME_MARKER)?;
        let key = ProviderAccount::from_bytes(tag).key;
        let origin = Origin { owner, account: ProviderAccount { backend, key }, has_unowned: false };
        name.starts_with(&self.name_prefix(origin)).then_some(origin)
    }

    /// The first `N` bytes of a MAC of `parts`.
    fn tag<const N: usize>(&self, parts: &[&[u8]]) -> [u8; N] {
        let mut context = hmac::Context::with_key(&self.mac);
        for part in parts {
            // The length keeps different splits of the same bytes apart.
            context.update(&(part.len() as u64).to_le_bytes());
            context.update(part);
        }
        *context.sign().as_ref().first_chunk().expect("no tag is longer than the MAC")
    }
}

impl ProviderAccount {
    /// Marks encrypted reasoning as this account's. It has no owner, because the client holds the content itself.
    pub(crate) fn mark_reasoning(self, content: &str) -> String {
        format!("{REASONING_MARKER}{}_{content}", BASE32.encode(&self.to_bytes()))
    }

    /// Reverses `mark_reasoning`.
    pub(crate) fn of_reasoning(marked: &str) -> Option<(Self, &str)> {
        split_tag(marked, REASONING_MARKER).map(|(bytes, content)| (Self::from_bytes(bytes), content))
    }

    /// Six bytes for the backend, and then four for the key's number.
    fn to_bytes(self) -> [u8; 10] {
        let mut bytes = [0; 10];
        bytes[..6].copy_from_slice(&self.backend.0);
        bytes[6..].copy_from_slice(&self.key.to_le_bytes());
        bytes
    }

    const fn from_bytes([backend @ .., a, b, c, d]: [u8; 10]) -> Self {
        Self { backend: BackendId(backend), key: u32::from_le_bytes([a, b, c, d]) }
    }
}

/// Whether `id` has the form of the gateway's IDs.
pub fn is_gateway_id(id: &str) -> bool {
    let (_, segment) = split_last_segment(id);
    let Some((prefix, _)) = segment.split_once(ID_MARKER) else { return false };
    prefix.is_empty() || PREFIXES.contains(&prefix)
}

/// Returns a name without the prefix that marks its owner, if it has one.
pub fn without_name_prefix(name: &str) -> Option<&str> {
    split_tag(name, NAME_MARKER).map(|(_, name)| name)
}

/// Splits a marked name or reasoning, `<marker><base32>_<rest>`, into the ten decoded bytes and the rest. Unlike the
/// result of `ObjectCipher::tag`, these bytes are not just a MAC: the module's diagram shows their layout.
fn split_tag<'a>(text: &'a str, marker: &str) -> Option<([u8; 10], &'a str)> {
    let (tag, rest) = text.strip_prefix(marker)?.split_at_checked(TAG_CHARS)?;
    Some((BASE32.decode(tag.as_bytes()).ok()?.try_into().ok()?, rest.strip_prefix('_')?))
}

/// Splits a path or URL after its last slash. Any other ID is one segment, even if it has a slash.
fn split_last_segment(id: &str) -> (&str, &str) {
    let is_path = ["files/", "cachedContents/", "batches/"].iter().any(|directory| id.contains(directory));
    match id.rfind('/') {
        Some(slash) if is_path => id.split_at(slash + 1),
        _ => ("", id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(cipher: &ObjectCipher) -> Origin {
        let account = ProviderAccount { backend: cipher.backend(&ResourceName::new("a", "b")), key: 2 };
        Origin { owner: cipher.consumer(&Consumer::Anonymous), account, has_unowned: false }
    }

    #[test]
    fn an_id_round_trips_and_any_change_invalidates_it() {
        let cipher = ObjectCipher::new([1; 32]);
        let other = ObjectCipher::new([2; 32]);
        for provider_id in ["resp_secret", "gen-secret/ä", "https://g/v1beta/files/secret"] {
            let id = cipher.encrypt(origin(&cipher), provider_id);
            assert!(is_gateway_id(&id) && !id.contains("secret"), "{id}");
            assert_eq!(cipher.decrypt(&id), Some((origin(&cipher), provider_id.to_owned())));
            assert_eq!(other.decrypt(&id), None);
            for at in split_last_segment(&id).0.len()..id.len() {
                let mut changed = id.clone();
                changed.replace_range(at..=at, if id[at..].starts_with('a') { "b" } else { "a" });
                assert_eq!((cipher.decrypt(&changed), cipher.decrypt(&id[..at])), (None, None), "{at}");
            }
        }
    }

    #[test]
    fn the_formats_do_not_change() {
        let cipher = ObjectCipher::new([1; 32]);
        let origin = origin(&cipher);
        let got = [
            cipher.encrypt(origin, "file-1"),
            cipher.name_prefix(origin),
            origin.account.mark_reasoning("x"),
        ];
        let id = "file-tg0xc8q1n8i2ds4pkdubsr4i6bsadpqc1obf9djgr610li0g9tb4icuv75uc21cgv8cfcmu3kst3a7ms4";
        assert_eq!(got, [id, "tg0n6lo7g3c31c100000_", "tg0r7ojt0ept2k100000_x"]);
    }

    #[test]
    fn a_name_belongs_only_to_the_owner_of_its_first_prefix() {
        let cipher = ObjectCipher::new([1; 32]);
        let ann = origin(&cipher);
        let bob = Origin { owner: Owner([7; 8]), ..origin(&cipher) };
        let name = cipher.name_prefix(ann) + &cipher.name_prefix(bob) + "a.pdf";
        assert_eq!(cipher.origin_of_name(&name, ann.owner, ann.account.backend), Some(ann));
        assert_eq!(cipher.origin_of_name(&name, bob.owner, bob.account.backend), None);
        assert_eq!(without_name_prefix(&name), Some(&*(cipher.name_prefix(bob) + "a.pdf")));
    }
}
