//! Checks the requests (*lines*) of a batch before it is submitted to the provider.
//!
//! Each line passes through the pipeline as a call of its own, so it is authorized and rewritten like a single request.
//! `Checker` also adds up the max cost of the lines, which is then reserved for the whole batch.

use std::borrow::Cow;

use bytes::Bytes;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::Malformed;
use tollgate_api::objects::batches;
use tollgate_api::peek::{self, PathParams, Peek};
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use tollgate_pipeline::Checked;
use tollgate_pipeline::call::kind::Kind;
use tollgate_pipeline::call::{Call, CallContent, Ingress};
use tollgate_pipeline::driver::{Authorized, BatchCost};
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::objects;
use tollgate_pipeline::state::objects::ids::ProviderAccount;

/// The max number of different models in one batch.
const MAX_MODELS: usize = 16;

/// Authorizes the requests of one batch, and adds up their max cost.
pub(super) struct Checker<'a> {
    ingress: Ingress<'a>,
    /// The request that creates the batch, with its credentials.
    call: &'a Call,
    account: ProviderAccount,
    pub(super) endpoint: Endpoint,
    /// The model in the URL path, which Gemini uses for all lines. `None` for other APIs.
    path_model: Option<&'a str>,
    models: Vec<Model>,
    /// The number of requests that have been checked.
    count: u64,
    pub(super) cost: BatchCost,
}

/// The API that a batch's lines call.
#[derive(Clone, Copy)]
pub(super) struct LineApi<'a> {
    pub(super) endpoint: Endpoint,
    /// The model in the URL path, which Gemini uses for all lines. `None` for other APIs.
    pub(super) path_model: Option<&'a str>,
}

/// What the lines for one model share.
struct Model {
    /// The latest line that named this model. `authorize_next` replaces it with the next one.
    line: Authorized,
    /// The model's name at the provider.
    upstream: String,
    end_user: Option<String>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(
        ingress: Ingress<'a>,
        call: &'a Call,
        account: ProviderAccount,
        LineApi { endpoint, path_model }: LineApi<'a>,
    ) -> Self {
        Self {
            ingress,
            call,
            account,
            endpoint,
            path_model,
            models: Vec::new(),
            count: 0,
            cost: BatchCost::default(),
        }
    }

    /// Resets the count and the cost for a second pass over the same lines. The authorized models are kept.
    pub(super) fn restart(&mut self) {
        self.count = 0;
        self.cost = BatchCost::default();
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
    ) -> Result<Checked<Bytes>, Refusal> {
        self.count += 1;
        if self.count > batches::MAX_REQUESTS {
            return Err(invalid(format!("a batch can have at most {} requests", batches::MAX_REQUESTS)));
        }

        let peek = self.call.memory.owner().run_sized(Effort::Skim, body.len(), || self.peek(&body)).await?;
        let request = CallContent { body, peek };
        let end_user = request.peek.end_user(&request.body).map(Cow::into_owned);
        // A later line of a known model reuses the authentication and routing of the previous one where it can.
        let known = self
            .models
            .iter()
            .position(|model| model.line.call().model.written() == request.peek.written_model);
        let index = if let Some(index) = known {
            self.models[index].line.authorize_next(self.ingress, self.call, request, context).await?;
            index
        } else {
            let model = self.add_model(request, end_user.clone(), context).await?;
            self.models.push(model);
            self.models.len() - 1
        };

        let Model { line, upstream, end_user: first_end_user } = &self.models[index];
        // Only a trusted consumer may name end users. For any other, the field has no effect on budgets.
        let is_trusted =
            line.caller().consumer.authenticated().is_some_and(|known| known.trusted_for_end_users);
        if is_trusted && self.ingress.config.snapshot.uses_end_user() && end_user != *first_end_user {
            return Err(invalid(
                "a budget counts per end user, so a batch must name one end user for each model",
            ));
        }
        if self.path_model.is_some() {
            check_named_models(&line.call().body, upstream)?;
        }
        // This also returns the line's body as the provider must get it.
        line.add_to_batch(self.candidate(line)?, &mut self.cost).await
    }

    /// Parses the routing fields of one request.
    fn peek(&self, body: &[u8]) -> Result<Peek, Refusal> {
        let peek = match self.path_model {
            Some(model) => peek::peek_gemini(&PathParams { model: model.to_owned(), stream: false }, body),
            None => peek::peek(self.endpoint, body),
        };
        let peek = peek.map_err(Refusal::Malformed)?;
        if peek.stream || peek.background {
            return Err(invalid("a request in a batch cannot set `stream` or `background`"));
        }
        Ok(peek)
    }

    /// Authorizes the first request that names a model.
    async fn add_model(
        &self,
        request: CallContent,
        end_user: Option<String>,
        context: &mut RequestContext,
    ) -> Result<Model, Refusal> {
        let mut call = self.call.without_body().of_kind(Kind::BatchLine(self.endpoint));
        call.set_content(request)?;
        let line = self.ingress.authorize(call, context).await?;
        let model = line.call().model.name();
        let upstream = line.rule().candidates[self.candidate(&line)?].model(model).into_owned();

        if self.models.len() == MAX_MODELS {
            return Err(invalid(format!("a batch can use at most {MAX_MODELS} models")));
        }
        if let Some(other) = self.models.iter().find(|other| other.upstream == upstream) {
            // The results of the two models could not be told apart.
            let other = other.line.call().model.name();
            return Err(invalid(format!(
                "`{other}` and `{model}` are the same model; use one name in a batch"
            )));
        }
        Ok(Model { line, upstream, end_user })
    }

    /// The index of the backend, among the candidates of the line's rule, that uses the batch's provider account.
    fn candidate(&self, line: &Authorized) -> Result<usize, Refusal> {
        objects::candidate_of(self.ingress.gateway.cipher(), line.rule(), self.account).ok_or_else(|| {
            let model = line.call().model.name();
            invalid(format!(
                "another backend serves the model `{model}`; use one backend per batch, and upload a batch's \
                 file with `?model=`"
            ))
        })
    }
}

/// Refuses a body that names a model other than `upstream`. Gemini takes a batch's model from the path.
pub(super) fn check_named_models(body: &[u8], upstream: &str) -> Result<(), Refusal> {
    let named = batches::named_models(body).map_err(Refusal::Malformed)?;
    let is_same = named.iter().all(|model| model.trim_start_matches("models/") == upstream);
    if is_same { Ok(()) } else { Err(invalid("omit `model`: the path names the model of a batch")) }
}

pub(super) fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::Malformed(Malformed::new(message.into()))
}

/// Adds `place`, such as `line 3`, to a refusal, so that the client can find the refused request.
pub(super) fn locate(mut refusal: Refusal, place: &str) -> Refusal {
    if let Refusal::Guardrail(refusal) = &mut refusal {
        refusal.place = Some(place.to_owned());
    }
    if let Refusal::Malformed(Malformed { message, param }) = refusal {
        return Refusal::Malformed(Malformed { message: format!("{place}: {message}"), param });
    }
    refusal
}
