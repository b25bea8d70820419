//! Compiles BillingAccounts. An invalid one is left out.

use std::sync::Arc;

use tollgate_ratelimit::price::NANO_USD;

use super::index::{Entry, Index};
use super::key_values;
use super::quota::{covers, nano_usd};
use super::roles::{is_base_url, is_secure_url};
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{BillingAccountSpec, DailyCheck, Pattern, PriceText, ReportProvider};
use crate::snapshot::{Backend, BackendScope, BillingAccount, Threshold};

pub(super) fn compile(
    index: &Index<'_>,
    backends: &[Arc<Backend>],
    problems: &mut Vec<Problem>,
) -> Arc<[BillingAccount]> {
    let mut accounts: Vec<BillingAccount> = Vec::new();
    for entry @ Entry { loaded, .. } in index.billing_accounts.oldest_first() {
        let Some(account) = account(index, entry, problems) else { continue };
        let has_key = |backend: &&Arc<Backend>| {
            backend
                .credential
                .iter()
                .flat_map(|own| &own.keys)
                .any(|key| key.secret.expose() == account.admin_key.expose())
        };
        let covered = || backends.iter().filter(|backend| account.scope.covers(backend));
        let taken = covered()
            .find_map(|backend| Some((backend, accounts.iter().find(|other| other.scope.covers(backend))?)));
        if let Some(backend) = backends.iter().find(has_key) {
            let expected =
                format!("an admin key that serves no model traffic (the backend {} uses it)", backend.name);
            problems.push(loaded.problem("spec.adminKeyRef", "", expected));
        } else if let Some((backend, other)) = taken {
            let expected =
                format!("backends that no other BillingAccount has ({} has {})", other.name, backend.name);
            problems.push(loaded.problem("spec.backends", "", expected));
        } else {
            if covered().next().is_none() && !backends.is_empty() {
                let expected = "the backends that this account pays for (none matches, so all its cost counts as bypass)";
                problems.push(loaded.ignored("spec.backends", expected));
            }
            accounts.push(account);
        }
    }
    accounts.into()
}

fn account(
    index: &Index<'_>,
    Entry { loaded, spec }: Entry<'_, BillingAccountSpec>,
    problems: &mut Vec<Problem>,
) -> Option<BillingAccount> {
    let BillingAccountSpec { provider, admin_key_ref, backends, url, daily } = spec;
    let (vendor, own_url) = match provider {
        ReportProvider::OpenAi => ("openai", "https://api.openai.com"),
        ReportProvider::Anthropic => ("anthropic", "https://api.anthropic.com"),
    };
    let url = url.as_deref().unwrap_or(own_url);
    if index.is_tenant(loaded) {
        let expected = "a namespace that is listed in platformNamespaces";
        problems.push(loaded.problem("metadata.namespace", excerpt(&loaded.name.namespace), expected));
        return None;
    } else if !is_secure_url(url) || !is_base_url(url) {
        let expected = "an https:// URL without a query, or an http:// URL of a loopback address";
        problems.push(loaded.problem("spec.url", excerpt(url), expected));
        return None;
    }
    let threshold = |DailyCheck { threshold_percent, threshold_usd }: &DailyCheck| {
        let read = |field, text: &Option<PriceText>| {
            text.as_ref().map_or(Ok(NANO_USD), |text| nano_usd(field, text))
        };
        Ok(Threshold {
            nano_percent: read("spec.daily.thresholdPercent", threshold_percent)?,
            nano_usd: read("spec.daily.thresholdUSD", threshold_usd)?,
        })
    };
    let daily: Result<_, FieldError> = daily.as_ref().map(threshold).transpose();
    let daily = daily
        .map_err(|(field, value, expected)| problems.push(loaded.problem(&field, value, expected)))
        .ok()?;
    let qualified = |names: &Vec<_>| {
        names.iter().map(|name: &Pattern| covers::qualified(&loaded.name.namespace, name)).collect()
    };
    Some(BillingAccount {
        name: loaded.name.clone(),
        provider: *provider,
        url: url.trim_end_matches('/').trim_end_matches("/v1").to_owned(),
        admin_key: key_values::local_secret(index, (loaded, "spec.adminKeyRef"), admin_key_ref, problems)?,
        scope: backends.as_ref().map_or_else(
            || BackendScope::Vendors(vec![vendor]),
            |names| BackendScope::Names(qualified(names)),
        ),
        daily,
    })
}
