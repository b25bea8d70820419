//! An AdminToken as a stored resource: its name, its key in the store, and who has created it.

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::ActiveConfig;
use tollgate_crds::{AdminToken, Person, ResourceName, Snapshot};
use tollgate_identity::person;

pub(super) const KIND: &str = "AdminToken";

/// The annotation with the claims of the team admin or member who has created a token.
pub(super) const CREATOR: &str = "tollgate.dev/creator";

/// The annotation with the user of the admin who has created a token.
pub(super) const CREATED_BY: &str = "tollgate.dev/created-by";

/// Who has created a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Creator {
    /// An admin, with their user if it is known. The token does not depend on them.
    Admin(Option<String>),
    /// A team admin or member, for whom the token acts.
    Person(Box<Person>),
    /// The stored claims cannot be parsed, so the token is refused.
    Unreadable,
}

impl Creator {
    pub(super) fn of(config: &ActiveConfig, token: &AdminToken) -> Self {
        let loaded = config.view.resources.get(&key(&token.name)).and_then(|stored| stored.written.as_ref());
        let annotation = |name: &str| loaded?.json()["metadata"]["annotations"][name].as_str();
        match annotation(CREATOR) {
            Some(claims) => serde_json::from_str(claims).map_or(Self::Unreadable, Self::Person),
            None => Self::Admin(annotation(CREATED_BY).map(str::to_owned)),
        }
    }

    /// Whether the SignIn's current rules give the creator the token's role.
    pub(super) fn still_has_role(&self, snapshot: &Snapshot, token: &AdminToken) -> bool {
        let current = match self {
            Self::Admin(_) => return true,
            Self::Person(person) => {
                snapshot.sign_in.as_ref().and_then(|sign_in| sign_in.authorize(person).ok())
            }
            Self::Unreadable => None,
        };
        current.is_some_and(|current| {
            current.grant.role >= token.grant.role && current.grant.team == token.grant.team
        })
    }
}

/// A token's name, without the default namespace.
pub(super) fn short_name(name: &ResourceName) -> String {
    if name.namespace == person::NAMESPACE { name.name.clone() } else { name.to_string() }
}

pub(super) fn key(name: &ResourceName) -> ResourceKey {
    let ResourceName { namespace, name } = name.clone();
    ResourceKey::new("tollgate.dev", KIND, &namespace, &name)
}
