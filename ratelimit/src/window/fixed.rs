//! Fixed windows that follow a calendar. Seconds and minutes are computed directly, because time zones differ by whole
//! minutes. Longer periods use a list of boundaries. The node that proposes the budget computes the list and puts it in
//! the command, so nodes with different time zone data still agree.
//!
//! A *boundary* is the instant at which one window ends and the next begins, so `n` boundaries define `n - 1` windows.
//! The list is finite, and is extended before it runs out.

use serde::{Deserialize, Serialize};

use crate::invalid::InvalidField;
use crate::time::{Span, Timestamp};

/// Max boundaries per budget: more than a year of hours, or decades of days.
pub const MAX_BOUNDARIES: usize = 10_000;
/// Max length of a time zone name. The longest IANA name has 32 bytes.
const MAX_ZONE_BYTES: usize = 64;

/// How often a fixed window resets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Period {
    /// Each second.
    Second,
    /// Each minute.
    Minute,
    /// Each local hour.
    Hour,
    /// Each local day, which has 23 or 25 hours when the clock changes.
    Day,
    /// Each week, starting on Monday by default.
    Week,
    /// Each month, starting on the first by default.
    Month,
    /// Each year, starting on January 1 by default.
    Year,
}

/// A window that follows a calendar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fixed {
    /// How often the window resets.
    pub every: Period,
    /// The IANA time zone name, optionally followed by a custom start. See [`Start`].
    ///
    /// [`Start`]: super::Start
    pub zone: String,
    /// At least two window boundaries in ascending order. Empty for seconds and minutes.
    pub boundaries: Vec<Timestamp>,
}

impl Fixed {
    /// The window that contains `at`. `None` outside the known boundaries.
    pub fn span_at(&self, at: Timestamp) -> Option<Span> {
        if let Some(length_ms) = self.every.length_ms() {
            let start = Timestamp(at.0 - at.0 % length_ms);
            return Some(Span { start, end: start.plus(length_ms) });
        }

        let end_index = self.boundaries.partition_point(|boundary| *boundary <= at);
        let start_index = end_index.checked_sub(1)?;
        let start = *self.boundaries.get(start_index)?;
        let end = *self.boundaries.get(end_index)?;
        Some(Span { start, end })
    }

    /// The window to charge for spend at `at`. Unlike [`Fixed::span_at`], this also covers times outside the known
    /// boundaries, because spend that has already happened must be charged somewhere.
    pub fn span_to_charge(&self, at: Timestamp) -> Option<Span> {
        // Spend from before the first boundary goes to the first window.
        let charged_at = self.boundaries.first().map_or(at, |first| at.max(*first));
        if let Some(span) = self.span_at(charged_at) {
            return Some(span);
        }
        // Spend after the last boundary goes to the window that begins there, whose end is not known yet.
        let last = *self.boundaries.last()?;
        Some(Span { start: last, end: Timestamp::NEVER })
    }

    /// Whether the known windows end at or before `at`. Seconds and minutes never run out.
    pub fn runs_out_before(&self, at: Timestamp) -> bool {
        self.every.length_ms().is_none() && self.boundaries.last().is_none_or(|last| *last <= at)
    }

    /// Appends the boundaries in `later` that follow the known ones, and drops old windows. The window that contains
    /// `at` is kept, and so is the one before it, which late settlements still refer to. Changes nothing on error.
    pub fn extend(&mut self, later: &[Timestamp], at: Timestamp) -> Result<(), InvalidField> {
        if self.every.length_ms().is_some() {
            return Err(self.unexpected_boundaries(later.len()));
        }
        check_ascending(later)?;

        // A window is identified by the index of the boundary at which it starts.
        let current = self.boundaries.partition_point(|boundary| *boundary <= at).saturating_sub(1);
        let previous = current.saturating_sub(1);
        // Keep at least one window, so that the list never becomes empty.
        let last_window = self.boundaries.len().saturating_sub(2);
        let dropped = previous.min(last_window);

        let first_new = match self.boundaries.last() {
            Some(last_known) => later.partition_point(|boundary| boundary <= last_known),
            None => 0,
        };
        let new = later.get(first_new..).unwrap_or_default();
        if self.boundaries.len() - dropped + new.len() > MAX_BOUNDARIES {
            return Err(InvalidField::new("boundaries", format!("at most {MAX_BOUNDARIES} in total")));
        }

        self.boundaries.drain(..dropped);
        self.boundaries.extend_from_slice(new);
        Ok(())
    }

    /// Validates the window.
    pub(super) fn check(&self) -> Result<(), InvalidField> {
        let zone = self.zone.as_str();
        let is_visible_ascii = zone.bytes().all(|byte| byte.is_ascii_graphic());
        if zone.is_empty() || zone.len() > MAX_ZONE_BYTES || !is_visible_ascii {
            let expected = format!("a time zone name of 1 to {MAX_ZONE_BYTES} ASCII characters");
            return Err(InvalidField::new("zone", expected));
        }
        let count = self.boundaries.len();
        match self.every.length_ms() {
            Some(_) if count > 0 => Err(self.unexpected_boundaries(count)),
            None if !(2..=MAX_BOUNDARIES).contains(&count) => {
                Err(InvalidField::new("boundaries", format!("2 to {MAX_BOUNDARIES} entries, not {count}")))
            }
            Some(_) | None => check_ascending(&self.boundaries),
        }
    }

    fn unexpected_boundaries(&self, count: usize) -> InvalidField {
        InvalidField::new("boundaries", format!("none for the period {:?}, not {count}", self.every))
    }
}

impl Period {
    /// The number of boundaries to store with a budget. It gets more a week before they run out, so each count covers
    /// well over a week. Seconds and minutes need none, because their windows are computed directly.
    pub const fn stored_boundaries(self) -> usize {
        match self {
            Self::Second | Self::Minute => 0,
            Self::Hour => 400,
            Self::Day => 64,
            Self::Week | Self::Month | Self::Year => 14,
        }
    }

    /// The length of every window, or `None` if windows follow a list of boundaries.
    fn length_ms(self) -> Option<u64> {
        match self {
            Self::Second => Some(1_000),
            Self::Minute => Some(60_000),
            Self::Hour | Self::Day | Self::Week | Self::Month | Self::Year => None,
        }
    }
}

fn check_ascending(boundaries: &[Timestamp]) -> Result<(), InvalidField> {
    match boundaries.windows(2).find(|pair| pair[0] >= pair[1]) {
        Some(pair) => Err(InvalidField::new(
            "boundaries",
            format!("strictly ascending times, not {} after {}", pair[1].0, pair[0].0),
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
#[path = "fixed_test.rs"]
mod tests;
