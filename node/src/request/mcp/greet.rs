//! Protocol negotiation with MCP servers, which are either session-based or stateless (MCP 2026-07-28 and later).
//!
//! Either kind of client can use either kind of server. For a stateless client, the gateway keeps the session with the
//! server. For a stateless server, it adds the session's information to every request.

use serde_json::{Value, json};
use tollgate_api::mcp::{Fields, Message, STATELESS, WITH_SESSIONS};

use super::call::{self, FOR_ALL};
use super::response::id_of;
use super::state::Leg;
use super::visit::{SESSION, VERSION, Visit, text};
use crate::request::forward::send::PermitBody;
use crate::request::refusal::Refusal;

/// The session and the server's description of itself.
pub(super) type Greeted = Result<(Leg, Fields), Unmet>;

/// The reason that no session was established.
#[derive(Debug)]
pub(super) enum Unmet {
    /// The server was unreachable or sent an invalid response.
    Refused(Refusal),
    /// The server returned a JSON-RPC error.
    Error(Message),
}

impl Visit<'_> {
    /// Returns the session to use with a server, and opens one if needed. `None` means that the client's protocol is
    /// used unchanged.
    pub(super) async fn speaking(&self, place: usize) -> Result<Option<Leg>, Refusal> {
        if let Some(leg) = self.leg(place) {
            return Ok(Some(leg.clone()));
        }
        if !self.client.is_stateless && self.client.session.is_none() {
            return Ok(None);
        }
        // The client is stateless, or the server was unavailable when the client's session started.
        let state = &self.gateway.mcp;
        let server = self.key(place);
        let is_stateless = match state.is_stateless(&server) {
            Some(known) => known,
            None => self.discover(place).await?.is_some(),
        };
        if is_stateless {
            let of_client =
                Leg { server, id: None, version: Some(STATELESS.to_owned()), address: String::new() };
            return Ok(Some(of_client).filter(|_| !self.client.is_stateless));
        }
        if let Some(leg) = state.kept(&server, &self.session_key()) {
            return Ok(Some(leg));
        }
        match self.meet(place).await {
            Ok((leg, _)) => Ok(Some(leg)),
            Err(Unmet::Refused(refusal)) => Err(refusal),
            Err(Unmet::Error(_)) => Err(self.broken(place, "it rejected `initialize`")),
        }
    }

    /// Opens and caches a gateway-owned session for a client that has none with this server. The session declares the
    /// client's capabilities.
    pub(super) async fn meet(&self, place: usize) -> Greeted {
        let capabilities: Value =
            serde_json::from_str(&self.client.capabilities).unwrap_or_else(|_| json!({}));
        let params = json!({
            "protocolVersion": WITH_SESSIONS[0],
            "capabilities": capabilities,
            "clientInfo": {"name": "tollgate", "version": env!("CARGO_PKG_VERSION")},
        });
        let request = Message::request(1, "initialize", &params);
        let request = Message::read(&request).expect("a generated request is valid");
        let (leg, told) = self.begin(place, &request).await?;
        let told_so = br#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#;
        let about = ("notifications/initialized", None);
        let letter = self.letter(place, told_so.to_vec().into(), Some(&leg), about);
        self.send(place, letter, FOR_ALL).await.map_err(Unmet::Refused)?;
        self.gateway.mcp.keep(&self.key(place), &self.session_key(), Some(leg.clone()));
        Ok((leg, told))
    }

    /// Initializes a server. If `initialize` is rejected, tries `server/discover` in case the server is stateless.
    pub(super) async fn greet(&self, place: usize, request: &Message) -> Greeted {
        let error = match self.begin(place, request).await {
            Err(Unmet::Error(error)) => error,
            greeted @ (Ok(_) | Err(Unmet::Refused(_))) => return greeted,
        };
        match self.discover(place).await {
            Ok(Some(mut told)) => {
                // A stateless server cannot remember a client's resource subscriptions.
                told.edit("capabilities", |all| all.edit("resources", |own| own.remove("subscribe")));
                let server = self.route.servers[place].name.clone();
                let version = Some(STATELESS.to_owned());
                Ok((Leg { server, id: None, version, address: String::new() }, told))
            }
            Ok(None) | Err(_) => Err(Unmet::Error(error)),
        }
    }

    async fn begin(&self, place: usize, request: &Message) -> Greeted {
        let server = self.route.servers[place].name.clone();
        let as_usual = Leg { server, id: None, version: None, address: String::new() };
        let mut letter = self.letter(place, request.to_json().into(), Some(&as_usual), ("initialize", None));
        letter.headers.remove(VERSION); // No version has been negotiated yet.
        let (response, address) = self.send(place, letter, FOR_ALL).await.map_err(Unmet::Refused)?;
        let id = text(response.headers(), SESSION).map(str::to_owned);
        let answer = self.answer(place, response, request).await.map_err(Unmet::Refused)?;
        let Some(told) = answer.outcome() else { return Err(Unmet::Error(answer)) };
        Ok((Leg { id, version: told.text("protocolVersion"), address, ..as_usual }, told))
    }

    /// Sends `server/discover` and caches whether the server is stateless. Returns `None` if it is not.
    pub(super) async fn discover(&self, place: usize) -> Result<Option<Fields>, Refusal> {
        let request = Message::request(1, "server/discover", &json!({}));
        let mut request = Message::read(&request).expect("a generated request is valid");
        call::as_stateless(&mut request, "");
        let leg = Leg {
            server: String::new(),
            id: None,
            version: Some(STATELESS.to_owned()),
            address: String::new(),
        };
        let letter = self.letter(place, request.to_json().into(), Some(&leg), ("server/discover", None));
        let ask = async || {
            let (response, _) = self.send(place, letter.clone(), FOR_ALL).await?;
            Ok::<_, Refusal>(self.answer(place, response, &request).await.ok())
        };
        let speaks = |told: &Fields, member: &str| {
            let versions = told.list(member).unwrap_or_default();
            versions.iter().any(|version| version.get().trim_matches('"') == STATELESS)
        };
        let mut answer = ask().await?;
        // Retry once if the error lists the stateless version as supported.
        let data = answer.as_ref().and_then(Message::error).and_then(|error| error.object("data"));
        if data.is_some_and(|data| speaks(&data, "supported")) {
            answer = ask().await?;
        }
        let told =
            answer.and_then(|answer| answer.outcome()).filter(|told| speaks(told, "supportedVersions"));
        self.gateway.mcp.learn(self.key(place), told.is_some());
        Ok(told)
    }

    /// Reads the response to `request`, within `FAN_OUT_TIMEOUT`.
    pub(super) async fn answer(
        &self,
        place: usize,
        response: http::Response<PermitBody>,
        request: &Message,
    ) -> Result<Message, Refusal> {
        let id = id_of(request);
        match tokio::time::timeout(FOR_ALL, call::answer(response, &id)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(reason)) => Err(self.broken(place, &reason)),
            Err(_) => Err(Refusal::UpstreamTimeout { backend: self.backend(place), timeout: FOR_ALL }),
        }
    }

    pub(super) fn broken(&self, place: usize, reason: &str) -> Refusal {
        Refusal::BrokenAnswer { backend: self.backend(place), reason: reason.to_owned() }
    }

    pub(super) fn backend(&self, place: usize) -> String {
        self.route.rules[place].candidates[0].backend.name.to_string()
    }

    /// The key of a gateway-owned session. Clients with the same consumer and capabilities share one.
    pub(super) fn session_key(&self) -> String {
        format!("{} {}", self.client.subject, self.client.capabilities)
    }

    /// The key that identifies a server in this node's caches, independent of the route.
    pub(super) fn key(&self, place: usize) -> String {
        format!("{}{}", self.backend(place), self.route.servers[place].path)
    }
}
