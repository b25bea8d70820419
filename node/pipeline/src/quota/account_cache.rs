//! Caches accounts by consumer, API key, model, route rule and candidate. If any budget depends on other attributes of
//! a request, the cached accounts have no budgets, and the caller looks those up for each request.
//!
//! An `Account` says how a request is charged: its budgets, its price and its ledger row.

use std::hash::BuildHasher;
use std::sync::Arc;

use hashbrown::{DefaultHashBuilder, HashTable};
use tollgate_crds::{BudgetRequest, Consumer};

use super::account::{Account, Pricing, RowContext};
use super::eviction::{self, Stamp, Stamps};

/// Max cached accounts. A full cache evicts the least recently used.
const MAX_ENTRIES: usize = 20_000;
/// Longer model and end user names are not cached, because clients choose them.
const MAX_NAME_BYTES: usize = 200;

/// One worker's cached accounts.
#[derive(Default)]
pub(super) struct AccountCache {
    table: HashTable<CacheEntry>,
    hasher: DefaultHashBuilder,
    stamps: Stamps,
}

struct CacheEntry {
    consumer: Option<Arc<Consumer>>,
    api_key: Option<Box<str>>,
    model: Box<str>,
    rule: usize,
    candidate: usize,
    account: Arc<Account>,
    last_used: Stamp,
}

impl AccountCache {
    /// Returns the cached account. It is rebuilt each hour, because the ledger row changes and the price may change.
    pub(super) fn find(
        &mut self,
        pricing: Pricing<'_>,
        request: &BudgetRequest<'_>,
        row: RowContext<'_>,
    ) -> Option<Arc<Account>> {
        let hash = hash_of(&self.hasher, request.consumer, request.model);
        let candidate = candidate_index(request)?;
        let entry = self.table.find_mut(hash, |entry| entry.matches(request, candidate))?;
        entry.last_used = self.stamps.issue();
        let account = &mut entry.account;
        if account.key.hour != row.hour {
            *account = Arc::new(Account::new(Arc::clone(&account.covering), pricing, request, row));
        }
        Some(Arc::clone(account))
    }

    pub(super) fn insert(&mut self, request: &BudgetRequest<'_>, account: &Arc<Account>) {
        let Some(candidate) = candidate_index(request) else { return };
        if request.model.len().max(end_user(request.consumer).len()) > MAX_NAME_BYTES {
            return;
        }
        if self.table.len() >= MAX_ENTRIES {
            let cutoff = eviction::cutoff_when_full(self.table.iter().map(|entry| entry.last_used));
            self.table.retain(|entry| entry.last_used > cutoff);
        }
        let entry = CacheEntry {
            consumer: request.consumer.cloned(),
            api_key: request.api_key.map(Into::into),
            model: request.model.into(),
            rule: request.rule.index,
            candidate,
            account: Arc::clone(account),
            last_used: self.stamps.issue(),
        };
        let rehash = |entry: &CacheEntry| hash_of(&self.hasher, entry.consumer.as_ref(), &entry.model);
        self.table.insert_unique(rehash(&entry), entry, rehash);
    }

    /// Evicts the idle accounts, and frees the memory that the table no longer needs.
    pub(super) fn sweep(&mut self) {
        let cutoff = self.stamps.sweep();
        self.table.retain(|entry| entry.last_used > cutoff);
        let rehash = |entry: &CacheEntry| hash_of(&self.hasher, entry.consumer.as_ref(), &entry.model);
        self.table.shrink_to(2 * self.table.len(), rehash);
    }

    pub(super) fn clear(&mut self) {
        self.table.clear();
    }
}

impl CacheEntry {
    fn matches(&self, request: &BudgetRequest<'_>, candidate: usize) -> bool {
        // `Arc` compares pointers first, because `Consumer` is `Eq`.
        self.consumer.as_ref() == request.consumer
            && self.rule == request.rule.index
            && self.candidate == candidate
            && *self.model == *request.model
            && self.api_key.as_deref() == request.api_key
    }
}

/// The index of the request's candidate within its rule.
fn candidate_index(request: &BudgetRequest<'_>) -> Option<usize> {
    request.rule.candidates.iter().position(|candidate| std::ptr::eq(candidate, request.candidate))
}

/// Includes the end user, because one consumer may send requests for thousands of them.
fn hash_of(hasher: &DefaultHashBuilder, consumer: Option<&Arc<Consumer>>, model: &str) -> u64 {
    hasher.hash_one((consumer.map(|consumer| consumer.full_name.as_str()), end_user(consumer), model))
}

fn end_user(consumer: Option<&Arc<Consumer>>) -> &str {
    consumer.and_then(|consumer| consumer.end_user.as_deref()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::quota::usage_stats::UsageStatsRegistry;
    use std::collections::BTreeMap;

    use http::{HeaderMap, Method};
    use tollgate_crds::{ResourceName, Rule};

    use super::*;

    const fn at(hour: u32) -> RowContext<'static> {
        RowContext { hour, region: None, is_model_call: true }
    }

    const ROUTES: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: c}
spec: {controllerName: tollgate.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: gw}
spec: {gatewayClassName: c, listeners: [{name: http, protocol: HTTP, port: 80}]}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIServiceBackend
metadata: {name: a}
spec: {schema: {name: OpenAI}, backendRef: {group: tollgate.dev, kind: Host, name: 'a:80'}}
---
apiVersion: aigateway.envoyproxy.io/v1beta1
kind: AIGatewayRoute
metadata: {name: chat}
spec:
  parentRefs: [{name: gw}]
  rules:
  - {name: one, backendRefs: [{name: a}, {name: a, modelNameOverride: house}]}
  - {name: two, backendRefs: [{name: a}]}
";

    fn consumer(team: &str) -> Arc<Consumer> {
        Arc::new(Consumer {
            name: ResourceName::new("default", "alice"),
            full_name: "default/alice".to_owned(),
            organization: None,
            team: Some(team.to_owned()),
            user: None,
            labels: BTreeMap::new(),
            trusted_for_end_users: true,
            model_aliases: [].into(),
            allowlist: tollgate_crds::Allowlist::default(),
            key_successors: tollgate_crds::KeySuccessors::default(),
            end_user: None,
            identity: 0,
            bound_by: None,
            is_tenant: false,
        })
    }

    /// A request: consumer, key, model, rule index and candidate index.
    type RequestParts<'a> = (Option<&'a Arc<Consumer>>, Option<&'a str>, &'a str, usize, usize);

    fn with<T>(
        rules: &[Arc<Rule>],
        (consumer, api_key, model, rule, candidate): RequestParts<'_>,
        then: impl FnOnce(&BudgetRequest<'_>) -> T,
    ) -> T {
        let headers = HeaderMap::new();
        let rule = &rules[rule];
        then(&BudgetRequest {
            session: None,
            consumer,
            api_key,
            model,
            rule,
            candidate: &rule.candidates[candidate],
            headers: &headers,
            method: &Method::POST,
            path: "/",
            source: None,
        })
    }

    #[test]
    fn only_an_identical_request_hits_the_cache() {
        let (loaded, _) = tollgate_crds::parse("in.yaml", ROUTES, &|_| None);
        let (snapshot, problems) = tollgate_crds::compile(&loaded);
        assert_eq!(problems, []);
        let usage_stats = UsageStatsRegistry::default();
        let rules = snapshot.routes.rules();
        let prices = Pricing { prices: &snapshot.quota.prices, usage_stats: &usage_stats };
        let alice = consumer("red");
        let again = consumer("red");
        let moved = consumer("blue");
        let served = Arc::new(Consumer { end_user: Some("u-1".to_owned()), ..(*alice).clone() });
        let long = "m".repeat(MAX_NAME_BYTES + 1);
        let mut cache = AccountCache::default();
        let account = with(rules, (None, None, "gpt", 0, 0), |request| {
            Account::new(Arc::default(), prices, request, at(1))
        });
        let account = Arc::new(account);
        for parts in
            [(Some(&alice), Some("k"), "gpt", 0, 0), (None, None, "gpt", 0, 0), (None, None, &*long, 0, 0)]
        {
            with(rules, parts, |request| cache.insert(request, &account));
        }
        #[rustfmt::skip]
        let rows: [(RequestParts<'_>, bool, &str); 12] = [
            ((Some(&alice), Some("k"), "gpt", 0, 0),  true,  "the same"),
            ((Some(&again), Some("k"), "gpt", 0, 0),  true,  "the same consumer, rebuilt"),
            ((Some(&moved), Some("k"), "gpt", 0, 0),  false, "of another team by now"),
            ((Some(&served), Some("k"), "gpt", 0, 0), false, "for an end user"),
            ((None, Some("k"), "gpt", 0, 0),          false, "nobody, with a key"),
            ((Some(&alice), Some("l"), "gpt", 0, 0),  false, "another key"),
            ((Some(&alice), None, "gpt", 0, 0),       false, "none"),
            ((Some(&alice), Some("k"), "gpt-5", 0, 0), false, "another model"),
            ((Some(&alice), Some("k"), "gpt", 1, 0),  false, "another rule"),
            ((Some(&alice), Some("k"), "gpt", 0, 1),  false, "another candidate"),
            ((None, None, "gpt", 0, 0),               true,  "nobody"),
            ((None, None, &long, 0, 0),               false, "clients choose names: long ones are not kept"),
        ];
        for (parts, want, why) in rows {
            assert_eq!(
                with(rules, parts, |request| cache.find(prices, request, at(1)).is_some()),
                want,
                "{why}"
            );
        }
        let mut in_hour = |hour| {
            with(rules, (None, None, "gpt", 0, 0), |request| cache.find(prices, request, at(hour))).unwrap()
        };
        let before = in_hour(1);
        let after = in_hour(2);
        assert_eq!((before.key.hour, after.key.hour), (1, 2), "requests are recorded in their own hour");
        assert!(Arc::ptr_eq(&before.buckets, &after.buckets), "by the same budgets");
        for number in 0..MAX_ENTRIES {
            let model = number.to_string();
            with(rules, (None, None, &model, 0, 0), |request| cache.insert(request, &account));
        }
        assert!(cache.table.len() <= MAX_ENTRIES);
        cache.clear();
        assert!(with(rules, (None, None, "1", 0, 0), |request| cache.find(prices, request, at(1)).is_none()));
    }

    #[test]
    fn an_account_in_use_survives_a_full_cache_and_idle_ones_are_released() {
        let (loaded, _) = tollgate_crds::parse("in.yaml", ROUTES, &|_| None);
        let (snapshot, _) = tollgate_crds::compile(&loaded);
        let usage_stats = UsageStatsRegistry::default();
        let rules = snapshot.routes.rules();
        let prices = Pricing { prices: &snapshot.quota.prices, usage_stats: &usage_stats };
        let busy: RequestParts<'_> = (None, None, "gpt", 0, 0);
        let account =
            Arc::new(with(rules, busy, |request| Account::new(Arc::default(), prices, request, at(1))));
        let mut cache = AccountCache::default();
        with(rules, busy, |request| cache.insert(request, &account));

        for number in 0..2 * MAX_ENTRIES {
            let model = number.to_string();
            with(rules, (None, None, &model, 0, 0), |request| cache.insert(request, &account));
            assert!(with(rules, busy, |request| cache.find(prices, request, at(1)).is_some()), "{number}");
        }
        assert!((MAX_ENTRIES / 2..=MAX_ENTRIES).contains(&cache.table.len()));

        for _ in 0..3 {
            cache.sweep();
            assert!(with(rules, busy, |request| cache.find(prices, request, at(1)).is_some()));
        }
        assert_eq!(cache.table.len(), 1);
        for _ in 0..3 {
            cache.sweep();
        }
        assert_eq!(Arc::strong_count(&account), 1, "the cache no longer keeps the account's buckets alive");
    }
}
