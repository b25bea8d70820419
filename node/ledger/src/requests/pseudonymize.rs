//! Replaces a person's names in a record of the request log.

use super::Request;
use crate::pseudonym::{ERASED, Pseudonymizer};

impl Pseudonymizer {
    /// Changes a record of the request log. Returns whether it named the person.
    pub(crate) fn request(&self, request: &mut Request<'_>) -> bool {
        let [is_own, is_key, is_end_user] =
            self.roles([&request.consumer, &request.key, &request.user, &request.end_user]);
        if !is_key && !is_end_user {
            return false;
        }
        let old = request.clone();
        let Request {
            consumer,
            key,
            user,
            end_user,
            session,
            client,
            message,
            budget,
            backend,
            failed_attempts,
            ..
        } = request;
        for (name, is_personal) in [(key, is_key), (user, is_own), (end_user, is_end_user), (session, true)] {
            if is_personal {
                *name = self.pseudonym(name).into();
            }
        }
        if is_own {
            *consumer = self.consumer_pseudonym(consumer).into();
        }
        *budget = self.text(budget).into();
        *message =
            if backend.is_empty() || message.is_empty() { self.text(message) } else { ERASED.to_owned() }
                .into();
        for attempt in failed_attempts {
            ERASED.clone_into(&mut attempt.message);
        }
        *client = None;
        request.has_content = false;
        *request != old
    }
}
