//! Replaces a person's names in an incident.

use super::Incident;
use crate::pseudonym::Pseudonymizer;

impl Pseudonymizer {
    /// Changes an incident. Returns whether it named the person.
    pub(crate) fn incident(&self, incident: &mut Incident) -> bool {
        if self.spares(incident.time_ms) {
            return false;
        }
        let old = incident.clone();
        let roles = self.roles([&old.consumer, &old.key, &old.user, &old.end_user]);

        if roles.is_consumer {
            incident.consumer = self.consumer_pseudonym(&old.consumer);
            incident.user = self.pseudonym(&old.user);
        }
        if roles.owns_key {
            incident.key = self.pseudonym(&old.key);
        }
        if roles.is_end_user {
            incident.end_user = self.pseudonym(&old.end_user);
        }
        incident.message = if roles.any() {
            self.message(&old.message, !old.backend.is_empty(), roles.own_names(&old.user, &old.end_user))
        } else {
            self.text(&old.message)
        };
        incident.budget = self.text(&old.budget);

        *incident != old
    }
}
