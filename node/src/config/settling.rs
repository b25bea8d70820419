//! Debounces file changes. Editors truncate, write in chunks and rename, and directories are copied file by file, so
//! contents count as complete only when two consecutive polls match. Contents are compared instead of counting events,
//! because other files in the directory, such as logs, may change constantly.
//!
//! Removing the last Consumer would disable authentication, and may only mean that a file is half written. Such
//! contents must stay unchanged for longer.

use super::closed::CONSUMER;
use super::plan::Text;

/// Contents that keep changing are loaded anyway after this many polls.
pub(super) const MOST_LOOKS: usize = 20;

/// Consecutive identical polls required before loading contents that remove the last Consumer.
const LOOKS_TO_OPEN: usize = 15;

/// Tracks the polls since the files began to differ from the loaded contents.
#[derive(Default)]
pub(super) struct Settling {
    last: Option<Vec<Text>>,
    looks: usize,
    /// Number of consecutive polls that returned `last`.
    still: usize,
}

/// The result of one poll.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// The files match the loaded contents.
    Unchanged,
    /// The files differ and may be half written. Poll again after a delay.
    Again,
    /// The contents are ready to load.
    Settled(Vec<Text>),
}

impl Settling {
    /// Records the current contents, `now`, and decides whether to load them.
    pub(super) fn look(&mut self, loaded: &[Text], now: Vec<Text>) -> Look {
        if now == loaded {
            *self = Self::default();
            return Look::Unchanged;
        }
        self.looks += 1;
        self.still = if self.last.as_ref() == Some(&now) { self.still + 1 } else { 1 };
        let enough = if names_callers(loaded) && !names_callers(&now) { LOOKS_TO_OPEN } else { 2 };
        if self.still >= enough || self.looks >= MOST_LOOKS {
            *self = Self::default();
            return Look::Settled(now);
        }
        self.last = Some(now);
        Look::Again
    }
}

fn names_callers(texts: &[Text]) -> bool {
    texts.iter().filter_map(|text| text.text.as_ref().ok()).any(|text| text.contains(CONSUMER))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<Text> {
        vec![Text { name: "a.yaml".to_owned(), text: Ok(text.to_owned()) }]
    }

    #[test]
    fn texts_are_loaded_when_they_stand_still() {
        let settled = |text| Look::Settled(texts(text));
        #[rustfmt::skip]
        let looks = [
            ("old",  Look::Unchanged),    // some other file changed
            ("",     Look::Again),        // truncated
            ("ne",   Look::Again),        // half of it
            ("new",  Look::Again),        // all of it, which nobody can know yet
            ("new",  settled("new")),     // it stands still
            ("new",  Look::Unchanged),    // loaded now
            ("newer", Look::Again),       // the next edit
            ("new",  Look::Unchanged),    // taken back
            ("newer", Look::Again),       // what was seen before that does not count
            ("newer", settled("newer")),
        ];
        let (mut settling, mut loaded) = (Settling::default(), texts("old"));
        for (at, (now, want)) in looks.into_iter().enumerate() {
            let look = settling.look(&loaded, texts(now));
            assert_eq!(look, want, "look {at}");
            if let Look::Settled(taken) = look {
                loaded = taken;
            }
        }
    }

    #[test]
    fn texts_that_lose_the_last_consumer_stand_still_for_longer() {
        #[rustfmt::skip]
        let rows = [
            ("kind: Consumer", "kind: Gateway",         LOOKS_TO_OPEN, "it may be half a file"),
            ("kind: Consumer", "kind: Consumer # of b", 2,             "somebody is left"),
            ("kind: Gateway",  "kind: Budget",          2,             "nobody was there"),
        ];
        for (loaded, now, want, why) in rows {
            let mut settling = Settling::default();
            let mut looks = (1..).take_while(|_| settling.look(&texts(loaded), texts(now)) == Look::Again);
            assert_eq!(looks.by_ref().last().unwrap_or_default() + 1, want, "{why}");
        }
    }

    #[test]
    fn texts_that_never_stand_still_are_loaded_in_the_end() {
        let mut settling = Settling::default();
        for look in 1..MOST_LOOKS {
            assert_eq!(settling.look(&[], texts(&look.to_string())), Look::Again, "look {look}");
        }
        assert_eq!(settling.look(&[], texts("last")), Look::Settled(texts("last")));
        assert_eq!(settling.look(&[], texts("next")), Look::Again, "and it begins anew");
    }
}
