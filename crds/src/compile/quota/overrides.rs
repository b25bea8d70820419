//! Compiles the `overrides` of a Budget into limits by bucket key.
//!
//! An override gives one bucket, such as that of one user, a limit other than the Budget's.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::overrides::{BucketLimit, Overrides};
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::unit::{Amount, MAX_AMOUNT};
use tollgate_ratelimit::window::Window;

use super::budgets::BudgetContext;
use super::{amount, covers};
use crate::compile::index::Index;
use crate::compile::tenants;
use crate::load::Loaded;
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{BudgetOverride, BudgetSpec};
use crate::schema::parse_unix_seconds;
use crate::snapshot::TemporaryOverride;

/// The number of overrides of one Budget that get a warning. Each warning reads the manifest again.
const MAX_WARNINGS: usize = 20;

/// The overrides of one Budget. A bucket can have one of each kind.
#[derive(Default)]
pub(super) struct CompiledOverrides {
    pub(super) lasting: Overrides,
    pub(super) temporary: BTreeMap<Key, TemporaryOverride>,
}

/// The bucket that an override names.
struct Bucket {
    /// The key with the values as they are written.
    written: Key,
    /// The key that requests have. It differs from `written` for an API key that has replaced another.
    key: Key,
    /// The generation of that API key, or else 0.
    generation: usize,
}

/// Compiles the overrides of `budget`, whose regional reserves total `reserved`. An error's field path is relative
/// to `spec`.
pub(super) fn read(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    specs: &[BudgetOverride],
    budget: &Budget,
    reserved: Amount,
) -> Result<CompiledOverrides, FieldError> {
    let mut written = BTreeSet::new();
    let mut entries = Vec::new();
    for (position, spec) in specs.iter().enumerate() {
        let in_override = |error: FieldError| FieldError {
            field: format!("overrides[{position}].{}", error.field),
            ..error
        };
        let bucket = read_bucket(context, loaded, spec, &budget.per)
            .map_err(|expected| in_override(invalid_bucket(spec, expected)))?;
        let limit = read_limit(spec, budget, reserved).map_err(in_override)?;
        let until_s = read_end(spec).map_err(in_override)?;
        if !written.insert((bucket.written.clone(), until_s.is_some())) {
            return Err(in_override(invalid_bucket(spec, "one override per bucket")));
        }
        entries.push((bucket, limit, until_s));
    }

    // An API key and its successors have one bucket. The override for the newest of them applies.
    entries.sort_by_key(|(bucket, ..)| bucket.generation);
    let mut overrides = CompiledOverrides::default();
    for (bucket, limit, until_s) in entries {
        if let Some(until_s) = until_s {
            overrides.temporary.insert(bucket.key, TemporaryOverride { limit, until_s });
        } else {
            overrides.lasting.insert(bucket.key, limit);
        }
    }
    Ok(overrides)
}

/// Reads an override's `until` as a Unix time in seconds.
fn read_end(spec: &BudgetOverride) -> Result<Option<u64>, FieldError> {
    let Some(until) = &spec.until else { return Ok(None) };
    match parse_unix_seconds(until) {
        Some(until_s) => Ok(Some(until_s)),
        None => Err(invalid("until", until, "an RFC 3339 time after 1970")),
    }
}

/// Compiles an override's `limit` and `burst`.
fn read_limit(spec: &BudgetOverride, budget: &Budget, reserved: Amount) -> Result<BucketLimit, FieldError> {
    let BudgetOverride { bucket: _, limit: limit_text, burst, until: _ } = spec;
    let read_amount = |field: &str, text: &str| {
        amount::read(text, &budget.unit).map_err(|expected| invalid(field, text, expected))
    };
    let limit = read_amount("limit", limit_text)?;
    // A region holds its reserve as part of its advance. A bucket with a lowered limit gets no advance, so its reserve
    // could not be kept.
    if reserved > 0 && limit < budget.limit {
        let expected = "at least the Budget's limit, because the Budget has `reserved`";
        return Err(invalid("limit", limit_text, expected));
    }

    // The capacity is the most that the bucket can hold: the burst of a rolling window, or else the limit.
    let capacity = match (&budget.window, burst) {
        (Window::Rolling(_), Some(burst)) => read_amount("burst", burst)?,
        (Window::Rolling(rolling), None) => scaled_burst(rolling.burst, limit, budget.limit),
        (Window::Fixed(_) | Window::Lifetime, None) => limit,
        (Window::Fixed(_) | Window::Lifetime, Some(burst)) => {
            return Err(invalid("burst", burst, "no burst without a rolling window"));
        }
    };
    if capacity == 0 && matches!(budget.window, Window::Rolling(_)) {
        let field = if burst.is_some() { "burst" } else { "limit" };
        return Err(invalid(field, "0", "more than 0 with a rolling window"));
    }
    Ok(BucketLimit { limit, capacity })
}

fn invalid(field: &str, value: &str, expected: impl Into<String>) -> FieldError {
    FieldError::new(field, excerpt(value), expected)
}

/// An error in the override's `for` field (`spec.bucket`), which names the bucket by a value for each dimension.
fn invalid_bucket(spec: &BudgetOverride, expected: impl Into<String>) -> FieldError {
    let values: Vec<String> = spec.bucket.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    invalid("for", &values.join(", "), expected)
}

/// Scales the Budget's burst by the ratio of the override's limit to the Budget's. For example, twice the limit gets
/// twice the burst. The result is rounded up.
fn scaled_burst(burst: Amount, limit: Amount, default_limit: Amount) -> Amount {
    if default_limit == 0 {
        return burst;
    }
    let scaled = (u128::from(burst) * u128::from(limit)).div_ceil(u128::from(default_limit));
    Amount::try_from(scaled).unwrap_or(MAX_AMOUNT).min(MAX_AMOUNT)
}

/// Reads an override's `for`. An error describes what was expected.
fn read_bucket(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    spec: &BudgetOverride,
    per: &[Dimension],
) -> Result<Bucket, String> {
    if per.is_empty() {
        return Err("no overrides in a Budget without `per`".to_owned());
    }
    let mut values = match per
        .iter()
        .map(|dimension| value_of(context.index, loaded, spec, dimension))
        .collect::<Option<Vec<_>>>()
    {
        Some(values) if spec.bucket.len() == per.len() => values,
        Some(_) | None => {
            let names: Vec<String> = per.iter().map(ToString::to_string).collect();
            return Err(format!("a value for each dimension in `per` ({}), and no others", names.join(", ")));
        }
    };
    if values.iter().any(|value| value.contains('*')) {
        return Err("exact values, without wildcards".to_owned());
    }
    let written = Key::from_values(values.iter().map(String::as_str));
    let written = written.map_err(|error| format!("shorter values ({error})"))?;

    let mut generation = 0;
    if let Some(position) = per.iter().position(|dimension| *dimension == Dimension::ApiKey)
        && let Some(consumer) = context.consumers.table.by_key_name(&values[position])
    {
        let api_key = std::mem::take(&mut values[position]);
        generation = consumer.key_successors.generation(&api_key);
        values[position].push_str(consumer.key_successors.bucket_name(&api_key));
    }
    // A Consumer must not make a Budget invalid. If the key gets too long, the bucket's requests are refused anyway.
    let key = Key::from_values(values.iter().map(String::as_str)).unwrap_or_else(|_| written.clone());
    Ok(Bucket { written, key, generation })
}

/// The override's value for a dimension, with the namespace prefix that the values of requests have.
fn value_of(
    index: &Index<'_>,
    loaded: &Loaded,
    spec: &BudgetOverride,
    dimension: &Dimension,
) -> Option<String> {
    let is_named = |name: &str| covers::parse_dimension(name).is_some_and(|named| named.is_same(dimension));
    let (_, value) = spec.bucket.iter().find(|(name, _)| is_named(name))?;
    let namespace = loaded.name.namespace.as_str();
    Some(match dimension {
        _ if value.is_empty() => String::new(), // The bucket of requests that lack the value.
        Dimension::Organization
        | Dimension::Team
        | Dimension::User
        | Dimension::EndUser
        | Dimension::Label(_) => tenants::qualify(index, loaded, value),
        Dimension::Consumer | Dimension::Route | Dimension::Backend => covers::qualified(namespace, value),
        // These values are `namespace/consumer/name`. With only one slash, the namespace was left out.
        Dimension::ApiKey | Dimension::Session { .. } if value.matches('/').count() == 1 => {
            format!("{namespace}/{value}")
        }
        Dimension::ApiKey
        | Dimension::Session { .. }
        | Dimension::Capacity
        | Dimension::Model
        | Dimension::Header(_)
        | Dimension::Source => value.clone(),
    })
}

/// A value by which an override selects its bucket.
pub(super) struct Selection {
    /// The override's position in the list.
    position: usize,
    pub(super) dimension: Dimension,
    pub(super) value: String,
}

/// The values of all overrides, except for the empty ones, which select the requests that lack a value.
pub(super) fn selections(index: &Index<'_>, loaded: &Loaded, budget: &BudgetSpec) -> Vec<Selection> {
    let mut all = Vec::new();
    for (position, spec) in budget.overrides.iter().enumerate() {
        for dimension in covers::dimensions(&budget.per) {
            if let Some(value) = value_of(index, loaded, spec, &dimension)
                && !value.is_empty()
            {
                all.push(Selection { position, dimension, value });
            }
        }
    }
    all
}

/// Warns about the first overrides that name something unknown, because a typo would leave a bucket at the Budget's
/// limit.
pub(super) fn report_unmatched(
    context: &BudgetContext<'_>,
    loaded: &Loaded,
    budget: &BudgetSpec,
    problems: &mut Vec<Problem>,
) {
    let warnings = selections(context.index, loaded, budget).into_iter().filter_map(|selection| {
        let Selection { position, dimension, value } = selection;
        // A person who signs in is a consumer without a Consumer resource, so any name could be valid.
        if dimension == Dimension::Consumer && context.base.reach.has_sign_in {
            return None;
        }
        let expected = covers::find_unmatched(context, &dimension, &value)?;
        Some(loaded.unmatched(&format!("spec.overrides[{position}].for"), &value, expected))
    });
    problems.extend(warnings.take(MAX_WARNINGS));
}
