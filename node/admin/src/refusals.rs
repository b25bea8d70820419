//! Lists refusals: the incidents in which a request was refused, or a budget truncated the response.

use std::cmp::Reverse;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::incidents::NodeIncident;
use tollgate_admin_types::refusals::{NodeRefusal, Refusal, RefusalList};
use tollgate_logs::incidents::message::without_attempts;
use tollgate_logs::incidents::{Incident, Incidents, MAX_RESULTS, Search};

use super::admin_request::AdminRequest;
use super::incidents::search_scope;
use super::params::{ParamError, Parameter, filter, only, pattern};
use super::quoted_errors;
use super::reply::{Json, JsonResult};

pub(super) const PARAMETERS: [Parameter; 1] = [filter("consumer")];

/// Handles `/v1/refusals`.
pub(super) async fn list(
    AdminRequest { admin, principal, operator, uri, .. }: AdminRequest,
) -> JsonResult<RefusalList> {
    let [refused, truncated] = searches(consumer(uri.query()).map_err(ApiError::bad_request)?.as_deref());
    // In parallel, so that an unreachable node costs one timeout.
    let (refused, truncated) = std::thread::scope(|scope| {
        let truncated = scope.spawn(|| search_scope(&admin, &principal, &truncated));
        (search_scope(&admin, &principal, &refused), truncated.join().expect("a search does not panic"))
    });

    let mut all = refused?;
    let truncated = truncated?;
    all.incidents.extend(truncated.incidents);
    all.incidents.sort_by_key(|one| Reverse(one.incident.time_ms));
    quoted_errors::hide(
        &admin,
        &principal,
        &operator,
        all.incidents.iter_mut().map(|one| &mut one.incident.message),
    );
    all.unanswered.extend(truncated.unanswered);
    all.unanswered.sort_by_key(|one| one.node);
    all.unanswered.dedup_by_key(|one| one.node);

    let refusals =
        all.incidents.into_iter().take(MAX_RESULTS).map(|NodeIncident { incident, node, node_name }| {
            NodeRefusal { refusal: refusal_of(incident), node, node_name }
        });
    Ok(Json(RefusalList { refusals: refusals.collect(), unanswered: all.unanswered }))
}

/// This node's refusals as a JSON array, for a peer of version 0.1.0, which has a separate query for them.
pub fn for_older_peer(incidents: &Incidents, consumer: Option<&str>) -> Vec<u8> {
    let found = searches(consumer).into_iter().flat_map(|search| incidents.search(&search).incidents);
    let mut refusals: Vec<Refusal> = found.map(refusal_of).collect();
    refusals.sort_by_key(|one| Reverse(one.time_ms));
    refusals.truncate(MAX_RESULTS);
    // That version does not know who may read content.
    for Refusal { message, .. } in &mut refusals {
        if let Some(hidden) = tollgate_logs::quotes::hide(message) {
            *message = hidden;
        }
    }
    serde_json::to_vec(&refusals).expect("refusals are plain data")
}

/// Returns two searches, because the filters within a search are combined with AND.
fn searches(consumer: Option<&str>) -> [Search; 2] {
    // `landed` is the recorded reason of a response that a budget truncated.
    [("kind", "refused"), ("reason", "landed")].map(|filter| {
        let filters = std::iter::once(filter).chain(consumer.map(|name| ("consumer", name)));
        let filters = filters.map(|(field, pattern)| (field.to_owned(), pattern.to_owned())).collect();
        Search { filters, ..Search::default() }
    })
}

fn consumer(query: Option<&str>) -> Result<Option<String>, ParamError> {
    only(query, "consumer", pattern)
}

fn refusal_of(incident: Incident) -> Refusal {
    let Incident { time_ms, request_id, status, reason, message, model, count, .. } = incident;
    let message = without_attempts(&message).to_owned();

    let non_empty = |text: String| if text.is_empty() { None } else { Some(text) };
    let budget = non_empty(incident.budget);
    let consumer = non_empty(incident.consumer);
    let route = non_empty(incident.route);
    Refusal { time_ms, request_id, status, reason, message, budget, consumer, model, route, count }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn an_older_peer_gets_refused_and_truncated_requests_in_the_released_format() {
        let data = tempfile::tempdir().unwrap();
        let incidents = Incidents::start(data.path()).unwrap();
        let now_ms = tollgate_runtime::clock::unix_ms();
        #[rustfmt::skip]
        let rows = [
            ("refused",     "no_backend",   "",    "try; later; a did not serve: 503; b did not serve: 503"),
            ("cut",         "landed",       "a/b", "no more"),
            ("cut",         "upstream_cut", "a/b", ""),
            ("failed_over", "unhealthy",    "a/b", ""),
        ];
        for (time_ms, (kind, reason, consumer, message)) in (now_ms..).zip(rows) {
            let incident = json!({"time_ms": time_ms, "kind": kind, "reason": reason, "consumer": consumer, "message": message, "count": 1});
            incidents.record(serde_json::from_value(incident).unwrap());
        }
        let found =
            |consumer| serde_json::from_slice::<Value>(&for_older_peer(&incidents, consumer)).unwrap();
        let truncated = json!({
            "time_ms": now_ms + 1, "request_id": "", "status": 0, "reason": "landed", "message": "no more",
            "budget": null, "consumer": "a/b", "model": "", "route": null, "count": 1,
        });
        assert_eq!(found(Some("b")), json!([truncated]));
        let all = found(None);
        assert_eq!((&all[0], &all[1]["message"], all.get(2)), (&truncated, &json!("try; later"), None));
    }

    #[test]
    fn an_unknown_query_parameter_is_rejected() {
        assert_eq!(consumer(Some("consumer=a%2Fb")), Ok(Some("a/b".to_owned())));
        assert!(consumer(Some("consumr=a")).is_err_and(|why| why.to_string().contains("`consumr`")));
    }
}
