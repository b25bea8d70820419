//! Decides which budget buckets belong to a team, a user or a consumer.
//!
//! A bucket's key has only the values of its budget's `per`, so the key of a user's bucket does not name the team. The
//! configuration and the recent ledger supply that.
//!
//! A *caller* is a client that sends model requests and is charged to buckets. The *principal* is whoever asks the
//! admin API about those buckets. The budget endpoints build a [`Selection`] from the principal's scope and the query's
//! filters, and show only the buckets that it includes.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_identity::person;
use tollgate_ledger::query::{Field, Filter, Query};
use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_ratelimit::selector::{Dimension, matches};
use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};
use tollgate_runtime::clock;

use super::Admin;
use super::bucket_values::{exact_value, only_value};
use super::principal::Principal;

/// A caller without a Consumer is known for this long after a request. It covers a monthly window.
const RECENT_MS: u64 = 35 * DAY_MS;
const MIN_CACHE_TTL: Duration = Duration::from_secs(2);
/// The cache lasts this many times as long as its ledger query took, which bounds the time spent on such queries.
const CACHE_TTL_FACTOR: u32 = 20;
const COLUMNS: [Column; 4] = [Column::Organization, Column::Team, Column::User, Column::Consumer];
/// The same attributes, as budgets name them.
static DIMENSIONS: [Dimension; 4] =
    [Dimension::Organization, Dimension::Team, Dimension::User, Dimension::Consumer];

/// A known caller. Missing values are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Caller {
    pub(super) organization: String,
    pub(super) team: String,
    pub(super) user: String,
    pub(super) consumer: String,
}

/// The callers in the recent ledger, and when they expire.
#[derive(Default)]
pub(super) struct CallerCache(Mutex<Option<(Instant, Arc<[Caller]>)>>);

/// The buckets that match a principal's scope and filters. The default selects all.
#[derive(Default)]
pub(super) struct Selection {
    filters: Vec<Filter>,
    /// The known callers that match the filters.
    pub(super) callers: Vec<Caller>,
    /// One index for each of `COLUMNS`: the positions in `callers`, sorted by that column. Built on first use.
    indexes: OnceLock<[Vec<usize>; COLUMNS.len()]>,
    /// The distinct teams of `callers`. The next two fields have their users and consumers.
    teams: BTreeSet<String>,
    users: BTreeSet<String>,
    consumers: BTreeSet<String>,
}

/// Whose requests a bucket counts. A field is `None` if the bucket is not limited to one team, user or consumer.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) team: Option<String>,
    pub(super) user: Option<String>,
    pub(super) consumer: Option<String>,
}

/// Whether a Consumer has this user, or the user has recently made a request. Case is ignored. Blocks.
pub(super) fn knows_user(admin: &Admin, user: &str) -> bool {
    let is_user = |name: &str| name.to_lowercase() == user.to_lowercase();
    let config = admin.gateway.config.latest();
    config.snapshot.consumers.all().any(|consumer| consumer.user.as_deref().is_some_and(is_user))
        || recent_callers(admin).iter().any(|caller| is_user(&caller.user))
}

impl Selection {
    /// Selects what matches both `filters` and the principal's scope. Blocks, because it may query the ledger.
    pub(super) fn new(admin: &Admin, principal: &Principal, mut filters: Vec<Filter>) -> Self {
        filters.extend(principal.scope());
        let config = admin.gateway.config.latest();
        let recent = recent_callers(admin);
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let configured = config.snapshot.consumers.all().map(|one| Caller {
            organization: text(&one.organization),
            team: text(&one.team),
            user: text(&one.user),
            consumer: one.full_name.clone(),
        });

        // A Team makes its team known before it has a Consumer.
        let teams =
            config.snapshot.teams.all().map(|(name, _)| Caller { team: name.clone(), ..Caller::default() });

        // The principal counts as a known caller too, even before their first request.
        let grant = &principal.grant;
        let consumer = grant.user.as_deref().map(person::full_consumer_name);
        let own = Caller {
            organization: text(&grant.organization),
            team: text(&grant.team),
            user: text(&grant.user),
            consumer: text(&consumer),
        };
        Self::of(filters, configured.chain(teams).chain(recent.iter().cloned()).chain([own]))
    }

    /// Keeps the `known` callers that match the filters. A filter on the model says nothing about a caller.
    fn of(filters: Vec<Filter>, known: impl Iterator<Item = Caller>) -> Self {
        let is_match = |caller: &Caller| {
            filters
                .iter()
                .all(|filter| caller.column(filter.field.column()).is_none_or(|value| filter.matches(value)))
        };
        let callers: BTreeSet<Caller> = known.filter(is_match).collect();
        let names = |name: fn(&Caller) -> &String| {
            callers.iter().map(name).filter(|name| !name.is_empty()).cloned().collect()
        };
        let teams = names(|one| &one.team);
        let users = names(|one| &one.user);
        let consumers = names(|one| &one.consumer);
        Self {
            filters,
            callers: callers.into_iter().collect(),
            indexes: OnceLock::new(),
            teams,
            users,
            consumers,
        }
    }

    /// Whether the selection includes the bucket `key` of `budget`.
    ///
    /// A team has its own buckets and those of its users and consumers. A user has their own and their team's. Buckets
    /// that several teams share belong to nobody, because they would reveal what others spend.
    pub(super) fn has_bucket(&self, budget: &Budget, key: &Key) -> bool {
        let filters = |column| self.filters.iter().filter(move |filter| filter.field.column() == column);
        if !filters(Column::Model).all(|filter| may_count_model(budget, key, filter)) {
            return false;
        }

        let selects_person = filters(Column::User).chain(filters(Column::Consumer)).next().is_some();
        let selects_team = filters(Column::Team).next().is_some();
        if !selects_person && !selects_team {
            return true;
        }

        let Owner { team, user, consumer } = Owner::of(budget, key);
        // A filter on the team alone is compared directly with a bucket that names its team.
        if !selects_person && let Some(team) = &team {
            return filters(Column::Team).all(|filter| filter.matches(team));
        }
        // The bucket must have an owner, and each of its owners must be among the selected callers.
        let owners = [(team, &self.teams), (user, &self.users), (consumer, &self.consumers)];
        owners.iter().any(|(name, _)| name.is_some())
            && owners.iter().all(|(name, known)| name.as_ref().is_none_or(|name| known.contains(name)))
    }

    /// The keys of the selected buckets that the known callers would use, if the budget depends only on the caller.
    pub(super) fn expected_keys(&self, budget: &Budget) -> BTreeSet<Key> {
        let mut keys: BTreeSet<Key> = if budget.per.is_empty() {
            [Key::default()].into()
        } else {
            let callers = self.possible_callers(budget).iter().map(|at| &self.callers[*at]);
            let covered = callers.filter(|caller| caller.may_be_covered_by(budget));
            covered.filter_map(|caller| caller.bucket_key(budget)).collect()
        };
        keys.retain(|key| self.has_bucket(budget, key));
        keys
    }

    /// Narrows down the callers that a budget can cover, and returns their positions in `callers`. Each condition with
    /// one exact value, such as a team, selects a range by binary search, and the smallest range is used. Without such
    /// a condition, all callers are returned. This avoids a quadratic scan if every caller has a budget of its own.
    fn possible_callers(&self, budget: &Budget) -> &[usize] {
        let value = |column: usize, at: usize| self.callers[at].column(COLUMNS[column]);
        let indexes = self.indexes.get_or_init(|| {
            std::array::from_fn(|column| {
                let mut index: Vec<usize> = (0..self.callers.len()).collect();
                index.sort_by_key(|at| value(column, *at));
                index
            })
        });

        let ranges = budget.covers.matchers.iter().filter_map(|matcher| {
            let column = DIMENSIONS.iter().position(|dimension| *dimension == matcher.dimension)?;
            let wanted = exact_value(&matcher.patterns)?;
            let index = &indexes[column];
            let start = index.partition_point(|at| value(column, *at) < Some(wanted));
            let end = index.partition_point(|at| value(column, *at) <= Some(wanted));
            Some(&index[start..end])
        });
        // Each index lists all callers, so any of them can serve as the fallback.
        ranges.min_by_key(|range| range.len()).unwrap_or(&indexes[0])
    }
}

impl Caller {
    /// Whether some request of this caller could meet all conditions of the budget.
    fn may_be_covered_by(&self, budget: &Budget) -> bool {
        budget.covers.matchers.iter().all(|matcher| match self.value(&matcher.dimension) {
            Some(value) => {
                !value.is_empty() && matcher.patterns.iter().any(|pattern| matches(pattern, value))
            }
            // A condition on the request, such as its model, may hold. Callers' labels are unknown here.
            None => !matches!(matcher.dimension, Dimension::Label(_)),
        })
    }

    /// The key of this caller's bucket. `None` if it depends on the request, or on a value that the caller lacks.
    fn bucket_key(&self, budget: &Budget) -> Option<Key> {
        let values =
            budget.per.iter().map(|dimension| self.value(dimension).filter(|value| !value.is_empty()));
        Key::from_values(values.collect::<Option<Vec<_>>>()?).ok()
    }

    /// Returns `None` for a dimension that depends on the request.
    pub(super) fn value(&self, dimension: &Dimension) -> Option<&str> {
        self.column(COLUMNS[DIMENSIONS.iter().position(|one| one == dimension)?])
    }

    fn column(&self, column: Column) -> Option<&str> {
        let values = [&self.organization, &self.team, &self.user, &self.consumer];
        Some(values[COLUMNS.iter().position(|one| *one == column)?])
    }
}

impl Owner {
    pub(super) fn of(budget: &Budget, key: &Key) -> Self {
        let value = |dimension| only_value(budget, key, &dimension);
        let session = || value(Dimension::Session { idle_ms: budget.idle_ms()? });
        // The name of an API key or of an agent session has the form `CONSUMER/NAME`.
        let of_key = || {
            let name = value(Dimension::ApiKey).or_else(session)?;
            let (consumer, _) = name.rsplit_once('/')?;
            Some(consumer.to_owned())
        };
        // Unless a consumer is trusted to name its end users, `EndUser` has the consumer's own name.
        let consumer = value(Dimension::Consumer).or_else(of_key).or_else(|| value(Dimension::EndUser));
        Self { team: value(Dimension::Team), user: value(Dimension::User), consumer }
    }
}

/// Whether a bucket can count requests for a model that the filter matches.
fn may_count_model(budget: &Budget, key: &Key, filter: &Filter) -> bool {
    let mut matchers = budget.covers.matchers.iter().filter(|matcher| matcher.dimension == Dimension::Model);
    // Both sides may have wildcards, so they count as overlapping if either matches the other's text.
    let overlaps = |pattern: &String| matches(pattern, &filter.pattern) || filter.matches(pattern);
    match only_value(budget, key, &Dimension::Model) {
        Some(model) => filter.matches(&model),
        None => matchers.all(|matcher| matcher.patterns.iter().any(overlaps)),
    }
}

/// Returns the callers in the recent ledger, from the cache if it has not expired.
fn recent_callers(admin: &Admin) -> Arc<[Caller]> {
    let mut cache = admin.caches.callers.0.lock();
    let started = Instant::now();
    if let Some((_, callers)) = cache.as_ref().filter(|(expires, _)| started < *expires) {
        return Arc::clone(callers);
    }

    let first_hour = u32::try_from(clock::unix_ms().saturating_sub(RECENT_MS) / HOUR_MS).unwrap_or(0);
    let query = Query {
        hours: (first_hour, u32::MAX),
        group_by: COLUMNS.map(Field::Column).into(),
        allow_partial: true,
        ..Query::default()
    };
    let found = query.run(&admin.gateway.history.archiver);
    let found =
        found.inspect_err(|error| tracing::warn!("cannot read the recent callers from the ledger: {error}"));

    let callers = found.iter().flat_map(|found| &found.lines).map(|line| {
        let mut values = line.values().map(str::to_owned);
        let [organization, team, user, consumer] = COLUMNS.map(|_| values.next().unwrap_or_default());
        Caller { organization, team, user, consumer }
    });
    let callers: Arc<[Caller]> = callers.collect();

    let ttl = MIN_CACHE_TTL.max(started.elapsed() * CACHE_TTL_FACTOR);
    *cache = Some((Instant::now() + ttl, Arc::clone(&callers)));
    callers
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
    use tollgate_ratelimit::selector::{BudgetSelector, Matcher};
    use tollgate_ratelimit::unit::Unit;
    use tollgate_ratelimit::window::Window;

    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_bucket_belongs_to_those_whose_requests_it_counts() {
        use Dimension::{ApiKey, Model, Organization, Team, User};
        let callers = [("a", "ann"), ("a", "al"), ("b", "bo")].map(|(team, user)| Caller {
            organization: "acme".into(), team: team.into(), user: user.into(), consumer: format!("default/{user}"),
        });
        let select = |column, pattern: &str| {
            Selection::of(vec![Filter { field: Field::Column(column), pattern: pattern.into() }], callers.iter().cloned())
        };
        let team = select(Column::Team, "a");
        let user = select(Column::User, "ann");
        let rows = [
            // match,            per,                key,                 team a, ann
            (None,               vec![],             "",                  false, false),
            (None,               vec![Organization], "acme",              false, false),
            (None,               vec![Team],         "a",                 true,  true),
            (None,               vec![Team],         "b",                 false, false),
            (None,               vec![Team],         "",                  false, false),
            (None,               vec![User],         "ann",               true,  true),
            (None,               vec![User],         "al",                true,  false),
            (None,               vec![User],         "bo",                false, false),
            (None,               vec![Team, User],   "a/unknown",         true,  false),
            (None,               vec![Team, User],   "b/ann",             false, false),
            (None,               vec![ApiKey],       "default%2Fal%2Fk",  true,  false),
            (None,               vec![Model],        "a",                 false, false),
            (Some((Team, "a")),  vec![Model],        "gpt",               true,  true),
            (Some((Team, "a*")), vec![],             "",                  false, false),
            (Some((Team, "b")),  vec![User],         "ann",               false, false),
        ];
        for (matcher, per, key, of_team, of_user) in rows {
            let matchers = matcher.into_iter().map(|(dimension, pattern)| Matcher { dimension, patterns: vec![pattern.into()] });
            let budget = Budget {
                name: "a/b".into(), covers: BudgetSelector { matchers: matchers.collect() }, per, unit: Unit::Requests,
                limit: 1, window: Window::Lifetime, enforcement: Enforcement::Strict, on_exhausted: OnExhausted::Refuse,
            };
            let got = [&team, &user, &Selection::default()].map(|selection| selection.has_bucket(&budget, &Key(key.into())));
            assert_eq!(got, [of_team, of_user, true], "{key} of {budget:?}");
        }
    }
}
