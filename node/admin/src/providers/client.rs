//! Sends the requests of a connection test, with the transport and the credentials that model requests would have.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use serde_json::Value;
use tokio::runtime::Handle;
use tollgate_api::edit::Segments;
use tollgate_crds::{Aws, AwsSource, Backend, Egress, Endpoint, GoogleAccount};
use tollgate_runtime::clock;
use tollgate_runtime::compute::Owner;
use tollgate_upstream::aws::{Keyring, Signer, UnsignedRequest};
use tollgate_upstream::connect::{ConnectFailure, Connector, TransportConfig};
use tollgate_upstream::tokens::{self, Account, Token};
use tollgate_upstream::{SendOnceError, credentials, send_once_over};
use tower_service::Service as _;

use super::draft::Credential;
use super::failure::{Cause, Failure};
use super::presets;

/// OpenRouter's list, which is the longest known, has about 1 MiB.
const MAX_RESPONSE_BYTES: usize = 8 << 20;

/// What to test.
pub(super) struct Subject<'a> {
    pub(super) backend: &'a Backend,
    /// If set, this is tested instead of the backend's saved credential.
    pub(super) credential: Option<Credential>,
    /// Whether to connect directly or through a proxy.
    pub(super) egress: Egress,
    /// The headers that the configuration adds to the backend's requests.
    pub(super) headers: HeaderMap,
}

/// A client for one backend.
pub(super) struct Client<'a> {
    pub(super) backend: &'a Backend,
    pub(super) origin: String,
    transport: TransportConfig,
    headers: HeaderMap,
    authentication: Authentication,
}

enum Authentication {
    None,
    Key(String),
    Token(Token),
    Signature(Signer),
}

/// A response. Its body is never shown, because servers quote the keys that they reject.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) body: Bytes,
}

impl<'a> Client<'a> {
    /// Checks that the backend accepts connections, and obtains an access token if it needs one.
    pub(super) async fn connect(subject: Subject<'a>) -> Result<Self, Failure> {
        let Subject { backend, credential, egress, headers } = subject;
        let no_address = || Cause::Unreachable.because("The backend has no address.");
        let endpoint = backend.endpoints.first().ok_or_else(no_address)?;
        let origin = match endpoint {
            Endpoint::Unix { .. } => "http://localhost".to_owned(),
            Endpoint::Host { .. } => presets::origin(backend).ok_or_else(no_address)?,
        };
        let transport = if egress == backend.egress {
            TransportConfig::for_endpoint(backend, endpoint).http1_only()
        } else {
            TransportConfig::for_uri(&parse(&origin)?, egress.clone())
        };
        open(&transport, &origin).await?;

        // As for model requests, token endpoints are reached through the environment's proxy unless another is set.
        let egress = if egress == Egress::Direct { Egress::Environment } else { egress };
        let authentication = authenticate(backend, credential, egress).await?;
        Ok(Self { backend, origin, transport, headers, authentication })
    }

    pub(super) const fn has_credential(&self) -> bool {
        !matches!(self.authentication, Authentication::None)
    }

    pub(super) fn add_header(&mut self, name: &'static str, value: &'static str) {
        self.headers.entry(name).or_insert(HeaderValue::from_static(value));
    }

    /// Sends further requests to another host of the same provider.
    pub(super) fn switch_to(&mut self, origin: String) -> Result<(), Failure> {
        if self.backend.tls.as_ref().is_some_and(|tls| tls.server_name.is_some()) {
            self.transport = TransportConfig::for_uri(&parse(&origin)?, self.backend.egress.clone());
        }
        self.origin = origin;
        Ok(())
    }

    pub(super) async fn get(&self, path: &str) -> Result<Reply, Failure> {
        self.send(Method::GET, path, &self.authentication).await
    }

    pub(super) async fn get_without_credential(&self, path: &str) -> Result<Reply, Failure> {
        self.send(Method::GET, path, &Authentication::None).await
    }

    /// Posts `{}`, from which no model can generate anything, so it costs nothing.
    pub(super) async fn post_nothing(&self, path: &str) -> Result<Reply, Failure> {
        self.send(Method::POST, path, &self.authentication).await
    }

    pub(super) async fn post_without_credential(&self, path: &str) -> Result<Reply, Failure> {
        self.send(Method::POST, path, &Authentication::None).await
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        authentication: &Authentication,
    ) -> Result<Reply, Failure> {
        let uri = parse(&format!("{}{path}", self.origin))?;
        let body = if method == Method::POST { Bytes::from_static(b"{}") } else { Bytes::new() };
        let mut headers = self.headers.clone();
        headers.insert(header::USER_AGENT, HeaderValue::from_static("tollgate"));
        if !body.is_empty() {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        match authentication {
            Authentication::None => {}
            Authentication::Key(key) => credentials::set_key_header(self.backend, key, &mut headers)
                .map_err(|_| Cause::Credential.because("The API key is not valid in an HTTP header."))?,
            Authentication::Token(token) => token.set_headers(&mut headers),
            Authentication::Signature(signer) => {
                let body = Segments::from(body.clone());
                let unsigned = UnsignedRequest {
                    method: &method,
                    uri: &uri,
                    body: &body,
                    at: clock::now(),
                    owner: Owner::default(),
                };
                let result = signer.sign(&unsigned, None, &mut headers).await;
                result.map_err(|reason| {
                    Cause::Credential.because(format!("The node has no AWS keys: {reason}."))
                })?;
            }
        }

        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        let response = send_once_over(request, &self.transport, MAX_RESPONSE_BYTES).await;
        let (head, body) = response.map_err(|error| self.no_response(&error))?.into_parts();
        Ok(Reply { status: head.status, body })
    }

    fn no_response(&self, error: &SendOnceError) -> Failure {
        let origin = &self.origin;
        let is_plain = self.backend.tls.is_none()
            && matches!(error, SendOnceError::NotConnected(_) | SendOnceError::NoResponse(_));
        let hint = if is_plain { " If it expects TLS, use https://." } else { "" };
        Cause::UnexpectedResponse.because(format!("{origin} sent no usable HTTP response: {error}.{hint}"))
    }
}

impl Reply {
    /// Null if the body is not JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(super) fn mentions(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.body).contains(text)
    }
}

/// Opens and drops one connection before any request is sent. Only the connector's own error tells a TLS failure from
/// an unreachable host.
async fn open(transport: &TransportConfig, origin: &str) -> Result<(), Failure> {
    let unusable = |reason| Cause::Tls.because(format!("The TLS settings are not usable: {reason}."));
    let mut connector = Connector::new(transport).map_err(unusable)?;
    let Err(error) = connector.call(parse(origin)?).await else { return Ok(()) };
    let failure = ConnectFailure::of(&error);
    let reason = failure.reason();
    let is_certificate = matches!(failure, ConnectFailure::Certificate(_));
    let is_tls = is_certificate
        || matches!(failure, ConnectFailure::Tls(_))
        || (failure == ConnectFailure::Dropped && transport.is_tls());
    if !is_tls {
        let advice = "Check the URL's host and port, and that this node can reach them.";
        return Err(Cause::Unreachable.because(format!("Cannot connect to {origin}: {reason}. {advice}")));
    }
    let hint = if is_certificate { "" } else { " If the server has no TLS, use http://." };
    Err(Cause::Tls.because(format!("Cannot connect securely to {origin}: {reason}.{hint}")))
}

/// Chooses how requests authenticate. `credential` takes precedence over the backend's own. The order is then AWS
/// signatures, an access token (Google, Azure or OpenAI), and the backend's API key.
async fn authenticate(
    backend: &Backend,
    credential: Option<Credential>,
    egress: Egress,
) -> Result<Authentication, Failure> {
    let runtime = Handle::current();
    let mut aws = backend.aws.clone();
    let mut google = backend.google.as_ref().map(|google| google.account.clone());
    match credential {
        Some(Credential::ApiKey(key)) => return Ok(Authentication::Key(key)),
        Some(Credential::Aws(keys)) => aws = aws.map(|aws| Aws { source: AwsSource::Keys(keys), ..aws }),
        Some(Credential::Google { account, .. }) => google = Some(GoogleAccount::Key(account)),
        None => {}
    }
    if let Some(aws) = aws {
        let keyring = Keyring::new(&aws, egress, &runtime);
        return Ok(Authentication::Signature(Signer::new(&aws, keyring.into())));
    }

    let azure = || backend.azure.clone().map(Account::Azure);
    let openai = || backend.openai.clone().map(Account::OpenAi);
    let Some(account) = google.map(Account::Google).or_else(azure).or_else(openai) else {
        let key = backend.credential.as_ref().and_then(|credential| credential.keys.first());
        return Ok(
            key.map_or(Authentication::None, |key| Authentication::Key(key.secret.expose().to_owned()))
        );
    };
    let no_token =
        |reason| Cause::Credential.because(format!("The credential gave no access token: {reason}"));
    let renewal = tokens::start_renewal(account, egress, &runtime).map_err(no_token)?;
    renewal.current().await.map(Authentication::Token).map_err(no_token)
}

fn parse(url: &str) -> Result<Uri, Failure> {
    url.parse().map_err(|_| Cause::InvalidUrl.because("The URL is not valid."))
}
