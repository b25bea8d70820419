//! Restores the placeholders in a response or in the arguments of an MCP tool, including those of earlier calls.
//!
//! A Guardrail *masks* a value by replacing it with a placeholder, which has a label and a hash of the value. To
//! *restore* is to put the value back. A value's *reach* says who may get it back: client and tools, or tools only.
//!
//! A provider may keep a conversation, so a model can repeat a placeholder whose value the current request lacks. Each
//! node therefore stores the values that it has masked among its [kept](tollgate_history::kept) items, through a
//! `Vault`. Those items are only in memory, other nodes can fetch them, and `tollgate pseudonymize` removes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tollgate_api::spans::{self, Replacement, Role, Span};
use tollgate_crds::GuardrailRule;
use tollgate_guardrails::placeholders::{self, Hash, Placeholder};
use tollgate_guardrails::service::Protocol;
use tollgate_guardrails::{MaskedValue, Reach};
use tollgate_history::kept::Entry;
use tollgate_history::kept::provenance::Provenance;
use tollgate_history::kept::wire::Placed;
use tollgate_history::kept_peers;
use tollgate_history::owner::Owner;
use tollgate_identity::consumer::Consumer;
use tollgate_telemetry::guardrails::Outcome;

use super::decision::Objection;
use super::{Guard, Recipient};
use crate::detach::detach;
use crate::refusal::guardrail::Cause;
use crate::state::gateway::Gateway;

/// The max number of placeholders that one call or session looks for on other nodes.
const MAX_FETCHED: usize = 1_024;
/// The number of placeholders in one query. Each takes two IDs, one for each reach.
const QUERY_HASHES: usize = 24;
const REACHES: [Reach; 2] = [Reach::Client, Reach::Tools];

/// Whether a response may have placeholders that its own request has not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    Never,
    /// The response is new. The client will run its tool calls.
    InNewOutput,
    /// The response is a stored object. The client will run its tool calls only if it has been waiting for them.
    InStoredOutput,
}

/// The masked values of one caller, on all nodes.
pub(crate) struct Vault {
    gateway: Arc<Gateway>,
    owner: Owner,
    /// Keeps the end users of one application apart.
    end_user: String,
    provenance: Arc<Provenance>,
    /// The values that this call has fetched or passed on, by their IDs. Residency may forbid this node to keep them.
    borrowed: Mutex<BTreeMap<String, Bytes>>,
    /// The placeholders that other nodes were asked for.
    fetched: Mutex<BTreeSet<Hash>>,
}

impl Vault {
    pub(crate) fn new(gateway: &Arc<Gateway>, consumer: &Consumer, provenance: Provenance) -> Self {
        let [_consumer, _key, _user, end_user] = &provenance.author.names;
        Self {
            gateway: Arc::clone(gateway),
            owner: gateway.cipher().masks_of(consumer, None),
            end_user: gateway.cipher().masks_of(consumer, Some(end_user)).to_hex(),
            provenance: Arc::new(provenance),
            borrowed: Mutex::default(),
            fetched: Mutex::default(),
        }
    }

    fn id(&self, hash: Hash, reach: Reach) -> String {
        let kind = if reach == Reach::Client { "sent" } else { "received" };
        format!("mask-{kind}-{}-{hash}", self.end_user)
    }

    fn store<'v>(&self, values: impl Iterator<Item = (Hash, &'v MaskedValue)>) {
        let mut new = Vec::new();
        for (hash, MaskedValue { label, text, reach }) in values {
            let id = self.id(hash, *reach);
            // Looking an entry up protects it from eviction.
            if self.get(&id).is_none() {
                new.push((id, serde_json::json!([label, text]).to_string().into()));
            }
        }
        self.keep(new);
    }

    fn load(&self, hash: Hash) -> Option<MaskedValue> {
        REACHES.into_iter().find_map(|reach| {
            let (label, text) = serde_json::from_slice(&self.get(&self.id(hash, reach))?).ok()?;
            Some(MaskedValue { label, text, reach })
        })
    }

    /// The ID under which the values of a response's turn are kept.
    fn turn_id(&self, response_id: &str) -> String {
        // A response is checked while it has the provider's ID, and the next request names the gateway's.
        let provider_id = self.gateway.cipher().decrypt(response_id).map(|(_, id)| id);
        let id = provider_id.as_deref().unwrap_or(response_id);
        let hash = ring::digest::digest(&ring::digest::SHA256, id.as_bytes());
        format!("mask-turn-{}-{}", self.end_user, hex::encode(&hash.as_ref()[..12]))
    }

    /// Keeps the values of a turn, which are a JSON list of labels with texts.
    pub(super) fn store_turn(&self, response_id: &str, json: String) {
        self.keep(vec![(self.turn_id(response_id), json.into())]);
    }

    /// The labels and texts of a turn's values, from any node.
    pub(super) async fn load_turn(&self, response_id: &str) -> Vec<(String, String)> {
        let id = self.turn_id(response_id);
        if self.get(&id).is_none() {
            self.borrow(std::slice::from_ref(&id)).await;
        }
        self.get(&id).and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    /// Copies the values that this node lacks from the others.
    async fn fetch(&self, hashes: &BTreeSet<Hash>) {
        let mut wanted: Vec<Hash> =
            hashes.iter().copied().filter(|hash| self.load(*hash).is_none()).collect();
        {
            let mut fetched = self.fetched.lock();
            // Ask for each placeholder only once, and for at most `MAX_FETCHED` in all.
            wanted.retain(|hash| fetched.len() < MAX_FETCHED && fetched.insert(*hash));
        }
        for chunk in wanted.chunks(QUERY_HASHES) {
            // A query returns the values of one node, and the turns may have been served by several.
            let mut rest = chunk.to_vec();
            while !rest.is_empty() {
                let ids: Vec<String> =
                    rest.iter().flat_map(|hash| REACHES.map(|reach| self.id(*hash, reach))).collect();
                self.borrow(&ids).await;
                let asked = rest.len();
                rest.retain(|hash| self.load(*hash).is_none());
                if rest.len() == asked {
                    break;
                }
            }
        }
    }

    fn get(&self, id: &str) -> Option<Bytes> {
        let kept = self.gateway.history.kept.get(&[self.owner], id);
        kept.map(|placed| placed.entry.json).or_else(|| self.borrowed().get(id).cloned())
    }

    /// Fetches those of `ids` that one other node has.
    async fn borrow(&self, ids: &[String]) {
        let fetched =
            kept_peers::fetch_items(&self.gateway.history, &[self.owner], ids, &self.provenance).await;
        self.borrowed().extend(fetched.into_iter().map(|(id, entry)| (id, entry.json)));
    }

    /// Keeps values on this node. If residency forbids that, passes them to another node in the background.
    fn keep(&self, values: Vec<(String, Bytes)>) {
        if values.is_empty() {
            return;
        }
        let owner = self.owner;
        let provenance = Arc::clone(&self.provenance);
        let place = |(id, json)| Placed {
            owner,
            id,
            entry: Entry { json, previous: None, provenance: Arc::clone(&provenance) },
        };
        let entries: Vec<Placed> = values.iter().cloned().map(place).collect();

        let kept = Arc::clone(&self.gateway.history.kept);
        let policy = kept.policy();
        if policy.allows(&provenance) {
            for placed in entries {
                kept.insert(&policy, placed);
            }
            return;
        }
        self.borrowed().extend(values);
        detach(async move {
            let keepers = kept.keepers(owner, &provenance).await;
            kept.deposit(keepers, entries).await;
        });
    }

    fn borrowed(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.borrowed.lock()
    }
}

impl Guard {
    pub(crate) fn has_restoring_rule(&self) -> bool {
        self.rules.iter().any(|rule| rule.restores)
    }

    /// Whether the content for `recipient` may have placeholders to restore.
    pub(super) fn restores_for(&self, recipient: Recipient) -> bool {
        match recipient {
            Recipient::Backend => false,
            Recipient::Tool => self.has_restoring_rule(),
            Recipient::Client => self.recalls_for(recipient) || !self.masks().is_empty(),
        }
    }

    /// Whether the placeholders of earlier calls are restored for `recipient` too.
    fn recalls_for(&self, recipient: Recipient) -> bool {
        (recipient == Recipient::Tool || self.expected != Expected::Never) && self.has_restoring_rule()
    }

    /// Whether a tool call in `body` must not keep a placeholder.
    pub(super) fn refuses_placeholders(&self, recipient: Recipient, body: &[u8]) -> bool {
        recipient == Recipient::Tool
            || self.expected != Expected::InStoredOutput
            || spans::is_background(body)
    }

    /// The placeholders in `texts` whose values this call lacks.
    pub(super) fn missing_values<'t>(
        &self,
        recipient: Recipient,
        texts: impl Iterator<Item = &'t str>,
    ) -> BTreeSet<Hash> {
        texts.flat_map(|text| self.unknown(recipient, text)).map(|(found, _)| found.hash).collect()
    }

    /// Adds the values of earlier calls to this call's own.
    pub(super) async fn recall(&self, hashes: BTreeSet<Hash>) {
        let Some(vault) = self.vault.as_ref().filter(|_| !hashes.is_empty()) else { return };
        Box::pin(vault.fetch(&hashes)).await;
        let mut masks = self.masks();
        for hash in hashes {
            if let Some(value) = vault.load(hash) {
                masks.add(hash, value);
            }
        }
    }

    /// Stores the newly masked values in the vault, so that the caller's later calls can restore them.
    pub(super) fn store_new_values(&self) {
        if let Some(vault) = &self.vault {
            vault.store(self.masks().take_new());
        }
    }

    /// The replacements that restore a text's placeholders. With `is_strict`, a tool call must not keep one.
    pub(super) fn restore(
        &self,
        recipient: Recipient,
        span: Span<'_>,
        is_strict: bool,
    ) -> Result<Vec<Replacement>, Objection> {
        for (found, rule) in self.unknown(recipient, span.text).filter(|(found, _)| found.is_certain()) {
            if is_strict && span.origin.role == Role::ToolCall {
                return Err(Objection {
                    rule,
                    cause: Cause::Unrestorable,
                    label: String::new(),
                    offset: found.offset(),
                });
            }
            self.note(&self.rules[rule], recipient.phase(), Outcome::Unrestored);
        }
        if is_strict && span.origin.role == Role::ToolCall {
            self.refuse_damaged(span.text)?;
        }
        Ok(self.masks().restore(span.text, reach_of(recipient)))
    }

    /// Objects to a placeholder that the model has copied with the wrong number of digits.
    fn refuse_damaged(&self, text: &str) -> Result<(), Objection> {
        if !text.contains('[') || self.masks().is_empty() {
            return Ok(());
        }
        for (rule, restoring) in self.rules.iter().enumerate().filter(|(_, rule)| rule.restores) {
            if let Some(offset) =
                restoring.labels.iter().find_map(|label| placeholders::find_damaged(text, label))
            {
                return Err(Objection { rule, cause: Cause::Unrestorable, label: String::new(), offset });
            }
        }
        Ok(())
    }

    /// The placeholders in `text` that a restoring rule may have made, and whose values this call lacks. Each comes
    /// with the index of that rule.
    fn unknown<'t>(
        &self,
        recipient: Recipient,
        text: &'t str,
    ) -> impl Iterator<Item = (Placeholder<'t>, usize)> {
        let searched = if self.recalls_for(recipient) { text } else { "" };
        placeholders::find(searched).filter_map(move |found| {
            let rule = self.rules.iter().position(|rule| may_have_made(rule, &found))?;
            self.masks().lacks(found.hash, reach_of(recipient)).then_some((found, rule))
        })
    }
}

/// Whether `rule` could have produced this placeholder, judging by its label.
fn may_have_made(rule: &GuardrailRule, found: &Placeholder<'_>) -> bool {
    if !rule.restores {
        return false;
    }
    let label = found.label();
    match rule.service.as_ref().map(|service| &service.protocol) {
        None => rule.labels.iter().any(|known| label.ends_with(known)),
        Some(Protocol::Presidio { entities, .. }) if !entities.is_empty() => {
            entities.iter().any(|entity| label.ends_with(&entity.to_ascii_uppercase()))
        }
        // These services choose their own labels, so any text that is certainly a placeholder counts.
        Some(Protocol::Presidio { .. } | Protocol::Bedrock { .. }) => found.is_certain(),
        Some(Protocol::Generic { .. } | Protocol::Moderation { .. }) => false,
    }
}

fn reach_of(recipient: Recipient) -> Reach {
    if recipient == Recipient::Tool { Reach::Tools } else { Reach::Client }
}
