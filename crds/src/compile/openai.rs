//! Compiles a BackendSecurityPolicy's `openAICredentials`.

use http::{HeaderName, HeaderValue};

use super::index::Index;
use super::oidc;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{OpenAiCredentials, OpenAiFederationConfig, SubjectToken};
use crate::snapshot::OpenAiFederation;

const TOKEN_URL: &str = "https://auth.openai.com/oauth/token";
const SUBJECT_TOKEN: &str = "spec.openAICredentials.workloadIdentityFederationConfig.subjectToken";

/// Returns `None` and reports a problem if the credentials are invalid.
pub(super) fn read(
    index: &Index<'_>,
    loaded: &Loaded,
    credentials: Option<&OpenAiCredentials>,
    problems: &mut Vec<Problem>,
) -> Option<OpenAiFederation> {
    let OpenAiCredentials { organization, project, workload_identity_federation_config } = credentials?;
    let OpenAiFederationConfig { identity_provider_id, service_account_id, token_url, subject_token } =
        workload_identity_federation_config;
    let SubjectToken { oidc_exchange_token: Some(exchange), spiffe_jwt_svid: None } = subject_token else {
        problems.push(loaded.problem(
            SUBJECT_TOKEN,
            "",
            "only oidcExchangeToken (spiffeJWTSVID is not supported)",
        ));
        return None;
    };
    let mut headers = Vec::new();
    for (field, header, text) in
        [("organization", "openai-organization", organization), ("project", "openai-project", project)]
    {
        let Some(text) = text else { continue };
        let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) else {
            problems.push(loaded.problem(
                &format!("spec.openAICredentials.{field}"),
                excerpt(text),
                "a valid header value",
            ));
            return None;
        };
        headers.push((HeaderName::from_static(header), value));
    }
    Some(OpenAiFederation {
        token_url: token_url.as_deref().unwrap_or(TOKEN_URL).to_owned(),
        identity_provider_id: identity_provider_id.clone(),
        service_account_id: service_account_id.clone(),
        client: oidc::read(index, loaded, &format!("{SUBJECT_TOKEN}.oidcExchangeToken"), exchange, problems)?,
        headers,
    })
}
