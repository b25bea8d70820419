//! Replaces a person's names in an incident.

use super::Incident;
use crate::pseudonym::{ERASED, Pseudonymizer};

impl Pseudonymizer {
    /// Changes an incident. Returns whether it named the person.
    pub(crate) fn incident(&self, incident: &mut Incident) -> bool {
        if self.spares(incident.time_ms) {
            return false;
        }
        let old = incident.clone();
        let is_consumer = self.owns(&old.consumer);
        let owns_key = is_consumer || self.is_named_key(&old.consumer, &old.key);

        if is_consumer {
            incident.consumer = self.consumer_pseudonym(&old.consumer);
        }
        if owns_key {
            incident.key = self.pseudonym(&old.key);
        }
        let may_quote_prompt = owns_key && !old.backend.is_empty();
        incident.message = if may_quote_prompt { ERASED.to_owned() } else { self.text(&old.message) };
        incident.budget = self.text(&old.budget);

        *incident != old
    }
}
