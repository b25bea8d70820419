//! Chooses the price of a response, and the ledger row that records it.
//!
//! The cost comes from the first of these that exists:
//! 1. The operator's own price, from a PriceList.
//! 2. The *stated* charge: a cost that the provider reports in its response.
//! 3. The built-in catalog's price for the *served* model, which is the one that the response names.
//! 4. The catalog's price for the requested model.
//! 5. A fallback price.
//!
//! A *provisioned* response used throughput that was paid for in advance. A request has *spilled over* if Azure passed
//! it from a provisioned deployment to one that is billed by tokens.
//!
//! `self.account` holds what requests of one consumer for one model and backend have in common. It is unrelated to the
//! *provider account*, a ledger column that says which credential paid.

use std::sync::Arc;

use tollgate_api::terms::TermValue;
use tollgate_crds::{CLIENT_IDENTITY, FoundPrice, OwnPrices};
use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::quota_state::rows::{Column, PriceSource};

use super::{Bill, SPILLOVER};
use crate::quota::{Billing, Circumstances, Delivery, source_of};

/// The max number of price lookups that an account caches. It needs a limit, because upstreams choose the model names.
const MAX_BILLINGS: usize = 32;

impl Bill<'_> {
    /// Returns the `Billing` of a response that names `model`: its price, that price's source, and the key of its
    /// ledger row. The account caches the result.
    pub(super) fn billing(&self, model: Option<&str>, circumstances: Circumstances) -> Arc<Billing> {
        let mut known = self.account.billings.lock();
        let is_same =
            |one: &&Arc<Billing>| one.model.as_deref() == model && one.circumstances == circumstances;
        if let Some(billing) = known.iter().find(is_same) {
            return Arc::clone(billing);
        }
        let billing = Arc::new(self.new_billing(model, circumstances));
        if known.len() < MAX_BILLINGS {
            known.push(Arc::clone(&billing));
        }
        billing
    }

    /// Chooses the price of a response, records where that price comes from, and builds the key of its ledger row.
    fn new_billing(&self, model: Option<&str>, circumstances: Circumstances) -> Billing {
        let Circumstances { delivery, has_stated_charge, is_provisioned, .. } = circumstances;
        let requested = self.candidate.model(&self.account.key.model);
        // A provisional price is only the operator's guess, so the request's price is used instead.
        let found =
            self.find_price(&requested, model, circumstances).filter(|found| !found.price.is_provisional());
        let is_served_model_price = found.as_ref().is_some_and(|found| Some(found.model) == model);
        let price = match found {
            // If the prices are equal, keep the request's own `Arc`, because `learn` compares prices by address.
            Some(found) if Some(&found.price) != self.price => Some(found.price),
            _ => self.price.cloned(),
        };

        let listed = source_of(price.as_deref());
        let source = if is_provisioned {
            PriceSource::Provisioned
        } else if has_stated_charge && listed != PriceSource::PriceList {
            PriceSource::Provider
        } else if is_served_model_price && listed == PriceSource::CatalogRequested {
            PriceSource::CatalogServed
        } else {
            listed
        };

        let key = self.row_key(model.unwrap_or(&requested), source, delivery);
        Billing { model: model.map(Into::into), circumstances, price, source, key }
    }

    /// The request's ledger key, completed with the served model, the price's source and the API key that was used.
    fn row_key(&self, served: &str, source: PriceSource, delivery: Delivery) -> Arc<RowKey> {
        let request_key = &self.account.key;
        let provider_account = request_key.value(Column::Account);
        // Only the rows of model calls have a provider account, and only they are completed.
        if provider_account.is_empty() {
            return Arc::clone(request_key);
        }
        // If the client has paid with its own credential, the request's key already says so.
        let is_client_paid = provider_account.ends_with(CLIENT_IDENTITY);
        let used_account = match delivery.key {
            Some(number) if !is_client_paid => Some(self.candidate.backend.account(Some(number))),
            _ => None,
        };
        let key = request_key.billed(used_account.as_deref(), served, source);
        if key == **request_key { Arc::clone(request_key) } else { Arc::new(key) }
    }

    /// Looks up the price of a response from the requested and the served model. `None` means that the request's price
    /// applies.
    fn find_price<'m>(
        &self,
        requested: &'m str,
        served: Option<&'m str>,
        circumstances: Circumstances,
    ) -> Option<FoundPrice<'m>> {
        let find =
            |names, own| self.prices.find_for_response(&self.candidate.backend, names, own, self.day());
        let has_spillover_tier = self.price.is_some_and(|price| price.has_term(TermValue::new(SPILLOVER)));
        if circumstances.delivery.has_spilled && !has_spillover_tier {
            // The operator's price is for the provisioned deployment, which did not serve this request. Use the
            // catalog.
            return find((requested, served.unwrap_or(requested)), OwnPrices::Skip);
        }
        let served = served?;
        if served == requested {
            return self.price.map(|price| FoundPrice { price: Arc::clone(price), model: served });
        }
        // A fallback model must not get the operator's price for the requested model, so look up only its own name.
        let requested = if circumstances.has_other_models { served } else { requested };
        find((requested, served), OwnPrices::Use)
    }
}
