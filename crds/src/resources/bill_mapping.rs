//! BillMapping: maps the names of charges on a provider's bill to models and token types, for the charges that
//! `tollgate reconcile` cannot identify by itself.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Crd, Definition, definition_of_spec};
use super::text::Pattern;
use super::{Resource, TOLLGATE_GROUP};

/// Tells `tollgate reconcile` and `tollgate statement` what some charges are for. It applies to all bills.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BillMappingSpec {
    /// The rules, from 1 to 256. Of all BillMappings' rules that fit a charge, the one with the longest text applies.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) rules: Vec<BillRuleSpec>,
}

/// The meaning of the charges that have some text in their name. It needs `model`, `tokenType` or `treatAs`.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BillRuleSpec {
    /// Text in the name of a charge, as `tollgate reconcile` prints it. Case is ignored.
    #[schemars(length(min = 1, max = 512))]
    pub(crate) contains: String,
    /// The model, as the ledger names it. With `*`, the matching models share the charge by their usage.
    pub(crate) model: Option<Pattern>,
    /// The type of the tokens that the charge counts. Defaults to what its name says.
    pub(crate) token_type: Option<BilledTokenType>,
    /// What kind of charge it is. Without this field, a fee stays a fee, and an excluded charge stays excluded.
    pub(crate) treat_as: Option<ChargeKind>,
}

/// The token types that bills tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum BilledTokenType {
    /// Input that is neither read from a cache nor written to one.
    Input,
    /// Input that is read from a cache.
    CachedInput,
    /// Input that is written to a cache.
    CacheWrite,
    /// Output, with reasoning.
    Output,
}

/// How a charge is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub enum ChargeKind {
    /// Usage of a model, which is compared with the ledger.
    Usage,
    /// A fee, or a credit if it is negative. With `model`, only the teams that used that model share it.
    Fee,
    /// A charge that has nothing to do with the gateway. No team pays for it.
    Excluded,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("BillMapping", TOLLGATE_GROUP, &["v1alpha1"], |spec| {
        Resource::BillMapping(Box::new(spec))
    })
    .with_crd(Crd { plural: "billmappings", short_names: &[] })
}
