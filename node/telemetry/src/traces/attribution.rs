//! The attributes by which Langfuse and Datadog group spans: who called, in which session, and at what cost.
//!
//! Langfuse's names are those that its OpenTelemetry ingestion reads. It takes any other number under `gen_ai.usage.`
//! for tokens, so none may be added. Datadog's are from the "Attribute mapping reference" of
//! <https://docs.datadoghq.com/llm_observability/instrumentation/otel_instrumentation>.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use opentelemetry::{Array, KeyValue, StringValue, Value};
use serde_json::json;
use tollgate_identity::consumer::Consumer;
use tollgate_logs::pseudonym::Pseudonymizer;
use tollgate_ratelimit::money::format_dollars;
use tollgate_ratelimit::unit::Amount;

use crate::context::RequestContext;
use crate::text::truncate;

/// How spans name people.
pub enum SpanNames {
    Real,
    /// The function returns the cluster's pseudonyms. A node that joins learns their key only after its start.
    Pseudonyms(Box<dyn Fn() -> Pseudonymizer + Send + Sync>),
}

/// What a span says about its caller.
pub(super) struct Attribution {
    consumer: Option<String>,
    /// The end user that a trusted application has named, or else the consumer's user.
    user: Option<String>,
    team: Option<String>,
    /// Its name may contain the consumer's.
    budget: Option<String>,
    session: Option<String>,
    tags: Option<Box<str>>,
    cost_nano_usd: Option<Amount>,
    time_to_first_token: Option<Duration>,
}

impl Attribution {
    pub(super) fn new(context: &RequestContext) -> Self {
        let known = context.consumer.as_ref().and_then(Consumer::authenticated);
        Self {
            consumer: context.consumer.as_ref().map(|consumer| consumer.name().to_owned()),
            user: context.end_user.clone().or_else(|| known?.user.clone()),
            team: known.and_then(|known| known.team.clone()),
            budget: context.budget.clone(),
            session: context.session_id().map(str::to_owned),
            tags: context.tags.clone(),
            cost_nano_usd: context.cost_nano_usd,
            time_to_first_token: context.timing.time_to_first(context.started),
        }
    }

    /// Replaces the names that can be a person's with those that `tollgate pseudonymize` would give them.
    pub(super) fn pseudonymize(&mut self, names: &Pseudonymizer) {
        self.consumer = self.consumer.as_deref().map(|consumer| names.consumer_pseudonym(consumer));
        self.user = self.user.as_deref().map(|user| names.pseudonym(user));
        self.budget = self.budget.as_deref().map(|budget| names.pseudonym(budget));
    }

    /// The attributes that no request header may replace.
    pub(super) fn fixed(&self) -> impl Iterator<Item = KeyValue> {
        texts([("tollgate.consumer", &self.consumer), ("tollgate.budget", &self.budget)])
    }

    /// The attributes that give way to a request header which the operator has mapped to the same name.
    pub(super) fn defaults(&self, start_time: SystemTime) -> Vec<KeyValue> {
        let mut attributes: Vec<_> = texts([
            ("user.id", &self.user),
            ("tollgate.team", &self.team),
            ("session.id", &self.session),
            ("gen_ai.conversation.id", &self.session),
        ])
        .collect();
        attributes.extend(self.labels());
        if let Some(Ok(dollars)) = self.cost_nano_usd.map(|cost| format_dollars(cost).parse::<f64>()) {
            attributes.push(KeyValue::new("gen_ai.usage.cost", dollars));
            attributes.push(KeyValue::new("gen_ai.cost.estimated_total", dollars));
        }
        if let Some(delay) = self.time_to_first_token
            && let Ok(time) = jiff::Timestamp::try_from(start_time + delay)
        {
            attributes
                .push(KeyValue::new("langfuse.observation.completion_start_time", format!("{time:.3}")));
            attributes.push(KeyValue::new("gen_ai.response.time_to_first_chunk", delay.as_secs_f64()));
        }
        attributes
    }

    /// The team and the ledger's tags, as Langfuse's tags and as Datadog's metadata, which also has the user.
    fn labels(&self) -> Vec<KeyValue> {
        let tags: BTreeMap<String, String> =
            self.tags.as_deref().and_then(|tags| serde_json::from_str(tags).ok()).unwrap_or_default();
        let team = self.team.iter().map(|team| format!("team:{team}"));
        let all: Vec<_> = team
            .chain(tags.iter().map(|(name, value)| format!("{name}:{value}")))
            .map(StringValue::from)
            .collect();

        let mut attributes = Vec::new();
        if !all.is_empty() || self.user.is_some() {
            let metadata = json!({"user": self.user, "team": self.team, "tags": tags});
            attributes.push(KeyValue::new("_dd.ml_obs.metadata", metadata.to_string()));
        }
        if !all.is_empty() {
            attributes.push(KeyValue::new("langfuse.trace.tags", Value::Array(Array::String(all))));
        }
        attributes
    }
}

/// An attribute for each text that is not empty.
fn texts<const N: usize>(all: [(&'static str, &Option<String>); N]) -> impl Iterator<Item = KeyValue> {
    all.into_iter().filter_map(|(name, text)| {
        let text = text.as_deref().filter(|text| !text.is_empty())?;
        Some(KeyValue::new(name, truncate(text).to_owned()))
    })
}
