//! Finds prices by model, backend and day. The most specific price in effect applies.

use std::sync::Arc;

use tollgate_api::endpoint::Schema;
use tollgate_ratelimit::cover;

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
    behind: Option<Arc<PriceTable>>,
}

/// The price for one model pattern.
#[derive(Clone, Debug)]
pub(crate) struct PriceRow {
    pub(crate) model: String,
    pub(crate) of: PriceFor,
    /// The first day on which the price applies, in days since 1970-01-01 (UTC).
    pub(crate) from_day: Option<u32>,
    /// The last day on which the price applies.
    pub(crate) until_day: Option<u32>,
    pub(crate) price: Arc<Price>,
}

/// The backends that a price applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PriceFor {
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
        self.find_here(backend, model, day).or_else(|| self.find_behind(backend, model, day))
    }

    /// Like `find`, but also tries the model name from the response. A deployment name or an unknown alias does not
    /// identify the model.
    pub fn find_answered(
        &self,
        backend: &Backend,
        (model, answered): (&str, &str),
        day: u32,
    ) -> Option<&Arc<Price>> {
        let here = |name| self.find_here(backend, name, day);
        let behind = |name| self.find_behind(backend, name, day);
        // An Azure deployment may be named after a different model, so prefer the name from the response.
        let [first, second] =
            if backend.schema == Schema::AzureOpenAi { [answered, model] } else { [model, answered] };
        here(model).or_else(|| here(answered)).or_else(|| behind(first)).or_else(|| behind(second))
    }

    fn find_behind(&self, backend: &Backend, model: &str, day: u32) -> Option<&Arc<Price>> {
        let behind = self.behind.as_ref()?;
        names(backend, model).find_map(|name| behind.find_here(backend, name, day))
    }

    fn find_here(&self, backend: &Backend, model: &str, day: u32) -> Option<&Arc<Price>> {
        let mut best: Option<usize> = None;
        self.by_model.fitting(model, |at| {
            let row = &self.rows[at];
            let better = best.is_none_or(|best| at < best);
            if better && row.holds_on(day) && row.of.is_for(backend) {
                best = Some(at);
            }
        });
        best.map(|at| &self.rows[at].price)
    }

    /// Whether the model has a price at `backend` on any day.
    pub(crate) fn knows(&self, backend: &Backend, model: &str) -> bool {
        let behind = self.behind.as_ref();
        let mut known = false;
        self.by_model.fitting(model, |at| known |= self.rows[at].of.is_for(backend));
        known || behind.is_some_and(|behind| names(backend, model).any(|name| behind.knows(backend, name)))
    }

    /// Builds a table. `fallback` is used if no row matches.
    pub(crate) fn new(mut rows: Vec<PriceRow>, behind: Option<Arc<Self>>) -> Self {
        rows.sort_by_key(PriceRow::exactness);
        let mut by_model = PatternIndex::default();
        for (at, row) in rows.iter().enumerate() {
            by_model.insert(&row.model, at);
        }
        Self { rows, by_model, behind }
    }

    /// Returns the rows, excluding those of the fallback table.
    pub(crate) fn rows(&self) -> &[PriceRow] {
        &self.rows
    }
}

impl PriceRow {
    fn holds_on(&self, day: u32) -> bool {
        self.from_day.is_none_or(|from| from <= day) && self.until_day.is_none_or(|until| day <= until)
    }

    /// The sort key, where smaller is more specific. Ties go to the row with the later start date, then to the first
    /// row.
    fn exactness(&self) -> impl Ord + use<> {
        let of = match &self.of {
            PriceFor::Backends(_) => 0,
            PriceFor::Vertex | PriceFor::Providers(_) => 1,
            PriceFor::Any => 2,
        };
        let letters = self.model.bytes().filter(|byte| *byte != b'*').count();
        let is_shared = self.of != PriceFor::Vertex;
        (
            of,
            self.model.contains('*'),
            std::cmp::Reverse(letters),
            is_shared,
            std::cmp::Reverse(self.from_day),
        )
    }
}

impl PriceFor {
    fn is_for(&self, backend: &Backend) -> bool {
        match self {
            Self::Backends(patterns) => {
                let ResourceName { namespace, name } = &backend.name;
                let fits = |(of, pattern): &(String, String)| {
                    cover::matches(of, namespace) && cover::matches(pattern, name)
                };
                patterns.iter().any(fits)
            }
            Self::Vertex => backend.is_vertex(),
            Self::Providers(schemas) => schemas.contains(&backend.schema),
            Self::Any => true,
        }
    }
}

/// Returns the names to look up for a model, longest first. On AWS, an ARN ends with the inference profile, and the
/// profile is the model ID with a region prefix.
fn names<'a>(backend: &Backend, model: &'a str) -> impl Iterator<Item = &'a str> {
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
