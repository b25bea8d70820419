//! Compiles `AzureCredentials` into the Microsoft Entra application that obtains access tokens.

use super::certificates;
use super::credentials::read_secret;
use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::AzureCredentials;
use crate::snapshot::{AzureApp, AzureAppCredential};

/// The Secret key that holds the application's client secret.
const SECRET_KEY: &str = "client-secret";

/// Returns `None` and reports a problem if the credentials are invalid.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    credentials: Option<&AzureCredentials>,
    problems: &mut Vec<Problem>,
) -> Option<AzureApp> {
    let AzureCredentials { client_id, tenant_id, client_secret_ref, oidc_exchange_token } = credentials?;
    let is_path_safe = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if !is_path_safe(tenant_id) {
        let expected = "a tenant ID or domain of letters, digits, `-`, `.` and `_`";
        problems.push(loaded.problem("spec.azureCredentials.tenantID", excerpt(tenant_id), expected));
        return None;
    }
    let credential = match (client_secret_ref, oidc_exchange_token) {
        (Some(reference), None) => {
            let field = "spec.azureCredentials.clientSecretRef";
            let secret = read_secret(index, loaded, field, reference, problems, |secret, problems| {
                certificates::text(secret, SECRET_KEY, problems)
            });
            AzureAppCredential::Secret(secret?)
        }
        (None, Some(exchange)) => {
            let path = "spec.azureCredentials.oidcExchangeToken";
            AzureAppCredential::Federated(oidc::read(index, loaded, path, exchange, problems)?)
        }
        // A tenant, which is a namespace that is not one of the platform's, must not use the node's identity.
        (None, None) if index.is_tenant(loaded) => {
            problems.push(loaded.problem("spec.azureCredentials", "", super::tenants::OWN_CREDENTIALS));
            return None;
        }
        (None, None) => AzureAppCredential::Node,
        // Schema validation already rejects this case.
        (Some(_), Some(_)) => return None,
    };
    Some(AzureApp { tenant: tenant_id.clone(), client_id: client_id.clone(), credential })
}
