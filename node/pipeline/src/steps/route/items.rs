//! Lets a client refer to the output items of a translated response by ID, as it can at OpenAI. The node that served
//! the response keeps them, and other nodes fetch them from it.
//!
//! An *item* is one element of the `output` of a Responses API response, such as a message or a tool call. Its ID names
//! the node that keeps it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde_json::value::RawValue;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::objects::items;

use crate::call::plan::Plan;
use crate::call::{Call, CallContent, Ingress};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects::ids::Owner;
use crate::state::objects::scope::Scope;
use crate::state::peer::{ItemQuery, PeerRequest};

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// A query between nodes is limited to 4 KiB, and its reply to 1 MiB.
const MAX_IDS: usize = 48;
const MAX_ID_BYTES: usize = 64;
const PAGE_BYTES: usize = 512 * 1024;

/// Replaces the references in a request with their items, so that budgets and any backend see the whole conversation.
pub(crate) async fn expand(
    ingress @ Ingress { gateway, .. }: Ingress<'_>,
    endpoint: Endpoint,
    plan: &Plan,
    call: &mut Call,
) -> Result<(), Refusal> {
    if let Some(body) = tollgate_api::objects::summary::expand(&call.body) {
        let peek = tollgate_api::peek::peek(endpoint, &body).map_err(Refusal::Malformed)?;
        call.set_content(CallContent { body, peek })?;
    }
    let ids = items::references(&call.body);
    if ids.is_empty() {
        return Ok(());
    }
    let owners: Vec<Owner> =
        Scope::new(gateway.cipher(), &plan.caller.consumer, plan.rule.objects).owners().collect();
    let limit = ingress.max_body_bytes();
    let mut size = call.body.len();
    let mut found: BTreeMap<String, Bytes> = BTreeMap::new();
    for (index, id) in ids.iter().enumerate() {
        if !found.contains_key(id) {
            match gateway.items.get(&owners, id) {
                Some(item) => {
                    found.insert(id.clone(), item);
                }
                None => found.extend(fetch(gateway, &owners, &ids[index..]).await),
            }
        }
        size += found.get(id).ok_or_else(|| Refusal::unknown_item(id))?.len();
        if size > limit {
            return Err(Refusal::TooLarge { limit });
        }
    }
    let body = items::expand(&call.body, |id| found.get(id).cloned());
    let peek = tollgate_api::peek::peek(endpoint, &body).map_err(Refusal::Malformed)?;
    call.set_content(CallContent { body, peek })
}

/// Fetches the first of `ids` from the node that keeps it, together with later ones of the same node. This node stores
/// copies, which outlive a restart of that node.
async fn fetch(gateway: &Gateway, owners: &[Owner], ids: &[String]) -> BTreeMap<String, Bytes> {
    let node = &gateway.member.node;
    // If this node made the item and no longer has it, there is nobody to ask.
    let holder = items::node_of(&ids[0]).filter(|holder| *holder != node.id());
    let address =
        |id| node.replica().with_state(|state| Some((id, state.nodes().node(id)?.member.address.clone())));
    let Some(target) = holder.and_then(address) else { return BTreeMap::new() };
    let is_there = |id: &&String| id.len() <= MAX_ID_BYTES && items::node_of(id) == holder;
    // The search for further IDs of that node is bounded, because this function may run once for each ID of a request.
    let ids: Vec<String> = ids.iter().take(16 * MAX_IDS).filter(is_there).take(MAX_IDS).cloned().collect();

    let peer_query = node.peer_query().clone();
    let asking = owners.iter().map(|owner| owner.0).collect::<Vec<_>>();
    // The connections between nodes belong to the cluster's runtime.
    let task = gateway.member.runtime().spawn(async move {
        let mut result = Vec::new();
        loop {
            let query = PeerRequest::Items(ItemQuery {
                owners: asking.clone(),
                ids: ids.clone(),
                offset: result.len(),
            });
            let page = peer_query.fetch(target.clone(), query.encode(), FETCH_TIMEOUT).await.ok()?;
            result.extend_from_slice(&page);
            if page.len() < PAGE_BYTES {
                return Some(result);
            }
        }
    });

    let result = task.await.ok().flatten().unwrap_or_default();
    let fetched: BTreeMap<String, &RawValue> = serde_json::from_slice(&result).unwrap_or_default();
    // The reply does not say which of `owners` an item belongs to, so the copy is stored under the first.
    let keep = |(id, item): (String, &RawValue)| {
        let item = Bytes::from(item.get().to_owned());
        gateway.items.insert(owners[0], id.clone(), item.clone());
        (id, item)
    };
    fetched.into_iter().map(keep).collect()
}

/// Answers another node's query. The result ends with the item that fills its first page, and the other node asks again
/// for the rest.
pub fn respond(gateway: &Gateway, ItemQuery { owners, ids, offset }: &ItemQuery) -> Vec<u8> {
    let owners: Vec<Owner> = owners.iter().copied().map(Owner).collect();
    let mut parts = vec![Bytes::from_static(b"{")];
    let mut size = 0;
    for id in ids {
        if size < PAGE_BYTES
            && let Some(item) = gateway.items.get(&owners, id)
        {
            let comma = if parts.len() > 1 { "," } else { "" };
            size += item.len();
            parts.extend([format!("{comma}{}:", serde_json::Value::from(id.as_str())).into(), item]);
        }
    }
    parts.push(Bytes::from_static(b"}"));

    // The page is the `PAGE_BYTES` of the joined parts that start at `offset`.
    let mut page = Vec::new();
    let mut skipped = *offset;
    for part in parts {
        let rest = part.get(skipped..).unwrap_or_default();
        page.extend_from_slice(&rest[..rest.len().min(PAGE_BYTES - page.len())]);
        skipped = skipped.saturating_sub(part.len());
    }
    page
}
