//! The query parameters that filter, search and page a list.
//!
//! A *cursor* is the sort key of a page's last entry. Unlike a page number, it stays right while entries come and go.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tollgate_admin_types::error::ApiError;
use tollgate_ledger::query::{Field, Filter};
use tollgate_ratelimit::quota_state::rows::Column;

use super::names::{self, Kind};
use super::params::{self, ParamError, Parameter, Values, pairs};

const FILTERS: [Column; 4] = [Column::Team, Column::User, Column::Consumer, Column::Model];

pub(super) const AFTER: Parameter =
    Parameter::new("after", Values::Text, "Continue after an earlier page, whose `next` is this value.");
pub(super) const PAGE: Parameter = Parameter::new(
    "page",
    Values::PositiveInteger,
    "The page to return. The first is 1. Pages shift when entries are added or removed, so prefer `after`.",
);

/// The parsed query of a list.
pub(super) struct Listing {
    pub(super) filters: Vec<Filter>,
    /// In lower case.
    words: Vec<String>,
    limit: usize,
    /// Starts at 1.
    page: usize,
    after: Option<String>,
}

/// A part of a list.
pub(super) struct Page<'a, T> {
    pub(super) entries: &'a [T],
    /// The cursor, if more entries follow.
    pub(super) next: Option<String>,
}

pub(super) fn parameters() -> Vec<Parameter> {
    let others = [
        Parameter::new("search", Values::Text, "Only entries that contain all of these words."),
        Parameter::new("limit", Values::PositiveInteger, "The size of a page."),
        AFTER,
        PAGE,
    ];
    FILTERS.into_iter().map(|column| params::filter(column.name())).chain(others).collect()
}

impl Listing {
    /// Ignores other parameters, because these lists have always accepted any query.
    pub(super) fn parse(query: Option<&str>, default_limit: usize) -> Result<Self, ApiError> {
        let mut listing =
            Self { filters: Vec::new(), words: Vec::new(), limit: default_limit, page: 1, after: None };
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
            "after" => self.after = Some(value.to_owned()).filter(|cursor| !cursor.is_empty()),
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

    pub(super) const fn is_first_page(&self) -> bool {
        self.after.is_none() && self.page == 1
    }

    /// Whether an entry's text contains all search words. `text` is called only if there are any.
    pub(super) fn matches_search(&self, text: impl FnOnce() -> String) -> bool {
        if self.words.is_empty() {
            return true;
        }
        let text = text().to_lowercase();
        self.words.iter().all(|word| text.contains(word))
    }

    /// The requested page. `all` must be in ascending order of `sort_key`, which must be unique.
    pub(super) fn page<'a, T, K: Ord + Serialize + DeserializeOwned>(
        &self,
        all: &'a [T],
        sort_key: impl Fn(&T) -> K,
    ) -> Result<Page<'a, T>, ApiError> {
        let mut start = (self.page - 1).saturating_mul(self.limit);
        if let Some(cursor) = &self.after {
            let last: K = decode_cursor(cursor).map_err(ApiError::bad_request)?;
            start = start.saturating_add(all.partition_point(|entry| sort_key(entry) <= last));
        }

        let rest = all.get(start..).unwrap_or_default();
        let (entries, later) = rest.split_at(self.limit.min(rest.len()));
        let last = entries.last().filter(|_| !later.is_empty());
        Ok(Page { entries, next: last.map(|entry| encode_cursor(&sort_key(entry))) })
    }
}

fn encode_cursor(sort_key: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(sort_key).expect("a sort key is plain data"))
}

fn decode_cursor<K: DeserializeOwned>(cursor: &str) -> Result<K, ParamError> {
    let sort_key = URL_SAFE_NO_PAD.decode(cursor).ok().and_then(|json| serde_json::from_slice(&json).ok());
    sort_key.ok_or_else(|| ParamError::invalid_value("after", cursor, "the `next` of a page of this list"))
}
