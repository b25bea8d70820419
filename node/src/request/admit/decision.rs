//! How long an answer may be that is paid for before it is there: what to ask budgets for, in which order.
//!
//! | | asked for first | then |
//! | --- | --- | --- |
//! | it can be ended on its way | what nine of ten such answers take; more as it grows | what half of them take; at last all that there is, and the upstream is told so |
//! | it can't | a share of what is left | less, as that is refused; the upstream is told how long it may be |
//!
//! Less is asked for only once more is not to be had in this window: what others merely hold is waited for, since a short hold
//! ends in half an answer.

use std::ops::RangeInclusive;

use smallvec::SmallVec;

/// How an answer is kept within what is held for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// It can't get longer than what is held, or no budget asks how long it gets.
    Whole,
    /// More is held as it grows, and it is ended where there is no more.
    Growing,
    /// The upstream is told how long it may be.
    Capped,
}

/// One length to ask for, in output tokens of one answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Try {
    pub(super) length: u64,
    pub(super) way: Way,
}

/// Before answers of a model were seen. Too little for many, which soon hold more; so a small budget serves several at once.
const UNSEEN: [u64; 2] = [64, 32];
/// The Responses API refuses a lower cap, and fewer tokens answer nothing.
const LEAST: u64 = 16;
/// An answer that has to be capped gets this part of what is left, so that some others find something;
const SHARE: u64 = 8;
/// and this one where nobody else is there.
const SHARE_ALONE: u64 = 2;

/// Before answers were seen, nobody is told to keep shorter than this part of what is left.
const CROWD: u64 = 16;

/// What is known when an answer's length has to be chosen.
pub(super) struct Choice<'a> {
    /// The longest that it can get.
    pub(super) longest: u64,
    /// What nine of ten answers take, and what half of them do, if enough were seen.
    pub(super) usual: [Option<u64>; 2],
    /// What a provider writes until it hears that it should not.
    pub(super) ahead: u64,
    /// Whether a length takes at most this part of what is left, when others who come at the same time are thought of.
    pub(super) fits: &'a dyn Fn(u64, u64) -> bool,
    /// Whether there is as much at all.
    pub(super) is_there: &'a dyn Fn(u64) -> bool,
    /// Whether nobody else holds anything.
    pub(super) is_alone: bool,
}

impl Choice<'_> {
    /// For an answer that can be ended.
    pub(super) fn growing(&self) -> SmallVec<[Try; 3]> {
        let [most, half] = self.usual_lengths();
        let mut tries = self.tries([most + self.ahead, half + self.ahead], Way::Growing);
        // The end of the budget: all that there is, if half of such answers need no more, or if nobody knows. What other nodes
        // hold is not seen here, so the least is asked for in any case: only its refusal is final.
        let least = self.usual[1].unwrap_or(0).max(LEAST);
        let there = most_there(least..=half + self.ahead, self.is_there);
        if tries.iter().all(|one| one.length > there) {
            tries.push(Try { length: there, way: Way::Capped });
        }
        tries
    }

    /// For one that can't.
    pub(super) fn capped(&self) -> SmallVec<[Try; 3]> {
        let share = if self.is_alone { SHARE_ALONE } else { SHARE };
        let mut fair = self.longest;
        let has_all = self.is_alone && (self.fits)(fair, 1);
        while !has_all && fair > LEAST && !(self.fits)(fair, share) {
            fair = (fair / 2).max(LEAST);
        }
        if let [Some(most), Some(half)] = self.usual {
            return self.tries([fair.max(most), most.max(LEAST), half.max(LEAST)], Way::Capped);
        }
        // The first answers tell how long they get, and whether they can be ended: that is waited for.
        let least = if self.is_alone {
            most_there(LEAST..=UNSEEN[0] + 1, self.is_there)
        } else {
            UNSEEN[0].max(most_there(LEAST..=self.longest, self.is_there) / CROWD)
        };
        self.tries([fair.max(least)], Way::Capped)
    }

    fn usual_lengths(&self) -> [u64; 2] {
        let [most, half] = self.usual;
        [most.unwrap_or(UNSEEN[0]), half.unwrap_or(UNSEEN[1])]
    }

    /// Falling, each once.
    fn tries<const N: usize>(&self, lengths: [u64; N], way: Way) -> SmallVec<[Try; 3]> {
        let mut lengths = lengths.map(|length| length.min(self.longest));
        lengths.sort_unstable_by(|one, other| other.cmp(one));
        let mut tries: SmallVec<[Try; 3]> = lengths
            .into_iter()
            .map(|length| Try { length, way: if length == self.longest { Way::Whole } else { way } })
            .collect();
        tries.dedup();
        tries
    }
}

/// The longest of these that there is as much for, without the last; the shortest if there is not.
pub(super) fn most_there(lengths: RangeInclusive<u64>, is_there: impl Fn(u64) -> bool) -> u64 {
    let (mut there, mut not_there) = (*lengths.start(), *lengths.end());
    while there + 1 < not_there {
        let middle = u64::midpoint(there, not_there);
        if is_there(middle) { there = middle } else { not_there = middle }
    }
    there
}

#[cfg(test)]
mod tests {
    use super::Way::{Capped, Growing, Whole};
    use super::*;

    fn tried(tries: &[Try]) -> Vec<(u64, Way)> {
        tries.iter().map(|one| (one.length, one.way)).collect()
    }

    /// The longest, what is usual, what is left, whether somebody else is there; what is asked for where it can be ended, and
    /// where not.
    type Case<'a> = (u64, [Option<u64>; 2], u64, bool, &'a [(u64, Way)], &'a [(u64, Way)], &'a str);

    #[test]
    fn less_is_asked_for_as_more_is_refused() {
        let usual = [Some(400), Some(100)];
        #[rustfmt::skip]
        let rows: [Case<'_>; 12] = [
            (64_000, usual,        50_000,  false, &[(410, Growing), (110, Growing), (109, Capped)], &[(16_000, Capped), (400, Capped), (100, Capped)], "alone it gets half"),
            (64_000, usual,        100_000, true,  &[(410, Growing), (110, Growing), (109, Capped)], &[(8_000, Capped), (400, Capped), (100, Capped)],  "others want some, too"),
            (64_000, [None, None], 100_000, true,  &[(74, Growing), (42, Growing), (41, Capped)], &[(8_000, Capped)],  "nobody knows yet"),
            (200,    usual,        100_000, true,  &[(200, Whole), (110, Growing), (109, Capped)],   &[(200, Whole), (100, Capped)],                    "no more than was asked for"),
            (64_000, usual,        800,     true,  &[(410, Growing), (110, Growing), (109, Capped)], &[(400, Capped), (100, Capped)],                   "nearly nothing is left"),
            (64_000, usual,        105,     true,  &[(410, Growing), (110, Growing), (105, Capped)], &[(400, Capped), (100, Capped)],                   "the last of it"),
            (64_000, usual,        50,      true,  &[(410, Growing), (110, Growing), (100, Capped)], &[(400, Capped), (100, Capped)],                   "other nodes may have as much"),
            (64_000, [None, None], 30,      true,  &[(74, Growing), (42, Growing), (30, Capped)],    &[(64, Capped)],                                   "it may be enough"),
            (64_000, [None, None], 50,      false, &[(74, Growing), (42, Growing), (41, Capped)],    &[(50, Capped)],                                   "nor will anybody else come"),
            (64_000, [None, None], 400,     true,  &[(74, Growing), (42, Growing), (41, Capped)],    &[(64, Capped)],                                   "a small budget for many"),
            (500,    usual,        800,     false, &[(410, Growing), (110, Growing), (109, Capped)], &[(500, Whole), (400, Capped), (100, Capped)],    "alone it gets all that it asks for"),
            (5,      usual,        800,     true,  &[(5, Whole)],                     &[(5, Whole)],                                     "a short one is asked for whole"),
        ];
        for (longest, usual, left, has_others, growing, capped, why) in rows {
            let fits = |length: u64, share: u64| length <= left / share;
            let is_there = |length: u64| length <= left;
            let choice =
                Choice { longest, usual, ahead: 10, fits: &fits, is_there: &is_there, is_alone: !has_others };
            assert_eq!(tried(&choice.growing()), growing, "{why}");
            assert_eq!(tried(&choice.capped()), capped, "{why}");
        }
    }
}
