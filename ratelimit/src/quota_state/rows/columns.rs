//! The text columns of a row, which is a usage total in the ledger.
//!
//! Batches, journals and snapshots store only three strings per row: `consumer`, `model` and `backend`. The other
//! columns are appended to the first and the third string, each after a separator (␟). A stored row that lacks them
//! stays readable, and its missing columns are empty.
//!
//! ```text
//! consumer:  consumer ␟ key ␟ user ␟ end user ␟ organization ␟ team
//! model:     model
//! backend:   backend ␟ served model ␟ route ␟ region ␟ tags ␟ account ␟ billed model ␟ price source
//! ```

use super::{MAX_DETAILED_BYTES, PROVISIONAL_TAG, RowKey, Rows};

/// Separates columns that share a string. No value may contain it.
pub(super) const SEPARATOR: char = '\u{1f}';
/// A longer value is recorded as [`Rows::OTHER`].
const MAX_VALUE_BYTES: usize = 256;
/// The same limit for all tags of a row together.
const MAX_TAGS_BYTES: usize = 1_000;
/// The initial capacity of a joined string.
const TYPICAL_JOINED_BYTES: usize = 96;

/// A text column of the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    /// The consumer, as `namespace/name`.
    Consumer,
    /// The name of the consumer's key.
    Key,
    /// The consumer's user at the time of the request.
    User,
    /// The end user that the consumer acted for.
    EndUser,
    /// The consumer's organization at the time of the request.
    Organization,
    /// The consumer's team at the time of the request.
    Team,
    /// The model that the client requested.
    Model,
    /// The backend that responded, as `namespace/name`.
    Backend,
    /// The model name sent to the backend.
    ServedModel,
    /// The route, as `namespace/name`.
    Route,
    /// The region of the node that served the request.
    Region,
    /// A JSON object whose names and values need no escaping.
    Tags,
    /// The provider account that was billed. If that is an API key, only its last characters appear.
    Account,
    /// The model that the provider billed, or [`SEARCH`].
    BilledModel,
    /// The name of a [`PriceSource`].
    PriceSource,
}

/// The billed model of the rows that hold the fees for a provider's searches.
pub const SEARCH: &str = "(search)";

/// What a row's cost is based on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriceSource {
    /// No price is known.
    None,
    /// The operator's own price.
    PriceList,
    /// The charge that the provider stated.
    Provider,
    /// The catalog's price, less the operator's discount.
    Discount,
    /// The catalog's price for the model that the response named.
    CatalogServed,
    /// The catalog's price for the model that was sent to the backend.
    CatalogRequested,
    /// A price from a fallback price list. The row is tagged as provisional.
    Fallback,
    /// Throughput that was bought in advance.
    Provisioned,
    /// The response cache has answered, which costs nothing.
    Cache,
}

impl PriceSource {
    /// All sources except `None`, whose name is empty.
    pub const ALL: [Self; 8] = [
        Self::PriceList,
        Self::Provider,
        Self::Discount,
        Self::CatalogServed,
        Self::CatalogRequested,
        Self::Fallback,
        Self::Provisioned,
        Self::Cache,
    ];

    /// The value in the ledger's `price_source` column.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "",
            Self::PriceList => "price_list",
            Self::Provider => "provider",
            Self::Discount => "discount",
            Self::CatalogServed => "catalog_served",
            Self::CatalogRequested => "catalog_requested",
            Self::Fallback => "fallback",
            Self::Provisioned => "provisioned",
            Self::Cache => "cache",
        }
    }
}

/// One value per [`Column`], in the order of [`Column::ALL`]. A missing value is empty.
pub type ColumnValues<'a> = [&'a str; Column::ALL.len()];

impl Column {
    /// All columns, in declaration order.
    pub const ALL: [Self; 15] = [
        Self::Consumer,
        Self::Key,
        Self::User,
        Self::EndUser,
        Self::Organization,
        Self::Team,
        Self::Model,
        Self::Backend,
        Self::ServedModel,
        Self::Route,
        Self::Region,
        Self::Tags,
        Self::Account,
        Self::BilledModel,
        Self::PriceSource,
    ];

    /// The column's name in segments, queries and responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Consumer => "consumer",
            Self::Key => "key",
            Self::User => "user",
            Self::EndUser => "end_user",
            Self::Organization => "organization",
            Self::Team => "team",
            Self::Model => "model",
            Self::Backend => "backend",
            Self::ServedModel => "served_model",
            Self::Route => "route",
            Self::Region => "region",
            Self::Tags => "tags",
            Self::Account => "account",
            Self::BilledModel => "billed_model",
            Self::PriceSource => "price_source",
        }
    }

    /// Whether the column identifies individual callers, and so may have millions of values.
    pub const fn is_personal(self) -> bool {
        matches!(self, Self::Consumer | Self::Key | Self::User | Self::EndUser)
    }

    /// Whether the column's values have the form `namespace/name`.
    pub const fn has_namespace(self) -> bool {
        matches!(self, Self::Consumer | Self::Backend | Self::Route)
    }
}

impl RowKey {
    /// Builds a key with all columns. It may be used only if the cluster [archives](Rows::archive) its rows in
    /// segments, because otherwise the table does not accept strings this long.
    pub fn detailed(texts: &ColumnValues<'_>, hour: u32) -> Self {
        let model_index = Column::Model as usize;
        let billing_index = Column::Account as usize;

        // The three billing columns, from `Account` on, are left out if they are all empty or do not fit.
        let mut backend = join(texts, &Column::ALL[model_index + 1..]);
        let has_billing = texts[billing_index..].iter().any(|text| !text.is_empty());
        if !has_billing || backend.len() > MAX_DETAILED_BYTES {
            backend = join(texts, &Column::ALL[model_index + 1..billing_index]);
        }

        let consumer = join(texts, &Column::ALL[..model_index]);
        Self { consumer, model: texts[model_index].to_owned(), backend, hour }
    }

    /// A copy of the key with the billed model and price source replaced, and the account too if one is given. A key
    /// that was not built by [`RowKey::detailed`] has no such columns, and is returned unchanged.
    #[must_use]
    pub fn billed(&self, account: Option<&str>, model: &str, source: PriceSource) -> Self {
        let is_detailed = self.backend.contains(SEPARATOR);
        if !is_detailed {
            return self.clone();
        }
        let mut texts = split([&self.consumer, &self.model, &self.backend]);
        let tags = with_provisional_tag(texts[Column::Tags as usize], source == PriceSource::Fallback);
        texts[Column::Tags as usize] = &tags;
        if let Some(account) = account {
            texts[Column::Account as usize] = account;
        }
        texts[Column::BilledModel as usize] = model;
        texts[Column::PriceSource as usize] = source.name();
        Self::detailed(&texts, self.hour)
    }

    /// The value of a column.
    pub fn value(&self, column: Column) -> &str {
        split([&self.consumer, &self.model, &self.backend])[column as usize]
    }
}

/// Adds [`PROVISIONAL_TAG`] to a JSON object of tags, or removes it. The tag marks a cost that comes from a fallback
/// price. It is always the last member, as in `{"a":"b","tollgate.price":"provisional"}`. A row without tags has an
/// empty string instead of `{}`.
fn with_provisional_tag(tags: &str, is_provisional: bool) -> String {
    let (name, value) = PROVISIONAL_TAG;
    let tag = format!(r#""{name}":"{value}""#);
    let members = tags.strip_prefix('{').and_then(|tags| tags.strip_suffix('}')).unwrap_or_default();

    match members.strip_suffix(&tag) {
        // The tag is present and must be removed.
        Some(others) if !is_provisional => {
            let others = others.trim_end_matches(',');
            if others.is_empty() { String::new() } else { format!("{{{others}}}") }
        }
        // The tag is missing and must be added.
        None if is_provisional => {
            let comma = if members.is_empty() { "" } else { "," };
            format!("{{{members}{comma}{tag}}}")
        }
        Some(_) | None => tags.to_owned(),
    }
}

/// Joins the values of `columns` into one string. A value that cannot be stored becomes [`Rows::OTHER`].
fn join(texts: &ColumnValues<'_>, columns: &[Column]) -> String {
    let mut joined = String::with_capacity(TYPICAL_JOINED_BYTES);
    for column in columns {
        let max_bytes = if *column == Column::Tags { MAX_TAGS_BYTES } else { MAX_VALUE_BYTES };
        let text = texts[*column as usize];
        let is_storable = text.len() <= max_bytes && !text.contains(SEPARATOR);
        joined.push_str(if is_storable { text } else { Rows::OTHER });
        joined.push(SEPARATOR);
    }
    joined.pop(); // Remove the last separator.
    joined
}

/// Splits a row's three strings into columns.
pub(super) fn split([consumer, model, backend]: [&str; 3]) -> ColumnValues<'_> {
    let mut texts = ColumnValues::default();
    let model_index = Column::Model as usize;
    for (text, part) in texts[..model_index].iter_mut().zip(consumer.split(SEPARATOR)) {
        *text = part;
    }
    texts[model_index] = model;
    for (text, part) in texts[model_index + 1..].iter_mut().zip(backend.split(SEPARATOR)) {
        *text = part;
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_cannot_spill_into_other_columns() {
        for column in Column::ALL {
            for odd in ["a\u{1f}b".to_owned(), "x".repeat(1_001)] {
                let mut texts = Column::ALL.map(Column::name);
                texts[column as usize] = &odd;
                let key = RowKey::detailed(&texts, 0);
                if column != Column::Model {
                    texts[column as usize] = Rows::OTHER;
                }
                assert_eq!(split([&key.consumer, &key.model, &key.backend]), texts);
            }
        }
    }

    #[test]
    fn rows_without_details_are_read() {
        assert_eq!(
            split(["a/b\u{1f}k", "m", "a/c"]),
            ["a/b", "k", "", "", "", "", "m", "a/c", "", "", "", "", "", "", ""]
        );
    }

    #[test]
    fn the_provisional_tag_follows_the_price_source() {
        let marked = [r#"{"tollgate.price":"provisional"}"#, r#"{"a":"b","tollgate.price":"provisional"}"#];
        for (tags, marked) in ["", r#"{"a":"b"}"#].into_iter().zip(marked) {
            let mut texts = ColumnValues::default();
            texts[Column::Tags as usize] = tags;
            let guessed = RowKey::detailed(&texts, 0).billed(Some("one"), "m", PriceSource::Fallback);
            assert_eq!(guessed.value(Column::Tags), marked);
            let stated = guessed.billed(None, "n", PriceSource::Provider);
            let columns = [Column::Tags, Column::Account, Column::BilledModel, Column::PriceSource];
            assert_eq!(columns.map(|column| stated.value(column)), [tags, "one", "n", "provider"]);
        }
    }

    #[test]
    fn the_billing_columns_give_way_in_a_full_key() {
        let long = "x".repeat(MAX_VALUE_BYTES);
        let mut texts = [&*long; Column::ALL.len()];
        let tags = "t".repeat(MAX_TAGS_BYTES);
        texts[Column::Tags as usize] = &tags;
        let key = RowKey::detailed(&texts, 0);
        assert!(key.backend.len() <= MAX_DETAILED_BYTES);
        assert_eq!((key.value(Column::Tags), key.value(Column::Account)), (&*tags, ""));
    }
}
