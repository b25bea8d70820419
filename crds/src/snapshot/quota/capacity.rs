//! Compiled Capacities. A Capacity limits the traffic to some backends, and queues the requests that exceed the limits.
//! Each request is put into a class, which has a priority and a weight. Within a class, it belongs to an owner, such as
//! its consumer, and the owners take fair turns.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tollgate_api_types::endpoint::Schema;
use tollgate_ratelimit::capacity::{Counting, Flow, Meter, Settings};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension, matches};

use super::{BudgetRequest, Quota};
use crate::resources::{OnFull, TokenCounting};
use crate::snapshot::{Backend, LoadBalancing, ResourceName};

/// The prefix of an InferencePool's backend name.
const POOL_PREFIX: &str = "inferencepool/";

/// A valid Capacity.
#[derive(Debug)]
pub struct Capacity {
    /// The Capacity's name, as `namespace/name`.
    pub name: Arc<str>,
    /// The limits and classes. The last class is for requests that match no other.
    pub settings: Arc<Settings>,
    /// How long a request may wait.
    pub max_wait: Duration,
    /// What a request does if there is no capacity now, unless its rule has a setting of its own.
    pub on_full: OnFull,
    /// Whether each backend has a queue of its own, and whether each model has one, in that order.
    pub per: (bool, bool),
    /// The backends that the Capacity covers.
    pub(crate) backends: Vec<ResourceName>,
    /// Patterns for the upstream models that the Capacity covers. If empty, it covers all.
    pub(crate) models: Vec<String>,
    /// How tokens are counted. If `None`, the backend's schema decides.
    pub(crate) counting: Option<TokenCounting>,
    /// The request attribute, such as the consumer or the team, whose value is a request's owner.
    pub(crate) shared_by: Dimension,
    /// The selector of each class except the last.
    pub(crate) selectors: Vec<ClassSelector>,
}

/// The requests that belong to one class of a Capacity.
#[derive(Debug)]
pub(crate) struct ClassSelector {
    pub(crate) requests: BudgetSelector,
    /// The name of the class's InferenceObjective.
    pub(crate) objective: Option<Arc<str>>,
}

/// An InferenceObjective of the Gateway API Inference Extension: a named priority for requests to one InferencePool.
#[derive(Debug)]
pub struct Objective {
    /// The objective's name, in the namespace of its pool.
    pub name: Arc<str>,
    /// The priority of the requests that have this objective.
    pub priority: i32,
    pub(crate) pool: ResourceName,
}

/// How one Capacity classifies and counts a request.
#[derive(Debug)]
pub struct Claim<'a> {
    /// The Capacity.
    pub capacity: &'a Arc<Capacity>,
    /// The request's class and owner.
    pub flow: Flow,
    /// How the request's backend counts tokens.
    pub counting: Counting,
    /// The InferenceObjective of the request's class.
    pub objective: Option<&'a Arc<str>>,
}

impl Quota {
    /// Classifies the request for each Capacity that covers it.
    pub fn claims(&self, request: &BudgetRequest<'_>) -> Vec<Claim<'_>> {
        let backend = &*request.candidate.backend;
        let model = request.upstream_model();
        let covering = self.capacities.iter().filter(|capacity| capacity.covers(backend, &model));
        let claims = covering.map(|capacity| {
            self.budgets.with_attributes(request, |attributes| {
                let selectors = &capacity.selectors;
                // `None` selects the last class, which has no selector.
                let class = selectors.iter().position(|class| class.requests.matches(attributes));
                // Without a value for `shared_by`, the owner is the consumer. Anonymous requests share the empty name.
                let owner = attributes.value(&capacity.shared_by).or(attributes.consumer).unwrap_or_default();
                let owner = &owner[..owner.floor_char_boundary(tollgate_ratelimit::key::MAX_KEY_BYTES)];
                Claim {
                    capacity,
                    flow: Flow { class: class.unwrap_or(selectors.len()), owner: owner.into() },
                    counting: capacity.counting(backend, &model),
                    objective: class.and_then(|class| selectors[class].objective.as_ref()),
                }
            })
        });
        claims.collect()
    }

    /// Finds an InferenceObjective of the backend's pool.
    pub fn objective(&self, backend: &Backend, name: &str) -> Option<&Objective> {
        if !is_pool(backend) {
            return None;
        }
        let pool = short_name(&backend.name)?;
        self.objectives.iter().find(|objective| *objective.name == *name && objective.pool == pool)
    }

    /// Whether a budget or a Capacity depends on the end user.
    pub(in crate::snapshot) fn depends_on_end_user(&self) -> bool {
        self.budgets.uses_end_user()
            || self.capacities.iter().any(|capacity| capacity.uses(&Dimension::EndUser))
    }

    /// Whether the session must be read from requests.
    pub fn uses_sessions(&self) -> bool {
        // Only the kind of dimension is compared, so the idle time is arbitrary.
        let session = Dimension::Session { idle_ms: 0 };
        self.budgets.uses_sessions() || self.capacities.iter().any(|capacity| capacity.uses(&session))
    }
}

impl Capacity {
    pub(in crate::snapshot) fn covers(&self, backend: &Backend, model: &str) -> bool {
        self.backends.contains(&backend.name)
            && (self.models.is_empty() || self.models.iter().any(|pattern| matches(pattern, model)))
    }

    /// Whether the class or the owner of a request depends on `dimension`.
    fn uses(&self, dimension: &Dimension) -> bool {
        let matchers = self.selectors.iter().flat_map(|class| &class.requests.matchers);
        matchers.map(|matcher| &matcher.dimension).chain([&self.shared_by]).any(|one| one.is_same(dimension))
    }

    /// Returns how the provider counts the tokens of `model` towards its rate limits.
    pub(crate) fn counting(&self, backend: &Backend, model: &str) -> Counting {
        match self.counting.unwrap_or_else(|| self.default_counting(backend)) {
            TokenCounting::OpenAi => Counting::OpenAi,
            TokenCounting::Azure => Counting::Azure,
            TokenCounting::AzureProvisioned => Counting::AzureProvisioned,
            // Anthropic counts the cache reads of this model.
            TokenCounting::Anthropic if model.contains("3-5-haiku") => Counting::Usage,
            TokenCounting::Anthropic => Counting::Anthropic,
            TokenCounting::Bedrock => Counting::Bedrock { output_rate: burndown_rate(model) },
            TokenCounting::Gemini => Counting::Gemini,
            TokenCounting::Usage => Counting::Usage,
        }
    }

    /// How tokens are counted if the Capacity does not say.
    fn default_counting(&self, backend: &Backend) -> TokenCounting {
        let Settings { per_minute, concurrency, .. } = &*self.settings;
        let limits_only_concurrency = concurrency.is_some() && per_minute.iter().all(Option::is_none);
        // Only InferencePools have a load balancing other than round-robin.
        let is_inference_pool = backend.load_balancing != LoadBalancing::RoundRobin;
        if limits_only_concurrency || is_inference_pool {
            return TokenCounting::Usage;
        }
        match backend.schema {
            Schema::OpenAi => TokenCounting::OpenAi,
            Schema::AzureOpenAi => TokenCounting::Azure,
            Schema::Anthropic | Schema::GcpAnthropic => TokenCounting::Anthropic,
            Schema::AwsBedrock | Schema::AwsAnthropic | Schema::AwsOpenAi => TokenCounting::Bedrock,
            Schema::GcpVertexAi => TokenCounting::Gemini,
            Schema::Cohere | Schema::TypeSafe => TokenCounting::Usage,
        }
    }
}

impl fmt::Display for Capacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = &*self.settings;
        let backends = self.backends.iter().map(ToString::to_string);
        write!(f, "capacity {}: {}", self.name, backends.collect::<Vec<_>>().join(", "))?;
        self.models.iter().try_for_each(|model| write!(f, ", model {model}"))?;
        let limits = Meter::ALL.map(Meter::name).into_iter().zip(settings.per_minute);
        for (name, limit) in limits.chain([("concurrency", settings.concurrency)]) {
            if let Some(limit) = limit {
                write!(f, "; {name} {limit}")?;
            }
        }
        let learned = if settings.is_learned() { "; learned limits" } else { "" };
        write!(f, "{learned}; burst {} ms; shared by {}", settings.burst_ms, self.shared_by)?;
        settings
            .classes
            .iter()
            .try_for_each(|one| write!(f, "; {}: priority {}, weight {}", one.name, one.priority, one.weight))
    }
}

/// Whether the backend is an InferencePool.
pub fn is_pool(backend: &Backend) -> bool {
    backend.name.name.starts_with(POOL_PREFIX)
}

/// The name of the AIServiceBackend or InferencePool. `None` for the other backends of HTTPRoutes and MCPRoutes, whose
/// generated names contain a slash.
pub(crate) fn short_name(backend: &ResourceName) -> Option<ResourceName> {
    let name = match backend.name.strip_prefix(POOL_PREFIX) {
        // A pool's backend name may continue after a colon.
        Some(pool) => pool.split(':').next()?,
        None => &backend.name,
    };
    if name.contains('/') {
        return None;
    }
    Some(ResourceName::new(&*backend.namespace, name))
}

/// How many times Bedrock counts an output token.
/// <https://docs.aws.amazon.com/bedrock/latest/userguide/quotas-token-burndown.html>
fn burndown_rate(model: &str) -> u8 {
    let model = model.to_ascii_lowercase().replace('.', "-");
    if ["sonnet-5", "opus-5", "fable-5", "gpt-5-6"].iter().any(|family| model.contains(family)) {
        10
    } else if model.contains("claude") && model.contains("-4-8") {
        15
    } else if model.contains("claude") {
        5
    } else {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burndown_rates_follow_the_model() {
        let rows = [
            ("us.anthropic.claude-sonnet-4-5-20250929-v1:0", 5),
            ("anthropic.claude-3-5-sonnet-20241022-v2:0", 5),
            ("global.anthropic.claude-opus-4-8", 15),
            ("anthropic.claude-opus-5-5", 10),
            ("openai.gpt-5.6", 10),
            ("amazon.nova-pro-v1:0", 1),
        ];
        assert_eq!(rows.map(|(model, _)| (model, burndown_rate(model))), rows);
    }
}
