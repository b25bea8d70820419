//! Formats budgets, capacities and prices as text, for golden tests.

use std::fmt::{self, Display};

use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
use tollgate_ratelimit::modalities::ModalityRates;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::price::{Factor, Prices, Rates};
use tollgate_ratelimit::searches::SearchPrices;
use tollgate_ratelimit::selector::Matcher;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Fixed, Rolling, Window};

use super::{
    CompiledBudget, Discount, MissingDimension, ModelFacts, OffPeak, PriceChange, PriceOverride, PriceRow,
    PriceScope, Quota,
};

impl Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // This leaves out the internal budgets that enforce a Capacity.
        let mut budgets: Vec<_> = self.budgets.all().filter(|one| one.budget.is_listed()).collect();
        budgets.sort_by(|one, other| one.cmp_position(other));
        for budget in budgets {
            writeln!(f, "{budget}")?;
        }
        self.capacities.iter().try_for_each(|capacity| writeln!(f, "{capacity}"))?;
        self.prices.rows().try_for_each(|row| writeln!(f, "{row}"))
    }
}

impl Display for CompiledBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let budget = &self.budget;
        let amount = |amount| format_amount(amount, &budget.unit);
        write!(f, "budget {}: {} ", budget.name, amount(budget.limit))?;
        match &budget.window {
            Window::Fixed(Fixed { every, zone, .. }) => write!(f, "each {every:?} in {zone}")?,
            Window::Rolling(Rolling { period_ms, burst }) => {
                write!(f, "over {period_ms} ms, burst {}", amount(*burst))?;
            }
            Window::Lifetime => f.write_str("lifetime")?,
        }
        for dimension in &budget.per {
            write!(f, ", per {dimension}")?;
        }
        if !budget.per.is_empty() && self.missing_dimension == MissingDimension::Skip {
            f.write_str(" if present")?;
        }
        match budget.enforcement {
            Enforcement::Strict => f.write_str(", strict")?,
            Enforcement::Bounded { per_node } => write!(f, ", bounded by {} per node", amount(per_node))?,
            Enforcement::Shadow => f.write_str(", shadow")?,
        }
        if self.reserves_in_full {
            f.write_str(", reserved in full")?;
        }
        if self.refusal_status != http::StatusCode::TOO_MANY_REQUESTS {
            write!(f, ", refuses with {}", self.refusal_status.as_u16())?;
        }
        match budget.on_exhausted {
            OnExhausted::Refuse => {}
            OnExhausted::NextPriority => f.write_str(", then the next priority")?,
        }
        for (region, reserved) in &self.reserved {
            write!(f, ", {} for {region}", amount(*reserved))?;
        }
        for (key, own) in self.overrides.iter() {
            write!(f, ", {} for {}", amount(own.limit), key.describe(&budget.per))?;
            if own.capacity != own.limit {
                write!(f, " with burst {}", amount(own.capacity))?;
            }
        }
        for (key, own) in &self.temporary_overrides {
            write!(
                f,
                ", {} for {} until {}",
                amount(own.limit.limit),
                key.describe(&budget.per),
                own.until_s
            )?;
        }
        if let Some(group) = self.alternative_group {
            write!(f, ", one of group {group}")?;
        }
        write_conditions(f, self)
    }
}

fn write_conditions(f: &mut fmt::Formatter<'_>, compiled: &CompiledBudget) -> fmt::Result {
    for Matcher { dimension, patterns } in &compiled.budget.covers.matchers {
        write!(f, "; {dimension} {}", patterns.join(" or "))?;
    }
    for condition in &compiled.conditions {
        write!(f, "; {condition}")?;
    }
    match &compiled.rules {
        Some(rules) => write!(f, "; rules {rules:?}"),
        None => Ok(()),
    }
}

fn format_amount(amount: Amount, unit: &Unit) -> String {
    let name = match unit {
        Unit::Cost => return format_usd(amount),
        Unit::Requests => "requests",
        Unit::InputTokens => "input tokens",
        Unit::OutputTokens => "output tokens",
        Unit::TotalTokens => "total tokens",
        Unit::CachedInputTokens => "cached input tokens",
        Unit::ReasoningTokens => "reasoning tokens",
        Unit::Expression(source) => return format!("{amount} of ({source})"),
    };
    format!("{amount} {name}")
}

impl Display for PriceScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backends(names) => {
                names.iter().try_for_each(|(namespace, name)| write!(f, " at {namespace}/{name}"))
            }
            Self::Providers(schemas) => schemas.iter().try_for_each(|schema| write!(f, " at any {schema:?}")),
            Self::Vendor(vendor) => write!(f, " at {}", vendor.name()),
            Self::Any => Ok(()),
            Self::Tenant(namespace, inner) => write!(f, "{inner} in namespace {namespace}"),
        }
    }
}

impl Display for PriceRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { model, scope, from_day, until_day, price, change, facts, shutdown, rules } = self;
        write!(f, "price {model}{scope}")?;
        if let Some(day) = from_day {
            write!(f, " from day {day}")?;
        }
        if let Some(day) = until_day {
            write!(f, " until day {day}")?;
        }
        if *facts != ModelFacts::default() {
            write!(f, " with {facts:?}")?;
        }
        if let Some(date) = shutdown {
            write!(f, " shut down on {date}")?;
        }
        if let Some(rules) = rules {
            write!(f, " with {rules:?}")?;
        }
        // A row has a discount, replaces some of another row's prices, has a price of its own, or has no price.
        let price = match (change.as_deref(), price) {
            (Some(PriceChange::Discount(Discount { version, factor })), _) => {
                return write!(f, " {} times ({version})", format_factor(*factor));
            }
            (Some(PriceChange::Patch(patch)), _) => {
                f.write_str(" inherited, except")?;
                &patch.price
            }
            (None, Some(price)) => price,
            (None, None) => return Ok(()),
        };
        write_prices(f, &price.prices)?;
        if let Some(minute) = price.per_audio_minute {
            write!(f, "; {} per audio minute", format_usd(minute))?;
        }
        for OffPeak { weekdays, hours, factor } in &price.off_peak {
            write!(
                f,
                "; {} times in the hours {hours:?} of the weekdays {weekdays:?}",
                format_factor(*factor)
            )?;
        }
        for (term, other) in &price.overrides {
            write!(f, "; {}", term.as_str())?;
            match other {
                PriceOverride::Prices(prices) => write_prices(f, prices)?,
                PriceOverride::Times(factor) => write!(f, " {} times", format_factor(*factor))?,
            }
        }
        write!(f, " ({})", price.version)
    }
}

/// Formats a factor as a decimal number.
fn format_factor(factor: Factor) -> String {
    // A factor has the same fixed-point scale as an amount of dollars.
    format_usd(factor).replace(" USD", "")
}

fn write_prices(f: &mut fmt::Formatter<'_>, prices: &Prices) -> fmt::Result {
    let Prices { rates, request, searches: SearchPrices { web, files }, tiers } = prices;
    write_rates(f, rates)?;
    if *request > 0 {
        write!(f, ", {} per request", format_usd(*request))?;
    }
    for (price, name) in [(web, "web"), (files, "file")] {
        if *price > 0 {
            write!(f, ", {} per thousand {name} searches", format_usd(*price))?;
        }
    }
    for tier in tiers {
        write!(f, "; over {} tokens", tier.over_input_tokens)?;
        write_rates(f, &tier.rates)?;
    }
    Ok(())
}

fn write_rates(f: &mut fmt::Formatter<'_>, rates: &Rates) -> fmt::Result {
    let Rates {
        input,
        output,
        cached_input,
        cache_creation_input,
        hour_cache_input,
        reasoning,
        modalities: ModalityRates { audio, images },
    } = *rates;
    write!(f, ": {} in, {} out", format_usd(input), format_usd(output))?;
    let others = [
        ("cached", cached_input),
        ("cache write", cache_creation_input),
        ("1h cache write", hour_cache_input),
        ("reasoning", reasoning),
        ("audio in", audio.input),
        ("cached audio", audio.cached_input),
        ("audio out", audio.output),
        ("images in", images.input),
        ("cached images", images.cached_input),
        ("images out", images.output),
    ];
    for (name, price) in others {
        if let Some(price) = price {
            write!(f, ", {} {name}", format_usd(price))?;
        }
    }
    Ok(())
}
