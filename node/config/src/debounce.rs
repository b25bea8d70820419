//! Debounces file changes. Editors truncate, write in chunks and rename, and directories are copied file by file, so
//! contents count as complete only when two consecutive polls match. Contents are compared instead of counting events,
//! because other files in the directory, such as logs, may change constantly.
//!
//! Removing the last Consumer would disable authentication, and may only mean that a file is half written. Such
//! contents must stay unchanged for longer.

use super::fail_closed::AUTH_KINDS;
use super::plan::FileText;

/// Contents that keep changing are loaded anyway after this many polls.
pub(super) const MAX_POLLS: usize = 20;

/// Consecutive identical polls required before loading contents that remove the last Consumer.
const POLLS_TO_DISABLE_AUTH: usize = 15;

/// Tracks the polls since the files began to differ from the loaded contents.
#[derive(Default)]
pub(super) struct Debouncer {
    last: Option<Vec<FileText>>,
    polls: usize,
    /// Number of consecutive polls that returned `last`.
    stable_polls: usize,
}

/// The result of one poll.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PollResult {
    /// The files match the loaded contents.
    Unchanged,
    /// The files differ and may be half written. Poll again after a delay.
    Pending,
    /// The contents are ready to load.
    Stable(Vec<FileText>),
}

impl Debouncer {
    /// Records the current contents, `now`, and decides whether to load them.
    pub(super) fn poll(&mut self, loaded: &[FileText], now: Vec<FileText>) -> PollResult {
        if now == loaded {
            *self = Self::default();
            return PollResult::Unchanged;
        }
        self.polls += 1;
        self.stable_polls = if self.last.as_ref() == Some(&now) { self.stable_polls + 1 } else { 1 };
        let required =
            if mentions_consumer(loaded) && !mentions_consumer(&now) { POLLS_TO_DISABLE_AUTH } else { 2 };
        if self.stable_polls >= required || self.polls >= MAX_POLLS {
            *self = Self::default();
            return PollResult::Stable(now);
        }
        self.last = Some(now);
        PollResult::Pending
    }
}

fn mentions_consumer(texts: &[FileText]) -> bool {
    texts
        .iter()
        .filter_map(|text| text.text.as_ref().ok())
        .any(|text| AUTH_KINDS.iter().any(|kind| text.contains(kind)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<FileText> {
        vec![FileText { name: "a.yaml".to_owned(), text: Ok(text.to_owned()), server_list: None }]
    }

    #[test]
    fn files_are_loaded_once_stable() {
        let settled = |text| PollResult::Stable(texts(text));
        #[rustfmt::skip]
        let polls = [
            ("old",  PollResult::Unchanged),    // some other file changed
            ("",     PollResult::Pending),        // truncated
            ("ne",   PollResult::Pending),        // half of it
            ("new",  PollResult::Pending),        // all of it, which nobody can know yet
            ("new",  settled("new")),     // stable
            ("new",  PollResult::Unchanged),    // loaded now
            ("newer", PollResult::Pending),       // the next edit
            ("new",  PollResult::Unchanged),    // taken back
            ("newer", PollResult::Pending),       // what was seen before that does not count
            ("newer", settled("newer")),
        ];
        let mut debouncer = Debouncer::default();
        let mut loaded = texts("old");
        for (at, (now, want)) in polls.into_iter().enumerate() {
            let look = debouncer.poll(&loaded, texts(now));
            assert_eq!(look, want, "look {at}");
            if let PollResult::Stable(taken) = look {
                loaded = taken;
            }
        }
    }

    #[test]
    fn removing_the_last_consumer_needs_more_stable_polls() {
        #[rustfmt::skip]
        let rows = [
            ("kind: Consumer", "kind: Gateway",         POLLS_TO_DISABLE_AUTH, "it may be half a file"),
            ("kind: Consumer", "kind: Consumer # of b", 2,             "a Consumer remains"),
            ("kind: Gateway",  "kind: Budget",          2,             "there was no Consumer"),
        ];
        for (loaded, now, want, why) in rows {
            let mut debouncer = Debouncer::default();
            let mut polls =
                (1..).take_while(|_| debouncer.poll(&texts(loaded), texts(now)) == PollResult::Pending);
            assert_eq!(polls.by_ref().last().unwrap_or_default() + 1, want, "{why}");
        }
    }

    #[test]
    fn constantly_changing_files_are_loaded_eventually() {
        let mut debouncer = Debouncer::default();
        for look in 1..MAX_POLLS {
            assert_eq!(debouncer.poll(&[], texts(&look.to_string())), PollResult::Pending, "look {look}");
        }
        assert_eq!(debouncer.poll(&[], texts("last")), PollResult::Stable(texts("last")));
        assert_eq!(debouncer.poll(&[], texts("next")), PollResult::Pending, "the count restarts");
    }
}
