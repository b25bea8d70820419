//! The checks of where a request comes from.

use tollgate_crds::{Access, AccessRequest, KeyRecord};

use super::Authentication;
use crate::call::Call;
use crate::refusal::Refusal;

/// Applies a SecurityPolicy's `authorization`. `auth` has what the policy itself has verified.
pub(crate) fn check_rules(access: &Access, call: &Call, auth: &Authentication) -> Result<(), Refusal> {
    let request = AccessRequest {
        address: call.remote.address,
        method: &call.method,
        headers: &call.headers,
        verified_headers: &auth.headers,
        token: auth.issuer.as_ref().map(|issuer| (&*issuer.name, &auth.claims)),
    };
    if access.authorization.as_ref().is_none_or(|rules| rules.allow(&request)) {
        return Ok(());
    }
    let address = request.address.to_canonical();
    Err(Refusal::Denied { reason: format!("a SecurityPolicy denies this request from {address}") })
}

/// Applies `limitedTo.addresses` of a consumer and of its key.
pub(crate) fn check_address(identity: &KeyRecord, call: &Call) -> Result<(), Refusal> {
    let (KeyRecord { consumer, key, allowlist, .. }, address) =
        (identity, call.remote.address.to_canonical());
    if [&consumer.allowlist].into_iter().chain(allowlist.as_deref()).all(|list| list.allows_address(address))
    {
        return Ok(());
    }
    let caller = if key.is_empty() { &*consumer.full_name } else { key };
    Err(Refusal::Denied { reason: format!("{caller} is not allowed to call from {address}") })
}
