//! Puts each request of a batch through the steps that a request of its own would pass before it is sent: authentication,
//! routing, model limits, the cost estimate and the rule's changes to the body.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use tollgate_api::bound::{self, ImageRule};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::Malformed;
use tollgate_api::objects::batches;
use tollgate_api::peek::{self, PathParams, Peek};
use tollgate_telemetry::context::RequestContext;

use crate::billing::job::JobCost;
use crate::call::kind::Kind;
use crate::call::plan::{Matched, Plan, Routed};
use crate::call::upstream_request::RequestOptions;
use crate::call::{Call, Ingress, MAX_MODEL_BYTES, MODEL_HEADER};
use crate::objects::ids::ProviderAccount;
use crate::refusal::Refusal;
use crate::translate::{self, ClientRequest};
use crate::{authenticate, objects};

const MAX_MODELS: usize = 16;

/// The requests of one batch, so far.
pub(super) struct Checker<'a> {
    ingress: Ingress<'a>,
    /// The request that creates the batch, with its credentials.
    call: &'a Call,
    account: ProviderAccount,
    pub(super) endpoint: Endpoint,
    /// Gemini's model.
    path_model: Option<&'a str>,
    models: Vec<Model>,
    count: u64,
    pub(super) cost: JobCost,
}

/// What the requests to one model share.
struct Model {
    plan: Plan,
    /// The latest request, after authentication.
    call: Call,
    candidate: usize,
    upstream: String,
    end_user: Option<String>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(
        ingress: Ingress<'a>,
        (call, account): (&'a Call, ProviderAccount),
        (endpoint, path_model): (Endpoint, Option<&'a str>),
    ) -> Self {
        Self {
            ingress,
            call,
            account,
            endpoint,
            path_model,
            models: Vec::new(),
            count: 0,
            cost: JobCost::default(),
        }
    }

    /// Forgets the requests, but not the models.
    pub(super) fn restart(&mut self) {
        (self.count, self.cost) = (0, JobCost::default());
    }

    /// The first model's name at the provider. `None` if the batch is empty.
    pub(super) fn upstream_model(&self) -> Option<&str> {
        self.models.first().map(|model| &*model.upstream)
    }

    /// Adds a request to the cost, and returns it as the provider must get it.
    pub(super) async fn check(
        &mut self,
        body: Bytes,
        context: &mut RequestContext,
    ) -> Result<Bytes, Refusal> {
        self.count += 1;
        if self.count > batches::MAX_REQUESTS {
            return Err(invalid(format!("a batch can have at most {} requests", batches::MAX_REQUESTS)));
        }
        let (peek, endpoint) = (self.peek(&body)?, self.endpoint);
        let end_user = peek.end_user(&body).map(std::borrow::Cow::into_owned);
        let known = self.models.iter().position(|model| model.call.peek.model == peek.model);
        if known.is_none() {
            let model = self.route((&body, peek.clone()), end_user.clone(), context).await?;
            self.models.push(model);
        }
        let index = known.unwrap_or(self.models.len() - 1);
        let Model { plan, call, candidate, upstream, end_user: first_end_user } = &mut self.models[index];
        let is_trusted =
            plan.caller.consumer.authenticated().is_some_and(|known| known.trusted_for_end_users);
        if is_trusted && plan.config.snapshot.quota.budgets.uses_end_user() && end_user != *first_end_user {
            return Err(invalid(
                "a budget counts per end user, so a batch must name one end user for each model",
            ));
        } else if self.path_model.is_some() {
            check_named_models(&body, upstream)?;
        }
        if plan.caller.limits_models() {
            let request = bound::bound_peeked(endpoint, &peek, &body, ImageRule::UNKNOWN);
            request.other_models().try_for_each(|model| plan.caller.authorize(&plan.rule, model))?;
        }
        (plan.terms, call.peek, call.body) = (peek.terms, peek, body);
        let output_cap =
            self.cost.add(Routed { gateway: self.ingress.gateway, plan, call }, *candidate).await?;
        let (source, options) = (
            ClientRequest { call, endpoint, body: &call.body },
            RequestOptions { output_cap, ..RequestOptions::default() },
        );
        let prepared = translate::prepare(source, &plan.rule, &plan.rule.candidates[*candidate], options)?;
        if prepared.is_translated {
            return Err(invalid("the backend needs this request translated, and batches are not translated"));
        }
        Ok(prepared.body.concat())
    }

    fn peek(&self, body: &[u8]) -> Result<Peek, Refusal> {
        let peek = match self.path_model {
            Some(model) => peek::peek_gemini(&PathParams { model: model.to_owned(), stream: false }, body),
            None => peek::peek(self.endpoint, body),
        };
        let peek = peek.map_err(Refusal::Malformed)?;
        if peek.stream || peek.background {
            return Err(invalid("a request in a batch cannot set `stream` or `background`"));
        } else if peek.model.len() > MAX_MODEL_BYTES {
            return Err(invalid(format!("`model` is longer than {MAX_MODEL_BYTES} bytes")));
        }
        Ok(peek)
    }

    async fn route(
        &self,
        (body, peek): (&Bytes, Peek),
        end_user: Option<String>,
        context: &mut RequestContext,
    ) -> Result<Model, Refusal> {
        let (Ingress { gateway, config, .. }, model) = (self.ingress, peek.model.clone());
        let unknown = || Refusal::UnknownModel { model: model.escape_debug().to_string() };
        let mut call = self.call.without_body(gateway);
        call.headers.insert(MODEL_HEADER, HeaderValue::from_str(&model).map_err(|_| unknown())?);
        (call.kind, call.peek, call.body) = (Kind::Model(self.endpoint), peek, body.clone());
        let mut caller = authenticate::caller(gateway, config, &mut call, context).await?;
        let Some(Matched::Model(_, rule)) = caller.rule.take() else { return Err(unknown()) };
        caller.authorize(&rule, &model)?;
        let candidate = objects::candidate_of(gateway, &rule, self.account).ok_or_else(|| {
            invalid(format!("another backend serves the model `{model}`; use one backend per batch, and upload a batch's file with `?model=`"))
        })?;
        let upstream = rule.candidates[candidate].model(&model).into_owned();
        if self.models.len() == MAX_MODELS {
            return Err(invalid(format!("a batch can use at most {MAX_MODELS} models")));
        } else if let Some(other) = self.models.iter().find(|other| other.upstream == upstream) {
            // Their results could not be told apart.
            return Err(invalid(format!(
                "`{}` and `{model}` are the same model; use one name in a batch",
                other.call.peek.model
            )));
        }
        let plan = Plan { is_batch: true, ..Plan::new(Arc::clone(config), rule, caller) };
        Ok(Model { plan, call, candidate, upstream, end_user })
    }
}

/// Gemini takes the model from the path, and a body must not choose another.
pub(super) fn check_named_models(body: &[u8], upstream: &str) -> Result<(), Refusal> {
    let named = batches::named_models(body).map_err(Refusal::Malformed)?;
    let is_same = named.iter().all(|model| model.trim_start_matches("models/") == upstream);
    if is_same { Ok(()) } else { Err(invalid("omit `model`: the path names the model of a batch")) }
}

pub(super) fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::Malformed(Malformed::new(message.into()))
}

/// Says which request a refusal is about.
pub(super) fn locate(refusal: Refusal, place: &str) -> Refusal {
    if let Refusal::Malformed(Malformed { message, param }) = refusal {
        return Refusal::Malformed(Malformed { message: format!("{place}: {message}"), param });
    }
    refusal
}
