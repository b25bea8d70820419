//! Serves model lists and lookups from the configuration and the catalog.
//!
//! A list has the models that rules name, then the known models behind wildcards. A lookup finds any model that the
//! caller can request. A model's limits and prices, and the models behind a wildcard, are shown only if the client
//! passes the authentication of the rule that serves them.
//!
//! A *grant* is the result of authenticating the client for some rules: its identity there, and the rules that it may
//! use.

use std::collections::HashSet;

use http::{HeaderValue, Response};
use tollgate_api::endpoint::Dialect;
use tollgate_api::models::{self, ListedModel};
use tollgate_cluster::wallet::clock;
use tollgate_crds::{KeyRecord, Rule};
use tollgate_telemetry::context::RequestContext;

use super::json;
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, Incoming, Ingress, MODEL_HEADER};
use tollgate_pipeline::driver::{Authorized, ExternalCheck, Wanted};
use tollgate_pipeline::refusal::Refusal;

/// The routes of one host, as one authenticated client sees them.
struct View<'a> {
    ingress: Ingress<'a>,
    call: &'a Call,
    /// The client's identity on the listener. Its restrictions filter the models that rules name.
    identity: Option<KeyRecord>,
    grants: Vec<Authorized>,
}

/// Serves one request.
pub async fn serve(
    ingress: Ingress<'_>,
    incoming: Incoming,
    dialect: Dialect,
    query: ModelQuery,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let mut call = Call::new(ingress, incoming, Kind::Lookup);
    if let ModelQuery::One(id) = &query
        && let Ok(id) = HeaderValue::from_bytes(id.as_bytes())
    {
        // Naming a model selects its rule, even that of another tenant.
        call.headers.insert(MODEL_HEADER, id);
    }

    let view = View::authenticate(ingress, &mut call, context).await?;
    let parameters = view.call.uri.query().unwrap_or_default();
    let body = match query {
        ModelQuery::List => models::list(dialect, &view.list(), parameters)
            .map_err(|error| Refusal::BadQuery(error.into()))?,
        ModelQuery::Info => models::litellm_info(&view.list(), parameters),
        ModelQuery::One(id) => {
            let model = view.find(&id).ok_or(Refusal::UnknownModel { model: id })?;
            models::one(dialect, &model)
        }
    };
    Ok(json(body))
}

/// The models that the client of `call` would be shown.
pub(crate) async fn list(
    ingress: Ingress<'_>,
    mut call: Call,
    context: &mut RequestContext,
) -> Result<Vec<ListedModel>, Refusal> {
    Ok(View::authenticate(ingress, &mut call, context).await?.list())
}

impl<'a> View<'a> {
    async fn authenticate(
        ingress: Ingress<'a>,
        call: &'a mut Call,
        context: &mut RequestContext,
    ) -> Result<Self, Refusal> {
        // A failure only leaves the client without grants. The listener's own authentication below decides whether it
        // is refused. That step calls external authorization only if the client has no grant.
        let grants = ingress.grants(call, Wanted::ALL, context).await.unwrap_or_default();
        let check = if grants.is_empty() { ExternalCheck::Now } else { ExternalCheck::Skipped };
        let identity = Box::pin(ingress.authenticate(call, check)).await?;
        Ok(Self { ingress, call, identity, grants })
    }

    /// The models that rules name, then the known models behind wildcards, then the consumer's aliases.
    fn list(&self) -> Vec<ListedModel> {
        let snapshot = &self.ingress.config.snapshot;
        let mut models = self.named();
        let mut seen: HashSet<String> = models.iter().map(|model| model.id.clone()).collect();

        for grant in &self.grants {
            for rule in grant.granted().iter().filter(|rule| snapshot.routes.is_listed(rule)) {
                let is_routed = |id: &str| {
                    self.rule(&grant.call().headers, id).is_some_and(|found| found.index == rule.index)
                };
                for id in snapshot.wildcard_models(rule, is_routed) {
                    if grant.caller().authorize(rule, &id).is_ok() && seen.insert(id.clone()) {
                        models.push(snapshot.routes.model(rule, id));
                    }
                }
            }
        }

        let aliases = self.identity.iter().flat_map(|record| record.consumer.model_aliases.keys());
        for alias in aliases.filter(|alias| !seen.contains(*alias)) {
            models.extend(self.callable(alias).map(|rule| snapshot.routes.model(rule, alias.clone())));
        }
        models.into_iter().map(|model| self.complete(model)).collect()
    }

    /// Looks up one model, which need not be listed.
    fn find(&self, id: &str) -> Option<ListedModel> {
        if let Some(named) = self.named().into_iter().find(|model| model.id == id) {
            return Some(self.complete(named));
        }
        let rule = self.callable(id)?;
        let model = self.ingress.config.snapshot.routes.model(rule, id.to_owned());
        Some(self.complete(model))
    }

    /// The models that rules name, within the client's restrictions. A model is included even if its rule matches only
    /// with headers that this request lacks.
    fn named(&self) -> Vec<ListedModel> {
        let Ingress { config, listener, .. } = self.ingress;
        let named = listener.map(|listener| config.snapshot.routes.models(listener, &self.call.host));
        let mut models = named.unwrap_or_default();
        let Some(identity @ KeyRecord { consumer, .. }) = &self.identity else { return models };

        models.retain(|model| {
            // If no rule matches without further headers, only the model's name can be checked.
            let Some(rule) = self.rule(&self.call.headers, &model.id) else {
                return identity.allowlists().all(|allowed| allowed.allows_model(&model.id));
            };
            let is_allowed = identity.allowlists().all(|allowed| allowed.check(rule, &model.id).is_ok());
            let is_of_other_tenant = consumer.is_tenant
                && config.snapshot.tenants.has_route(&rule.route)
                && rule.route.namespace != consumer.name.namespace;
            is_allowed && !is_of_other_tenant
        });
        models
    }

    /// Adds the limits, prices and creation time to a model.
    fn complete(&self, mut model: ListedModel) -> ListedModel {
        let config = self.ingress.config;
        if let Some(rule) = self.callable(&model.id) {
            // An alias shows the details of the model that it stands for.
            let target = self.grants.first().map_or(&*model.id, |grant| grant.caller().resolve(&model.id));
            model.details = config.snapshot.model_details(rule, target, clock::stamp().day());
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
            let rule = self.rule(&grant.call().headers, grant.caller().resolve(id))?;
            let is_granted = grant.granted().iter().any(|granted| granted.index == rule.index);
            (is_granted && grant.caller().may_call(rule, id)).then_some(rule)
        })
    }

    /// The rule that matches the model `id` and these headers, whether or not the client may use it.
    fn rule(&self, headers: &http::HeaderMap, id: &str) -> Option<&'a Rule> {
        let routes = &self.ingress.config.snapshot.routes;
        routes
            .find_including_protected(self.ingress.listener?, &self.call.host, id, headers)
            .map(|rule| &**rule)
    }
}

/// What a client asks about models.
pub enum ModelQuery {
    List,
    One(String),
    /// LiteLLM's `/model/info`.
    Info,
}
