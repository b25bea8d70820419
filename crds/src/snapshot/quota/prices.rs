//! Finds the price, limits and capabilities of a model at a backend. There are three layers:
//!
//! 1. The operator's entries. The most specific one in effect applies.
//! 2. The catalog: imported and built-in entries. The most specific name applies. In a tie, the imported entry wins.
//! 3. The operator's fallback prices.
//!
//! The operator's most specific discount applies to the second layer. Entries with `inherit` then change the result.
//! Those entries are called *patches*.
//!
//! A *vendor* sells access to models, as Azure does, and a *maker* creates them. A backend has a list of vendors whose
//! catalog prices apply to it, with its own vendor first. A model's *facts* are its limits and capabilities.

use std::cmp::Reverse;
use std::sync::Arc;

use tollgate_api_types::endpoint::Schema;
use tollgate_ratelimit::selector;

use super::model::ModelFacts;
use super::patterns::PatternIndex;
use super::price::{Price, PriceOverride};
use super::price_change::{Discount, Patch, PriceChange};
use super::rules::EntryRules;
use super::vendors;
use crate::catalog::Vendor;
use crate::snapshot::{Backend, ResourceName};

/// The vendors that create models. Their token limits also apply when another vendor resells the model.
const MAKERS: [Vendor; 3] = [Vendor::OpenAi, Vendor::Anthropic, Vendor::Google];

/// All prices, limits and capabilities.
#[derive(Debug, Default)]
pub struct PriceTable {
    /// The operator's own entries, which are the first layer.
    pub(crate) overrides: PriceRows,
    pub(crate) imported: PriceRows,
    /// Returns the built-in rows of a vendor, or those for all vendors. They are parsed on first use.
    pub(crate) built_in: Option<fn(Option<Vendor>) -> &'static PriceRows>,
    /// Whether built-in rows provide only limits and capabilities.
    pub(crate) drops_built_in_prices: bool,
    pub(crate) fallback: PriceRows,
}

/// Rows, indexed by model.
#[derive(Debug, Default)]
pub(crate) struct PriceRows {
    /// Sorted with the most specific row first.
    rows: Vec<PriceRow>,
    by_model: PatternIndex<usize>,
}

/// The price, limits and capabilities for one model pattern.
#[derive(Clone, Debug)]
pub(crate) struct PriceRow {
    pub(crate) model: String,
    pub(crate) scope: PriceScope,
    /// The first day on which the row applies, in days since 1970-01-01 (UTC).
    pub(crate) from_day: Option<u32>,
    /// The last day on which the row applies.
    pub(crate) until_day: Option<u32>,
    pub(crate) price: Option<Arc<Price>>,
    /// A discount or a patch, which changes the price of another row. A row has this or `price`, never both.
    pub(crate) change: Option<Arc<PriceChange>>,
    pub(crate) facts: ModelFacts,
    /// The day on which the model shuts down, as YYYY-MM-DD.
    pub(crate) shutdown: Option<Arc<str>>,
    pub(crate) rules: Option<Arc<EntryRules>>,
}

/// A price, and the model name that it was found by.
#[derive(Clone, Debug)]
pub struct FoundPrice<'m> {
    /// The price.
    pub price: Arc<Price>,
    /// The requested name, or the one in the response.
    pub model: &'m str,
}

/// Whether the operator's own prices count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OwnPrices {
    /// They take precedence.
    Use,
    /// Only discounts apply.
    Skip,
}

/// What to look up.
#[derive(Clone, Copy)]
struct Query<'a> {
    backend: &'a Backend,
    /// The vendors whose rows apply, in order of precedence.
    vendors: &'a [Vendor],
    /// The vendor of the backend's provider preset. It comes before `vendors`.
    preset: Option<Vendor>,
    model: &'a str,
    /// `None` matches any day.
    day: Option<u32>,
}

/// What the operator's entries say about a model's price.
#[derive(Default)]
struct OwnEntries<'t, 'm> {
    price: Option<FoundPrice<'m>>,
    /// The most specific discount.
    discount: Option<&'t Discount>,
    /// The most specific patch comes first.
    patches: Vec<&'t Patch>,
}

/// The backends that a price applies to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PriceScope {
    /// Pairs of namespace pattern and name pattern.
    Backends(Vec<(String, String)>),
    Vendor(Vendor),
    /// The backends with one of these API schemas.
    Providers(Vec<Schema>),
    Any,
    /// The backends of the inner scope that are in this namespace.
    Tenant(String, Box<Self>),
}

impl PriceTable {
    /// Returns the price of the upstream model name `model` at `backend` on `day` (days since 1970-01-01, UTC). `None`
    /// means that the price is unknown, and a cost budget must refuse the request.
    pub fn find(&self, backend: &Backend, model: &str, day: u32) -> Option<Arc<Price>> {
        self.find_any(backend, &[model], &[model], OwnPrices::Use, Some(day)).map(|found| found.price)
    }

    /// Like `find`, for a request for `model` whose response names the model `served`.
    ///
    /// The operator's price for either name comes first. In the catalog, `served` is tried first, unless the requested
    /// name tells more about the price, as `us.anthropic.claude-…` does with its region.
    pub fn find_for_response<'m>(
        &self,
        backend: &Backend,
        (model, served): (&'m str, &'m str),
        own: OwnPrices,
        day: u32,
    ) -> Option<FoundPrice<'m>> {
        self.find_any(backend, &[model, served], &catalog_order(backend, model, served), own, Some(day))
    }

    /// Like `find_for_response`, but returns the catalog's price without the operator's discounts and own prices.
    pub fn find_list_price(
        &self,
        backend: &Backend,
        (model, served): (&str, &str),
        day: u32,
    ) -> Option<Arc<Price>> {
        let query = Query::new(backend, "", Some(day));
        let (price, _) = self.list_price(query, &catalog_order(backend, model, served))?;
        Some(with_azure_surcharge(price, query))
    }

    /// The models in the built-in catalog of the vendors whose prices apply to `backend`.
    pub fn catalog_models(&self, backend: &Backend) -> Vec<&str> {
        self.models(backend, vendors::of(backend), |_| false)
    }

    /// Whether the model has a price at `backend` on any day.
    pub(crate) fn has_price(&self, backend: &Backend, model: &str) -> bool {
        self.find_any(backend, &[model], &[model], OwnPrices::Use, None).is_some()
    }

    /// Returns the limits and capabilities of a model. Each comes from the most specific row that has it.
    pub fn facts(&self, backend: &Backend, model: &str, day: u32) -> ModelFacts {
        let query = Query::new(backend, model, Some(day));
        let merge = |facts: ModelFacts, row: &PriceRow| facts.or(row.facts);
        let facts = self.rows_for(backend, model, day).fold(ModelFacts::default(), merge);

        // Discounts, and what happens after a disconnect, depend on who serves the model. They are not the maker's.
        facts.or(ModelFacts {
            on_disconnect: backend.on_disconnect,
            half_price_batches: None,
            discounted_windows: None,
            ..self.makers_facts(query)
        })
    }

    /// The facts of a model in the catalog of its maker.
    fn makers_facts(&self, query: Query<'_>) -> ModelFacts {
        let name = vendors::makers_name(query.model);
        // All models of `MAKERS` have one of these prefixes. For other names, avoid parsing those vendors' rows.
        let has_known_maker = ["gpt-", "claude-", "gemini-", "o"].iter().any(|start| name.starts_with(start));
        let makers = if has_known_maker { &MAKERS[..] } else { &[] };
        let rows = self.in_catalog(Query { vendors: makers, preset: None, model: name, ..query });
        rows.fold(ModelFacts::default(), |facts, (row, _)| facts.or(row.facts))
    }

    /// The rows of all layers that apply to a model at `backend`, most specific first.
    pub(super) fn rows_for(
        &self,
        backend: &Backend,
        model: &str,
        day: u32,
    ) -> impl Iterator<Item = &PriceRow> {
        let query = Query::new(backend, model, Some(day));
        let in_catalog = self.in_catalog(query).map(|(row, _)| row);
        self.overrides
            .matching(query.own_vendor())
            .chain(in_catalog)
            .chain(self.fallback.matching(query.own_vendor()))
    }

    /// The models that `backend` may have: those of the vendors whose prices apply to it, and those that PriceLists
    /// name.
    pub(crate) fn possible_models(&self, backend: &Backend) -> Vec<&str> {
        self.models(backend, vendors::of(backend), |_| true)
    }

    /// The models that `backend` is known to have: those of its own vendor, and those that PriceLists name for it.
    pub(crate) fn certain_models(&self, backend: &Backend) -> Vec<&str> {
        // If the backend's vendor is only a guess, none of its models is certain. Azure also serves OpenAI's models.
        let vendors: &[Vendor] = match vendors::of(backend) {
            _ if !vendors::is_certain(backend) => &[],
            [Vendor::Azure, ..] => &[Vendor::Azure, Vendor::OpenAi],
            all => all,
        };
        self.models(backend, vendors, PriceScope::names_backends_or_vendor)
    }

    /// The built-in models of `vendors`, and the exact model names in the PriceList rows that apply to `backend` and
    /// whose scope passes `includes_scope`.
    fn models(
        &self,
        backend: &Backend,
        vendors: &[Vendor],
        includes_scope: impl Fn(&PriceScope) -> bool,
    ) -> Vec<&str> {
        // Only scopes are compared here, so the model is left empty.
        let query = Query { vendors, ..Query::new(backend, "", None) };
        let rows = self.rows().filter(|row| {
            !row.model.contains('*') && includes_scope(&row.scope) && row.scope.applies_to(query)
        });
        let mut names: Vec<&str> = vendors.iter().flat_map(|vendor| vendor.models()).collect();
        names.extend(rows.map(|row| row.model.as_str()));
        // Google's entries cover all of Vertex AI, which serves Claude only through Anthropic's schema.
        if [Schema::GcpVertexAi, Schema::GcpAnthropic, Schema::AwsAnthropic].contains(&backend.schema) {
            let serves_claude = backend.schema != Schema::GcpVertexAi;
            names.retain(|name| name.contains("claude") == serves_claude);
        }
        names
    }

    /// Returns the first price found, trying each layer in order. The catalog is searched with `catalog_names`, and the
    /// other layers with `names`.
    fn find_any<'m>(
        &self,
        backend: &Backend,
        names: &[&'m str],
        catalog_names: &[&'m str],
        own: OwnPrices,
        day: Option<u32>,
    ) -> Option<FoundPrice<'m>> {
        // Each lookup below fills in the model.
        let query = Query::new(backend, "", day);
        let OwnEntries { price: own_price, discount, patches } = self.own_entries(query, names, own);

        let from_catalog = || {
            let (price, model) = self.list_price(query, catalog_names)?;
            let mut price = with_azure_surcharge(price, query);
            if let Some(discount) = discount {
                price = Arc::new(discount.apply(&price));
            }
            Some(FoundPrice { price, model })
        };
        let from_fallback = |model: &&'m str| {
            let price = self.fallback.price(Query { model, ..query.own_vendor() })?;
            Some(FoundPrice { price: Arc::clone(price), model })
        };
        let mut found = own_price.or_else(from_catalog).or_else(|| names.iter().find_map(from_fallback))?;

        // The most specific patch is applied last, so that it wins.
        for patch in patches.iter().rev() {
            found.price = Arc::new(patch.apply(&found.price));
        }
        Some(found)
    }

    /// Reads the operator's entries for each name, most specific first, until one sets a price.
    fn own_entries<'m>(&self, query: Query<'_>, names: &[&'m str], own: OwnPrices) -> OwnEntries<'_, 'm> {
        let mut entries = OwnEntries::default();
        for &model in names {
            for row in self.overrides.matching(Query { model, ..query.own_vendor() }) {
                match (row.change.as_deref(), &row.price) {
                    (Some(PriceChange::Discount(discount)), _) => {
                        entries.discount = entries.discount.or(Some(discount));
                    }
                    _ if own == OwnPrices::Skip => {}
                    (Some(PriceChange::Patch(patch)), _) => entries.patches.push(patch),
                    (None, Some(price)) => {
                        entries.price = Some(FoundPrice { price: Arc::clone(price), model });
                        return entries;
                    }
                    (None, None) => {}
                }
            }
        }
        entries
    }

    /// The catalog's price for the first name that has one. The backend's vendors are tried first, and then OpenAI or
    /// Anthropic if the backend uses that vendor's API.
    fn list_price<'m>(&self, query: Query<'_>, names: &[&'m str]) -> Option<(&Arc<Price>, &'m str)> {
        let find = |vendors, model: &'m str| {
            let mut rows = self.in_catalog(Query { vendors, model, ..query });
            rows.find_map(|(row, is_built_in)| {
                if is_built_in && self.drops_built_in_prices {
                    return None;
                }
                Some((row.price.as_ref()?, model))
            })
        };
        let vendors = [query.vendors, vendors::of_schema(query.backend.schema)];
        vendors.into_iter().find_map(|vendors| names.iter().find_map(|model| find(vendors, model)))
    }

    /// The matching catalog rows, most specific first, and whether each is built in. Names are not case-sensitive.
    fn in_catalog<'t>(&'t self, query: Query<'_>) -> impl Iterator<Item = (&'t PriceRow, bool)> + use<'t> {
        let lower_case = query.model.to_ascii_lowercase();
        let mut found = Vec::new();
        // Each name under which the catalog may list the model is tried in turn.
        for model in vendors::names(query.vendors, &lower_case) {
            let query = Query { model, ..query };
            let start = found.len();
            found.extend(self.imported.matching(query).map(|row| (row, false)));
            // `None` selects the built-in rows that apply to every vendor.
            for vendor in query.all_vendors().map(Some).chain([None]) {
                if let Some(built_in) = self.built_in {
                    found.extend(built_in(vendor).matching(query).map(|row| (row, true)));
                }
            }
            // The longest match comes first, then the earlier vendor, then an exact name before a pattern. The sort is
            // stable, so imported rows win ties.
            let position = |row: &PriceRow| {
                query.all_vendors().position(|vendor| row.scope == PriceScope::Vendor(vendor))
            };
            found[start..].sort_by_key(|(row, _)| {
                let (is_pattern, length) = row.name_rank();
                (length, position(row), is_pattern)
            });
        }
        found.into_iter()
    }

    /// Returns the rows of all PriceLists.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &PriceRow> {
        [&self.overrides, &self.imported, &self.fallback].into_iter().flat_map(|rows| &rows.rows)
    }
}

/// The names of a request and its response, in the order in which the catalog is searched for them.
fn catalog_order<'m>(backend: &Backend, model: &'m str, served: &'m str) -> [&'m str; 2] {
    if vendors::is_more_exact(backend, model, served) { [model, served] } else { [served, model] }
}

/// A catalog price with Azure's usual surcharge for the backend's region, unless the model has one of its own.
fn with_azure_surcharge(price: &Arc<Price>, Query { backend, vendors, .. }: Query<'_>) -> Arc<Price> {
    let tier = backend.pricing_location();
    match backend.price_region.usual_azure_factor() {
        Some(factor) if vendors[0] == Vendor::Azure && !price.has_term(tier) => {
            let mut price = Price::clone(price);
            price.overrides.push((tier, PriceOverride::Times(factor)));
            price.into()
        }
        Some(_) | None => Arc::clone(price),
    }
}

impl<'a> Query<'a> {
    fn new(backend: &'a Backend, model: &'a str, day: Option<u32>) -> Self {
        Self { backend, vendors: vendors::of(backend), preset: vendors::of_preset(backend), model, day }
    }

    fn all_vendors(self) -> impl Iterator<Item = Vendor> {
        self.preset.into_iter().chain(self.vendors.iter().copied())
    }

    /// Keeps only the backend's own vendor. An operator's entry for a vendor does not apply to resellers of that
    /// vendor's models.
    fn own_vendor(self) -> Self {
        Self { vendors: &self.vendors[..1], ..self }
    }
}

impl PriceRows {
    pub(crate) fn new(mut rows: Vec<PriceRow>) -> Self {
        // Ties go to the row with the later start date, then to the first row.
        rows.sort_by_cached_key(|row| (row.scope.rank(), row.name_rank(), Reverse(row.from_day)));
        let mut by_model = PatternIndex::default();
        for (index, row) in rows.iter().enumerate() {
            by_model.insert(&row.model, index);
        }
        Self { rows, by_model }
    }

    /// The rows that apply, most specific first.
    fn matching<'t>(&'t self, query: Query<'_>) -> impl Iterator<Item = &'t PriceRow> + use<'t> {
        let mut indexes = Vec::new();
        self.by_model.for_each_match(query.model, |&index| {
            let row = &self.rows[index];
            if query.day.is_none_or(|day| row.applies_on(day)) && row.scope.applies_to(query) {
                indexes.push(index);
            }
        });
        indexes.sort_unstable();
        indexes.into_iter().map(|index| &self.rows[index])
    }

    fn price(&self, query: Query<'_>) -> Option<&Arc<Price>> {
        self.matching(query).find_map(|row| row.price.as_ref())
    }
}

impl PriceRow {
    fn applies_on(&self, day: u32) -> bool {
        self.from_day.is_none_or(|from| from <= day) && self.until_day.is_none_or(|until| day <= until)
    }

    /// Smaller is more specific: an exact name, then the pattern with the most literal characters.
    fn name_rank(&self) -> (bool, Reverse<usize>) {
        (self.model.contains('*'), Reverse(self.model.bytes().filter(|byte| *byte != b'*').count()))
    }
}

impl PriceScope {
    fn names_backends_or_vendor(&self) -> bool {
        match self {
            Self::Tenant(_, inner) => inner.names_backends_or_vendor(),
            Self::Backends(_) | Self::Vendor(_) => true,
            Self::Providers(_) | Self::Any => false,
        }
    }

    /// Smaller is more specific.
    fn rank(&self) -> u8 {
        match self {
            Self::Tenant(_, inner) => inner.rank(),
            Self::Backends(_) => 0,
            Self::Vendor(_) => 1,
            Self::Providers(_) => 2,
            Self::Any => 3,
        }
    }

    fn applies_to(&self, query @ Query { backend, .. }: Query<'_>) -> bool {
        match self {
            Self::Tenant(namespace, inner) => backend.name.namespace == *namespace && inner.applies_to(query),
            Self::Backends(patterns) => {
                let ResourceName { namespace, name } = &backend.name;
                let is_match = |(namespace_pattern, pattern): &(String, String)| {
                    selector::matches(namespace_pattern, namespace) && selector::matches(pattern, name)
                };
                patterns.iter().any(is_match)
            }
            Self::Vendor(vendor) => query.all_vendors().any(|own| own == *vendor),
            Self::Providers(schemas) => schemas.contains(&backend.schema),
            Self::Any => true,
        }
    }
}

#[cfg(test)]
#[path = "prices_test.rs"]
mod tests;
