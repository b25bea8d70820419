//! Turns the changes of a policy's processors into a new call of the same caller.

use http::{HeaderValue, header};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::Malformed;
use tollgate_api::peek::{self, PathParams, Peek};
use tollgate_crds::ProcessorPolicy;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::context::RequestContext;

use super::{Passage, failure};
use crate::call::kind::Kind;
use crate::call::plan::Matched;
use crate::call::{Call, MODEL_HEADER};
use crate::driver::identify;
use crate::refusal::Refusal;
use crate::steps::ext_proc::RequestView;
use crate::steps::{guardrails, route};

impl Passage<'_> {
    /// Takes over the changes in `view`. A model call is always routed again, and any other if a processor asks for it.
    pub(super) async fn accept(
        &mut self,
        policy: &ProcessorPolicy,
        view: &RequestView<'_>,
        context: &mut RequestContext,
    ) -> Result<(), Refusal> {
        let new_length = view.has_new_body.then(|| HeaderValue::from(self.call.body.len()));
        for call in [&mut self.original, &mut self.call] {
            view.copy_changes(call);
            route::path::normalize(&mut call.uri);
            if let Some(length) = &new_length {
                call.headers.insert(header::CONTENT_LENGTH, length.clone());
            }
        }
        let Kind::Model(endpoint) = self.call.kind else {
            if view.routes_again {
                self.restore_credentials();
                self.identify_again(policy, context).await?;
            }
            return Ok(());
        };

        if view.has_new_path() {
            return Err(failure(
                policy,
                "it changed the path of a model request, which would change its API",
            ));
        }
        let model = self.read_result(policy, endpoint, view).await?;
        self.restore_credentials();
        self.call.choose_model(&model)?;
        let replaced = std::mem::replace(&mut context.original_model, model);
        if replaced != context.original_model {
            context.client_model.get_or_insert(replaced.into());
        }
        context.streamed = self.call.peek.stream;
        self.identify_again(policy, context).await
    }

    /// Parses the changed body of a model call. Returns its model: a new one in the body, or else a new one in the
    /// routing header, or else the old one.
    async fn read_result(
        &mut self,
        policy: &ProcessorPolicy,
        endpoint: Endpoint,
        view: &RequestView<'_>,
    ) -> Result<String, Refusal> {
        let call = &mut self.call;
        let old_model = call.peek.written_model.clone();
        if view.has_new_body || view.new_value(&header::CONTENT_TYPE).is_some() {
            let peek =
                call.memory.owner().run_sized(Effort::Skim, call.body.len(), || parse(endpoint, call)).await;
            // The parser's message is left out, because it may quote the prompt.
            call.set_peek(peek.map_err(|_| failure(policy, "its body is not a valid request of the API"))?)?;
        }
        if call.peek.written_model != old_model {
            return Ok(call.peek.written_model.clone());
        }
        Ok(match view.new_value(&MODEL_HEADER) {
            Some(model) => String::from_utf8_lossy(model.as_bytes()).into_owned(),
            None => call.model.written().to_owned(),
        })
    }

    /// Gives the call the headers that the client would have sent for it.
    fn restore_credentials(&mut self) {
        self.call.headers.clone_from(&self.original.headers);
        self.call.uri.clone_from(&self.original.uri);
    }

    /// Authenticates the call for the rule that it matches now.
    async fn identify_again(
        &mut self,
        policy: &ProcessorPolicy,
        context: &mut RequestContext,
    ) -> Result<(), Refusal> {
        // The rule is checked first, because its authorization service is about to get the client's credentials.
        if let Some(matched) = route::find(self.ingress.config, &self.call) {
            self.check_rule(&matched)?;
        }
        let logged = (context.consumer.clone(), context.api_key.clone(), context.end_user.clone());
        let next = identify::caller(self.ingress, &mut self.call, context).await;
        (context.consumer, context.api_key, context.end_user) = logged;

        let mut next = next?;
        self.check_rule(next.matched.as_ref().ok_or_else(|| route::not_found(&self.call))?)?;
        let caller = &self.identified.caller;
        if next.caller.consumer.owner() != caller.consumer.owner() || next.caller.api_key != caller.api_key {
            return Err(failure(policy, "it chose a route that identifies the client as somebody else"));
        }
        // The end user comes from the body, but is a part of the caller.
        next.caller.keep_end_user(caller);
        self.identified = next;
        Ok(())
    }

    /// Fails if the processors must not send the call to this rule.
    fn check_rule(&self, matched: &Matched) -> Result<(), Refusal> {
        if self.call.kind == Kind::Http && matches!(matched, Matched::Http(found) if found.rule.mcp.is_some())
        {
            return Err(route::not_found(&self.call));
        }
        // A tenant may direct its own consumers anywhere. It must not spend the money of others outside its own routes.
        let consumer = self.identified.caller.consumer.authenticated();
        for policy in self.passed.iter().filter(|policy| policy.is_tenant) {
            let namespace = &policy.name.namespace;
            let is_own_consumer = consumer.is_some_and(|consumer| consumer.name.namespace == *namespace);
            if !is_own_consumer && matched.route().namespace != *namespace {
                return Err(failure(
                    policy,
                    "it belongs to a tenant, and chose a route of another namespace",
                ));
            }
        }
        Ok(())
    }
}

/// Parses a call's new body. What the client's path has determined stays as it was.
fn parse(endpoint: Endpoint, call: &Call) -> Result<Peek, Malformed> {
    let old = &call.peek;
    let new = if matches!(endpoint, Endpoint::GenerateContent | Endpoint::CountContents) {
        peek::peek_gemini(&PathParams { model: old.written_model.clone(), stream: old.stream }, &call.body)?
    } else {
        peek::peek_by_content_type(endpoint, guardrails::content_type(&call.headers), &call.body)?
    };
    Ok(Peek {
        as_list: old.as_list,
        keeps_vectors: old.keeps_vectors,
        is_adapted: old.is_adapted,
        dropped: old.dropped.clone(),
        ..new
    })
}
