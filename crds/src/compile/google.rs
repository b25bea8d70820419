//! Compiles `GCPCredentials` into a project, a region and the account that obtains access tokens.

use rustls::crypto::ring::sign::RsaSigningKey;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use serde::Deserialize;

use super::certificates;
use super::credentials::read_secret;
use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{
    GcpCredentials, GcpCredentialsFile, ServiceAccountImpersonation, WorkloadIdentityFederation,
};
use crate::snapshot::{Google, GoogleAccount, GoogleFederation, Sensitive, ServiceAccount};

/// The Secret key that holds the service account key file.
const SECRET_KEY: &str = "service_account.json";

/// The token endpoint for a key file that has no `token_uri`.
const DEFAULT_TOKEN_URI: &str = "https://oauth2.googleapis.com/token";

/// The fields of a Google service account key file that Tollgate uses.
#[derive(Deserialize)]
struct KeyFile {
    r#type: String,
    client_email: String,
    private_key: String,
    private_key_id: Option<String>,
    token_uri: Option<String>,
}

/// Compiles the credentials of the policy `loaded`. Returns `None` if there are none, and also reports a problem if
/// they are invalid.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    credentials: Option<&GcpCredentials>,
    problems: &mut Vec<Problem>,
) -> Option<Google> {
    let GcpCredentials { project_name, region, credentials_file, workload_identity_federation_config } =
        credentials?;
    let account = match (credentials_file, workload_identity_federation_config) {
        (Some(GcpCredentialsFile { secret_ref }), _) => {
            let field = "spec.gcpCredentials.credentialsFile.secretRef";
            let key = read_secret(index, loaded, field, secret_ref, problems, |secret, problems| {
                certificates::parse_text(secret, SECRET_KEY, problems, account)
            });
            GoogleAccount::Key(key?)
        }
        (None, Some(config)) => {
            let federation = federation(index, loaded, project_name, config, problems)?;
            GoogleAccount::Federated(Box::new(federation))
        }
        // Without explicit credentials, the node's own Google identity is used. A tenant, which is a namespace that is
        // not one of the platform's, must not use it.
        (None, None) if index.is_tenant(loaded) => {
            problems.push(loaded.problem("spec.gcpCredentials", "", super::tenants::OWN_CREDENTIALS));
            return None;
        }
        (None, None) => GoogleAccount::ApplicationDefault,
    };
    Some(Google { project: project_name.clone(), region: region.clone(), account })
}

/// Compiles Workload Identity Federation, which exchanges an OIDC token for a Google access token. `project` is the one
/// in which models are called, and the pool's project is `project_id`.
fn federation(
    index: &Index<'_>,
    loaded: &Loaded,
    project: &str,
    config: &WorkloadIdentityFederation,
    problems: &mut Vec<Problem>,
) -> Option<GoogleFederation> {
    let WorkloadIdentityFederation {
        project_id,
        workload_identity_provider_name: provider,
        workload_identity_pool_name: pool,
        oidc_exchange_token,
        service_account_impersonation,
    } = config;
    let path = "spec.gcpCredentials.workloadIdentityFederationConfig";
    let exchange = format!("{path}.oidcExchangeToken");
    let client = oidc::read(index, loaded, &exchange, oidc_exchange_token, problems)?;
    let service_account = match service_account_impersonation {
        None => None,
        Some(ServiceAccountImpersonation { service_account_name: name }) => {
            // A name without a domain refers to an account in the same project.
            let address = if name.contains('@') {
                name.clone()
            } else {
                format!("{name}@{project}.iam.gserviceaccount.com")
            };
            if !address.chars().all(|c| c.is_ascii_alphanumeric() || "-._@".contains(c)) {
                let field = format!("{path}.serviceAccountImpersonation.serviceAccountName");
                let expected = "the name or email address of a service account";
                problems.push(loaded.problem(&field, excerpt(name), expected));
                return None;
            }
            Some(address)
        }
    };
    let audience = format!(
        "//iam.googleapis.com/projects/{project_id}/locations/global/workloadIdentityPools/{pool}/providers/{provider}"
    );
    Some(GoogleFederation { audience, client, service_account })
}

/// Parses a service account key file. Errors never quote the file, because its content is secret. An error completes
/// the phrase "expected …".
pub fn account(file: &str) -> Result<ServiceAccount, String> {
    let file: KeyFile = serde_json::from_str(file).map_err(|error| {
        let position = format!("line {}, column {}", error.line(), error.column());
        format!("a service account key file in JSON (parse error at {position})")
    })?;
    let KeyFile { r#type, client_email, private_key, private_key_id, token_uri } = file;
    if r#type != "service_account" {
        return Err("a key file of type service_account".to_owned());
    }
    let key = PrivateKeyDer::from_pem_slice(private_key.as_bytes());
    if !key.is_ok_and(|key| matches!(key, PrivateKeyDer::Pkcs8(_)) && RsaSigningKey::new(&key).is_ok()) {
        return Err("an RSA private_key in PKCS #8 PEM format".to_owned());
    }
    let token_uri = token_uri.unwrap_or_else(|| DEFAULT_TOKEN_URI.to_owned());
    if !oidc::is_http_url(&token_uri) {
        return Err("a token_uri that begins with https:// or http://".to_owned());
    }
    Ok(ServiceAccount { client_email, private_key_id, private_key: Sensitive::new(private_key), token_uri })
}
