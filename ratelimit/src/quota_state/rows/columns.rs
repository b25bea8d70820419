//! The columns of a row. Batches, journals and snapshots store three strings per row. Additional columns are appended
//! to the first and third, so that rows without them stay readable.
//!
//! ```text
//! consumer ␟ key ␟ user ␟ end user ␟ organization ␟ team  |  model  |  backend ␟ served model ␟ route ␟ region ␟ tags
//!                                                                              ␟ account ␟ billed model ␟ price source
//! ```

use super::{MAX_DETAILED_BYTES, PROVISIONAL_TAG, RowKey, Rows};

/// Separates columns that share a string. No value may contain it.
pub(super) const SEPARATOR: char = '\u{1f}';
/// A longer value is recorded as [`Rows::OTHER`].
const MAX_VALUE_BYTES: usize = 256;
/// The same limit for all tags of a row together.
const MAX_TAGS_BYTES: usize = 1_000;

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
    /// The provider account that was billed. Names a key only by its last characters.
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
    /// A fallback price.
    Fallback,
    /// Throughput that was bought in advance.
    Provisioned,
}

impl PriceSource {
    /// All sources that have a name.
    pub const ALL: [Self; 7] = [
        Self::PriceList,
        Self::Provider,
        Self::Discount,
        Self::CatalogServed,
        Self::CatalogRequested,
        Self::Fallback,
        Self::Provisioned,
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
    /// Builds a key with all columns. Only valid for [archived](Rows::archive) tables.
    pub fn detailed(texts: &ColumnValues<'_>, hour: u32) -> Self {
        let model = Column::Model as usize;
        let account = Column::Account as usize;

        // The billing columns come last. They are left out if they are empty or do not fit.
        let mut backend = join(texts, &Column::ALL[model + 1..]);
        let has_billing = texts[account..].iter().any(|text| !text.is_empty());
        if !has_billing || backend.len() > MAX_DETAILED_BYTES {
            backend = join(texts, &Column::ALL[model + 1..account]);
        }

        let consumer = join(texts, &Column::ALL[..model]);
        Self { consumer, model: texts[model].to_owned(), backend, hour }
    }

    /// The same key with another billed model and price source, and with another account if there is one. A key without
    /// the detailed columns stays as it is.
    #[must_use]
    pub fn billed(&self, account: Option<&str>, model: &str, source: PriceSource) -> Self {
        if !self.backend.contains(SEPARATOR) {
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

/// Adds [`PROVISIONAL_TAG`] to a JSON object of tags, or removes it. It is always the last member of the object.
fn with_provisional_tag(tags: &str, is_provisional: bool) -> String {
    let (name, value) = PROVISIONAL_TAG;
    let tag = format!(r#""{name}":"{value}""#);
    let members = tags.strip_prefix('{').and_then(|tags| tags.strip_suffix('}')).unwrap_or_default();

    match members.strip_suffix(&tag) {
        Some(others) if !is_provisional => {
            let others = others.trim_end_matches(',');
            if others.is_empty() { String::new() } else { format!("{{{others}}}") }
        }
        None if is_provisional => {
            let comma = if members.is_empty() { "" } else { "," };
            format!("{{{members}{comma}{tag}}}")
        }
        Some(_) | None => tags.to_owned(),
    }
}

/// Joins the values of `columns` into one string. A value that cannot be stored becomes [`Rows::OTHER`].
fn join(texts: &ColumnValues<'_>, columns: &[Column]) -> String {
    let mut joined = String::with_capacity(96);
    for column in columns {
        let max_bytes = if *column == Column::Tags { MAX_TAGS_BYTES } else { MAX_VALUE_BYTES };
        let text = texts[*column as usize];
        let is_storable = text.len() <= max_bytes && !text.contains(SEPARATOR);
        joined.push_str(if is_storable { text } else { Rows::OTHER });
        joined.push(SEPARATOR);
    }
    joined.pop();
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
