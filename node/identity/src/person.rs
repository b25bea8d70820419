//! Decides which consumer a person who has signed in acts as, and derives resource names for people and teams.
//!
//! A `SignIn` resource configures the identity provider, and its rules give each person a role and a team. A person's
//! *own* Consumer holds their personal keys, and is named after their e-mail address.

use std::collections::BTreeMap;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use tollgate_crds::{
    Allowlist, Authorization, Consumer, KeySuccessors, Person, ResourceName, SignIn, Snapshot,
};

/// The namespace of the resources that people create.
pub const NAMESPACE: &str = "default";
/// Leaves room for a hash within the 63 characters of a DNS label.
const MAX_STEM_BYTES: usize = 40;

/// Why a person's model requests are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.reason())]
pub enum PersonError {
    NoRule,
    ReadOnly,
    NameTaken,
}

impl PersonError {
    /// The text for the client.
    pub const fn reason(self) -> &'static str {
        match self {
            Self::NoRule => "no rule of the SignIn gives the person this role or team",
            Self::ReadOnly => "the role read-only may not call models",
            Self::NameTaken => "a Consumer of another user has this person's name",
        }
    }
}

/// The identity of a person's model requests.
pub fn consumer(
    snapshot: &Snapshot,
    sign_in: &SignIn,
    person: &Person,
) -> Result<Arc<Consumer>, PersonError> {
    let Authorization { grant, may_call_models, .. } =
        sign_in.authorize(person).map_err(|_| PersonError::NoRule)?;
    if !may_call_models {
        return Err(PersonError::ReadOnly);
    }

    let consumers = &snapshot.consumers;
    // A Consumer that names this person's token subject takes precedence, unless a tenant has defined it.
    if let Some(bound) = consumers.by_subject(&sign_in.issuer, &person.subject)
        && !bound.is_tenant
    {
        return Ok(Arc::clone(bound));
    }

    let name = ResourceName::new(NAMESPACE, consumer_name(&person.user));
    let full_name = name.to_string();
    // A Consumer with this name holds the person's keys. Its restrictions and labels apply to their tokens too.
    let own = consumers.by_name(&full_name);
    if own.is_some_and(|own| own.user != grant.user) {
        return Err(PersonError::NameTaken);
    }
    let unbound = Consumer {
        name,
        full_name,
        organization: grant.organization.or_else(|| own?.organization.clone()),
        team: grant.team.or_else(|| own?.team.clone()),
        user: grant.user,
        labels: own.map_or_else(BTreeMap::new, |own| own.own_labels()),
        trusted_for_end_users: false,
        model_aliases: [].into(),
        allowlist: own.map_or_else(Allowlist::default, |own| own.allowlist.clone()),
        bound_by: None,
        key_successors: KeySuccessors::default(),
        end_user: None,
        // No stored Consumer stands behind this value, so it has no identity number.
        identity: 0,
        is_tenant: false,
    };
    Ok(Arc::new(snapshot.teams.bind(unbound)))
}

/// The name of a user's Consumer, such as `alice-at-example.com`. Different users get different names.
pub fn consumer_name(user: &str) -> String {
    let name = user.replacen('@', "-at-", 1);
    // `a-at-b@c` and `a@b-at-c` would both become `a-at-b-at-c`, so such names get a hash that makes them unique.
    let is_unambiguous =
        user.contains('@') && name.matches("-at").count() == 1 && name.matches("at-").count() == 1;
    if is_unambiguous && name.split('.').all(is_label) { name } else { with_hash(&name, user) }
}

/// Whether this is the Consumer that its user's personal keys and tokens share.
pub fn is_own_consumer(Consumer { name, user, .. }: &Consumer) -> bool {
    name.namespace == NAMESPACE && user.as_deref().is_some_and(|user| consumer_name(user) == name.name)
}

/// Like `consumer_name`, as `namespace/name`.
pub fn full_consumer_name(user: &str) -> String {
    format!("{NAMESPACE}/{}", consumer_name(user))
}

/// A DNS label that stands for a team. It is the team's name if that is a valid label.
pub fn label(team: &str) -> String {
    if is_label(team) && !is_personal(team) {
        return team.to_owned();
    }
    // Dropping the word `at` keeps the label from looking like the name of a person's Consumer.
    with_hash(team, team).split('-').filter(|word| !["", "at"].contains(word)).collect::<Vec<_>>().join("-")
}

/// Whether a Consumer's name looks as if `consumer_name` derived it from an e-mail address.
pub fn is_personal(name: &str) -> bool {
    name.contains("-at-")
}

/// Whether the text is a DNS label (RFC 1123).
pub fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
}

/// A DNS label made of the start of `readable` and a hash of `unique`.
fn with_hash(readable: &str, unique: &str) -> String {
    let letters =
        readable.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' });
    let stem: String = letters.take(MAX_STEM_BYTES).collect();
    let hash = hex::encode(&digest(&SHA256, unique.as_bytes()).as_ref()[..6]);
    format!("{}-{hash}", stem.trim_matches('-')).trim_start_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn every_user_gets_a_valid_name_of_their_own() {
        assert_eq!(consumer_name("alice.b@example.com"), "alice.b-at-example.com");
        let mut random = StdRng::seed_from_u64(1);
        let mut users = HashMap::new();
        let parts = ["a", "B", "@", "-at-", "-at", "at-", "-", ".", "+", "é", " ", "/", &"x".repeat(70)];
        for _ in 0..20_000 {
            let user: String =
                (0..random.random_range(1..6)).map(|_| parts[random.random_range(0..parts.len())]).collect();
            let name = consumer_name(&user);
            assert!(
                name.split('.').all(is_label) && is_label(&label(&user)) && !is_personal(&label(&user)),
                "{user}: {name}"
            );
            assert_eq!(*users.entry(name).or_insert_with(|| user.clone()), user);
        }
    }
}
