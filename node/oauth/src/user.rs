//! Decides whose grants a caller may use.

use tollgate_config::ActiveConfig;
use tollgate_crds::{Consumer, Person};
use tollgate_identity::person;

/// A verified user, under the name that they have when they sign in to the console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User(String);

impl User {
    /// The person of a sign-in session.
    pub fn of_person(person: &Person) -> Self {
        Self(person.user.clone())
    }

    /// The user that a client acts as. `None` for a service, and for an application that acts for many end users.
    pub fn of_consumer(config: &ActiveConfig, consumer: &Consumer) -> Option<Self> {
        let name = consumer.user.as_ref()?;
        let sign_in = config.snapshot.sign_in.as_ref()?;
        // A token that matches no Consumer has its subject as the user. Any issuer could put a person's name there.
        let is_declared = config.snapshot.consumers.by_name(&consumer.full_name).is_some();
        let is_verified = is_declared || person::is_own_consumer(consumer);
        if !is_verified || consumer.is_tenant || consumer.trusted_for_end_users {
            return None;
        }
        Some(Self(if sign_in.lowercases_users() { name.to_lowercase() } else { name.clone() }))
    }

    pub fn name(&self) -> &str {
        &self.0
    }
}
