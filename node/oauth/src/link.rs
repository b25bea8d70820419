//! The links with which users connect, and the gateway's other URLs.
//!
//! A link authenticates nobody. It carries a keyed hash of its user, which must match the user who is signed in in the
//! browser. Otherwise somebody could pass their link on, and get the account of whoever opens it.

use std::collections::BTreeSet;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use tollgate_crds::{ResourceName, SignIn, UserSignIn};

use crate::challenge::{MAX_SCOPE_BYTES, merge_scopes};
use crate::error::Error;
use crate::store::Grants;
use crate::user::User;

pub const CONNECT_PATH: &str = "/auth/mcp/connect";
/// Each server has its own redirect URI, so that a provider cannot obtain another's code (RFC 9700, section 4.4.2.2).
pub const CALLBACK_PATH: &str = "/auth/mcp/{namespace}/{name}/callback";
pub const CLIENT_METADATA_PATH: &str = "/auth/mcp/{namespace}/{name}/client.json";

/// The query of a link.
#[derive(Default)]
pub struct Link {
    /// The result of [`server_id`].
    server: String,
    /// The scopes that are needed besides the usual ones.
    pub(crate) scope: String,
    /// The hash of the user and the other fields.
    tag: String,
}

/// Identifies a server, whichever routes have it. A grant is valid only as long as none of these settings change.
pub fn server_id(server: &UserSignIn) -> String {
    let UserSignIn { name, address, resource, issuer, client_id, scopes, .. } = server;
    let scopes: Option<BTreeSet<&String>> = scopes.as_ref().map(|scopes| scopes.iter().collect());
    let identity =
        serde_json::json!([name.to_string(), address, resource, issuer, client_id, scopes]).to_string();
    hex::encode(&digest(&SHA256, identity.as_bytes()).as_ref()[..12])
}

/// The URL of one of the paths above for a server.
pub(crate) fn server_url(sign_in: &SignIn, server: &ResourceName, path: &str) -> String {
    sign_in.url.clone() + &path.replace("{namespace}", &server.namespace).replace("{name}", &server.name)
}

impl Link {
    pub fn parse(query: &str) -> Self {
        let mut link = Self::default();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*name {
                "server" => link.server = value.into_owned(),
                "scope" if value.len() <= MAX_SCOPE_BYTES => link.scope = value.into_owned(),
                "for" => link.tag = value.into_owned(),
                _ => {}
            }
        }
        // Both are short hexadecimal numbers, and `path_and_query` must stay short.
        for field in [&mut link.server, &mut link.tag] {
            field.truncate(field.floor_char_boundary(64));
        }
        link
    }

    /// The link without the admin port's URL.
    pub fn path_and_query(&self) -> String {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("server", &self.server).append_pair("for", &self.tag);
        if !self.scope.is_empty() {
            query.append_pair("scope", &self.scope);
        }
        format!("{CONNECT_PATH}?{}", query.finish())
    }
}

impl Grants {
    /// The URL at which this user, and nobody else, connects to a server. `scope` lists the scopes that the server has
    /// found missing. Fails if connecting again cannot help.
    pub fn link(&self, user: &User, server: &UserSignIn, scope: Option<&str>) -> Result<String, Error> {
        let sign_in = self.sign_in()?;
        let id = server_id(server);
        let mut wanted = String::new();
        if let Some(missing) = scope {
            let grant = self.read_grant(user, &self.key(user, &id));
            let requested = grant.map_or_default(|(_, grant)| grant.scope);
            wanted = merge_scopes([requested.as_str(), missing]);
            // This ends a loop of sign-ins: each must add a scope, and their length is limited.
            if wanted == requested || wanted.len() > MAX_SCOPE_BYTES {
                return Err(Error::Denied("your account lacks a permission that this needs".to_owned()));
            }
        }
        let link = Link { tag: self.tag(user, &id, &wanted), server: id, scope: wanted };
        Ok(sign_in.url.clone() + &link.path_and_query())
    }

    /// Returns the server of a link, if the link was made for this user.
    pub(crate) fn verify(&self, user: &User, link: &Link) -> Result<Arc<UserSignIn>, Error> {
        // Comparing hashes keeps the time independent of the correct tag.
        let expected = self.tag(user, &link.server, &link.scope);
        if self.hash(&[&expected]) != self.hash(&[&link.tag]) {
            return Err(Error::Denied(format!(
                "this link was made for somebody else, or is incomplete. You are signed in as {}",
                user.name()
            )));
        }
        self.server(&link.server).ok_or_else(unknown_server)
    }

    /// The name of a link's server, for logs.
    pub fn server_name(&self, link: &Link) -> Option<ResourceName> {
        self.server(&link.server).map(|server| server.name.clone())
    }

    fn tag(&self, user: &User, server_id: &str, scope: &str) -> String {
        hex::encode(self.hash(&["link", user.name(), server_id, scope]))
    }

    /// The configured server with this ID.
    pub(crate) fn server(&self, id: &str) -> Option<Arc<UserSignIn>> {
        self.0.config.latest().snapshot.http.user_sign_ins().find(|server| server_id(server) == id).cloned()
    }

    pub(crate) fn sign_in(&self) -> Result<Arc<SignIn>, Error> {
        let sign_in = self.0.config.latest().snapshot.sign_in.clone();
        sign_in.ok_or_else(|| Error::Unavailable("there is no valid SignIn resource".to_owned()))
    }
}

pub(crate) fn unknown_server() -> Error {
    Error::Denied("this MCP server was removed or changed; ask for a new link".to_owned())
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    /// The result goes into a `Location` header.
    #[test]
    fn any_query_becomes_a_safe_link_with_the_same_fields() {
        let mut random = StdRng::seed_from_u64(1);
        let long = "é".repeat(600);
        let parts = ["&server=", "&scope=", "&for=", "a", " ", "%0d%0a", "%ff", "#", "/", "+", "=", &long];
        for _ in 0..5_000 {
            let query: String = (0..10).map(|_| parts[random.random_range(0..parts.len())]).collect();
            let link = Link::parse(&query);
            let text = link.path_and_query();
            assert!(text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#'), "{query}");
            assert!(text.len() < 4 * MAX_SCOPE_BYTES, "{query}");
            let again = Link::parse(text.strip_prefix("/auth/mcp/connect?").unwrap());
            assert_eq!(
                (again.server, again.scope, again.tag),
                (link.server, link.scope, link.tag),
                "{query}"
            );
        }
    }
}
