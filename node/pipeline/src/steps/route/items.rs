//! Expands a Responses API request into one that contains its whole conversation, so that budgets, Guardrails and any
//! backend see all of it.
//!
//! A request can refer to *items* (elements of earlier outputs) by ID, and to an earlier turn by
//! `previous_response_id`. Nodes keep both in memory (see [`tollgate_history::kept`]). A turn is kept as two *halves*,
//! its input and its output. The request may also contain summaries that the gateway wrote.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::Malformed;
use tollgate_api::objects::{items, turns};
use tollgate_api::summary;
use tollgate_history::kept::provenance::Provenance;
use tollgate_history::kept::recorder::NewTurn;
use tollgate_history::kept::{self, ENTRY_BYTES, Entry};
use tollgate_history::kept_peers;
use tollgate_history::owner::Owner;

use crate::call::kind::Kind;
use crate::call::plan::Plan;
use crate::call::{Call, CallContent, Ingress};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects::scope::Scope;
use crate::steps::content;

/// Replaces the request's references with what they stand for.
pub(crate) async fn expand(
    ingress @ Ingress { gateway, .. }: Ingress<'_>,
    endpoint: Endpoint,
    plan: &mut Plan,
    call: &mut Call,
) -> Result<(), Refusal> {
    let mut body = call.body.clone();
    let references = items::references(&body);
    let previous = turns::previous(&body);
    let mut earlier = Vec::new();
    let scope = Scope::new(gateway.cipher(), &plan.caller.consumer, plan.rule.objects);
    let mut provenance = content::provenance(&plan.caller);
    if !references.is_empty() || previous.is_some() {
        let owners = scope.owners().collect();
        let limit = ingress.max_body_bytes();
        let mut lookup = Lookup { gateway, owners, provenance: &mut provenance, size: body.len(), limit };
        if !references.is_empty() {
            let found = lookup.items(&references).await?;
            body = items::expand(&body, |id| found.get(id).map(|item| item.json.clone()));
        }
        if let Some(id) = &previous {
            earlier = lookup.halves(id).await?;
        }
    }

    // Remember this turn without the earlier ones, so that it can be kept once it has a response.
    if call.kind == Kind::Model(Endpoint::Responses) {
        let conversation_bytes =
            body.len() + earlier.iter().map(|half| half.bytes() + ENTRY_BYTES).sum::<usize>();
        let owner = scope.owner_with(plan.rule.objects.sharing);
        let kept = &gateway.history.kept;
        let policy = kept.policy();
        let needs_keepers =
            !policy.allows(&provenance) && policy.keeps_conversations() && items::may_store(&body);
        let keepers =
            if needs_keepers { Some(Box::pin(kept.keepers(owner, &provenance)).await) } else { None };
        let provenance = Arc::new(provenance);
        plan.turn = Some(Box::new(NewTurn {
            body: body.clone(),
            previous,
            conversation_bytes,
            owner,
            provenance,
            keepers,
        }));
    }
    if !earlier.is_empty() {
        let wrong_type =
            || Refusal::Malformed(Malformed::at("input", "`input` must be a string or an array"));
        let input = turns::input(&body).ok_or_else(wrong_type)?;
        body = turns::with_input(&body, earlier.iter().map(|half| &half.json).chain([&input]));
    }
    let body = summary::expand(&body).unwrap_or(body);
    // If `body` is still the same buffer, nothing was expanded.
    if body.as_ptr_range() == call.body.as_ptr_range() {
        return Ok(());
    }
    let peek = tollgate_api::peek::peek(endpoint, &body).map_err(Refusal::Malformed)?;
    call.set_content(CallContent { body, peek })
}

/// Finds what one request refers to, here or on other nodes.
struct Lookup<'a> {
    gateway: &'a Gateway,
    owners: Vec<Owner>,
    /// Whose content the request has, with everything that was found so far.
    provenance: &'a mut Provenance,
    /// The size of the request with everything that was found so far.
    size: usize,
    limit: usize,
}

impl Lookup<'_> {
    /// The items by their IDs. Fails if one is unknown.
    async fn items(&mut self, ids: &[String]) -> Result<BTreeMap<String, Entry>, Refusal> {
        let mut found = BTreeMap::new();
        for (index, id) in ids.iter().enumerate() {
            if !found.contains_key(id) {
                match self.gateway.history.kept.get(&self.owners, id) {
                    Some(item) => found.extend([(item.id, item.entry)]),
                    None => found.extend(
                        kept_peers::fetch_items(
                            &self.gateway.history,
                            &self.owners,
                            &ids[index..],
                            self.provenance,
                        )
                        .await,
                    ),
                }
            }
            // A half is an array of items, and cannot stand for one.
            let item =
                found.get(id).filter(|_| !kept::is_half(id)).ok_or_else(|| Refusal::unknown_item(id))?;
            self.add(item, item.json.len())?;
        }
        Ok(found)
    }

    /// The halves of the conversation that ends with the turn `last`, oldest first.
    async fn halves(&mut self, last: &str) -> Result<Vec<Entry>, Refusal> {
        let mut halves = Vec::new();
        let mut fetched = BTreeMap::new();
        let mut next = Some(last.to_owned());
        while let Some(id) = next.take() {
            let local = self.gateway.history.kept.get(&self.owners, &id).map(|half| half.entry);
            if local.is_none() && !fetched.contains_key(&id) {
                fetched = kept_peers::fetch_halves(&self.gateway.history, &self.owners, &id).await;
            }
            let half = local.or_else(|| fetched.remove(&id));
            let half = half.ok_or_else(|| Refusal::unknown_object(last, Some(turns::PREVIOUS)))?;
            // Empty halves count too, so that the limit also bounds their number.
            self.add(&half, half.json.len().max(ENTRY_BYTES))?;
            next.clone_from(&half.previous);
            halves.push(half);
        }
        halves.reverse();
        Ok(halves)
    }

    /// Adds an entry that counts as `bytes` to the request, and fails if that exceeds the body limit.
    fn add(&mut self, entry: &Entry, bytes: usize) -> Result<(), Refusal> {
        self.provenance.include(&entry.provenance);
        self.size += bytes;
        if self.size > self.limit { Err(Refusal::ConversationTooLong { limit: self.limit }) } else { Ok(()) }
    }
}
