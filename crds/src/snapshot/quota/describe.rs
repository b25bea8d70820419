//! Formats consumers, budgets and prices as text, for golden tests and for inspection. Omits API keys and their hashes.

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
    Access, Allowlist, ApiKeyAccess, CompiledBudget, Consumer, Issuer, Jwks, JwtAccess, MissingDimension,
    ModelFacts, PriceOverride, PriceRow, PriceScope, Quota,
};
use super::{Discount, OffPeak, PriceChange};

impl Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for consumer in self.consumers.all() {
            write_consumer(f, consumer, self.consumers.keys_of(consumer).count())?;
        }
        for issuer in self.issuers.all() {
            write_issuer(f, issuer)?;
        }
        let mut budgets: Vec<_> = self.budgets.all().filter(|one| one.budget.is_listed()).collect();
        budgets.sort_by(|one, other| one.cmp_position(other));
        for budget in budgets {
            writeln!(f, "{budget}")?;
        }
        self.capacities.iter().try_for_each(|capacity| writeln!(f, "{capacity}"))?;
        self.prices.rows().try_for_each(|row| writeln!(f, "{row}"))
    }
}

fn write_consumer(f: &mut fmt::Formatter<'_>, consumer: &Consumer, keys: usize) -> fmt::Result {
    let Consumer {
        is_tenant: _,
        identity: _,
        name: _,
        full_name,
        organization,
        team,
        user,
        labels,
        trusted_for_end_users,
        end_user: _,
        model_aliases,
        allowlist,
    } = consumer;
    write!(f, "consumer {full_name}: {keys} key(s)")?;
    for (label, value) in [("organization", organization), ("team", team), ("user", user)] {
        if let Some(value) = value {
            write!(f, ", {label} {value}")?;
        }
    }
    labels.iter().try_for_each(|(name, value)| write!(f, ", {name}={value}"))?;
    model_aliases.iter().try_for_each(|(alias, model)| write!(f, ", {alias} means {model}"))?;
    if *trusted_for_end_users {
        f.write_str(", trusted for end users")?;
    }
    let Allowlist { models, routes, gateways, backends, backend_labels, addresses } = allowlist;
    backend_labels.iter().try_for_each(|(name, value)| write!(f, ", only backends with {name}={value}"))?;
    if let Some(networks) = addresses {
        f.write_str(", only from")?;
        networks.iter().try_for_each(|network| write!(f, " {network}"))?;
    }
    for (label, names) in
        [("models", models), ("routes", routes), ("gateways", gateways), ("backends", backends)]
    {
        if !names.is_empty() {
            write!(f, ", only {label} {}", names.join(" "))?;
        }
    }
    writeln!(f)
}

fn write_issuer(f: &mut fmt::Formatter<'_>, provider: &Issuer) -> fmt::Result {
    let Issuer { name, issuer, audiences, jwks, claims, sources } = provider;
    write!(f, "issuer {name}: {} for {audiences:?}", issuer.as_deref().unwrap_or("any"))?;
    match jwks {
        Jwks::Remote { uri } => write!(f, ", keys at {uri}")?,
        Jwks::Discovered { metadata } => write!(f, ", keys discovered at {}", metadata.join(" or "))?,
        Jwks::Local(_) => f.write_str(", local keys")?,
    }
    for claim in claims {
        write!(f, ", {} to {}", claim.claim.join("."), claim.header)?;
    }
    writeln!(f, ", from {sources:?}")
}

impl Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { policy, jwt, api_keys, external, cors, authorization, csrf } = self;
        write!(f, "by {policy}:")?;
        if let Some(rules) = authorization {
            write!(f, " {} authorization rule(s), else {:?}", rules.rules.len(), rules.default_verdict)?;
        }
        if csrf.is_some() {
            f.write_str(" CSRF protection")?;
        }
        if let Some(cors) = cors {
            write!(f, " CORS origins {}", cors.origins.join(" "))?;
        }
        if let Some(JwtAccess { issuers, optional }) = jwt {
            let names: Vec<&str> = issuers.iter().map(|issuer| issuer.name.as_str()).collect();
            write!(f, " JWT from {}", names.join(" or "))?;
            if *optional {
                f.write_str(" (optional)")?;
            }
        }
        if let Some(ApiKeyAccess { clients, sources, client_header, sanitize }) = api_keys {
            write!(f, " API keys of {} clients from {sources:?}", clients.all().len())?;
            if let Some(header) = client_header {
                write!(f, ", client ID in {header}")?;
            }
            if *sanitize {
                f.write_str(", removed before forwarding")?;
            }
        }
        if let Some(external) = external {
            write!(
                f,
                " external authorization, failing {}",
                if external.fails_open { "open" } else { "closed" }
            )?;
        }
        Ok(())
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
        let Self { model, scope, from_day, until_day, price, change, facts } = self;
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
        let price = match (change.as_deref(), price) {
            (Some(PriceChange::Discount(Discount { version, factor })), _) => {
                return write!(f, " {} times ({version})", format_factor(*factor));
            }
            (Some(PriceChange::Patch(patch)), _) => {
                f.write_str(" inherited, except").map(|()| &patch.price)?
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
    others.iter().try_for_each(|(name, price)| match price {
        Some(price) => write!(f, ", {} {name}", format_usd(*price)),
        None => Ok(()),
    })
}
