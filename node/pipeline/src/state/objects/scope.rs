//! Translates the IDs of one request: the client's to the provider's on the way in, and back on the way out.
//!
//! The IDs name objects that a provider stores, such as files and conversations. The gateway's ID is the provider's ID,
//! encrypted with the object's *origin*: its *owner* (a consumer or team) and its *account* (a backend and API key). A
//! request that names an object is *pinned* to that account.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use http::StatusCode;
use memchr::memmem::Finder;
use serde_json::Value;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::Malformed;
use tollgate_api::exchange::carried_state::Fingerprint;
use tollgate_api::objects::fields::{self, Field, Role};
use tollgate_crds::{Candidate, ObjectIds, ObjectPolicy, ObjectSharing};
use tollgate_history::owner::Owner;
use tollgate_identity::consumer::Consumer;

use super::ids::{self, BackendId, ObjectCipher, Origin, ProviderAccount};
use crate::refusal::Refusal;

/// The max number of distinct objects that one request may name.
const MAX_OBJECTS: usize = 4_096;
/// Appended to a provider's error if the request's objects are in several accounts.
const SCATTERED_HINT: &str = " (Tollgate: this request uses objects that are stored at another backend or key. Create \
    them with `?model=` for this model, and ask the operator about `tollgate.dev/session-affinity: owner`.)";

/// The caller's rights, and the objects that its request names.
#[derive(Clone)]
pub struct Scope {
    cipher: Arc<ObjectCipher>,
    policy: ObjectPolicy,
    consumer: Owner,
    team: Option<Owner>,
    /// The provider's ID and the client's ID of each object in the request, sorted by the provider's ID.
    known: Vec<(String, String)>,
    /// The request's encrypted reasoning, with the backend that each piece came from.
    reasoning: Vec<(Fingerprint, BackendId)>,
    /// The account that can serve the request.
    pub(crate) pin: Option<Pin>,
    /// The request names an *unowned* object, directly or through another object. That is one that a client named by
    /// the provider's ID, so that it may belong to anybody.
    has_unowned: bool,
    /// The request adds to a conversation that this gateway created.
    has_conversation: bool,
    /// Some of the objects are not in the account that gets the request.
    pub(crate) is_scattered: bool,
}

/// An account that has something that the request needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pin {
    pub(crate) account: ProviderAccount,
    pub(crate) need: Need,
}

/// What a request needs from an account, in rising order of importance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// Encrypted reasoning. Another account can serve the request without it.
    Reasoning,
    /// An encrypted summary of earlier turns. Another account can serve the request without it, but knows less.
    Compaction,
    /// A stored object, such as a file.
    Object,
    /// The response or conversation that the request continues.
    History,
}

/// What to do with a response's own `id` fields, as opposed to its references to other objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnIds {
    /// They name stored objects, so they are replaced with the gateway's IDs.
    Stored,
    /// They name nothing that a client could fetch, so they stay as they are.
    Unchanged,
}

/// Replaces the provider's IDs in a response.
pub struct Rewriter {
    scope: Scope,
    origin: Origin,
    own_ids: OwnIds,
}

/// What a model request has to do with stored objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Involvement {
    /// Only the request can name them.
    Request,
    /// The response can name them too.
    Response(OwnIds),
}

impl Involvement {
    /// Returns `None` if the request has nothing to do with stored objects, so that it need not be parsed. This only
    /// searches for substrings, so it may return `Some` needlessly.
    pub(crate) fn of(endpoint: Endpoint, body: &[u8], policy: ObjectPolicy) -> Option<Self> {
        static WORDS: LazyLock<[Finder<'_>; 3]> =
            LazyLock::new(|| [ids::MARKER, "\"thread\"", "\"code_execution_"].map(Finder::new));
        let [marker, thread, code] = &*WORDS;
        let has = |word: &Finder<'_>| word.find(body).is_some();
        if matches!(
            endpoint,
            Endpoint::Responses | Endpoint::Compact | Endpoint::CreateCache | Endpoint::Interactions
        ) {
            return Some(Self::Response(OwnIds::Stored));
        }
        // Under `GatewayOnly`, every request is parsed, because the provider's IDs must be refused.
        let has_ids = policy.ids == ObjectIds::GatewayOnly || has(marker);
        // Of the remaining APIs, only Anthropic's Messages has responses that name stored objects. A message's own ID
        // is that of a stored object only within a thread.
        if endpoint != Endpoint::Messages {
            has_ids.then_some(Self::Request)
        } else if has(thread) && fields::has_member(body, "thread") {
            Some(Self::Response(OwnIds::Stored))
        } else {
            // Anthropic's code execution tool creates containers and files, which the response names.
            (has_ids || has(code)).then_some(Self::Response(OwnIds::Unchanged))
        }
    }
}

impl Scope {
    pub fn new(cipher: &Arc<ObjectCipher>, consumer: &Consumer, policy: ObjectPolicy) -> Self {
        Self {
            cipher: Arc::clone(cipher),
            policy,
            consumer: cipher.consumer(consumer),
            team: cipher.team(consumer),
            known: Vec::new(),
            reasoning: Vec::new(),
            pin: None,
            has_unowned: false,
            has_conversation: false,
            is_scattered: false,
        }
    }

    /// The owners whose objects the caller may use: its consumer and its team. The team is included even if the route
    /// does not share new objects, because earlier ones may have been shared.
    pub fn owners(&self) -> impl Iterator<Item = Owner> {
        [Some(self.consumer), self.team].into_iter().flatten()
    }

    /// The owner of the objects that the request creates: the caller's team if `sharing` says so and it has one, and
    /// otherwise its consumer.
    pub(crate) fn owner_with(&self, sharing: ObjectSharing) -> Owner {
        match self.team {
            Some(team) if sharing == ObjectSharing::Team => team,
            _ => self.consumer,
        }
    }

    /// Decrypts a gateway ID, and returns the object's origin and the provider's ID. Remembers the pair of IDs for the
    /// response. Fails unless the caller owns the object. `param` is the request field to name in that error.
    pub fn open(&mut self, id: &str, param: Option<&str>) -> Result<(Origin, String), Refusal> {
        let opened = self.cipher.decrypt(id);
        let owned = opened.filter(|(origin, _)| self.owners().any(|owner| owner == origin.owner));
        let (origin, provider_id) = owned.ok_or_else(|| Refusal::unknown_object(id, param))?;
        self.has_unowned |= origin.has_unowned;
        self.remember(&provider_id, id)?;
        Ok((origin, provider_id))
    }

    /// Replaces the gateway's IDs in a JSON body with the provider's.
    pub fn resolve(&mut self, body: &Bytes) -> Result<Bytes, Refusal> {
        let found = fields::find_in_request(body).map_err(Refusal::Malformed)?;
        let mut changes = Vec::new();
        for field in &found {
            if let Some(value) = self.resolve_field(field)? {
                changes.push((field, value));
            }
        }
        // The conversation would later return the unowned IDs encrypted for the caller, as if the caller owned them.
        if self.has_unowned && self.has_conversation {
            let message = "a conversation that this gateway created cannot take the provider's IDs; \
                           upload the file or create the object through this gateway";
            return Err(Refusal::Malformed(Malformed::at("conversation", message)));
        }
        Ok(fields::replace(body, changes.into_iter()).map_or_else(|| body.clone(), Bytes::from))
    }

    /// Returns the value that the provider must get, if it differs, and pins the request to the object's account.
    fn resolve_field(
        &mut self,
        Field { key, role, value, .. }: &Field<'_>,
    ) -> Result<Option<String>, Refusal> {
        let need = match role {
            Role::Own | Role::Name => return Ok(None),
            // A `Comparison` names an earlier response only for diagnostics. Its ID is translated, but it does not pin
            // the request, because that would prevent failover.
            Role::Comparison if ids::is_gateway_id(value) => {
                let (_, provider_id) = self.open(value, Some(key))?;
                return Ok(Some(provider_id));
            }
            // Anthropic's messages keep the provider's IDs, unless they are part of a thread.
            Role::Comparison if key == "previous_message_id" => return Ok(None),
            Role::Reasoning => Need::Reasoning,
            // Any other `Comparison` has a provider's ID, which is checked below like that of a reference.
            Role::Reference | Role::Comparison => Need::Object,
            Role::Compaction => Need::Compaction,
            Role::History => Need::History,
        };

        // Reasoning and compacted conversations are encrypted by the provider, and marked with their account. Any other
        // value is an ID, either the gateway's or the provider's.
        let (account, resolved) = if matches!(role, Role::Reasoning | Role::Compaction) {
            let Some((account, content)) = ProviderAccount::of_reasoning(value) else { return Ok(None) };
            if *role == Role::Reasoning {
                self.reasoning.push((Fingerprint::of(content.as_bytes()), account.backend));
            }
            (account, content.to_owned())
        } else if ids::is_gateway_id(value) {
            let (origin, provider_id) = self.open(value, Some(key))?;
            // A `previous_…` field only reads an earlier response. Any other history is a conversation that the request
            // adds to.
            self.has_conversation |= *role == Role::History && !key.starts_with("previous_");
            (origin.account, provider_id)
        } else if self.policy.ids == ObjectIds::GatewayOnly {
            return Err(Refusal::unknown_object(value, Some(key)));
        } else {
            self.has_unowned = true;
            return Ok(None);
        };

        self.is_scattered |= self.pin.is_some_and(|pin| pin.account != account);
        // The most important need decides the account. Among equal ones, the last wins.
        if self.pin.is_none_or(|pin| pin.need <= need) {
            self.pin = Some(Pin { account, need });
        }
        Ok(Some(resolved))
    }

    /// The request's reasoning that did not come from the candidate's backend.
    pub(crate) fn foreign_reasoning(&self, candidate: &Candidate) -> BTreeSet<Fingerprint> {
        if self.reasoning.is_empty() {
            return BTreeSet::new();
        }
        let own = self.cipher.backend(&candidate.backend.name);
        self.reasoning.iter().filter(|(_, backend)| *backend != own).map(|(piece, _)| *piece).collect()
    }

    /// Adds a pair of IDs to `known`, which is sorted by the provider's ID.
    fn remember(&mut self, provider_id: &str, id: &str) -> Result<(), Refusal> {
        if let Err(at) = self.known.binary_search_by(|(known, _)| known.as_str().cmp(provider_id)) {
            if self.known.len() == MAX_OBJECTS {
                let message = format!("a request can name at most {MAX_OBJECTS} stored objects");
                return Err(Refusal::Malformed(Malformed::new(message)));
            }
            self.known.insert(at, (provider_id.to_owned(), id.to_owned()));
        }
        Ok(())
    }

    /// Replaces the provider's IDs in the text of an error, and adds the likely cause of a missing object.
    pub fn explain(&self, mut refusal: Refusal) -> Refusal {
        let hide = |text: &str| {
            let known = self.known.iter().filter(|(provider_id, _)| text.contains(provider_id));
            known.fold(text.to_owned(), |text, (provider_id, id)| text.replace(provider_id, id))
        };
        if let Refusal::Upstream { body, .. } = &mut refusal
            && let Ok(text) = std::str::from_utf8(body)
        {
            *body = hide(text).into();
        } else if let Refusal::EarlyStreamError(error) = &mut refusal {
            error.message = hide(&error.message);
        }
        if let Refusal::Upstream { status: StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND, body, .. } =
            &mut refusal
            && self.is_scattered
            && let Ok(mut error) = serde_json::from_slice::<Value>(body)
            && let Some(Value::String(message)) = error.pointer_mut("/error/message")
        {
            message.push_str(SCATTERED_HINT);
            *body = error.to_string().into();
        }
        refusal
    }

    /// The origin of the objects that the request creates with one of a candidate's keys.
    pub fn new_origin(&self, candidate: &Candidate, key: u32) -> Origin {
        let backend = self.cipher.backend(&candidate.backend.name);
        Origin {
            owner: self.owner_with(self.policy.sharing),
            account: ProviderAccount { backend, key },
            has_unowned: self.has_unowned,
        }
    }

    /// The rewriter for a model response. `None` if the route passes the provider's IDs on.
    pub(crate) fn for_model_response(
        self,
        candidate: &Candidate,
        key: u32,
        own_ids: OwnIds,
    ) -> Option<Rewriter> {
        let origin = self.new_origin(candidate, key);
        (self.policy.ids != ObjectIds::Provider).then(|| self.into_rewriter(origin, own_ids))
    }

    /// The objects that are new to this request are taken to have `origin`.
    pub const fn into_rewriter(self, origin: Origin, own_ids: OwnIds) -> Rewriter {
        Rewriter { scope: self, origin, own_ids }
    }
}

impl Rewriter {
    /// Rewrites one JSON value or one event.
    pub fn rewrite(&self, text: &Bytes) -> Bytes {
        let found = fields::find(text);
        let changes = found.iter().filter_map(|field| Some((field, self.new_value(field)?)));
        fields::replace(text, changes).map_or_else(|| text.clone(), Bytes::from)
    }

    /// The value that the client gets for a field of the response, or `None` to leave it unchanged.
    fn new_value(&self, Field { role, value, .. }: &Field<'_>) -> Option<String> {
        let Scope { known, cipher, .. } = &self.scope;
        let known_index = known.binary_search_by(|(known, _)| known.as_str().cmp(value));
        match (role, known_index) {
            // The gateway marked the name with its owner's prefix, which the client must not see.
            (Role::Name, _) => ids::without_name_prefix(value).map(str::to_owned),
            (Role::Reasoning | Role::Compaction, _) => Some(self.origin.account.mark_reasoning(value)),
            // The request named this object, so the client gets back the ID that it sent.
            (_, Ok(at)) => {
                let (_, client_id) = &known[at];
                Some(client_id.clone())
            }
            (Role::Own, _) => (self.own_ids == OwnIds::Stored).then(|| cipher.encrypt(self.origin, value)),
            (Role::History | Role::Reference | Role::Comparison, _) => {
                // If the request named objects of unknown owners, a reference may be to one of them. Encrypting it
                // would make the caller its owner.
                (!self.origin.has_unowned).then(|| cipher.encrypt(self.origin, value))
            }
        }
    }
}
