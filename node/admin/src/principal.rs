//! Authenticates a caller of the admin API, and determines its role and scope. A caller's *scope* is the data that they
//! may see: their team's for a team admin, and their own for a member.

use http::{HeaderMap, Method, Request, header};
use tollgate_admin_types::error::ApiError;
use tollgate_config::ActiveConfig;
use tollgate_crds::{Authorization, Grant, KeySource, Person, Role, Snapshot};
use tollgate_identity::extract::CredentialFinder;
use tollgate_identity::secret::TOKEN_PREFIX;
use tollgate_ledger::query::{Field, Filter};
use tollgate_pipeline::session_token::{InvalidToken, TokenCipher, TokenKind};
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_runtime::clock;

use super::names::{self, Kind, Resolved};
use super::stored_token::{self, Creator};
use super::{Admin, shared_token};

pub(super) const SESSION_COOKIE: &str = "tollgate_session";
/// Protects cookie sessions against CSRF. Another site cannot make a browser send this header, because the admin API
/// allows no cross-origin requests.
const CSRF_HEADER: &str = "x-requested-with";
/// How long self-service keys and tokens last, unless the SignIn says otherwise. It limits how long a person who has
/// left the organization keeps access.
const DEFAULT_MAX_KEY_DAYS: u32 = 90;

/// A caller of the admin API.
#[derive(Clone, Debug)]
pub(super) struct Principal {
    pub(super) grant: Grant,
    pub(super) credential: Credential,
}

/// How a caller has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Credential {
    None,
    /// `TOLLGATE_ADMIN_TOKEN`.
    SharedToken,
    /// An AdminToken.
    Token {
        name: String,
        creator: Creator,
        not_after_s: Option<u64>,
    },
    Session {
        person: Box<Person>,
        teams: Vec<String>,
        expires_ms: u64,
    },
}

/// Identifies the caller, and checks that they are still active: see [`Principal::check_active`].
pub(super) fn authenticate<B>(admin: &Admin, request: &Request<B>) -> Result<Principal, ApiError> {
    let principal = identify(admin, request)?;
    principal.check_active(&admin.gateway.config.latest())?;
    Ok(principal)
}

/// Identifies the person whose browser has followed a link to a public route.
pub(super) fn of_session_cookie(admin: &Admin, headers: &HeaderMap) -> Result<Principal, ApiError> {
    let config = admin.gateway.config.latest();
    let finder = CredentialFinder { headers, query: "" };
    let cookie = finder.find(&KeySource::Cookie(SESSION_COOKIE.to_owned())).unwrap_or_default();
    let principal = authenticate_session(admin, &config.snapshot, &cookie)?;
    principal.check_active(&config)?;
    Ok(principal)
}

/// Whether the request has the shared token, or a bearer token that decides who the caller is.
pub(super) fn has_bearer_token(admin: &Admin, headers: &HeaderMap) -> bool {
    let finder = CredentialFinder { headers, query: "" };
    let bearer = finder.header(&header::AUTHORIZATION, "Bearer ");
    // A token for model requests is the client port's own.
    let bearer = bearer.filter(|text| !text.starts_with(TokenKind::Model.prefix()));
    admin.token.as_ref().is_some_and(|token| token.is_in(headers))
        || bearer
            .is_some_and(|text| authenticate_bearer(admin, &admin.gateway.config.latest(), text).is_some())
}

/// Tries the shared token, a bearer token, and the session cookie, in this order. A caller with none of them is an
/// admin only if there is neither a SignIn nor a shared token.
fn identify<B>(admin: &Admin, request: &Request<B>) -> Result<Principal, ApiError> {
    let config = admin.gateway.config.latest();
    let shared = admin.token.as_ref();
    let finder = CredentialFinder { headers: request.headers(), query: "" };
    let bearer = finder.header(&header::AUTHORIZATION, "Bearer ");
    if shared.is_some_and(|token| token.is_in(request.headers())) {
        return Ok(Principal::admin(Credential::SharedToken));
    }
    if let Some(principal) = bearer.and_then(|text| authenticate_bearer(admin, &config, text)) {
        return principal;
    }

    let cookie = finder.find(&KeySource::Cookie(SESSION_COOKIE.to_owned()));
    if let Some(cookie) = cookie
        && bearer.is_none()
        && config.snapshot.sign_in.is_some()
    {
        if request.method() != Method::GET && !request.headers().contains_key(CSRF_HEADER) {
            return Err(ApiError::forbidden(format!(
                "a change with a session cookie needs the header {CSRF_HEADER}"
            )));
        }
        return authenticate_session(admin, &config.snapshot, &cookie);
    }

    // Any stored SignIn makes a credential mandatory, even one that is invalid or not compiled yet.
    let replica = admin.gateway.member.node.replica();
    if replica.with_state(|state| state.resources().has_kind("tollgate.dev", "SignIn")) {
        return Err(ApiError::unauthorized(
            "sign in with `tollgate login`, or send an admin token as a bearer token",
        ));
    }
    // If the node has a shared token, this fails. Without one, a same-site request needs no credential.
    shared_token::authenticate(shared, request).map(|()| Principal::admin(Credential::None))
}

/// Authenticates a bearer token, which may be a session or an AdminToken. Returns `None` if the text is neither and has
/// no prefix of a Tollgate token, so that the caller can try other credentials.
fn authenticate_bearer(
    admin: &Admin,
    config: &ActiveConfig,
    text: &str,
) -> Option<Result<Principal, ApiError>> {
    let snapshot = &config.snapshot;
    if text.starts_with(TokenKind::Session.prefix()) {
        return Some(authenticate_session(admin, snapshot, text));
    }

    let message = match snapshot.admin_tokens.find(text) {
        Some(token) if token.not_after_s.is_some_and(|end_s| end_s <= clock::unix_ms() / 1_000) => {
            "the token has expired"
        }
        Some(token) => {
            let creator = Creator::of(config, token);
            if !creator.still_has_role(snapshot, token) {
                return Some(Err(ApiError::unauthorized("the token's creator no longer has its role")));
            }
            let name = stored_token::short_name(&token.name);
            let not_after_s = token.not_after_s;
            return Some(Ok(Principal {
                grant: token.grant.clone(),
                credential: Credential::Token { name, creator, not_after_s },
            }));
        }
        None if text.starts_with(TOKEN_PREFIX) => "the token is unknown or was deleted",
        None if text.starts_with(TokenKind::Model.prefix()) => "this token is valid only for model requests",
        None => return None,
    };
    Some(Err(ApiError::unauthorized(message)))
}

fn authenticate_session(admin: &Admin, snapshot: &Snapshot, token: &str) -> Result<Principal, ApiError> {
    let sign_in = snapshot.sign_in.as_ref();
    let sign_in =
        sign_in.ok_or_else(|| ApiError::unauthorized("there is no valid SignIn; run `tollgate logout`"))?;
    let session =
        TokenCipher::new(&admin.gateway.member, sign_in).decrypt::<Person>(TokenKind::Session, token);
    let (expires_ms, person) = session.map_err(|error| match error {
        InvalidToken::Expired => ApiError::unauthorized("the session has expired; sign in again"),
        InvalidToken::Unknown => {
            ApiError::unauthorized("this cluster has not issued the session; sign in again")
        }
    })?;
    let Authorization { grant, teams, .. } = sign_in.authorize(&person).map_err(ApiError::unauthorized)?;
    Ok(Principal { grant, credential: Credential::Session { person: Box::new(person), teams, expires_ms } })
}

/// Whether somebody other than an admin can create keys.
pub(super) fn has_self_service(snapshot: &Snapshot) -> bool {
    !snapshot.sign_in_issuers.is_empty()
        // Roles are ordered by power, so this means a member or a team admin.
        || snapshot.admin_tokens.all().any(|token| token.grant.role <= Role::TeamAdmin)
}

impl Principal {
    /// How much of a resource the caller may see.
    pub(super) fn audience(&self) -> tollgate_crds::Audience {
        if self.grant.role == Role::Admin {
            tollgate_crds::Audience::Admins
        } else {
            tollgate_crds::Audience::Others
        }
    }

    /// A caller with the admin role. It cannot read logged content, which needs a permission of its own.
    pub(super) const fn admin(credential: Credential) -> Self {
        Self {
            grant: Grant {
                role: Role::Admin,
                organization: None,
                team: None,
                user: None,
                read_content: false,
            },
            credential,
        }
    }

    /// The caller of a public route. Its scope is empty.
    pub(super) const fn unauthenticated() -> Self {
        Self {
            grant: Grant {
                role: Role::Member,
                organization: None,
                team: None,
                user: None,
                read_content: false,
            },
            credential: Credential::None,
        }
    }

    /// The person who has signed in, or for whom the token acts.
    pub(super) fn person(&self) -> Option<&Person> {
        match &self.credential {
            Credential::Session { person, .. }
            | Credential::Token { creator: Creator::Person(person), .. } => Some(person),
            Credential::None | Credential::SharedToken | Credential::Token { .. } => None,
        }
    }

    /// Fails if the caller was offboarded, or uses a token although they have not signed in within the SignIn's
    /// `confirmWithin`. Code that creates a credential calls this again before it writes.
    pub(super) fn check_active(
        &self,
        ActiveConfig { people, snapshot, .. }: &ActiveConfig,
    ) -> Result<(), ApiError> {
        let Some(user) = &self.grant.user else { return Ok(()) };
        let not_offboarded = match self.person() {
            Some(person) => people.check_session(person),
            None => people.check_user(user),
        };
        not_offboarded.map_err(|reason| ApiError::unauthorized(reason.to_string()))?;

        if let Credential::Token { .. } = &self.credential
            && let Some(sign_in) = &snapshot.sign_in
        {
            // If the token does not act for a person, a user who has never signed in passes the check.
            let acts_for_person = || self.person().is_some();
            let confirmed = people.check_confirmed(sign_in, user, clock::unix_ms(), acts_for_person);
            confirmed.map_err(|reason| ApiError::unauthorized(reason.to_string()))?;
        }
        Ok(())
    }

    /// The user who is recorded as the creator of the caller's keys and tokens. For a token without a user, it is the
    /// admin who created that token.
    pub(super) fn responsible_user(&self) -> Option<&str> {
        match (&self.grant.user, &self.credential) {
            (Some(user), _) | (None, Credential::Token { creator: Creator::Admin(Some(user)), .. }) => {
                Some(user)
            }
            (None, _) => None,
        }
    }

    /// The latest expiry of a key or token that a team admin or member creates for themselves now.
    pub(super) fn max_expiry(&self, snapshot: &Snapshot) -> jiff::Timestamp {
        let days = snapshot
            .sign_in
            .as_ref()
            .and_then(|sign_in| sign_in.max_key_days)
            .unwrap_or(DEFAULT_MAX_KEY_DAYS);
        let mut end_s = clock::now().as_second() + i64::from(days) * 86_400;
        // What a token creates must not outlive the token.
        if let Credential::Token { not_after_s: Some(own_end_s), .. } = self.credential {
            end_s = end_s.min(own_end_s.cast_signed());
        }
        jiff::Timestamp::from_second(end_s).unwrap_or(jiff::Timestamp::MAX)
    }

    /// The ledger filter that selects this caller's scope. `None` if the caller sees everything.
    pub(super) fn scope(&self) -> Option<Filter> {
        let (column, name) = match self.grant.role {
            Role::Admin | Role::ReadOnly => return None,
            Role::TeamAdmin => (Column::Team, &self.grant.team),
            Role::Member => (Column::User, &self.grant.user),
        };
        // A caller without a team or user must see nothing. The pattern `\0` matches no name.
        Some(Filter {
            field: Field::Column(column),
            pattern: name.clone().unwrap_or_else(|| "\0".to_owned()),
        })
    }

    /// Whether something of this team and user is in the caller's scope.
    pub(super) fn sees(&self, team: Option<&str>, user: Option<&str>) -> bool {
        match self.grant.role {
            Role::Admin | Role::ReadOnly => true,
            Role::TeamAdmin => team.is_some() && team == self.grant.team.as_deref(),
            Role::Member => self.is_user(user),
        }
    }

    /// Resolves a name that the caller has typed. A caller with a scope can mean only their own names, and learns
    /// nothing about others.
    pub(super) fn resolve(&self, snapshot: &Snapshot, kind: Kind, typed: &str) -> Resolved {
        let own = match kind {
            Kind::Organization => &self.grant.organization,
            Kind::Team => &self.grant.team,
            Kind::User => &self.grant.user,
        };
        if self.scope().is_some() || own.as_deref() == Some(typed) {
            return names::resolve(kind, typed, own);
        }
        names::resolve_in(snapshot, kind, typed)
    }

    pub(super) fn is_user(&self, user: Option<&str>) -> bool {
        user.is_some() && user == self.grant.user.as_deref()
    }

    /// The name for the audit log: the verified name, or else `claimed`. A claimed name that imitates a verified one
    /// gets the prefix `unverified`.
    pub(super) fn audit_name(&self, claimed: &str) -> String {
        let looks_verified = ["user:", "token:"].iter().any(|prefix| claimed.to_lowercase().contains(prefix));
        self.verified_name()
            .unwrap_or_else(|| format!("{}{claimed}", if looks_verified { "unverified " } else { "" }))
    }

    pub(super) fn verified_name(&self) -> Option<String> {
        match &self.credential {
            Credential::None | Credential::SharedToken => None,
            Credential::Token { name, .. } => Some(format!("token:{name}")),
            Credential::Session { .. } => self.grant.user.as_ref().map(|user| format!("user:{user}")),
        }
    }
}
