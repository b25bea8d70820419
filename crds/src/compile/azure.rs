//! Compiles `AzureCredentials` into the Microsoft Entra application that obtains access tokens.

use super::certificates::{self, secret};
use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{AI_GROUP, AzureCredentials, SecretReference};
use crate::snapshot::{AzureApp, AzureProof, Sensitive};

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
    let in_a_path = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if !in_a_path(tenant_id) {
        let what = "a tenant ID or domain of letters, digits, `-`, `.` and `_`";
        problems.push(loaded.problem("spec.azureCredentials.tenantID", shown(tenant_id), what));
        return None;
    }
    let proof = match (client_secret_ref, oidc_exchange_token) {
        (Some(reference), None) => AzureProof::Secret(own_secret(index, loaded, reference, problems)?),
        (None, Some(exchange)) => {
            let path = "spec.azureCredentials.oidcExchangeToken";
            AzureProof::Federated(oidc::read(index, loaded, (path, exchange), problems)?)
        }
        // Schema validation already rejects these cases.
        (None, None) | (Some(_), Some(_)) => return None,
    };
    Some(AzureApp { tenant: tenant_id.clone(), client_id: client_id.clone(), proof })
}

fn own_secret(
    index: &Index<'_>,
    loaded: &Loaded,
    reference: &SecretReference,
    problems: &mut Vec<Problem>,
) -> Option<Sensitive> {
    let from = (AI_GROUP, "BackendSecurityPolicy", loaded.name.namespace.as_str());
    let read =
        secret(index, from, reference).and_then(|secret| certificates::text(secret, SECRET_KEY, problems));
    read.map_err(|what| {
        let field = "spec.azureCredentials.clientSecretRef";
        problems.push(loaded.problem(field, shown(&reference.name), what));
    })
    .ok()
}
