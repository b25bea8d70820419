//! Batches at OpenAI, Azure, Anthropic and Gemini. Creating one checks each of its requests and reserves their max cost
//! as a job. See `jobs` for the settlement.

mod check;
mod file;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use http::Method;
use serde_json::Value;
use tollgate_api::endpoint::Dialect;
use tollgate_api::objects::batches::{self, Input};
use tollgate_api::objects::routes::{Route, Segment};
use tollgate_telemetry::context::RequestContext;

use crate::billing::job::JobCost;
use crate::call::{Call, Ingress};
use crate::jobs::{self, Job, JobKind, ReserveError};
use crate::objects::ObjectCipher;
use crate::objects::ids::Origin;
use crate::objects::scope::{OwnIds, Scope};
use crate::refusal::Refusal;
use crate::send::account::{AccountClient, AccountRequest, Payload};
use crate::send::transport::CLOSED;
use check::{Checker, invalid, locate};
use file::InputFile;

/// A request to create a batch, whose IDs have been checked and replaced.
pub(super) struct NewBatch<'a> {
    pub(super) route: &'a Route,
    pub(super) call: &'a Call,
    pub(super) account: &'a AccountClient,
    pub(super) scope: &'a Scope,
    pub(super) origin: Origin,
    pub(super) body: Bytes,
}

/// The model that decides where a batch is created. That of an OpenAI batch is created where its file is.
pub(super) fn model(route: &Route, body: &[u8]) -> Result<Option<String>, Refusal> {
    let (_, input) = batches::input(route.dialect, body).map_err(Refusal::Malformed)?;
    let Input::Inline(requests) = input else { return Ok(None) };
    let first = requests.into_iter().next().ok_or_else(|| invalid("the batch has no requests"))?;
    let in_body = || batches::named_models(&body[first]).ok()?.pop();
    Ok(path_model(route).or_else(in_body))
}

fn path_model(route: &Route) -> Option<String> {
    let [_, Segment::Text(model), _] = &route.segments[..] else { return None };
    Some(percent_encoding::percent_decode_str(model).decode_utf8_lossy().into_owned())
}

impl NewBatch<'_> {
    /// Returns the provider's response.
    pub(super) async fn create(
        self,
        ingress: Ingress<'_>,
        context: &mut RequestContext,
    ) -> Result<Bytes, Refusal> {
        let Self { route, call, account, scope, origin, body } = self;
        let gateway = ingress.gateway;
        if !jobs::are_supported(gateway) {
            return Err(jobs::no_quorum("batches need data format 6; finish the upgrade of all nodes").into());
        } else if account.has_client_credentials() {
            return Err(invalid(
                "a batch cannot use your own provider key, because the gateway could not read its usage later",
            ));
        }
        let (endpoint, input) = batches::input(route.dialect, &body).map_err(Refusal::Malformed)?;
        let model = path_model(route);
        let mut checker = Checker::new(ingress, (call, origin.account), (endpoint, model.as_deref()));
        let (mut changes, mut copy) = (Vec::new(), None);
        match input {
            Input::Inline(requests) => {
                for (index, range) in requests.into_iter().enumerate() {
                    tokio::task::consume_budget().await;
                    let request = checker.check(body.slice(range.clone()), context).await;
                    changes.push((
                        range,
                        request.map_err(|refusal| locate(refusal, &format!("request {}", index + 1)))?,
                    ));
                }
            }
            Input::File(id, range) => {
                let file =
                    InputFile { account, id: &id, scope, name_prefix: gateway.cipher().name_prefix(origin) };
                copy = file.check(&mut checker, context).await?;
                changes.extend(copy.as_deref().map(|copy| (range, Value::from(copy).to_string().into())));
            }
        }
        let upstream = checker.upstream_model().ok_or_else(|| invalid("the batch has no requests"))?;
        let path = match route.dialect {
            Dialect::Gemini => check::check_named_models(&body, upstream)
                .map(|()| vec!["models", upstream, ":batchGenerateContent"])?,
            Dialect::Anthropic => vec!["messages", "batches"],
            Dialect::OpenAi | Dialect::Cohere => vec!["batches"],
        };
        let submission = Submission {
            account: account.clone(),
            origin,
            path: path.into_iter().map(str::to_owned).collect(),
            body: splice(&body, &changes),
            copy,
        };
        let job =
            Job::new(gateway, (JobKind::Batch, checker.endpoint, Some(origin.owner)), &checker.cost, context);
        // The submission must end even if the client disconnects, and a draining node must wait for it.
        let slot = gateway
            .slots
            .reserve()
            .map_err(|tollgate_ratelimit::Refused::Busy { limit }| Refusal::Busy { limit })?;
        let cost = checker.cost;
        let submitted = tokio::spawn(async move { (submission.run(job, cost).await, slot).0 });
        submitted.await.unwrap_or_else(|_| Err(jobs::no_quorum("this node is stopping").into()))
    }
}

/// A checked batch.
struct Submission {
    account: AccountClient,
    origin: Origin,
    path: Vec<String>,
    body: Bytes,
    /// The provider's ID of the input file, if the gateway uploaded it.
    copy: Option<String>,
}

impl Submission {
    async fn run(self, mut job: Job, mut cost: JobCost) -> Result<Bytes, Refusal> {
        let gateway = Arc::clone(&self.account.gateway);
        let refusal =
            match job.reserve(&mut cost, gateway.admission_wait() + gateway.limits.contention_wait).await {
                Ok(()) => match self.send().await {
                    Ok((batch, id)) => {
                        job.start(gateway.cipher().encrypt(self.origin, &id)).await;
                        return Ok(batch);
                    }
                    // The batch may exist, so its reservation stays.
                    Err(
                        refusal @ (Refusal::UpstreamTimeout { .. }
                        | Refusal::InvalidResponse { .. }
                        | Refusal::Unreachable { reason: CLOSED, .. }),
                    ) => {
                        return Err(refusal);
                    }
                    Err(refusal) => {
                        job.release().await;
                        refusal
                    }
                },
                Err(ReserveError::Refused(refusal)) => refusal,
                Err(ReserveError::Unknown) => {
                    tokio::spawn(job.release());
                    jobs::no_quorum("the cluster did not respond in time").into()
                }
            };
        if let Some(copy) = &self.copy {
            file::delete(&self.account, copy).await;
        }
        Err(refusal)
    }

    /// Returns the new batch and the provider's ID of it.
    async fn send(&self) -> Result<(Bytes, String), Refusal> {
        let (segments, payload): (Vec<&str>, _) =
            (self.path.iter().map(String::as_str).collect(), Payload::Json(self.body.clone()));
        let response = self
            .account
            .send(AccountRequest { method: Method::POST, segments: &segments, query: &[], payload })
            .await?;
        let batch = self.account.collect(response.into_body()).await?;
        let id = batches::id(&serde_json::from_slice(&batch).unwrap_or_default()).map(str::to_owned);
        Ok((batch, id.ok_or_else(|| self.account.invalid("it is not a batch"))?))
    }
}

/// Replaces parts of `body`, which must be in order.
fn splice(body: &[u8], changes: &[(Range<usize>, Bytes)]) -> Bytes {
    let (mut result, mut copied) = (Vec::with_capacity(body.len()), 0);
    for (range, new) in changes {
        result.extend_from_slice(&body[copied..range.start]);
        result.extend_from_slice(new);
        copied = range.end;
    }
    result.extend_from_slice(&body[copied..]);
    result.into()
}

/// Returns a batch with the gateway's IDs. Anthropic's SDKs send their key to whatever `results_url` says, so it is pointed
/// at `base_url`.
pub(super) fn present(
    batch: &Bytes,
    (cipher, scope): (&ObjectCipher, Scope),
    origin: Origin,
    base_url: &str,
) -> Bytes {
    #[derive(Default, serde::Deserialize)]
    struct Head {
        #[serde(alias = "name")]
        id: String,
        results_url: Option<String>,
    }
    let Head { id, results_url } = serde_json::from_slice(batch).unwrap_or_default();
    let rewritten = scope.into_rewriter(origin, OwnIds::Stored).rewrite(batch);
    if id.is_empty() {
        return rewritten;
    }
    let (mut text, new_id) = (String::from_utf8_lossy(&rewritten).into_owned(), cipher.encrypt(origin, &id));
    if results_url.is_some()
        && let Ok(Value::Object(mut members)) = serde_json::from_str(&text)
    {
        members.insert(
            "results_url".to_owned(),
            format!("{base_url}/v1/messages/batches/{new_id}/results").into(),
        );
        text = Value::Object(members).to_string();
    }
    // Gemini repeats the name within `metadata`.
    text.replace(&Value::from(id).to_string(), &Value::from(new_id).to_string()).into()
}
