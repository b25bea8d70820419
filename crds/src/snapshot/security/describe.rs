//! Formats consumers, issuers and access policies as text, for golden tests. Omits API keys and their hashes.

use std::fmt::{self, Display};

use super::{Access, Allowlist, ApiKeyAccess, Consumer, ConsumerTable, Issuer, IssuerTable, Jwks, JwtAccess};

/// Writes one line for each consumer, and then one for each issuer.
pub(in crate::snapshot) fn write_identities(
    f: &mut fmt::Formatter<'_>,
    consumers: &ConsumerTable,
    issuers: &IssuerTable,
) -> fmt::Result {
    for consumer in consumers.all() {
        write_consumer(f, consumer, consumers.keys_of(consumer).count())?;
    }
    for issuer in issuers.all() {
        write_issuer(f, issuer)?;
    }
    Ok(())
}

fn write_consumer(f: &mut fmt::Formatter<'_>, consumer: &Consumer, keys: usize) -> fmt::Result {
    let Consumer {
        is_tenant: _,
        identity: _,
        key_successors: _,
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
        bound_by,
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
    if let Some(team) = bound_by {
        write!(f, ", bound by {team:?}")?;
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
        let Self { policy, resources: _, jwt, api_keys, external, cors, authorization, csrf } = self;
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
