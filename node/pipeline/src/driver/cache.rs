//! Answers a model call from the response cache, or sends it so that its response is stored.
//!
//! The call is authorized, and its prompt has passed its Guardrails and ContentLogs. A hit is admitted as a call of the
//! kind `CacheHit`, and then passes the same response steps as a backend's response.

use bytes::Bytes;
use http::Response;
use tollgate_api::objects::items;
use tollgate_history::cache::{Entry, Found, Hit, Miss, Mode};
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use super::model_call::stored_objects;
use super::{Admitted, Authorized, State, token_count};
use crate::billing::Admission;
use crate::call::capture::Capture;
use crate::call::checked::Checked;
use crate::call::kind::Kind;
use crate::call::plan::{Plan, Routed};
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::steps::cache::control::CacheControl;
use crate::steps::cache::status::{Forwarded, Served};
use crate::steps::cache::{self, Prepared, Selection};
use crate::steps::relay::ResponseBody;
use crate::steps::relay::respond::Relayed;
use crate::steps::{admit, content};

/// What the cache has for a call.
enum Consulted {
    Hit(Hit),
    Forward(Forwarded, Option<Box<Capture>>),
}

/// A hit's body, which counts toward the node's memory limit until the client has it.
struct CountedBody {
    body: Bytes,
    _memory: Permit,
}

impl Authorized {
    /// Like [`Authorized::call_model`], in a configuration that has a ResponseCache.
    pub(super) async fn call_model_with_cache(
        self,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let Some(selection) = cache::select(self.0.routed()) else {
            return self.admit(context).await?.call_model(None, context).await;
        };
        let control = CacheControl::of(&self.0.call.headers);
        let (forwarded, capture) = match self.0.consult(&selection, control).await? {
            Consulted::Forward(forwarded, capture) => (forwarded, capture),
            Consulted::Hit(Hit { mut entry, age, is_collapsed }) => {
                let served = Served { age, ttl: selection.policy.ttl, is_collapsed };
                if let Some(admission) = self.0.admit_hit(&selection, &mut entry, context).await? {
                    let mut response = Admitted { state: self.0, admission }.replay(entry, context).await?;
                    served.write(response.headers_mut());
                    return Ok(response);
                }
                (Forwarded::Miss(Miss::Absent), None)
            }
        };

        context.cache = Some(forwarded.cache_use());
        if control.only_if_cached {
            return Err(Refusal::NotCached);
        }
        let mut response = self.admit(context).await?.call_model(capture, context).await?;
        forwarded.write(response.headers_mut());
        Ok(response)
    }
}

impl State {
    /// Looks the call up. While it waits, it has a slot but no reservation.
    async fn consult(&self, selection: &Selection, control: CacheControl) -> Result<Consulted, Refusal> {
        let Self { gateway, call, plan, .. } = self;
        let prepared = Prepared {
            control,
            // A turn of the Responses API may contain the earlier turns of other callers.
            provenance: match &plan.turn {
                Some(turn) => (*turn.provenance).clone(),
                None => content::provenance(&plan.caller),
            },
            guardrails: self.guard().map_or(&[], |guard| &guard.guardrails),
            unmasked_body: self.unmasked_body.as_ref(),
        };
        let build = || selection.lookup(self.routed(), prepared);
        let lookup = match call.memory.owner().run_sized(Effort::Parse, call.body.len(), build).await {
            Ok(lookup) => lookup,
            Err(bypass) => return Ok(Consulted::Forward(Forwarded::Bypass(bypass), None)),
        };

        let is_refresh = lookup.mode == Mode::Refresh;
        let _slot = gateway.slots.take(call.memory.principal())?;
        Ok(match gateway.history.cache.look_up(lookup, selection.policy.timeout).await {
            Found::Hit(hit) => Consulted::Hit(hit),
            Found::Miss(miss, claim) => {
                let Selection { policy, sources, endpoint } = selection;
                let capture = claim.map(|claim| {
                    Capture::new(claim, *endpoint, sources.clone(), policy.max_bytes, call.memory.sibling())
                });
                let is_refreshed = is_refresh && capture.is_some();
                let forwarded = if is_refreshed { Forwarded::Refresh } else { Forwarded::Miss(miss) };
                Consulted::Forward(forwarded, capture.map(Box::new))
            }
        })
    }

    /// Admits a hit at the backend that its entry came from, and counts the entry's memory. Returns `None` if the call
    /// cannot have the entry, but may get a response without the cache.
    async fn admit_hit(
        &self,
        selection: &Selection,
        entry: &mut Entry,
        context: &mut RequestContext,
    ) -> Result<Option<Admission>, Refusal> {
        let Some(&candidate) = selection.sources.get(entry.backend) else { return Ok(None) };
        let Ok(memory) = self.call.memory.more(entry.body.len()) else { return Ok(None) };
        let body = self.with_own_item_ids(entry, context.request_id());
        entry.body = Bytes::from_owner(CountedBody { body, _memory: memory });

        let call = self.call.of_same_model().of_kind(Kind::CacheHit);
        let plan = Plan { pinned: Some(candidate), ..self.plan.clone() };
        let routed = Routed { gateway: &self.gateway, plan: &plan, call: &call };
        match admit::reserve(routed, token_count::count_input, context).await {
            // The limit may cover only that backend, or allow a fallback.
            Err(Refusal::Budget(_)) if plan.rule.candidates.len() > 1 => Ok(None),
            admitted => admitted.map(Some),
        }
    }

    /// The entry's body, with the item IDs that a translation for this request would have written.
    fn with_own_item_ids(&self, entry: &Entry, request_id: &str) -> Bytes {
        let (Some(old), Ok(text)) = (&entry.id_stem, str::from_utf8(&entry.body)) else {
            return entry.body.clone();
        };
        text.replace(old, &items::id_stem(self.gateway.member.node.id(), request_id)).into()
    }
}

impl Admitted {
    /// Responds with an entry, through the call's Guardrails and ContentLogs.
    async fn replay(
        mut self,
        entry: Entry,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let steps = self.model_response_steps(context);
        let State { gateway, plan, .. } = *self.state;
        let request = Request::new(&gateway, plan, self.admission, context);
        let Relayed { response, unwritten } = stored_objects::replay(&gateway, entry, request);
        if let Some(write) = unwritten {
            let _a_failed_write_is_repaired_by_the_next_checkpoint = write.await;
        }
        steps.apply(Ok(response)).await.map(Checked::into_inner)
    }
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}
