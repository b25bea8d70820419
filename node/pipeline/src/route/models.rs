//! Serves model lists and lookups from the configuration and the catalog.
//!
//! A list has the models that rules name, then the known models behind wildcards. A lookup finds any model that the
//! caller can request. Limits, prices and the models behind wildcards need the authentication of their own rule.

use std::collections::HashSet;

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use tollgate_api::endpoint::Dialect;
use tollgate_api::models::{self, ListedModel};
use tollgate_cluster::wallet::clock;
use tollgate_crds::{KeyRecord, Rule};
use tollgate_telemetry::context::RequestContext;
use tollgate_upstream::ext_auth::CheckedRequest;

use crate::accept::classify::{ModelQuery, UpstreamTarget};
use crate::accept::{self, Accepted, Incoming, Ingress, Kind, MODEL_HEADER};
use crate::identify;
use crate::objects::access::{self, Grant};
use crate::refusal::Refusal;
use crate::stream::ResponseBody;

/// The routes of one host, as one authenticated client sees them.
struct View<'a> {
    ingress: Ingress<'a>,
    accepted: &'a Accepted,
    /// The client's identity on the listener, which decides about the models that rules name.
    identity: Option<KeyRecord>,
    grants: Vec<Grant>,
}

/// Serves one request.
pub(crate) async fn serve(
    ingress: Ingress<'_>,
    incoming: Incoming,
    (dialect, query): (Dialect, ModelQuery),
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let target = UpstreamTarget { kind: Kind::Object(usize::MAX), path_params: None, adapter: None };
    let mut accepted = accept::read(incoming, target, ingress, context).await?;
    if let ModelQuery::One(id) = &query
        && let Ok(id) = HeaderValue::from_str(id)
    {
        // Naming a model selects its rule, even that of another tenant.
        accepted.headers.insert(MODEL_HEADER, id);
    }
    let view = View::authenticate(ingress, &accepted, context).await?;
    let parameters = accepted.uri.query().unwrap_or_default();
    Ok(json(match query {
        ModelQuery::List => models::list(dialect, &view.list(), parameters).map_err(Refusal::BadQuery)?,
        ModelQuery::Info => models::litellm_info(&view.list(), parameters),
        ModelQuery::One(id) => {
            models::one(dialect, &view.find(&id).ok_or(Refusal::UnknownModel { model: id })?)
        }
    }))
}

pub(crate) fn json(body: Bytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::from_bytes(body));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

impl<'a> View<'a> {
    async fn authenticate(
        ingress: Ingress<'a>,
        accepted: &'a Accepted,
        context: &mut RequestContext,
    ) -> Result<Self, Refusal> {
        let Accepted { method, host, uri, headers, .. } = accepted;
        let mut rules = access::rules_with(ingress, host, |_| true);
        access::remove_other_tenants(ingress, (accepted, None), &mut rules).await;
        // Without a grant, the listener's requirements decide whether the client is refused.
        let grants = access::grants(ingress, (accepted, rules), context).await.unwrap_or_default();
        let checked = grants.is_empty().then(|| CheckedRequest {
            method,
            host,
            path: uri.path_and_query().map_or("/", |path| path.as_str()),
            headers,
            body: &accepted.body,
            source: accepted.source,
            is_tls: accepted.inbound_port.protocol == tollgate_crds::Protocol::Https,
        });
        let identity =
            Box::pin(identify::authenticate_for_listener(ingress, (headers, uri), checked)).await?;
        Ok(Self { ingress, accepted, identity, grants })
    }

    fn list(&self) -> Vec<ListedModel> {
        let snapshot = &self.ingress.config.snapshot;
        let mut models = self.named();
        let mut seen: HashSet<String> = models.iter().map(|model| model.id.clone()).collect();
        for grant in &self.grants {
            for rule in grant.rules.iter().filter(|rule| snapshot.routes.is_listed(rule)) {
                let is_routed =
                    |id: &str| self.rule(&grant.headers, id).is_some_and(|found| found.index == rule.index);
                for id in snapshot.wildcard_models(rule, is_routed) {
                    if grant.caller.authorize(rule, &id).is_ok() && seen.insert(id.clone()) {
                        models.push(snapshot.routes.model(rule, id));
                    }
                }
            }
        }
        models.into_iter().map(|model| self.complete(model)).collect()
    }

    fn find(&self, id: &str) -> Option<ListedModel> {
        let callable = || Some(self.ingress.config.snapshot.routes.model(self.callable(id)?, id.to_owned()));
        let named = self.named().into_iter().find(|model| model.id == id);
        named.or_else(callable).map(|model| self.complete(model))
    }

    /// The models that rules name, within the client's restrictions. Their rules may need further headers.
    fn named(&self) -> Vec<ListedModel> {
        let Ingress { config, listener, .. } = self.ingress;
        let named = listener.map(|listener| config.snapshot.routes.models(listener, &self.accepted.host));
        let mut models = named.unwrap_or_default();
        let Some(KeyRecord { consumer, allowlist, .. }) = &self.identity else { return models };
        models.retain(|model| {
            let rule = self.rule(&self.accepted.headers, &model.id);
            let is_allowed =
                [Some(&consumer.allowlist), allowlist.as_deref()].into_iter().flatten().all(|allowed| {
                    rule.map_or_else(
                        || allowed.allows_model(&model.id),
                        |rule| allowed.check(rule, &model.id).is_ok(),
                    )
                });
            let of_tenant =
                rule.map(|rule| &rule.route).filter(|route| config.snapshot.tenants.has_route(route));
            is_allowed
                && (!consumer.is_tenant
                    || of_tenant.is_none_or(|route| route.namespace == consumer.name.namespace))
        });
        models
    }

    fn complete(&self, mut model: ListedModel) -> ListedModel {
        let config = self.ingress.config;
        if let Some(rule) = self.callable(&model.id) {
            model.details = config.snapshot.model_details(rule, &model.id, clock::stamp().day());
        }
        // Routes from files have no creation time.
        if model.created_at_s == 0 {
            model.created_at_s = config.written_at_s;
        }
        model
    }

    /// The rule that would serve the client's request for a model.
    fn callable(&self, id: &str) -> Option<&'a Rule> {
        self.grants.iter().find_map(|grant| {
            let rule = self.rule(&grant.headers, id)?;
            let is_granted = grant.rules.iter().any(|granted| granted.index == rule.index);
            (is_granted && grant.caller.authorize(rule, id).is_ok()).then_some(rule)
        })
    }

    fn rule(&self, headers: &http::HeaderMap, id: &str) -> Option<&'a Rule> {
        let routes = &self.ingress.config.snapshot.routes;
        routes
            .find_including_protected(self.ingress.listener?, &self.accepted.host, id, headers)
            .map(|rule| &**rule)
    }
}
