//! Replaces a person's names in a record of the request log.

use super::Request;
use crate::pseudonym::{ERASED, Pseudonymizer};

impl Pseudonymizer {
    /// Changes a record of the request log. Returns whether it named the person.
    pub(crate) fn request(&self, request: &mut Request<'_>) -> bool {
        let roles = self.roles([&request.consumer, &request.key, &request.user, &request.end_user]);
        if !roles.any() || self.spares(request.time_ms) {
            return false;
        }
        let old = request.clone();

        if roles.is_consumer {
            request.consumer = self.consumer_pseudonym(&old.consumer).into();
            request.user = self.pseudonym(&old.user).into();
        }
        if roles.owns_key {
            request.key = self.pseudonym(&old.key).into();
        }
        if roles.is_end_user {
            request.end_user = self.pseudonym(&old.end_user).into();
        }
        request.session = self.pseudonym(&old.session).into();
        request.budget = self.text(&old.budget).into();

        let own_names = roles.own_names(&old.user, &old.end_user);
        request.message = self.message(&old.message, !old.backend.is_empty(), own_names).into();
        for attempt in &mut request.failed_attempts {
            ERASED.clone_into(&mut attempt.message);
        }
        request.client = None;
        request.has_content = false;

        *request != old
    }
}
