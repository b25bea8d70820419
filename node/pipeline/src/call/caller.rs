//! An authenticated client, and the models and routes that it may use.

use std::sync::Arc;

use serde_json::Value;
use tollgate_crds::{Allowlist, Candidate, Forbidden, KeyRecord, Rule};
use tollgate_identity::consumer::Consumer;
use tollgate_routing::health::CallerId;

use super::Call;
use crate::refusal::Refusal;

/// A client that passed authentication. Only the driver creates one.
#[derive(Clone)]
pub struct Caller {
    pub consumer: Consumer,
    /// The name of the API key that was used, never the secret itself.
    pub api_key: Option<Arc<str>>,
    /// The key's own allowlist, if it restricts the consumer's access further.
    allowed: Option<Arc<Allowlist>>,
    /// The end user that a trusted application names in the request, before any masking. The consumer's own `end_user`
    /// is set only if a budget needs it. This one is set regardless, so that `tollgate pseudonymize` can find the
    /// person's records.
    pub(crate) end_user: Option<String>,
    /// Identifies the consumer and its agent session. Set only if the configuration uses sessions.
    pub session: Option<Arc<str>>,
    /// The claims of the client's JWT, or null without one.
    pub claims: Value,
    /// The client's JWT, or empty without one.
    pub token: String,

    /// The request with its credentials, so that a stream can be authenticated again.
    pub(crate) original: Option<Arc<Call>>,
}

impl Caller {
    /// Resolves one of the consumer's model aliases. Any other name is returned as it is.
    pub fn resolve<'a>(&'a self, name: &'a str) -> &'a str {
        self.consumer
            .authenticated()
            .and_then(|known| known.model_aliases.get(name))
            .map_or(name, String::as_str)
    }

    /// Whether the caller may request `name`, which may be an alias, through `rule`.
    pub fn may_call(&self, rule: &Rule, name: &str) -> bool {
        self.authorize_alias(rule, name, self.resolve(name)).is_ok()
    }

    /// Like `authorize`, for a `model` that the caller has named by `alias`. Each allowlist may have either name.
    pub(crate) fn authorize_alias(&self, rule: &Rule, alias: &str, model: &str) -> Result<(), Refusal> {
        let check = |allowed: &Allowlist| allowed.check(rule, model).or_else(|_| allowed.check(rule, alias));
        self.refuse_if(self.allowlists().find_map(|allowed| check(allowed).err()), alias)
    }

    /// Like `authorize`, for a model that is named inside a request. That name reaches the provider as it is, so an
    /// allowlist that has it as an alias for another model does not allow it.
    pub(crate) fn authorize_other_model(&self, rule: &Rule, model: &str) -> Result<(), Refusal> {
        self.authorize(rule, model)?;
        let is_alias = self.resolve(model) != model;
        self.refuse_if((is_alias && self.limits_models()).then_some(Forbidden::Model), model)
    }

    /// Takes the end user from a call whose body has not been masked yet.
    pub(crate) fn read_end_user(&mut self, call: &Call) {
        let known = self.consumer.authenticated().filter(|known| known.trusted_for_end_users);
        self.end_user = known.and_then(|known| known.end_user.clone().or_else(|| end_user(known, call)));
        if let Some(name) = &mut self.end_user {
            name.truncate(name.floor_char_boundary(tollgate_ratelimit::key::MAX_KEY_BYTES));
        }
    }

    /// Takes the end user of `earlier`, which is the same client before its call was rewritten.
    pub(crate) fn keep_end_user(&mut self, earlier: &Self) {
        self.end_user.clone_from(&earlier.end_user);
        if let (Consumer::Authenticated(own), Some(earlier)) =
            (&mut self.consumer, earlier.consumer.authenticated())
            && own.end_user != earlier.end_user
        {
            Arc::make_mut(own).end_user.clone_from(&earlier.end_user);
        }
    }

    /// The ID under which backend health tracking knows this consumer.
    pub(crate) fn id(&self) -> CallerId {
        self.consumer.authenticated().map_or(CallerId::ANY, |consumer| CallerId::of(&consumer.full_name))
    }

    /// Whether an MCP request had an `Authorization` header before authentication.
    pub fn sent_authorization(&self) -> bool {
        self.original
            .as_ref()
            .is_some_and(|request| request.headers.contains_key(http::header::AUTHORIZATION))
    }

    /// Frees the client's credentials, which a response does not need.
    pub(crate) fn forget_credentials(&mut self) {
        self.claims = Value::Null;
        self.token = String::new();
        self.original = None;
    }

    /// Without an identity, the client is anonymous.
    pub(crate) fn new(identity: Option<KeyRecord>) -> Self {
        let (consumer, api_key, allowed) = match identity {
            Some(record) => (Consumer::Authenticated(record.consumer), Some(record.key), record.allowlist),
            None => (Consumer::Anonymous, None, None),
        };
        let api_key = api_key.filter(|key| !key.is_empty());
        Self {
            consumer,
            api_key,
            allowed,
            end_user: None,
            session: None,
            claims: Value::Null,
            token: String::new(),
            original: None,
        }
    }

    /// Checks that the consumer and its key are both allowed to use `model` through `rule`.
    pub fn authorize(&self, rule: &Rule, model: &str) -> Result<(), Refusal> {
        self.refuse_if(self.allowlists().find_map(|allowed| allowed.check(rule, model).err()), model)
    }

    /// Like `authorize`, but ignores restrictions on models.
    pub fn authorize_route(&self, rule: &Rule) -> Result<(), Refusal> {
        // An allowlist checks the model last, so `Forbidden::Model` means that all its other checks have passed.
        let mut reasons = self.allowlists().filter_map(|allowed| allowed.check(rule, "").err());
        self.refuse_if(reasons.find(|reason| *reason != Forbidden::Model), "")
    }

    /// Whether the consumer and its key both allow the backend of `candidate`.
    pub fn may_use(&self, candidate: &Candidate) -> bool {
        self.allowlists().all(|allowed| allowed.allows_backend(&candidate.backend))
    }

    /// Like `may_use`, but returns a refusal instead of false.
    pub(crate) fn authorize_backend(&self, candidate: &Candidate) -> Result<(), Refusal> {
        self.refuse_if((!self.may_use(candidate)).then_some(Forbidden::Backend), "")
    }

    /// Fails if there is a `reason`. `model` is for the error message, and is empty if the check is not about a model.
    fn refuse_if(&self, reason: Option<Forbidden>, model: &str) -> Result<(), Refusal> {
        let Some(scope) = reason else { return Ok(()) };
        let caller = self.api_key.as_deref().unwrap_or_else(|| self.consumer.name());
        let team = self.consumer.authenticated().and_then(|consumer| consumer.bound_by.as_ref());
        let caller = match team {
            Some(team) => format!("{caller}, which Team {} limits,", team.resource),
            None => caller.to_owned(),
        };
        Err(Refusal::Forbidden { caller, scope, model: model.to_owned() })
    }

    /// Whether the consumer or its key may use only some models.
    pub fn limits_models(&self) -> bool {
        self.allowlists().any(Allowlist::limits_models)
    }

    /// The allowlists of the Team, of the consumer and of its key. A call must satisfy all of them.
    pub fn allowlists(&self) -> impl Iterator<Item = &Allowlist> {
        let of_consumer =
            self.consumer.authenticated().into_iter().flat_map(|consumer| consumer.allowlists());
        of_consumer.chain(self.allowed.as_deref())
    }
}

/// The end user that the body names. If the consumer is a tenant, the name is prefixed with its namespace.
pub(crate) fn end_user(consumer: &tollgate_crds::Consumer, call: &Call) -> Option<String> {
    // Only a call to a model has an endpoint, and a body that can name an end user.
    call.kind.endpoint()?;
    let name = call.peek.end_user(&call.body)?;
    Some(if consumer.is_tenant { format!("{}/{name}", consumer.name.namespace) } else { name.into_owned() })
}
