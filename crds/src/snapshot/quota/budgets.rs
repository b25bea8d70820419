//! A compiled budget: which requests it covers, and how it is enforced.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::key::KeyTooLong;
use tollgate_ratelimit::overrides::{BucketLimit, Overrides};
use tollgate_ratelimit::quota_state::regions::RegionReserves;
use tollgate_ratelimit::selector::{Dimension, RequestAttributes};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::{self, Fixed, Window};

use super::condition::{Condition, is_model};
use super::rank::{Rank, Tier};
use super::request::BudgetRequest;
use crate::snapshot::{Cost, Rule};

/// A budget with the settings that the gateway needs to enforce it.
#[derive(Clone, Debug)]
pub struct CompiledBudget {
    /// The kind and name of the source resource, such as `Budget default/acme-monthly`.
    pub resource: String,
    /// The budget in the rate limiter's form. `definition` adds the calendar boundaries, which are omitted here. The
    /// budget's name is unique, and stable as long as the resource is unchanged.
    pub budget: Budget,
    /// Calculates a request's amount if the unit is an expression. Its `metadata_key` is the expression's source text.
    pub expression: Option<Cost>,
    /// Budgets with the same group number are alternatives: a request is admitted if at least one of them can cover its
    /// full reservation. Every budget of the group that can cover it is charged, and the others are skipped. If `None`,
    /// this budget is always required.
    pub alternative_group: Option<u32>,
    /// Whether the budget depends on the backend, and must be looked up again on failover.
    pub depends_on_backend: bool,
    /// The conditions that a request must meet in addition to the budget's selector.
    pub(crate) conditions: Vec<Condition>,
    /// The sorted indexes of the rules that the budget applies to. If `None`, it applies to all rules.
    pub(crate) rules: Option<Arc<[usize]>>,
    pub(crate) missing_dimension: MissingDimension,
    /// How much an in-flight request reserves.
    pub reservation_mode: ReservationMode,
    /// Set by `reservation: Full`: the max cost that a request reserves is always its worst case, never an estimate.
    pub reserves_in_full: bool,
    /// The status of a refusal that the client should not retry.
    pub refusal_status: http::StatusCode,
    /// The part of each bucket that only one region may spend.
    pub reserved: RegionReserves,
    /// The buckets that have a limit of their own.
    pub overrides: Arc<Overrides>,
    /// The overrides that expire. They count only once `BudgetTable::apply_temporary` has added them to `overrides`.
    pub temporary_overrides: BTreeMap<Key, TemporaryOverride>,
    /// Whether this is a stand-in for an invalid budget. A stand-in refuses the requests that it covers.
    pub(crate) is_invalid: bool,
    /// The budget's position among all budgets: its [`Tier`], and then its number within that tier.
    pub(crate) rank: Rank,
}

/// The limit of one bucket until a stated time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TemporaryOverride {
    /// The bucket's limit.
    pub limit: BucketLimit,
    /// The Unix time in seconds from which it no longer applies.
    pub until_s: u64,
}

/// How much of a budget an in-flight request reserves, and how the reservation is settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReservationMode {
    /// Reserves the request's max cost, and settles to the actual usage.
    MaxCost,
    /// Reserves one unit, so that the request is admitted while any balance remains. The actual usage is charged up to
    /// the remaining balance.
    OneUnit,
    /// Reserves one unit and releases it when the request ends. The budget is a concurrency limit.
    Concurrency,
}

/// How a request is treated if it has no value for one of the budget's `per` dimensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingDimension {
    /// All such requests share one bucket, so that omitting a header does not bypass the budget.
    SharedBucket,
    /// The budget does not apply, as with Envoy's distinct descriptors.
    Skip,
    /// Like `SharedBucket`, but the budget does not apply to a request without a session.
    SkipWithoutSession,
    /// Like `SharedBucket`, but a request without a session is refused.
    RefuseWithoutSession,
}

/// Collects the budgets of one [`Tier`]: those of one Budget, of one Consumer, or of all policies.
#[derive(Debug, Default)]
pub(crate) struct BudgetBuilder {
    all: Vec<CompiledBudget>,
    /// The last `alternative_group` that was allocated.
    last_group: u32,
}

impl CompiledBudget {
    /// Whether a request without a session is refused.
    pub fn requires_session(&self) -> bool {
        self.missing_dimension == MissingDimension::RefuseWithoutSession
    }

    /// Returns the budget with the given number of calendar window boundaries, starting at the window that contains
    /// `at`. Used to register or extend the budget in the quota state. Fails for an unknown time zone, which `compile`
    /// has already reported.
    pub fn definition(&self, at: Timestamp, boundaries: usize) -> Result<Budget, window::UnknownZone> {
        let mut budget = self.budget.clone();
        if let Window::Fixed(Fixed { every, zone, boundaries: known }) = &mut budget.window {
            *known = window::upcoming(*every, zone, at, boundaries)?;
        }
        Ok(budget)
    }

    /// The patterns that limit the budget to some models.
    pub fn model_patterns(&self) -> impl Iterator<Item = &String> {
        let matchers = self.budget.covers.matchers.iter();
        matchers.filter(|matcher| matcher.dimension == Dimension::Model).flat_map(|matcher| &matcher.patterns)
    }

    /// Orders budgets as their resources are ordered in the files.
    pub fn cmp_position(&self, other: &Self) -> std::cmp::Ordering {
        self.rank.cmp(&other.rank)
    }

    /// Returns all dimensions that the budget matches on or is split by.
    pub(super) fn dimensions(&self) -> impl Iterator<Item = &Dimension> {
        self.budget.covers.matchers.iter().map(|matcher| &matcher.dimension).chain(&self.budget.per)
    }

    /// Whether the budget depends on a request's headers, address, method, path or session. The end user counts as part
    /// of the client's identity, not as a request attribute.
    pub(super) fn uses_request_attributes(&self) -> bool {
        self.conditions.iter().any(Condition::uses_request_attributes)
            || self.dimensions().any(|dimension| {
                matches!(dimension, Dimension::Header(_) | Dimension::Source | Dimension::Session { .. })
            })
    }

    /// Whether the budget matches on the model, or has a bucket for each one.
    pub(super) fn depends_on_model(&self) -> bool {
        self.dimensions().any(is_model) || self.conditions.iter().any(Condition::depends_on_model)
    }

    /// Whether the budget applies to a request. `attributes` is the same request in the form that selectors match.
    pub(super) fn covers(&self, request: &BudgetRequest<'_>, attributes: &RequestAttributes<'_>) -> bool {
        let is_skipped =
            self.missing_dimension == MissingDimension::SkipWithoutSession && !request.has_session();
        self.covers_rule(request.rule)
            && !is_skipped
            && self.budget.covers.matches(attributes)
            && self.conditions.iter().all(|condition| condition.matches(request, attributes))
    }

    pub(in crate::snapshot) fn covers_rule(&self, rule: &Rule) -> bool {
        self.rules.as_ref().is_none_or(|rules| rules.binary_search(&rule.index).is_ok())
    }

    /// Returns the request's bucket key, or `None` if the budget does not apply because a dimension is missing.
    pub(super) fn key<'b>(
        &self,
        attributes: &RequestAttributes<'_>,
        buffer: &'b mut String,
    ) -> Option<Result<&'b str, KeyTooLong>> {
        match self.missing_dimension {
            MissingDimension::Skip => Key::write(&self.budget.per, attributes, buffer).transpose(),
            MissingDimension::SharedBucket
            | MissingDimension::SkipWithoutSession
            | MissingDimension::RefuseWithoutSession => {
                let label = attributes.label;
                let header = attributes.header;
                // Each missing value becomes an empty one, which puts all requests without it into the same bucket.
                let empty = Some("");
                let attributes = RequestAttributes {
                    organization: attributes.organization.or(empty),
                    team: attributes.team.or(empty),
                    user: attributes.user.or(empty),
                    consumer: attributes.consumer.or(empty),
                    source: attributes.source.or(empty),
                    end_user: attributes.end_user.or(empty),
                    session: attributes.session.or(empty),
                    api_key: attributes.api_key.or(empty),
                    model: attributes.model.or(empty),
                    route: attributes.route.or(empty),
                    backend: attributes.backend.or(empty),
                    label: &|name| label(name).or(empty),
                    header: &|name| header(name).or(empty),
                };
                Key::write(&self.budget.per, &attributes, buffer).transpose()
            }
        }
    }
}

impl BudgetBuilder {
    pub(crate) fn add(&mut self, budget: CompiledBudget) {
        self.all.push(budget);
    }

    /// Adds a stand-in for an invalid budget, which refuses the requests that it covers. `None` adds nothing.
    pub(crate) fn add_invalid(&mut self, budget: Option<CompiledBudget>) {
        self.all.extend(budget.map(|budget| CompiledBudget { is_invalid: true, ..budget }));
    }

    /// Allocates a group number for budgets that are alternatives.
    pub(crate) fn next_alternative_group(&mut self) -> u32 {
        self.last_group += 1;
        self.last_group
    }

    /// Ranks the budgets by `tier`, and within it in the order in which they were added.
    pub(crate) fn build(self, tier: &Tier) -> Box<[Arc<CompiledBudget>]> {
        let ranked = (0..).zip(self.all);
        ranked
            .map(|(number, budget)| Arc::new(CompiledBudget { rank: (tier.clone(), number), ..budget }))
            .collect()
    }
}
