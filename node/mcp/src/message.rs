//! Serves one JSON-RPC message: validates it, finds the server that it is for, and passes it through the driver.
//!
//! The *driver* is the pipeline's sequence of steps: a request is `Authorized`, then admitted against its budgets, and
//! settled when it is responded to. A *subject* is the tool, prompt, resource or task that a message names. A
//! *passthrough* route has one server, whose names pass unchanged.

use std::sync::Arc;

use http::{Response, StatusCode};
use tollgate_api::mcp::{
    CAPABILITIES_META, JsonRpcError, Kind, Message, STATELESS, Subject, VERSION_META, is_stateless,
};
use tollgate_pipeline::ResponseBody;
use tollgate_pipeline::driver::{Authorized, MessageCheck};
use tollgate_pipeline::refusal::Refusal;
use tollgate_telemetry::context::RequestContext;
use tollgate_telemetry::mcp::McpMessageInfo;

use super::broker::QuestionId;
use super::call::ServerCall;
use super::context::McpContext;
use super::dispatch::Content;
use super::link::Link;
use super::relayed::ServerError;
use super::session::random_id;
use super::transport::{METHOD_HEADER, NAME_HEADER, VERSION_HEADER, decode_header_value, header_str};

/// Where a message that names a subject goes. See [`ServerCall`] for the fields.
struct Destination {
    link: Link,
    subject: Subject,
    node: Option<u64>,
    resumes: Option<u64>,
}

/// The details of a message for logs and metrics.
pub(crate) fn describe(message: &Message) -> McpMessageInfo {
    let method = if *message.kind() == Kind::Response { "response" } else { message.method() };
    let id = message.id().map(ToOwned::to_owned);
    McpMessageInfo { method: method.to_owned(), id, ..McpMessageInfo::default() }
}

impl McpContext {
    /// Admits and forwards one message. `message` is `None` for a GET or DELETE request.
    pub(super) async fn serve_message(
        self: &Arc<Self>,
        message: Option<Message>,
        mut authorized: Authorized,
        context: &mut RequestContext,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let request = match message {
            Some(message) => self.check(message, &mut authorized, context).await?,
            None => Content::None,
        };
        let mut admitted = authorized.admit(context).await?;
        let mut response = self.forward(request, &mut admitted, context).await;
        // `forward` attaches the error code of the server's response as an extension. Move it to the request's record.
        let error =
            response.as_mut().ok().and_then(|response| response.extensions_mut().remove::<ServerError>());
        if let Some(message) = &mut context.mcp {
            message.error = error.and_then(|ServerError(code)| code);
        }
        Ok(admitted.respond(response, context).await?.into_inner())
    }

    /// Validates a message, finds its server, and has the driver check its content.
    async fn check(
        self: &Arc<Self>,
        mut message: Message,
        authorized: &mut Authorized,
        context: &mut RequestContext,
    ) -> Result<Content, Refusal> {
        if self.client.is_stateless && !self.server_checks_headers(&message).await? {
            self.check_headers(&message)?;
        }
        if self.client.is_stateless && self.user.is_some() {
            Box::pin(self.resume_after_link(&mut message)).await?;
        }
        let mut destination = self.resolve(&message).await?;
        if let Some(Destination { link, subject: Subject::Tool(tool), resumes, .. }) = &destination {
            // For logs, budgets and prices, a tool's name takes the place of a model's.
            context.original_model.clone_from(tool);
            context.set_rule(&self.route.rules[link.index]);
            // The request that started a suspended call has paid for it.
            if resumes.is_none() {
                authorized.select_tool(&self.servers, link.index, tool);
            }
        }

        let MessageCheck { message, is_masked } = authorized.check_message(message, context).await?;
        // A guardrail has rewritten the message, so its subject may have changed.
        if is_masked {
            destination = self.resolve(&message).await?;
        }
        Ok(match destination {
            Some(Destination { link, subject, node, resumes }) => {
                Content::Call(ServerCall { link, message, subject: Some(subject), node, resumes })
            }
            None => Content::Other(message),
        })
    }

    /// Validates a message. If it names a tool, prompt, resource or task, finds the owner and authorizes the call.
    async fn resolve(self: &Arc<Self>, message: &Message) -> Result<Option<Destination>, Refusal> {
        let Some(subject) = self.validated_subject(message)? else { return Ok(None) };
        if self.connect_tool_link(message).is_some() {
            return Ok(None); // The gateway's own tool.
        }
        let (index, mut server_subject) =
            self.find_owner(&subject).await.ok_or_else(|| unknown_subject(&subject))?;
        self.authorize(index, message, Some(&server_subject))?;
        let link = self.link(index);
        // A task's client-facing ID is signed, and names the node whose connection has the task.
        let mut node = None;
        if let Subject::Task(client_id) = &subject {
            if let Some((id, task_node)) = link.own_task(client_id) {
                server_subject = Subject::Task(id);
                node = task_node;
            } else if self.is_passthrough() {
                // Let the only server validate the request and report the unknown task itself. It gets a random ID, so
                // that the client cannot reach another client's task.
                server_subject = Subject::Task(random_id());
            } else {
                return Err(unknown_subject(&subject));
            }
        }

        let resumes = self.suspended_call_node(message);
        Ok(Some(Destination { link, subject: server_subject, node, resumes }))
    }

    /// Returns the subject of a request, if it has one. Fails if the method is not allowed for this kind of message, or
    /// if it needs a subject that is missing.
    fn validated_subject(&self, message: &Message) -> Result<Option<Subject>, Refusal> {
        let method = message.method();
        let is_notification_method = method.starts_with("notifications/");
        match message.kind() {
            // A JSON-RPC server would execute such a notification, bypassing authorization and billing.
            Kind::Notification { .. } if !is_notification_method => {
                let reason = "a request needs an `id`; only `notifications/` methods have none";
                return Err(JsonRpcError::invalid(reason).into());
            }
            Kind::Notification { .. } | Kind::Response => return Ok(None),
            Kind::Request { .. } => {}
        }

        // The stateless protocol has `subscriptions/listen` instead of these methods.
        let is_removed =
            self.client.is_stateless && matches!(method, "resources/subscribe" | "resources/unsubscribe");
        if is_removed || method == "tasks/list" || is_notification_method {
            return Err(JsonRpcError::unknown_method(method, self.client.is_stateless).into());
        }
        let subject = Subject::of(message);
        if subject.is_none() && Subject::is_required(method) {
            return Err(
                JsonRpcError::invalid_params(format!("the params of {method} do not name a target")).into()
            );
        }
        Ok(subject)
    }

    /// A call is suspended while its server waits for a stateless client's input. If this request brings that input,
    /// returns the node that holds the call, which its `requestState` names.
    fn suspended_call_node(&self, message: &Message) -> Option<u64> {
        if !self.client.is_stateless {
            return None;
        }
        let state = message.params().text("requestState")?;
        QuestionId::of_request_state(&self.gateway.mcp.cipher, &state)?.node
    }

    /// Whether the gateway can leave the validation of the MCP headers to the server. That requires a stateless server
    /// that gets the message directly and unchanged, so the route must be passthrough, with its server at index 0. The
    /// gateway still validates a request for a list that it filters.
    async fn server_checks_headers(self: &Arc<Self>, message: &Message) -> Result<bool, Refusal> {
        let is_list = tollgate_api::mcp::list_member(message.method()).is_some();
        if !self.is_passthrough() {
            return Ok(false);
        }
        let is_filtered_list = is_list && !self.is_unfiltered(0);
        if is_filtered_list || self.selected_servers().next().is_none() {
            return Ok(false);
        }
        let link = self.link(0);
        Ok(link.direct_session().await.map_err(|failure| link.refusal(failure))?.is_some())
    }

    /// Checks that the MCP headers match the body, because intermediaries may rely on the headers alone.
    fn check_headers(&self, message: &Message) -> Result<(), JsonRpcError> {
        let headers = &self.head.headers;
        let missing = |key: &str| JsonRpcError {
            status: StatusCode::BAD_REQUEST,
            ..JsonRpcError::invalid_params(format!("`_meta` is missing {key}"))
        };
        let meta = message.meta();
        let version = meta.text(VERSION_META).ok_or_else(|| missing(VERSION_META))?;
        if *message.kind() != Kind::Response && meta.get(CAPABILITIES_META).is_none() {
            return Err(missing(CAPABILITIES_META));
        }
        if header_str(headers, VERSION_HEADER) != Some(&version) {
            return Err(JsonRpcError::header_mismatch(format!(
                "the {VERSION_HEADER} header does not match `_meta`"
            )));
        }
        // The version is newer than the newest that the gateway supports.
        if version != STATELESS && is_stateless(&version) {
            return Err(JsonRpcError::unsupported_version(&version, &[STATELESS.to_owned()]));
        }
        if header_str(headers, METHOD_HEADER) != Some(message.method()) {
            return Err(JsonRpcError::header_mismatch(
                "the mcp-method header does not match the message's method",
            ));
        }

        // `mcp-name` is checked only if the message names a tool, prompt or resource, and is not a completion request.
        let Some(subject) = Subject::of(message) else { return Ok(()) };
        if matches!(subject, Subject::Task(_)) || message.method() == "completion/complete" {
            return Ok(());
        }
        let header_name = header_str(headers, NAME_HEADER).and_then(decode_header_value);
        if header_name.as_deref() != Some(subject.text()) {
            return Err(JsonRpcError::header_mismatch(
                "the mcp-name header does not match the name or URI in params",
            ));
        }
        Ok(())
    }
}

fn unknown_subject(subject: &Subject) -> Refusal {
    let (kind, name) = match subject {
        Subject::Tool(name) => ("tool", name),
        Subject::Prompt(name) => ("prompt", name),
        Subject::Resource(name) => ("resource", name),
        Subject::Task(name) => ("task", name),
    };
    JsonRpcError::invalid_params(format!("Unknown {kind}: {name}")).into()
}
