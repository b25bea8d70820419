//! Passes a call's content through the Guardrails that cover it. No call is admitted before that.
//!
//! A *Guardrail* is a policy whose rules block, mask or flag text in requests and responses. A `Guard` holds all
//! Guardrails of one call. A *candidate* is one of the backends of a route rule. A *protocol* is the code above the
//! driver that handles one API, such as batches or MCP.
//!
//! Masking replaces a value with a *placeholder*, and a *restoring* rule puts the value back in the response. A rule
//! with a *service* sends the text to an external checker.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Response, header};
use hyper::body::Body as _;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::ClientStream;
use tollgate_api::spans::{self, Format};
use tollgate_crds::{BudgetRequest, Coverage, Guardrail, GuardrailRule, McpEndpoint};
use tollgate_guardrails::{Masks, Phase};
use tollgate_telemetry::context::{RequestContext, Residency};

use super::{Admitted, Authorized, State};
use crate::call::checked::Checked;
use crate::call::kind::{Kind, Step};
use crate::refusal::Refusal;
use crate::steps::content;
use crate::steps::guardrails::{self, Expected, Guard, Recipient, Services, Vault};
use crate::steps::relay::ResponseBody;
use crate::steps::relay::guarded::{Protocol, ResponseGuard};
use crate::steps::relay::steps::ResponseSteps;

/// The parameter in the ID of a resumable upload that names the Guardrails of the request that started it.
pub(super) const UPLOAD_PARAMETER: &str = "&tollgate_guardrails=";

/// The Guardrails of a call.
#[derive(Default)]
pub(super) enum Guarding {
    /// The Guardrails that cover the call have not been looked up yet.
    #[default]
    Unselected,
    /// The result of the lookup, which is `None` if no Guardrail covers the call.
    Selected(Option<Arc<Guard>>),
}

impl State {
    /// Whether the call still has to pass [`State::guard_body`].
    pub(super) fn needs_guard(&self) -> bool {
        !self.plan.config.snapshot.guardrails.is_empty() && matches!(self.guarding, Guarding::Unselected)
    }

    /// Whether a policy with this `coverage` applies to any of the call's models, at any backend that could serve it.
    pub(super) fn is_within(&self, coverage: &Coverage) -> bool {
        let Self { call, plan, http, .. } = self;
        // An MCP message may go to any server of its route, and each server has a rule of its own.
        let rules = match http.as_ref().and_then(|http| http.rule.mcp.as_ref()) {
            Some(McpEndpoint::Servers(route)) if call.kind == Kind::McpMessage => &route.rules[..],
            _ => std::slice::from_ref(&plan.rule),
        };
        for rule in rules {
            for (index, candidate) in rule.candidates.iter().enumerate() {
                // A pinned call can go to only one candidate.
                if plan.pinned.is_some_and(|pinned| pinned != index) {
                    continue;
                }
                // Policies select requests by the same attributes as budgets. The candidate index 0 has no effect,
                // because the rule and the candidate are replaced.
                let request = BudgetRequest { rule, candidate, ..self.routed().budget_request(0) };
                let includes = |model| {
                    coverage.includes(&plan.config.snapshot.quota, &BudgetRequest { model, ..request })
                };
                if includes(request.model) || plan.other_models.iter().any(|model| includes(model)) {
                    return true;
                }
            }
        }
        false
    }

    /// Builds the guard from the Guardrails that cover the call. Returns `None` if there are none.
    ///
    /// `named` is empty except for the part of an upload, where it comes from [`Admitted::upload_parameters`]. It has
    /// the names of further Guardrails to apply, and of rules that must not call their service.
    pub(super) fn select_guard(
        &self,
        named: &[&str],
        context: &RequestContext,
    ) -> Result<Option<Guard>, Refusal> {
        let Self { gateway, call, plan, .. } = self;
        let snapshot = &plan.config.snapshot;
        if plan.rule.candidates.is_empty() || !call.kind.passes(Step::Guardrails) {
            return Ok(None);
        }
        let covers = |guardrail: &&Arc<Guardrail>| {
            named.contains(&&*guardrail.name) || self.is_within(&guardrail.coverage)
        };
        let covering: Vec<_> = snapshot.guardrails.iter().filter(covers).cloned().collect();
        if covering.is_empty() {
            return Ok(None);
        }

        let has_services =
            covering.iter().flat_map(|guardrail| &guardrail.rules).any(|rule| rule.service.is_some());
        let consumer = &plan.caller.consumer;
        let owner = call.memory.owner();
        let services = has_services.then(|| {
            Services::new(gateway, &plan.config, consumer, call.model.name(), context.request_id())
                .with_owner(owner)
        });
        let masks = Masks::new(&gateway.cipher().mask_secret(), &consumer.owner());
        let mut guard = Guard::new(covering, masks, services)?;
        guard.owner = owner;
        // Masking would change the size of an upload's part, so the guard blocks instead.
        guard.has_fixed_size = call.kind == Kind::UploadPart;
        if guard.has_restoring_rule() {
            guard.vault = Some(Vault::new(gateway, consumer, content::provenance(&plan.caller)));
            guard.expected = self.expected_placeholders();
        }

        let is_forbidden = |rule: &&Arc<GuardrailRule>| {
            let Some(service) = &rule.service else { return false };
            named.contains(&&*rule.name)
                || !plan.caller.allowlists().all(|allowed| allowed.allows_service(service))
        };
        let rules = guard.guardrails.iter().flat_map(|guardrail| &guardrail.rules);
        guard.forbidden = rules.filter(is_forbidden).map(|rule| Arc::clone(&rule.name)).collect();
        // If residency rules would keep the response from being checked, refuse now, before the response is paid for.
        if call.kind.endpoint().is_some() {
            guard.check_residency(Phase::Response)?;
        }
        Ok(Some(guard))
    }

    /// Whether the call's response may have placeholders that earlier calls have made.
    fn expected_placeholders(&self) -> Expected {
        match self.call.kind {
            Kind::Model(endpoint) if endpoint.takes_conversation() || endpoint == Endpoint::Interactions => {
                Expected::InNewOutput
            }
            Kind::Realtime => Expected::InNewOutput,
            Kind::ObjectRead if !self.is_download() => Expected::InStoredOutput,
            Kind::Model(_)
            | Kind::CacheHit
            | Kind::BatchLine(_)
            | Kind::Http
            | Kind::McpMessage
            | Kind::ToolCall
            | Kind::ObjectWrite
            | Kind::ObjectRead
            | Kind::NewBatch
            | Kind::UploadPart
            | Kind::Lookup => Expected::Never,
        }
    }

    fn is_download(&self) -> bool {
        let path = self.call.uri.path();
        self.call.kind == Kind::ObjectRead
            && ["/content", "/results", ":download"].iter().any(|end| path.ends_with(end))
    }

    /// Looks up the call's Guardrails on first use. Returns them if any of their rules applies to requests.
    pub(super) fn request_guard(&mut self, context: &RequestContext) -> Result<Option<Arc<Guard>>, Refusal> {
        if self.needs_guard() {
            self.guarding = Guarding::Selected(self.select_guard(&[], context)?.map(Arc::new));
        }
        Ok(self.guard().filter(|guard| guard.reads(Phase::Request)).cloned())
    }

    pub(super) const fn guard(&self) -> Option<&Arc<Guard>> {
        if let Guarding::Selected(guard) = &self.guarding { guard.as_ref() } else { None }
    }

    /// Checks the call's own body, and masks it.
    pub(super) async fn guard_body(&mut self, context: &mut RequestContext) -> Result<(), Refusal> {
        let reads_request = self.request_guard(context)?.is_some();
        let is_http = self.call.kind == Kind::Http;
        let is_readable = if is_http { self.open_http_body(context).await? } else { true };
        if !is_readable || !reads_request {
            return Ok(());
        }
        let body = self.call.body.clone();
        let content_type = guardrails::content_type(&self.call.headers).to_owned();
        // `Format::API` is a body of an API that the gateway knows, and `Foreign` is any other. `unless_form` switches
        // to the multipart format if the content type says so.
        let format = if is_http {
            Format::Foreign.unless_form(&content_type)
        } else if self.call.peek.form.is_some() {
            Format::API.unless_form(&content_type)
        } else {
            Format::API
        };
        if let Some(masked) = self.inspect(&body, format, context).await? {
            if self.call.kind.passes(Step::Cache) && !self.plan.config.snapshot.response_caches.is_empty() {
                self.unmasked_body = Some(body);
            }
            let call = &mut self.call;
            // Replace the body, and update everything that was derived from the old one.
            call.memory.grow(masked.len())?;
            call.peek.reread_form(&content_type, &masked).map_err(Refusal::Malformed)?;
            if let Some(length) = call.headers.get_mut(header::CONTENT_LENGTH) {
                *length = HeaderValue::from(masked.len());
            }
            call.rewrite_body(masked);
        }
        Ok(())
    }

    /// Prepares an HTTPRoute's request for its Guardrails: asks for an uncompressed response, reports content that
    /// cannot be checked, and reads the body if rules need it. Returns whether the body can be inspected.
    async fn open_http_body(&mut self, context: &mut RequestContext) -> Result<bool, Refusal> {
        let Some(guard) = self.guard().cloned() else { return Ok(false) };
        // Guardrails cannot read a compressed response.
        self.call.headers.remove(header::ACCEPT_ENCODING);
        let has_body = !self.call.body.is_empty()
            || self.call.unread_body.as_ref().is_some_and(|body| !body.is_end_stream());
        // An opaque body is compressed, or is media or gRPC.
        let opaque_kind = guardrails::opaque_kind(&self.call.headers).filter(|_| has_body);
        let is_opaque = opaque_kind.is_some();
        let is_url_encoded = guardrails::content_type(&self.call.headers).contains("urlencoded");
        // `unreadable` blocks or flags content that cannot be checked, as the Guardrails are configured. After a
        // protocol upgrade, that applies to both directions. A URL-encoded body counts as unreadable too, but unless
        // that blocks it, its text is still inspected.
        let kind = opaque_kind.unwrap_or(spans::Kind::Unreadable);
        let result = if self.call.upgrade.is_some() {
            guard.unreadable(Phase::Request, kind).and_then(|()| guard.unreadable(Phase::Response, kind))
        } else if is_opaque || is_url_encoded {
            guard.unreadable(Phase::Request, kind)
        } else {
            Ok(())
        };
        context.guardrails.extend(&guard.take_results());
        result?;
        if !is_opaque && guard.reads(Phase::Request) {
            self.read_body().await?;
        }
        Ok(!is_opaque)
    }

    /// Passes `body` through the call's Guardrails. Returns the new body if they have masked anything.
    pub(super) async fn inspect(
        &mut self,
        body: &[u8],
        format: Format<'_>,
        context: &mut RequestContext,
    ) -> Result<Option<Bytes>, Refusal> {
        self.inspect_for(Recipient::Backend, body, format, context).await
    }

    /// Like [`State::inspect`], for a backend or a tool.
    pub(super) async fn inspect_for(
        &mut self,
        recipient: Recipient,
        body: &[u8],
        format: Format<'_>,
        context: &mut RequestContext,
    ) -> Result<Option<Bytes>, Refusal> {
        let Some(guard) = self.request_guard(context)? else { return Ok(None) };
        if body.is_empty() {
            return Ok(None);
        }
        let _memory = self.call.memory_to_parse(body).await?;
        let result = guard.inspect_for(recipient, body, format).await;
        context.guardrails.extend(&guard.take_results());
        result
    }

    /// The guard for the response, or `None` if no rule reads responses.
    pub(super) fn response_guard(&self, context: &mut RequestContext) -> Option<ResponseGuard> {
        let guard = self.guard().filter(|guard| guard.reads(Phase::Response))?;
        Some(ResponseGuard::new(
            Arc::clone(guard),
            self.response_format(),
            self.call.memory.sibling(),
            context,
        ))
    }

    /// The format in which the Guardrails must read the call's response.
    fn response_format(&self) -> Protocol {
        let call = &self.call;
        match call.kind {
            Kind::Http => Protocol::Http,
            Kind::McpMessage | Kind::ToolCall => Protocol::Mcp,
            Kind::ObjectRead if self.is_download() => Protocol::File,
            Kind::Model(_)
            | Kind::CacheHit
            | Kind::BatchLine(_)
            | Kind::Realtime
            | Kind::ObjectWrite
            | Kind::ObjectRead
            | Kind::NewBatch
            | Kind::UploadPart
            | Kind::Lookup => {
                // A call about stored objects has no endpoint. The only such objects that can be streamed are
                // responses and interactions.
                let endpoint = call.kind.endpoint().unwrap_or_else(|| {
                    let is_interaction = call.uri.path().contains(Endpoint::Interactions.path());
                    if is_interaction { Endpoint::Interactions } else { Endpoint::Responses }
                });
                Protocol::Model(ClientStream::new(endpoint, &call.peek))
            }
        }
    }
}

impl Authorized {
    /// A copy that skips the Guardrails. It is for a request that only transports messages, each of which is checked as
    /// a call of its own.
    #[must_use]
    pub fn carrier(&self) -> Self {
        let mut carrier = self.fork();
        carrier.0.guarding = Guarding::Selected(None);
        carrier
    }
}

impl Admitted {
    /// Passes a response that several calls have contributed to through the Guardrails and ContentLogs of each.
    pub async fn check_joint_response(
        calls: &[Self],
        mut response: Response<ResponseBody>,
        context: &mut RequestContext,
    ) -> Result<Checked<Response<ResponseBody>>, Refusal> {
        for call in calls {
            response = call.response_steps(context).apply(Ok(response)).await?.into_inner();
        }
        Ok(Checked::new(response))
    }

    /// The Guardrails and processors that the call's response has to pass, and its recorder for a ContentLog.
    pub fn response_steps(&self, context: &mut RequestContext) -> ResponseSteps {
        let state = &self.state;
        let processors = state.take_processors(context);
        if state.guard().is_none() && !state.has_content_logs() {
            return ResponseSteps { processors, ..ResponseSteps::default() };
        }
        let is_download = state.is_download();
        // A batch's responses arrive as a download. That request has no prompt, so it has no recorder yet.
        let download_recorder =
            if is_download { state.select_recorder(context.request_id()).map(Arc::new) } else { None };
        context.has_content |=
            download_recorder.as_ref().is_some_and(|one| one.residency == Residency::Allowed);
        let recorder = download_recorder.as_ref().or(state.recorder.as_ref());
        let recorder = recorder.map(|recorder| Box::new(recorder.response(state.guard().cloned())));

        ResponseSteps { guard: state.response_guard(context), recorder, processors }
    }

    /// The names of the call's Guardrails, as a query parameter for the ID of a resumable upload. The upload's parts
    /// carry no credential, so their Guardrails can be found only through that ID. The rules whose service is forbidden
    /// for the caller are named too.
    pub fn upload_parameters(&self) -> String {
        let Some(guard) = self.state.guard() else { return String::new() };
        let guardrails = guard.guardrails.iter().map(|guardrail| &guardrail.name);
        let names: Vec<&str> = guardrails.chain(&guard.forbidden).map(|name| &**name).collect();
        format!("{UPLOAD_PARAMETER}{}", names.join(","))
    }
}
