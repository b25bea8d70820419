//! Authorizes one part of a resumable upload to Google.
//!
//! The SDKs send no API key with a part, so the upload's ID is the credential, as it is at Google. The gateway made
//! that ID when the upload started, by encrypting the provider's query string together with the upload's *origin*: its
//! owner, backend and API key.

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
    /// Authorizes a part of the upload `id`. Returns the grant, the upload's origin and the provider's query string.
    pub async fn authorize_upload_part(
        self,
        call: &mut Call,
        id: &str,
        context: &RequestContext,
    ) -> Result<(Authorized, Origin, String), Refusal> {
        let cipher = self.gateway.cipher();
        let unknown = || Refusal::unknown_object(id, None);
        let (origin, query) =
            cipher.decrypt(id).filter(|(_, query)| query.contains("upload_id=")).ok_or_else(unknown)?;
        let has_upload =
            |candidate: &Candidate| cipher.backend(&candidate.backend.name) == origin.account.backend;
        let mut rules = rules_with(self, &call.host, has_upload);
        remove_other_tenants(self, call, Some(origin.account.backend), &mut rules).await;
        let rule = rules.into_iter().next().ok_or_else(unknown)?;

        network::check_certificate(self, call)?;
        // The part has no credential, so the policy's authorization rules are applied only if they need none.
        let is_checkable =
            |access: &&Access| access.authorization.as_ref().is_some_and(|rules| rules.need_no_credential());
        if let Some(access) = rule.access.as_deref().filter(is_checkable) {
            network::check_rules(access, call, &Authentication::default())?;
        }

        // The ID does not name the consumer, so the connection and the memory are counted under the upload's owner.
        let principal = self.gateway.principals.get(&origin.owner.to_hex());
        if let Some(connection) = call.connection.take() {
            connection.claim(&principal)?;
        }
        call.memory.assign(&principal)?;
        call.is_authenticated = true;

        // An external authorization service is asked again only if it reads bodies. Otherwise it has nothing new to
        // see, because it approved the start of the upload.
        let external = rule.access.as_ref().and_then(|access| access.external.as_ref());
        if let Some(settings) = external.filter(|settings| settings.max_body_bytes.is_some()) {
            // Only the service's verdict is used, not its header changes.
            self.ask_ext_auth(settings, call).await?;
        }

        let headers = upload_headers(&call.headers);
        let pinned = objects::candidate_of(cipher, &rule, origin.account);
        let plan = Plan { pinned, ..Plan::new(Arc::clone(self.config), rule, Caller::new(None)) };
        let call = Call { kind: Kind::UploadPart, headers, ..call.without_body() };
        let mut state = State::new(self.gateway, call, plan);

        // The part must pass the same Guardrails as the request that started the upload. Their names were appended to
        // the query string in the ID.
        let (query, names) = query.split_once(UPLOAD_PARAMETER).unwrap_or((&query, ""));
        let names: Vec<&str> = names.split(',').collect();
        let guard = state.select_guard(&names, context)?;
        state.guarding = Guarding::Selected(guard.map(Arc::new));
        Ok((Authorized(Box::new(state)), origin, query.to_owned()))
    }
}

/// The client's headers that are forwarded with a part.
fn upload_headers(client: &HeaderMap) -> HeaderMap {
    let is_forwarded =
        |name: &HeaderName| name.as_str().starts_with("x-goog-upload-") || name == header::CONTENT_TYPE;
    let forwarded = client.iter().filter(|(name, _)| is_forwarded(name));
    forwarded.map(|(name, value)| (name.clone(), value.clone())).collect()
}
