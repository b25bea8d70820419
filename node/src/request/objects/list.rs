//! Lists a caller's objects. A provider lists those of a whole account, so the gateway reads the list of each account
//! that the caller can reach, and keeps the objects whose names it has marked for the caller. Batches have no
//! name, so the ledger remembers their owners.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hashbrown::{HashMap, HashSet};
use http::{Response, StatusCode};
use serde_json::Value;
use tollgate_api::objects::list::{self, Format, Query};
use tollgate_api::objects::routes::{Route, Segment};
use tollgate_crds::{ObjectIds, ObjectPolicy};

use super::access::Grant;
use super::endpoint::GATEWAY_PARAMETERS;
use super::ids::Origin;
use super::scope::{OwnIds, Scope};
use super::{batch, jobs};
use crate::request::accept::Ingress;
use crate::request::forward::account::{AccountClient, api};
use crate::request::refusal::Refusal;
use crate::request::route::models::json;
use crate::request::stream::ResponseBody;

/// The max number of pages that are read from one account.
const MAX_PAGES: usize = 100;
const CONCURRENT_ACCOUNTS: usize = 8;

/// Responds with one page.
pub(super) async fn serve(
    Ingress { gateway, config, .. }: Ingress<'_>,
    (route, max_limit): (&Route, u32),
    grants: &[Grant],
    base_url: &str,
) -> Result<Response<ResponseBody>, Refusal> {
    let mut pairs = grants.first().map(|grant| grant.query.clone()).unwrap_or_default();
    pairs.retain(|(name, _)| !GATEWAY_PARAMETERS.contains(&name.as_str()));
    let query = Query::read(pairs, max_limit).map_err(Refusal::Malformed)?;
    if route.collection == "batches" {
        jobs::catch_up(gateway).await;
    }
    let (mut reads, mut seen) = (Vec::new(), HashSet::new());
    for (grant, rule) in grants.iter().flat_map(|grant| grant.rules.iter().map(move |rule| (grant, rule))) {
        for (index, candidate) in rule.candidates.iter().enumerate() {
            let is_new = rule.objects.ids != ObjectIds::Provider
                && api(&candidate.backend).serves(route.dialect)
                && seen.insert(&candidate.backend.name);
            let Some(upstream) = config.upstream(candidate).filter(|_| is_new) else { continue };
            for key in upstream.auth.keys.as_ref().map_or_else(|| vec![0], |keys| keys.numbers().collect()) {
                let (gateway, config, rule) = (Arc::clone(gateway), Arc::clone(config), Arc::clone(rule));
                let scope = Scope::new(gateway.cipher(), &grant.caller.consumer, ObjectPolicy::default());
                let account = AccountClient {
                    gateway,
                    config,
                    rule,
                    candidate: index,
                    key,
                    headers: grant.headers.clone(),
                };
                reads.push(read(account, scope, (route, max_limit), (&query, base_url)));
            }
        }
    }
    let mut objects: Vec<Value> = stream::iter(reads).buffered(CONCURRENT_ACCOUNTS).try_concat().await?;
    // Several keys may belong to one account.
    let (mut ids, format) = (HashSet::new(), Format::of(route));
    objects.retain(|object| ids.insert(object[format.id].to_string()));
    Ok(json(query.page(format, objects).to_string().into()))
}

/// Returns the caller's objects in one account, with the gateway's IDs.
async fn read(
    account: AccountClient,
    scope: Scope,
    (route, max_limit): (&Route, u32),
    (query, base_url): (&Query, &str),
) -> Result<Vec<Value>, Refusal> {
    let cipher = account.gateway.cipher();
    let backend = cipher.backend(&account.candidate().backend.name);
    let (mut owned, mut after, format) = (Vec::new(), None, Format::of(route));
    let is_batches = route.collection == "batches";
    let ids = scope.owners().filter(|_| is_batches).flat_map(|owner| jobs::ids_of(&account.gateway, owner));
    let stored =
        ids.filter_map(|id| cipher.decrypt(&id)).filter(|(origin, _)| origin.account.backend == backend);
    let mut batches: HashMap<String, Origin> = stored.map(|(origin, id)| (id, origin)).collect();
    let path: Vec<&str> =
        route.segments.iter().map(|(Segment::Text(text) | Segment::Id(text))| &**text).collect();
    for _ in 0..MAX_PAGES {
        if is_batches && batches.is_empty() {
            return Ok(owned);
        }
        let paging = [Some((format.limit.to_owned(), max_limit.to_string())), after.take()];
        let pairs: Vec<_> = query.filters.iter().cloned().chain(paging.into_iter().flatten()).collect();
        let page = match account.get(&path, &pairs).await {
            // The backend stores nothing, or nothing for this client.
            Err(
                Refusal::MissingCredential { .. }
                | Refusal::Upstream {
                    status:
                        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED,
                    ..
                },
            ) => return Ok(owned),
            page => page?,
        };
        let (objects, cursor) = format.read(&page).ok_or_else(|| account.invalid("it is not a list"))?;
        for object in &objects {
            let name = list::name(object);
            if is_batches {
                let origin = object[format.id].as_str().and_then(|id| batches.remove(id));
                let shown = origin.map(|origin| {
                    batch::present(&object.to_string().into(), (cipher, scope.clone()), origin, base_url)
                });
                owned.extend(shown.and_then(|shown| serde_json::from_slice::<Value>(&shown).ok()));
            } else if let Some(origin) =
                scope.owners().find_map(|owner| cipher.origin_of_name(name, owner, backend))
            {
                let rewritten =
                    scope.clone().into_rewriter(origin, OwnIds::Stored).rewrite(&object.to_string().into());
                owned.extend(serde_json::from_slice::<Value>(&rewritten));
            }
        }
        let Some(cursor) = cursor else { return Ok(owned) };
        after = Some((format.cursor.to_owned(), cursor));
    }
    Err(account
        .invalid(&format!("the account's list of {} has more than {MAX_PAGES} pages", route.collection)))
}
