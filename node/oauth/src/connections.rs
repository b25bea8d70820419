//! Lists a user's connections to MCP servers, waits for them to change, and ends them.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use tollgate_cluster::state::mcp_grants::{GrantChange, GrantKey};
use tollgate_crds::UserSignIn;
use tollgate_runtime::clock;

use crate::error::Error;
use crate::fetch::Fetcher;
use crate::grant::{Grant, Situation, Step};
use crate::link::server_id;
use crate::store::{Grants, LEADER_TIMEOUT};
use crate::user::User;

/// How often a deletion is tried while refreshes change the grant.
const MAX_DELETE_ATTEMPTS: usize = 10;

/// A server, as one user sees it.
#[derive(Default)]
pub struct Connection {
    pub id: String,
    pub name: String,
    pub url: String,
    /// Where the user connects. `None` if the server is no longer configured.
    pub link: Option<String>,
    /// When the user connected, in Unix milliseconds. `None` without a grant.
    pub connected_ms: Option<u64>,
    /// Whether the grant has ended, so that the user must connect again.
    pub has_expired: bool,
    pub scope: String,
}

/// A deleted grant.
pub struct Disconnected {
    /// The server's name.
    pub server: String,
    /// Whether the provider has revoked the tokens.
    pub revocation: Result<(), Error>,
}

impl Grants {
    /// The configured servers, and any others for which the user has a grant, sorted by name.
    pub async fn connections(&self, user: &User) -> Vec<Connection> {
        let config = self.0.config.latest();
        let has_servers = config.snapshot.http.user_sign_ins().next().is_some();
        if has_servers {
            self.try_catch_up().await;
        }
        let mut all = BTreeMap::new();
        for server in config.snapshot.http.user_sign_ins() {
            let connection = Connection {
                id: server_id(server),
                name: server.name.name.clone(),
                url: server.resource.clone(),
                link: self.link(user, server, None).ok(),
                ..Connection::default()
            };
            all.insert(connection.id.clone(), connection);
        }

        for key in self.keys_of_owner(self.owner(user.name())) {
            let Some((stored, grant)) = self.read_grant(user, &key) else { continue };
            // The owner also has the grants of users whose names differ only in case.
            if key != self.key(user, &grant.server_id) {
                continue;
            }
            let claimed_ms = stored.claim.map(|claim| claim.at.0);
            let step = grant.step(Situation { now_ms: clock::unix_ms(), claimed_ms, is_rejected: false });
            let Grant { server_id: id, server_name: name, server_url: url, connected_ms, scope, .. } = grant;
            let connection =
                all.entry(id.clone()).or_insert(Connection { id, name, url, ..Connection::default() });
            connection.connected_ms = Some(connected_ms);
            connection.has_expired = step == Step::Reconnect;
            connection.scope = scope;
        }
        let mut all: Vec<Connection> = all.into_values().collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    /// A number that changes whenever the user connects to the server or is disconnected. It is 0 without a grant.
    pub fn generation(&self, user: &User, server: &UserSignIn) -> u64 {
        self.stored(&self.key(user, &server_id(server))).map_or(0, |stored| stored.created)
    }

    /// Waits until the generation is not `known`, and returns it.
    pub async fn next_generation(&self, user: &User, server: &UserSignIn, known: u64) -> u64 {
        let key = self.key(user, &server_id(server));
        let mut changes = self.0.member.node.events().mcp_grants();
        loop {
            let generation = self.stored(&key).map_or(0, |stored| stored.created);
            if generation != known {
                return generation;
            }
            changes.changed().await.expect("`self` keeps the node, which has the sender");
        }
    }

    /// Deletes and revokes the user's grant for a server. Returns `None` if there is none.
    pub async fn disconnect(&self, user: &User, server_id: &str) -> Result<Option<Disconnected>, Error> {
        self.delete(self.key(user, server_id)).await
    }

    /// Deletes and revokes all grants of a user, in any spelling.
    pub async fn disconnect_all(&self, user: &str) -> Result<Vec<Disconnected>, Error> {
        if self.check_format().is_err() {
            return Ok(Vec::new());
        }
        self.catch_up(LEADER_TIMEOUT).await?;
        let keys = self.keys_of_owner(self.owner(user));
        let results = join_all(keys.into_iter().map(|key| self.delete(key))).await;
        let mut all: Vec<Disconnected> =
            results.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
        all.sort_by(|one, other| one.server.cmp(&other.server));
        Ok(all)
    }

    /// Deletes a grant first, so that a provider that is down cannot keep it alive.
    pub(crate) async fn delete(&self, key: GrantKey) -> Result<Option<Disconnected>, Error> {
        let mut deleted = None;
        for _ in 0..MAX_DELETE_ATTEMPTS {
            self.catch_up(LEADER_TIMEOUT).await?;
            if let Some((stored, grant)) = self.read::<Grant>(&key) {
                // The next read shows the outcome. A refusal may only mean that this was a retry.
                let _outcome = self.write(key, GrantChange::Delete { version: stored.version }).await?;
                deleted = Some(grant);
                continue;
            }
            let Some(grant) = deleted else { return Ok(None) };
            let server = self.server(&grant.server_id);
            let revocation = revoke(&grant, Fetcher(server.as_deref())).await;
            return Ok(Some(Disconnected { server: grant.server_name, revocation }));
        }
        Err(Error::Unavailable("the connection keeps changing; try again".to_owned()))
    }
}

/// Revokes a grant's tokens and those that it has replaced. Returns the first failure.
async fn revoke(grant: &Grant, fetcher: Fetcher<'_>) -> Result<(), Error> {
    let mut revocations = vec![grant.provider.revoke(fetcher, &grant.tokens)];
    for (provider, tokens) in &grant.replaced.tokens {
        revocations.push(provider.revoke(fetcher, tokens));
    }
    join_all(revocations).await.into_iter().collect::<Result<(), Error>>()?;
    if grant.replaced.is_incomplete {
        return Err(Error::Provider("the tokens of the user's oldest sign-ins were not kept".to_owned()));
    }
    Ok(())
}
