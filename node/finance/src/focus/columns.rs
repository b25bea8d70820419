//! The columns of an export that are read, and the values of one row.

/// A longer value is truncated.
const MAX_VALUE_BYTES: usize = 160;

/// The columns that are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Column {
    BilledCost,
    BillingCurrency,
    ChargePeriodStart,
    ServiceName,
    Provider,
    BillingAccountId,
    BillingPeriodStart,
    BillingPeriodEnd,
    ChargePeriodEnd,
    ChargeCategory,
    ChargeClass,
    ChargeDescription,
    PricingQuantity,
    PricingUnit,
    BlockSize,
    UnitDescription,
    ContractedUnitPrice,
    ListUnitPrice,
    EffectiveCost,
    CommitmentDiscountId,
    BilledCostInUsd,
    EffectiveCostInUsd,
    ExchangeRate,
    PricingCurrency,
    SkuMeter,
    MeterCategory,
    SkuPriceDetails,
    Model,
    Principal,
    ResourceId,
    ResourceName,
    SubAccountId,
}

/// The names of each [`Column`], in order of preference. The columns up to `Provider` are required.
pub(super) const NAMES: [&[&str]; Column::SubAccountId as usize + 1] = [
    &["BilledCost"],
    &["BillingCurrency"],
    &["ChargePeriodStart"],
    &["ServiceName"],
    &["ProviderName", "HostProviderName", "ServiceProviderName", "InvoiceIssuerName"],
    &["BillingAccountId"],
    &["BillingPeriodStart"],
    &["BillingPeriodEnd"],
    &["ChargePeriodEnd"],
    &["ChargeCategory"],
    &["ChargeClass"],
    &["ChargeDescription"],
    &["PricingQuantity"],
    &["PricingUnit"],
    &["x_PricingBlockSize"],
    &["x_PricingUnitDescription"],
    &["ContractedUnitPrice"],
    &["ListUnitPrice"],
    &["EffectiveCost"],
    &["CommitmentDiscountId"],
    &["x_BilledCostInUsd"],
    &["x_EffectiveCostInUsd"],
    &["x_BillingExchangeRate", "x_CurrencyConversionRate"],
    &["PricingCurrency", "x_PricingCurrency"],
    &["SkuMeter", "x_SkuMeterName", "x_UsageType"],
    &["x_SkuMeterCategory"],
    &["SkuPriceDetails"],
    &["x_Model"],
    &["x_IamPrincipal"],
    &["ResourceId"],
    &["ResourceName"],
    &["SubAccountId"],
];

/// The position of each column in a file.
pub(super) type Positions = [Option<usize>; NAMES.len()];

/// The values of one row. Those of missing columns are empty.
#[derive(Clone, Copy)]
pub(super) struct Record<'a>(pub(super) [&'a str; NAMES.len()]);

/// Finds the columns in a header. Case, spaces and underscores are ignored, so `billed_cost` and `Billed Cost` both
/// match `BilledCost`.
pub(super) fn positions(header: &[&str]) -> Positions {
    let is_same = |found: &&str, name: &str| {
        found.trim().replace([' ', '_'], "").eq_ignore_ascii_case(&name.replace('_', ""))
    };
    NAMES.map(|names| names.iter().find_map(|name| header.iter().position(|found| is_same(found, name))))
}

/// The required columns that a file lacks.
pub(super) fn missing(positions: &Positions) -> Vec<&'static str> {
    let required = 0..=Column::Provider as usize;
    required.filter(|index| positions[*index].is_none()).map(|index| NAMES[index][0]).collect()
}

impl<'a> Record<'a> {
    pub(super) fn get(&self, column: Column) -> &'a str {
        let value = self.0[column as usize].trim();
        if value.eq_ignore_ascii_case("null") { "" } else { value }
    }

    /// Whether a column has this value, in any case.
    pub(super) fn is(&self, column: Column, value: &str) -> bool {
        self.get(column).eq_ignore_ascii_case(value)
    }

    /// The error for a column with an unexpected value.
    pub(super) fn invalid(&self, column: Column, expected: &str) -> String {
        format!("{}: expected {expected}, got `{}`", NAMES[column as usize][0], truncate(self.get(column)))
    }
}

pub(super) fn truncate(value: &str) -> &str {
    &value[..value.floor_char_boundary(MAX_VALUE_BYTES)]
}
