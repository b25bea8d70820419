//! The query parameters that filter, search and page a list.

use tollgate_admin_types::error::ApiError;
use tollgate_ledger::query::{Field, Filter};
use tollgate_ratelimit::quota_state::rows::Column;

use super::names::{self, Kind};
use super::params::{self, ParamError, Parameter, Values, pairs};

const FILTERS: [Column; 4] = [Column::Team, Column::User, Column::Consumer, Column::Model];

/// The parsed query of a list.
pub(super) struct Listing {
    pub(super) filters: Vec<Filter>,
    /// In lower case.
    words: Vec<String>,
    limit: usize,
    /// Starts at 1.
    page: usize,
}

pub(super) fn parameters() -> Vec<Parameter> {
    let others = [
        Parameter::new("search", Values::Text, "Only entries that contain all of these words."),
        Parameter::new("limit", Values::PositiveInteger, "The size of a page."),
        Parameter::new("page", Values::PositiveInteger, "The page to return. The first is 1."),
    ];
    FILTERS.into_iter().map(|column| params::filter(column.name())).chain(others).collect()
}

impl Listing {
    /// Ignores other parameters, because these lists have always accepted any query.
    pub(super) fn parse(query: Option<&str>, default_limit: usize) -> Result<Self, ApiError> {
        let mut listing = Self { filters: Vec::new(), words: Vec::new(), limit: default_limit, page: 1 };
        for (name, value) in pairs(query) {
            listing.set(&name, &value).map_err(ApiError::bad_request)?;
        }
        Ok(listing)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), ParamError> {
        match name {
            "search" => {
                self.words =
                    params::pattern(name, value)?.split_whitespace().map(str::to_lowercase).collect();
            }
            "limit" => self.limit = params::count(name, value)?,
            "page" => self.page = params::count(name, value)?,
            _ => {
                if let Some(column) = FILTERS.into_iter().find(|column| column.name() == name) {
                    self.filters.retain(|filter| filter.field.column() != column);
                    self.filters.push(Filter {
                        field: Field::Column(column),
                        pattern: params::pattern(name, value)?,
                    });
                }
            }
        }
        Ok(())
    }

    /// Gives the filter on a team or user the spelling that it has among `listed`, the names that the caller may see.
    pub(super) fn resolve_filter<'a>(&mut self, kind: Kind, listed: impl Iterator<Item = &'a str>) {
        let column = match kind {
            Kind::Organization => Column::Organization,
            Kind::Team => Column::Team,
            Kind::User => Column::User,
        };
        let Some(filter) = self.filters.iter_mut().find(|filter| filter.field.column() == column) else {
            return;
        };
        let resolved = names::resolve(kind, &filter.pattern, listed);
        if resolved.is_known {
            filter.pattern = resolved.name;
        }
    }

    /// Whether an entry's text contains all search words. `text` is called only if there are any.
    pub(super) fn matches_search(&self, text: impl FnOnce() -> String) -> bool {
        if self.words.is_empty() {
            return true;
        }
        let text = text().to_lowercase();
        self.words.iter().all(|word| text.contains(word))
    }

    /// The entries of the requested page.
    pub(super) fn page<'a, T>(&self, all: &'a [T]) -> impl Iterator<Item = &'a T> + use<'a, T> {
        all.iter().skip((self.page - 1).saturating_mul(self.limit)).take(self.limit)
    }
}
