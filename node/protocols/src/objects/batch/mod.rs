//! Batches at OpenAI, Azure, Anthropic and Gemini. Creating one checks each of its requests and reserves their max cost
//! as a job. See `jobs` for the settlement.

mod check;
mod file;

use std::ops::Range;

use bytes::Bytes;
use serde_json::Value;
use tollgate_api::endpoint::Dialect;
use tollgate_api::objects::batches::{self, Input};
use tollgate_api::objects::routes::{Route, Segment};
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use check::{Checker, LineApi, invalid, locate};
use file::InputFile;
use tollgate_pipeline::call::{Call, Ingress};
use tollgate_pipeline::driver::{Admitted, BatchCost};
use tollgate_pipeline::jobs::submission::Submission;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::objects::ObjectCipher;
use tollgate_pipeline::state::objects::ids::Origin;
use tollgate_pipeline::state::objects::scope::{OwnIds, Scope};
use tollgate_pipeline::{AccountClient, Checked};

/// A request to create a batch, whose IDs have been checked and replaced.
pub(super) struct NewBatch<'a> {
    pub(super) route: &'a Route,
    pub(super) call: &'a Call,
    pub(super) account: &'a AccountClient,
    pub(super) scope: &'a Scope,
    /// The batch's owner and provider account.
    pub(super) origin: Origin,
    pub(super) body: Checked<Bytes>,
}

/// The keys and the scope needed to replace the provider's object IDs with the gateway's, for one caller.
pub(crate) struct Viewer<'a> {
    pub(crate) cipher: &'a ObjectCipher,
    pub(crate) scope: Scope,
}

/// The model that decides where a batch is created. `None` for an OpenAI batch, which is created where its file is.
pub(super) fn model(route: &Route, body: &[u8]) -> Result<Option<String>, Refusal> {
    // The first value is the endpoint that the batch calls.
    let (_, input) = batches::input(route.dialect, body).map_err(Refusal::Malformed)?;
    let Input::Inline(requests) = input else { return Ok(None) };
    let first = requests.into_iter().next().ok_or_else(|| invalid("the batch has no requests"))?;
    let in_body = || batches::named_models(&body[first]).ok()?.pop();
    Ok(path_model(route).or_else(in_body))
}

/// The model in Gemini's path, `models/MODEL:batchGenerateContent`.
fn path_model(route: &Route) -> Option<String> {
    let [_, Segment::Text(model), _] = &route.segments[..] else { return None };
    Some(percent_encoding::percent_decode_str(model).decode_utf8_lossy().into_owned())
}

impl NewBatch<'_> {
    /// Checks the requests, reserves their cost and submits the batch. Returns the provider's response.
    pub(super) async fn create(
        self,
        ingress: Ingress<'_>,
        admitted: Admitted,
        context: &mut RequestContext,
    ) -> Result<Bytes, Refusal> {
        // The batch's requests are logged when it is settled, so they are checked with a context that records nothing.
        // Only what Guardrails and ContentLogs did is copied to this request's context.
        let mut line_context = context.unrecorded();
        let checked = self.check(ingress, &mut line_context).await;
        context.guardrails.extend(&line_context.guardrails);
        context.has_content = line_context.has_content;
        let (submission, cost) = checked?;
        admitted.submit_batch(submission, cost, context).await
    }

    /// Checks every request. Returns what to send to the provider, and the max cost.
    async fn check(
        self,
        ingress: Ingress<'_>,
        line_context: &mut RequestContext,
    ) -> Result<(Submission, BatchCost), Refusal> {
        let Self { route, call, account, scope, origin, body } = self;
        let gateway = ingress.gateway;
        // This fails if the cluster could not settle a batch in this account later.
        account.check_batches()?;
        let parse = || batches::input(route.dialect, &body);
        let parsed = call.memory.owner().run_sized(Effort::Parse, body.len(), parse).await;
        let (endpoint, input) = parsed.map_err(Refusal::Malformed)?;
        let model = path_model(route);
        let mut checker =
            Checker::new(ingress, call, origin.account, LineApi { endpoint, path_model: model.as_deref() });

        // The byte ranges of `body` to replace: each inline request, or the ID of the input file if it was copied.
        let mut changes = Vec::new();
        let mut copy = None;
        match input {
            Input::Inline(requests) => {
                for (index, range) in requests.into_iter().enumerate() {
                    // Yield to Tokio now and then, because other requests share this thread.
                    tokio::task::consume_budget().await;
                    let request = checker.check(body.slice(range.clone()), line_context).await;
                    let request =
                        request.map_err(|refusal| locate(refusal, &format!("request {}", index + 1)))?;
                    changes.push((range, request.into_inner()));
                }
            }
            Input::File(id, range) => {
                let file =
                    InputFile { account, id: &id, scope, name_prefix: gateway.cipher().name_prefix(origin) };
                copy = file.check(&mut checker, line_context).await?;
                if let Some(copy_id) = copy.as_deref() {
                    changes.push((range, Value::from(copy_id).to_string().into()));
                }
            }
        }

        let upstream = checker.upstream_model().ok_or_else(|| invalid("the batch has no requests"))?;
        let path = match route.dialect {
            Dialect::Gemini => {
                check::check_named_models(&body, upstream)?;
                vec!["models", upstream, ":batchGenerateContent"]
            }
            Dialect::Anthropic => vec!["messages", "batches"],
            Dialect::OpenAi | Dialect::Cohere => vec!["batches"],
        };
        let submission = Submission {
            account: account.clone(),
            origin,
            path: path.into_iter().map(str::to_owned).collect(),
            body: body.map(|body| splice(&body, &changes)),
            copy,
            endpoint: checker.endpoint,
        };
        Ok((submission, checker.cost))
    }
}

/// Replaces parts of `body`, which must be in order.
fn splice(body: &[u8], changes: &[(Range<usize>, Bytes)]) -> Bytes {
    let mut result = Vec::with_capacity(body.len());
    let mut copied = 0;
    for (range, new) in changes {
        result.extend_from_slice(&body[copied..range.start]);
        result.extend_from_slice(new);
        copied = range.end;
    }
    result.extend_from_slice(&body[copied..]);
    result.into()
}

/// Returns a batch with the gateway's IDs. Anthropic's SDKs send their key to whatever `results_url` says, so it is
/// pointed at `base_url`.
pub(super) fn present(
    batch: &Bytes,
    Viewer { cipher, scope }: Viewer<'_>,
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
    let mut text = String::from_utf8_lossy(&rewritten).into_owned();
    // The gateway's ID is the origin and the provider's ID, encrypted together.
    let new_id = cipher.encrypt(origin, &id);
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
