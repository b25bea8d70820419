//! Compiles BillingAccounts. Each names a provider account whose cost reports are read with an admin key and compared
//! with the ledger. An invalid one is left out.

use std::sync::Arc;

use tollgate_ratelimit::price::NANO_USD;

use super::index::{Entry, Index};
use super::key_values;
use super::quota::{covers, nano_usd};
use super::roles::{is_base_url, is_secure_url};
use crate::problem::{FieldError, Problem, ProblemKind, excerpt};
use crate::resources::{BillingAccountSpec, DailyCheck, Pattern, PriceText, ReportProvider};
use crate::snapshot::{Backend, BackendScope, BillingAccount, Threshold};

/// Compiles the valid BillingAccounts. If two of them cover the same backend, the older one applies.
pub(super) fn compile(
    index: &Index<'_>,
    backends: &[Arc<Backend>],
    problems: &mut Vec<Problem>,
) -> Arc<[BillingAccount]> {
    let mut accounts: Vec<BillingAccount> = Vec::new();
    for entry @ Entry { loaded, .. } in index.billing_accounts.oldest_first() {
        let Some(account) = account(index, entry, problems) else { continue };

        if let Some(backend) = backends.iter().find(|backend| uses_admin_key(backend, &account)) {
            let expected =
                format!("an admin key that serves no model traffic (the backend {} uses it)", backend.name);
            problems.push(loaded.problem("spec.adminKeyRef", "", expected));
            continue;
        }

        let covered: Vec<_> = backends.iter().filter(|backend| account.scope.covers(backend)).collect();
        let conflict = covered.iter().find_map(|backend| {
            let owner = accounts.iter().find(|other| other.scope.covers(backend))?;
            Some((backend, owner))
        });
        if let Some((backend, owner)) = conflict {
            let expected =
                format!("backends that no other BillingAccount has ({} has {})", owner.name, backend.name);
            let expected = ProblemKind::TakenBy(owner.name.to_string()).expecting(expected);
            problems.push(loaded.problem("spec.backends", "", expected));
            continue;
        }

        // This is only a warning. Bypass is cost that the provider reports and the gateway has not seen.
        if covered.is_empty() && !backends.is_empty() {
            let expected =
                "the backends that this account pays for (none matches, so all its cost counts as bypass)";
            problems.push(loaded.ignored("spec.backends", expected));
        }
        accounts.push(account);
    }
    accounts.into()
}

/// Whether the backend sends the account's admin key with model requests.
fn uses_admin_key(backend: &Backend, account: &BillingAccount) -> bool {
    let Some(credential) = &backend.credential else { return false };
    credential.keys.iter().any(|key| key.secret.expose() == account.admin_key.expose())
}

/// Compiles one account, without regard to the others. Returns `None` if it is invalid.
fn account(
    index: &Index<'_>,
    Entry { loaded, spec }: Entry<'_, BillingAccountSpec>,
    problems: &mut Vec<Problem>,
) -> Option<BillingAccount> {
    let BillingAccountSpec { provider, admin_key_ref, backends, url, daily, exclude_usage_without_key } =
        spec;
    let (vendor, own_url) = match provider {
        ReportProvider::OpenAi => ("openai", "https://api.openai.com"),
        ReportProvider::Anthropic => ("anthropic", "https://api.anthropic.com"),
    };
    let url = url.as_deref().unwrap_or(own_url);

    // A tenant is a namespace that is not one of the platform's.
    if index.is_tenant(loaded) {
        let expected = "a namespace that is listed in platformNamespaces";
        problems.push(loaded.problem("metadata.namespace", excerpt(&loaded.name.namespace), expected));
        return None;
    }
    if !is_secure_url(url) || !is_base_url(url) {
        let expected = "an https:// URL without a query, or an http:// URL of a loopback address";
        problems.push(loaded.problem("spec.url", excerpt(url), expected));
        return None;
    }

    let daily = match daily.as_ref().map(threshold).transpose() {
        Ok(daily) => daily,
        Err(FieldError { field, value, expected }) => {
            problems.push(loaded.problem(&field, value, expected));
            return None;
        }
    };
    let qualify = |name: &Pattern| covers::qualified(&loaded.name.namespace, name);
    // Without a list of backends, the account covers all backends of its vendor.
    let scope = match backends {
        Some(names) => BackendScope::Names(names.iter().map(qualify).collect()),
        None => BackendScope::Vendors(vec![vendor]),
    };

    Some(BillingAccount {
        name: loaded.name.clone(),
        provider: *provider,
        url: url.trim_end_matches('/').trim_end_matches("/v1").to_owned(),
        admin_key: key_values::local_secret(index, loaded, "spec.adminKeyRef", admin_key_ref, problems)?,
        scope,
        daily,
        excludes_usage_without_key: exclude_usage_without_key.unwrap_or(false),
    })
}

/// Compiles the thresholds of the daily check. They default to 1 percent and 1 USD.
fn threshold(DailyCheck { threshold_percent, threshold_usd }: &DailyCheck) -> Result<Threshold, FieldError> {
    let read = |field, text: &Option<PriceText>| match text {
        Some(text) => nano_usd(field, text),
        // Both thresholds are in billionths, so this is 1 percent or 1 USD.
        None => Ok(NANO_USD),
    };
    Ok(Threshold {
        nano_percent: read("spec.daily.thresholdPercent", threshold_percent)?,
        nano_usd: read("spec.daily.thresholdUSD", threshold_usd)?,
    })
}
