//! The key of a call's entry: a keyed hash of its owner, its policies, its backends and the whole request.
//!
//! Everything counts unless it is named here, so an unknown field or header can only cause a miss. Settings are hashed
//! in their `Debug` form. If that changes between releases, the result is a miss too.

use std::fmt::Debug;
use std::io::Write as _;

use http::HeaderName;
use tollgate_api::endpoint::Endpoint;
use tollgate_crds::{Backend, CacheSharing, Candidate, ObjectSharing};
use tollgate_history::cache::Key;
use tollgate_history::owner::Owner;
use tollgate_ratelimit::selector::matches;

use super::{Prepared, Selection};
use crate::call::headers::hop;
use crate::call::plan::Routed;

/// The headers that differ between repeats of one request, and say nothing about the response that it wants.
#[rustfmt::skip]
const IGNORED_HEADERS: &[&str] = &[
    // HTTP itself. The call's host counts without its port, because the nodes of one machine have different ones.
    "accept-encoding", "cache-control", "content-length", "date", "expect", "host", "pragma", "sec-websocket-*", "user-agent",
    // Proxies.
    "cf-connecting-ip", "cf-ray", "forwarded", "via", "x-envoy-*", "x-forwarded-*", "x-real-ip", "x-request-start",
    "x-amz-cf-id", "x-azure-ref", "x-vercel-id",
    // Request IDs and traces.
    "b3", "baggage", "idempotency-key", "request-id", "sentry-trace", "traceparent", "tracestate", "uber-trace-id",
    "x-amzn-trace-id", "x-b3-*", "x-client-request-id", "x-cloud-trace-context", "x-correlation-id", "x-datadog-*",
    "x-ms-client-request-id", "x-request-id", "newrelic",
    // What SDKs say about themselves and their retries.
    "amz-sdk-*", "x-amz-date", "x-amz-user-agent", "x-fern-*", "x-goog-api-client", "x-stainless-*",
];

/// Returns the key, and whose share of the memory the entry takes.
pub(super) fn of(selection: &Selection, routed: Routed<'_>, prepared: &Prepared<'_>) -> (Key, Owner) {
    let Routed { gateway, plan, call } = routed;
    let Selection { policy, sources, endpoint } = selection;
    let mut description = Description::default();
    let owner = description.add_owner(selection, routed);
    for limit in prepared.provenance.limits() {
        description.add(limit);
    }

    description.add((&policy.name, policy.version));
    for guardrail in prepared.guardrails {
        description.add((&guardrail.name, guardrail.version));
    }
    let rule = &plan.rule;
    description.add((&rule.gateway, &rule.route, &rule.name, rule.objects, rule.refuses_unknown_fields));
    for source in sources {
        description.add_candidate(&rule.candidates[*source]);
        description.add(routed.model_rules(*source));
    }

    description.add((endpoint, call.model.name(), &call.host, call.uri.path(), call.uri.query()));
    let is_ignored = |name: &HeaderName| {
        let mut patterns =
            IGNORED_HEADERS.iter().copied().chain(policy.ignored_headers.iter().map(String::as_str));
        patterns.any(|pattern| matches(pattern, name.as_str()))
    };
    let mut headers: Vec<_> = hop::end_to_end(&call.headers).filter(|(name, _)| !is_ignored(name)).collect();
    headers.sort_by_key(|(name, _)| name.as_str());
    for (name, value) in headers {
        // The `Debug` form of a sensitive value hides it.
        description.add((name, value.as_bytes()));
    }

    let unmasked_body = prepared.unmasked_body.map_or(&[][..], |body| body);
    (gateway.cipher().cache_key([&description.0, &call.body, unmasked_body]), owner)
}

/// One line for each fact. `Debug` escapes line breaks, so two lists of facts never give the same text.
#[derive(Default)]
struct Description(Vec<u8>);

impl Description {
    fn add(&mut self, fact: impl Debug) {
        writeln!(self.0, "{fact:?}").expect("writing to memory cannot fail");
    }

    fn add_owner(&mut self, selection: &Selection, Routed { gateway, plan, .. }: Routed<'_>) -> Owner {
        let caller = &plan.caller;
        let known = caller.consumer.authenticated();
        // A response of the Responses API names stored objects, which a team may use only if the route shares them.
        let may_share =
            selection.endpoint != Endpoint::Responses || plan.rule.objects.sharing == ObjectSharing::Team;
        if selection.policy.sharing == CacheSharing::Team
            && may_share
            && let Some(known) = known
            && let Some(team) = gateway.cipher().team(&caller.consumer)
        {
            let tenant = known.is_tenant.then_some(&known.name.namespace);
            self.add(("team", tenant, &known.organization, &known.team));
            return team;
        }
        let user = known.and_then(|known| known.user.as_ref());
        let subject = [&caller.claims["iss"], &caller.claims["sub"]];
        self.add(("consumer", caller.consumer.owner(), user, &caller.end_user, subject));
        gateway.cipher().consumer(&caller.consumer)
    }

    fn add_candidate(&mut self, candidate: &Candidate) {
        let Candidate { backend, model_override, weight, headers, body, priority: _, is_context_fallback: _ } =
            candidate;
        self.add((model_override, weight, &headers.remove, body));
        for (name, value) in &headers.set {
            self.add((name, value.as_bytes()));
        }

        let Backend {
            name,
            labels,
            schema,
            version,
            prefix,
            endpoints,
            localities,
            google,
            aws,
            beta_filters,
            is_chat_only,
            preset,
            // These affect how the backend is reached and paid, but not what it responds.
            tls: _,
            h2: _,
            needs_client_host: _,
            credential: _,
            azure: _,
            openai: _,
            load_balancing: _,
            credential_override: _,
            egress: _,
            cache_markers: _,
            on_disconnect: _,
            price_region: _,
        } = &**backend;
        self.add((name, labels, schema, version, prefix, beta_filters, is_chat_only, preset));
        self.add(google.as_ref().map(|google| (&google.project, &google.region)));
        self.add(aws.as_ref().map(|aws| &aws.region));
        // Addresses with a locality are those of pods, which come and go.
        if localities.is_empty() {
            self.add(endpoints);
        }
    }
}
