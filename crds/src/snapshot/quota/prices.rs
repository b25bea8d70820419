//! Finds prices by model, backend and day. The most specific price in effect applies.

use std::sync::Arc;

use tollgate_api::endpoint::Schema;
use tollgate_ratelimit::selector;

use super::patterns::PatternIndex;
use super::price::Price;
use crate::snapshot::{Backend, ResourceName};

/// All prices.
#[derive(Debug, Default)]
pub struct PriceTable {
    /// Sorted with the most specific row first.
    rows: Vec<PriceRow>,
    by_model: PatternIndex<usize>,
    /// The table to use if no row matches.
    fallback: Option<Arc<PriceTable>>,
}

/// The price for one model pattern.
#[derive(Clone, Debug)]
pub(crate) struct PriceRow {
    pub(crate) model: String,
    pub(crate) scope: PriceScope,
    /// The first day on which the price applies, in days since 1970-01-01 (UTC).
    pub(crate) from_day: Option<u32>,
    /// The last day on which the price applies.
    pub(crate) until_day: Option<u32>,
    pub(crate) price: Arc<Price>,
}

/// The backends that a price applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PriceScope {
    /// Pairs of namespace pattern and name pattern.
    Backends(Vec<(String, String)>),
    /// Vertex AI only, excluding the Gemini API, which has the same schema.
    Vertex,
    Providers(Vec<Schema>),
    Any,
}

impl PriceTable {
    /// Returns the price of the upstream model name `model` at `backend` on `day` (days since 1970-01-01, UTC). `None`
    /// means that the price is unknown, and a cost budget must refuse the request.
    pub fn find(&self, backend: &Backend, model: &str, day: u32) -> Option<&Arc<Price>> {
        self.find_in_rows(backend, model, day).or_else(|| self.find_in_fallback(backend, model, day))
    }

    /// Like `find`, but also tries the model name from the response. A deployment name or an unknown alias does not
    /// identify the model.
    pub fn find_for_response(
        &self,
        backend: &Backend,
        (model, response_model): (&str, &str),
        day: u32,
    ) -> Option<&Arc<Price>> {
        let in_rows = |name| self.find_in_rows(backend, name, day);
        let fallback = |name| self.find_in_fallback(backend, name, day);
        // An Azure deployment may be named after a different model, so prefer the name from the response.
        let [first, second] = if backend.schema == Schema::AzureOpenAi {
            [response_model, model]
        } else {
            [model, response_model]
        };
        in_rows(model)
            .or_else(|| in_rows(response_model))
            .or_else(|| fallback(first))
            .or_else(|| fallback(second))
    }

    fn find_in_fallback(&self, backend: &Backend, model: &str, day: u32) -> Option<&Arc<Price>> {
        let fallback = self.fallback.as_ref()?;
        lookup_names(backend, model).find_map(|name| fallback.find_in_rows(backend, name, day))
    }

    fn find_in_rows(&self, backend: &Backend, model: &str, day: u32) -> Option<&Arc<Price>> {
        let mut best: Option<usize> = None;
        self.by_model.for_each_match(model, |index| {
            let row = &self.rows[index];
            let better = best.is_none_or(|best| index < best);
            if better && row.applies_on(day) && row.scope.applies_to(backend) {
                best = Some(index);
            }
        });
        best.map(|index| &self.rows[index].price)
    }

    /// Whether the model has a price at `backend` on any day.
    pub(crate) fn has_price(&self, backend: &Backend, model: &str) -> bool {
        let fallback = self.fallback.as_ref();
        let mut known = false;
        self.by_model.for_each_match(model, |index| known |= self.rows[index].scope.applies_to(backend));
        known
            || fallback.is_some_and(|fallback| {
                lookup_names(backend, model).any(|name| fallback.has_price(backend, name))
            })
    }

    /// Builds a table. `fallback` is used if no row matches.
    pub(crate) fn new(mut rows: Vec<PriceRow>, fallback: Option<Arc<Self>>) -> Self {
        rows.sort_by_key(PriceRow::sort_key);
        let mut by_model = PatternIndex::default();
        for (index, row) in rows.iter().enumerate() {
            by_model.insert(&row.model, index);
        }
        Self { rows, by_model, fallback }
    }

    /// Returns the rows, excluding those of the fallback table.
    pub(crate) fn rows(&self) -> &[PriceRow] {
        &self.rows
    }
}

impl PriceRow {
    fn applies_on(&self, day: u32) -> bool {
        self.from_day.is_none_or(|from| from <= day) && self.until_day.is_none_or(|until| day <= until)
    }

    /// The sort key, where smaller is more specific. Ties go to the row with the later start date, then to the first
    /// row.
    fn sort_key(&self) -> impl Ord + use<> {
        let scope_rank = match &self.scope {
            PriceScope::Backends(_) => 0,
            PriceScope::Vertex | PriceScope::Providers(_) => 1,
            PriceScope::Any => 2,
        };
        let literals = self.model.bytes().filter(|byte| *byte != b'*').count();
        let is_shared = self.scope != PriceScope::Vertex;
        (
            scope_rank,
            self.model.contains('*'),
            std::cmp::Reverse(literals),
            is_shared,
            std::cmp::Reverse(self.from_day),
        )
    }
}

impl PriceScope {
    fn applies_to(&self, backend: &Backend) -> bool {
        match self {
            Self::Backends(patterns) => {
                let ResourceName { namespace, name } = &backend.name;
                let is_match = |(namespace_pattern, pattern): &(String, String)| {
                    selector::matches(namespace_pattern, namespace) && selector::matches(pattern, name)
                };
                patterns.iter().any(is_match)
            }
            Self::Vertex => backend.is_vertex(),
            Self::Providers(schemas) => schemas.contains(&backend.schema),
            Self::Any => true,
        }
    }
}

/// Returns the names to look up for a model, longest first. On AWS, an ARN ends with the inference profile, and the
/// profile is the model ID with a region prefix.
fn lookup_names<'a>(backend: &Backend, model: &'a str) -> impl Iterator<Item = &'a str> {
    let shorter = match backend.schema {
        Schema::AwsBedrock | Schema::AwsAnthropic | Schema::AwsOpenAi => {
            |name: &'a str| name.rsplit_once('/').or_else(|| name.split_once('.')).map(|(_, rest)| rest)
        }
        Schema::OpenAi
        | Schema::AzureOpenAi
        | Schema::Anthropic
        | Schema::GcpVertexAi
        | Schema::GcpAnthropic
        | Schema::Cohere
        | Schema::TypeSafe => |_: &'a str| None,
    };
    std::iter::successors(Some(model), move |name| shorter(name))
}

#[cfg(test)]
#[path = "prices_test.rs"]
mod tests;
