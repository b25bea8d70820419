//! Chooses the gateway's client at a provider (MCP 2026-07-28, Authorization, "Client Registration"): a configured one,
//! or else a client ID metadata document, or else a dynamic registration (RFC 7591).
//!
//! A dynamic registration is stored beside the grants, so that all nodes and users share it. Each grant has a copy of
//! its client, so a registration can be replaced at any time.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tollgate_cluster::state::mcp_grants::{GrantChange, GrantKey};
use tollgate_crds::{ResourceName, SignIn, UserSignIn};
use tollgate_runtime::clock;

use crate::discovery::{IssuerMetadata, lists};
use crate::error::{Error, error_code};
use crate::fetch::{Fetcher, json_request};
use crate::grant::Client;
use crate::link::{CALLBACK_PATH, CLIENT_METADATA_PATH, server_id, server_url};
use crate::store::{Grants, LEADER_TIMEOUT};

/// How long new users get the same registration. A provider that has dropped it shows an error on its own page, and
/// never tells the gateway.
const REGISTRATION_LIFETIME_MS: u64 = 24 * 60 * 60 * 1_000;
/// The max size of a registered client's ID and secret together.
const MAX_CLIENT_BYTES: usize = 4 << 10;
const SECRET_IN_BODY: &str = "client_secret_post";
const SECRET_IN_HEADER: &str = "client_secret_basic";
const NO_SECRET: &str = "none";

/// What a client is needed for.
#[derive(Clone, Copy)]
pub(crate) struct ClientRequest<'a> {
    pub(crate) sign_in: &'a SignIn,
    pub(crate) server: &'a UserSignIn,
    pub(crate) metadata: &'a IssuerMetadata,
    pub(crate) scope: &'a str,
}

#[derive(Serialize, Deserialize)]
struct Registration {
    client: Client,
    /// When it is replaced, in Unix milliseconds.
    renew_ms: u64,
}

/// RFC 7591, section 3.2.1.
#[derive(Deserialize)]
struct RegistrationResponse {
    client_id: String,
    client_secret: Option<String>,
    /// In Unix seconds, and 0 for never.
    client_secret_expires_at: Option<u64>,
    token_endpoint_auth_method: Option<String>,
}

/// The client ID metadata document for one server. Its URL is the client ID.
pub fn client_metadata(sign_in: &SignIn, server: &ResourceName) -> Value {
    let mut document = description(sign_in, server, NO_SECRET);
    document["client_id"] = server_url(sign_in, server, CLIENT_METADATA_PATH).into();
    document
}

fn description(sign_in: &SignIn, server: &ResourceName, auth_method: &str) -> Value {
    json!({
        "client_name": "Tollgate",
        "application_type": "web",
        "redirect_uris": [server_url(sign_in, server, CALLBACK_PATH)],
        "grant_types": ["authorization_code", "refresh_token"],
        "response_types": ["code"],
        "token_endpoint_auth_method": auth_method,
    })
}

impl Grants {
    /// Returns the client to use, and registers one if necessary.
    pub(crate) async fn client(&self, request: ClientRequest<'_>) -> Result<Client, Error> {
        let ClientRequest { sign_in, server, metadata, scope } = request;
        let fixed = |id: String| Client {
            id,
            secret: None,
            is_dynamic: false,
            has_secret_in_body: auth_method(metadata) == SECRET_IN_BODY,
        };
        if let Some(id) = &server.client_id {
            return Ok(fixed(id.clone()));
        }
        // The provider must be able to fetch the document. Its address may be private, which this cannot always tell.
        let document = server_url(sign_in, &server.name, CLIENT_METADATA_PATH);
        if metadata.client_id_metadata_document_supported == Some(true)
            && Fetcher(None).check(&document).is_ok()
        {
            return Ok(fixed(document));
        }

        let key = GrantKey {
            owner: self.registrations_of(server),
            server: self.hash(&["client", &metadata.issuer, &sign_in.url, scope]),
        };
        self.catch_up(LEADER_TIMEOUT).await?;
        let known = self.read::<Registration>(&key);
        if let Some((_, known)) = &known
            && clock::unix_ms() < known.renew_ms
        {
            return Ok(known.client.clone());
        }

        let content = self.encrypt(&key.associated_data(), &register(request).await?);
        let version = known.map_or(0, |(stored, _)| stored.version);
        let outcome = self.write(key, GrantChange::PutIf { version, content }).await?;
        // If another node has registered at the same time, its client is the one to use.
        self.catch_up(LEADER_TIMEOUT).await?;
        let (_, stored) = self.read::<Registration>(&key).ok_or_else(|| {
            let reason = outcome.err().map_or_default(|refused| refused.to_string());
            Error::Unavailable(format!("cannot store the client registration: {reason}"))
        })?;
        Ok(stored.client)
    }

    /// Deletes the registration of a client that the provider rejects, so that the next user registers again.
    pub(crate) async fn forget_client(&self, server: &UserSignIn, client: &Client) {
        for key in self.keys_of_owner(self.registrations_of(server)) {
            if let Some((stored, known)) = self.read::<Registration>(&key)
                && known.client.id == client.id
            {
                let _is_renewed_later =
                    self.write(key, GrantChange::Delete { version: stored.version }).await;
            }
        }
    }

    /// The owner under which a server's registrations are stored.
    fn registrations_of(&self, server: &UserSignIn) -> [u8; 16] {
        self.hash(&["clients", &server_id(server)])
    }
}

async fn register(
    ClientRequest { sign_in, server, metadata, scope }: ClientRequest<'_>,
) -> Result<Registration, Error> {
    let Some(endpoint) = &metadata.registration_endpoint else {
        return Err(Error::Provider(format!(
            "the provider offers no registration; register a client with the redirect URI {}, and set \
             userSignIn.clientID",
            server_url(sign_in, &server.name, CALLBACK_PATH)
        )));
    };
    let mut description = description(sign_in, &server.name, auth_method(metadata));
    if !scope.is_empty() {
        description["scope"] = scope.into();
    }
    let response = Fetcher(Some(server)).send(endpoint, json_request(Some(&description))).await?;

    let is_small = |client: &RegistrationResponse| {
        client.client_id.len() + client.client_secret.as_ref().map_or(0, String::len) <= MAX_CLIENT_BYTES
    };
    let Some(registered) = serde_json::from_slice(response.body()).ok().filter(is_small) else {
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let reason =
            body["error"].as_str().map_or_else(|| format!("status {}", response.status()), error_code);
        return Err(Error::Provider(format!("the provider has not registered the gateway: {reason}")));
    };

    // A secret that expires is replaced halfway, so that a new grant does not end at once.
    let now_ms = clock::unix_ms();
    let expires_s = registered.client_secret_expires_at.filter(|expires_s| *expires_s != 0);
    let left_ms =
        expires_s.map_or(u64::MAX, |expires_s| expires_s.saturating_mul(1_000).saturating_sub(now_ms));
    let method = registered.token_endpoint_auth_method.as_deref().unwrap_or(auth_method(metadata));
    let client = Client {
        has_secret_in_body: method == SECRET_IN_BODY,
        id: registered.client_id,
        secret: registered.client_secret.filter(|_| method != NO_SECRET),
        is_dynamic: true,
    };
    Ok(Registration { client, renew_ms: now_ms + REGISTRATION_LIFETIME_MS.min(left_ms / 2) })
}

/// How the gateway authenticates. The body comes first, because the official Python SDK reads the client ID only there.
/// The default is that of RFC 8414, section 2.
fn auth_method(metadata: &IssuerMetadata) -> &'static str {
    let supported = metadata.token_endpoint_auth_methods_supported.as_ref();
    let mut methods = [SECRET_IN_BODY, SECRET_IN_HEADER, NO_SECRET].into_iter();
    methods.find(|method| lists(supported, method)).unwrap_or(SECRET_IN_HEADER)
}
