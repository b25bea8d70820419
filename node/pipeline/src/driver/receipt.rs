//! What the requests of one attempt have used. The steps return these facts, and the driver writes them down at once,
//! so that a call that is cancelled midway is still billed to the right key.

use crate::quota::Delivery;

/// The record of an attempt, or of one of its subrequests.
#[derive(Default)]
pub(super) struct Receipt {
    /// The monitor ID of the address that was used last.
    pub(super) address: Option<u32>,
    pub(super) delivery: Delivery,
    /// The request ID in the backend's first response.
    pub(super) upstream_request_id: Option<Box<str>>,
    /// The number of extra requests made with other API keys.
    pub(super) key_retries: u32,
}

/// One receipt for each of several concurrent subrequests. Dropping it adds them to the attempt's.
pub(super) struct Receipts<'a> {
    attempt: &'a mut Receipt,
    pub(super) parts: Vec<Receipt>,
}

impl<'a> Receipts<'a> {
    pub(super) fn new(attempt: &'a mut Receipt, count: usize) -> Self {
        Self { attempt, parts: std::iter::repeat_with(Receipt::default).take(count).collect() }
    }
}

impl Drop for Receipts<'_> {
    fn drop(&mut self) {
        let attempt = &mut *self.attempt;
        for Receipt { address, delivery, upstream_request_id, key_retries } in self.parts.drain(..) {
            attempt.address = address.or(attempt.address);
            attempt.delivery.key = delivery.key.or(attempt.delivery.key);
            attempt.delivery.has_spilled |= delivery.has_spilled;
            attempt.upstream_request_id = attempt.upstream_request_id.take().or(upstream_request_id);
            attempt.key_retries += key_retries;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subrequest_that_was_never_sent_erases_nothing() {
        let sent = |number: u32, has_spilled| Receipt {
            address: Some(number),
            delivery: Delivery { key: Some(number), has_spilled },
            upstream_request_id: Some(number.to_string().into()),
            key_retries: 1,
        };
        let mut attempt = Receipt::default();
        let mut receipts = Receipts::new(&mut attempt, 3);
        receipts.parts[0] = sent(1, true);
        receipts.parts[1] = sent(2, false);
        drop(receipts);
        assert!(attempt.delivery == Delivery { key: Some(2), has_spilled: true });
        assert_eq!((attempt.address, attempt.key_retries), (Some(2), 2));
        assert_eq!(attempt.upstream_request_id.as_deref(), Some("1"));
    }
}
