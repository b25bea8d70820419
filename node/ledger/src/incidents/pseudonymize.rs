//! Replaces a person's names in an incident.

use super::Incident;
use crate::pseudonym::{ERASED, Pseudonymizer};

impl Pseudonymizer {
    /// Changes an incident. Returns whether it named the person.
    pub(crate) fn incident(&self, incident: &mut Incident) -> bool {
        let is_own = self.owns(&incident.consumer);
        let is_key = is_own || self.is_named_key(&incident.consumer, &incident.key);
        let new = [
            is_own.then(|| self.consumer_pseudonym(&incident.consumer)),
            is_key.then(|| self.pseudonym(&incident.key)),
            Some(if is_key && !incident.backend.is_empty() {
                ERASED.to_owned()
            } else {
                self.text(&incident.message)
            }),
            Some(self.text(&incident.budget)),
        ];
        let Incident { consumer, key, message, budget, .. } = incident;
        let mut is_changed = false;
        for (field, new) in [consumer, key, message, budget].into_iter().zip(new) {
            if let Some(new) = new.filter(|new| new != field) {
                *field = new;
                is_changed = true;
            }
        }
        is_changed
    }
}
