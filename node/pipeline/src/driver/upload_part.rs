//! Authorizes one part of a resumable file upload to Google. The client starts such an upload with an ordinary
//! authenticated request, gets a URL with an upload ID, and sends the file to that URL in parts.
//!
//! Google's SDKs send no API key with a part, so the usual authentication and routing cannot run. The upload ID is the
//! credential instead, as it is at Google. The gateway made it when the upload started, by encrypting:
//!
//! - the upload's [`Origin`]: its owner, and the backend and API key that it was started with
//! - the query string of Google's upload URL
//! - the names of the Guardrails that covered the first request, appended to that query string

use std::sync::Arc;

use http::{HeaderMap, HeaderName, header};
use tollgate_crds::{Access, Candidate};
use tollgate_telemetry::context::RequestContext;

use super::grants::{remove_other_tenants, rules_with};
use super::guard::{Guarding, UPLOAD_PARAMETER};
use super::{Authorized, State};
use crate::call::caller::Caller;
use crate::call::kind::Kind;
use crate::call::plan::Plan;
use crate::call::{Call, Ingress};
use crate::refusal::Refusal;
use crate::state::objects;
use crate::state::objects::ids::Origin;
use crate::steps::authenticate::{Authentication, network};

impl Ingress<'_> {
    /// Authorizes a part of the upload `id`. Returns the authorized call, the upload's origin, and the query string to
    /// send to the provider.
    pub async fn authorize_upload_part(
        self,
        call: &mut Call,
        id: &str,
        context: &RequestContext,
    ) -> Result<(Authorized, Origin, String), Refusal> {
        // The IDs of other objects, such as files, use the same cipher. Only an upload's ID contains `upload_id=`.
        let cipher = self.gateway.cipher();
        let unknown_upload = || Refusal::unknown_object(id, None);
        let (origin, plaintext) = cipher.decrypt(id).ok_or_else(unknown_upload)?;
        if !plaintext.contains("upload_id=") {
            return Err(unknown_upload());
        }

        // A part names no model, so use the host's first route rule that has the upload's backend.
        let is_upload_backend =
            |candidate: &Candidate| cipher.backend(&candidate.backend.name) == origin.account.backend;
        let mut rules = rules_with(self, &call.host, is_upload_backend);
        remove_other_tenants(self, call, Some(origin.account.backend), &mut rules).await;
        self.remove_processed_rules(Kind::UploadPart, &mut rules)?;
        let rule = rules.into_iter().next().ok_or_else(unknown_upload)?;

        network::check_certificate(self, call)?;
        if let Some(access) = rule.access.as_deref() {
            check_policy_without_credential(access, call)?;
        }

        // Connections and memory are limited per client (`principal`). The ID does not name the consumer, so they are
        // counted under the upload's owner.
        let principal = self.gateway.principals.get(&origin.owner.to_hex());
        if let Some(connection) = call.connection.take() {
            connection.claim(&principal)?;
        }
        call.memory.assign(&principal)?;
        call.is_authenticated = true;

        // An external authorization service has already approved the start of the upload. It is asked again only if it
        // reads bodies, because the body is all that is new.
        if let Some(access) = rule.access.as_deref()
            && let Some(ext_auth) = access.external.as_ref()
            && ext_auth.max_body_bytes.is_some()
        {
            // Only the service's verdict is used, not its header changes.
            self.ask_ext_auth(ext_auth, call).await?;
        }

        // The part has no consumer, and may go only to the backend that has the upload (`pinned`).
        let headers = upload_headers(&call.headers);
        let pinned = objects::candidate_of(cipher, &rule, origin.account);
        let plan = Plan { pinned, ..Plan::new(Arc::clone(self.config), rule, Caller::new(None)) };
        let part_call = Call { kind: Kind::UploadPart, headers, ..call.without_body() };
        let mut state = State::new(self.gateway, part_call, plan);

        // The part must pass the same Guardrails as the request that started the upload.
        let (provider_query, guardrail_names) = split_guardrail_names(&plaintext);
        let guard = state.select_guard(&guardrail_names, context)?;
        state.guarding = Guarding::Selected(guard.map(Arc::new));
        Ok((Authorized(Box::new(state)), origin, provider_query.to_owned()))
    }
}

/// Applies the route's SecurityPolicy, if it has authorization rules and they need no credential. Rules that need one
/// are skipped, because a part has none.
fn check_policy_without_credential(access: &Access, call: &Call) -> Result<(), Refusal> {
    let is_checkable = access.authorization.as_ref().is_some_and(|rules| rules.need_no_credential());
    if is_checkable {
        network::check_rules(access, call, &Authentication::default())?;
    }
    Ok(())
}

/// Splits a decrypted upload ID into the provider's query string and the Guardrails' names. For example,
/// `upload_id=7&tollgate_guardrails=a,b` gives `upload_id=7` and the names `a` and `b`.
fn split_guardrail_names(plaintext: &str) -> (&str, Vec<&str>) {
    let (provider_query, names) = plaintext.split_once(UPLOAD_PARAMETER).unwrap_or((plaintext, ""));
    (provider_query, names.split(',').collect())
}

/// The client's headers that are forwarded with a part.
fn upload_headers(client: &HeaderMap) -> HeaderMap {
    let is_forwarded =
        |name: &HeaderName| name.as_str().starts_with("x-goog-upload-") || name == header::CONTENT_TYPE;
    let forwarded = client.iter().filter(|(name, _)| is_forwarded(name));
    forwarded.map(|(name, value)| (name.clone(), value.clone())).collect()
}
