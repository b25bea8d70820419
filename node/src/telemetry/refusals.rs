//! The last requests that were refused, or whose answers budgets ended, with what their clients were told: for the one who is asked why it does not work.
//! Kept in memory, a bounded number of them, so that one consumer who is refused all day does not push out the others; the access
//! log has all.

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use serde::Serialize;
use tollgate_runtime::clock;

use super::context::{End, Trail};
use crate::identity::consumer::Consumer;

/// Of one consumer; its older ones make room.
const MOST_OF_ONE: usize = 100;
/// Of all; those who have most make room.
const MOST: usize = 2_000;
/// Messages repeat names that clients choose: of longer ones the beginning is kept.
const LONGEST: usize = 500;

/// See the file's purpose.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    /// With their numbers.
    by_consumer: HashMap<Option<String>, VecDeque<(u64, Refused)>>,
    count: usize,
    next: u64,
}

/// One of them.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Refused {
    time_ms: u64,
    request_id: String,
    status: u16,
    reason: &'static str,
    message: String,
    /// The budget that had too little.
    budget: Option<String>,
    consumer: Option<String>,
    model: String,
    route: Option<String>,
}

impl Refusals {
    /// Keeps a request that ended with a no, or before its answer was whole since a budget had no more for it.
    pub(super) fn record(&self, trail: &Trail) {
        if !matches!(trail.end, End::Refused(_) | End::Landed) {
            return;
        }
        self.keep(Refused {
            time_ms: clock::unix_ms(),
            request_id: trail.request_id().to_owned(),
            status: trail.status.as_u16(),
            reason: trail.end.name(),
            budget: trail.budget.clone(),
            message: beginning(&trail.said).to_owned(),
            consumer: trail.consumer.as_ref().map(Consumer::name).map(str::to_owned),
            model: beginning(&trail.original_model).to_owned(),
            route: trail.rule.as_ref().map(|rule| rule.route.to_string()),
        });
    }

    fn keep(&self, refused: Refused) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Kept { by_consumer, count, next } = &mut *kept;
        let own = by_consumer.entry(refused.consumer.clone()).or_default();
        own.push_back((*next, refused));
        *next += 1;
        if own.len() > MOST_OF_ONE {
            own.pop_front();
        } else if *count < MOST {
            *count += 1;
        } else if let Some(longest) =
            by_consumer.values_mut().max_by_key(|one| (one.len(), Reverse(one[0].0)))
        {
            longest.pop_front();
            by_consumer.retain(|_, one| !one.is_empty());
        }
    }

    /// The newest first, of all or of one consumer: as `namespace/name`, or its name alone.
    pub(crate) fn last(&self, consumer: Option<&str>, most: usize) -> Vec<Refused> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let wanted = kept.by_consumer.iter().filter(|(name, _)| is_meant(name.as_deref(), consumer));
        let mut found: Vec<&(u64, Refused)> = wanted.flat_map(|(_, of_one)| of_one).collect();
        found.sort_unstable_by_key(|(number, _)| Reverse(*number));
        found.into_iter().take(most).map(|(_, refused)| refused.clone()).collect()
    }
}

fn is_meant(name: Option<&str>, asked: Option<&str>) -> bool {
    let Some(asked) = asked else { return true };
    let Some(name) = name else { return false };
    name == asked || name.split_once('/').is_some_and(|(_, short)| short == asked)
}

pub(super) fn beginning(text: &str) -> &str {
    &text[..text.floor_char_boundary(LONGEST)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refuse(refusals: &Refusals, consumer: &str, time_ms: u64) {
        refusals.keep(Refused { consumer: Some(consumer.to_owned()), time_ms, ..Refused::default() });
    }

    fn times(refusals: &Refusals, consumer: Option<&str>, most: usize) -> Vec<u64> {
        refusals.last(consumer, most).iter().map(|one| one.time_ms).collect()
    }

    #[test]
    fn who_is_refused_all_day_does_not_push_out_the_others() {
        let refusals = Refusals::default();
        refuse(&refusals, "a/quiet", 1);
        for time_ms in 2..5_000 {
            refuse(&refusals, "a/loud", time_ms);
        }
        assert_eq!(times(&refusals, None, 2), [4_999, 4_998], "the newest first");
        assert_eq!(times(&refusals, Some("quiet"), 9), [1]);
        assert_eq!(times(&refusals, Some("a/quiet"), 9), [1]);
        assert_eq!(times(&refusals, Some("a/loud"), usize::MAX).len(), MOST_OF_ONE);
        assert_eq!(times(&refusals, Some("b/quiet"), 9), [] as [u64; 0], "somebody else");
    }

    #[test]
    fn all_together_are_bounded() {
        let refusals = Refusals::default();
        for time_ms in 0..10 {
            refuse(&refusals, "a/first", time_ms);
        }
        for number in 0..3_000 {
            refuse(&refusals, &format!("a/{number}"), 10 + number);
        }
        assert_eq!(times(&refusals, None, usize::MAX).len(), MOST);
        assert!(times(&refusals, Some("first"), 99).len() <= 1, "who has most makes room first");
        assert_eq!(times(&refusals, Some("2999"), 9), [3_009]);
    }
}
