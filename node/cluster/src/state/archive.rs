//! Which rows have left the state, and for which files. A row is always in exactly one of three places:
//!
//! ```text
//!  the ledger's table ── Seal ─▶ closing ── Offer: nodes fetch the file ── Commit ─▶ a volume
//! ```
//!
//! Each step names the volume's number. One that comes twice, or from a deposed leader, is ignored.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::Ledger;
use tollgate_ratelimit::ledger::rows::Rows;

/// Ten a day for 270 years.
const MOST_VOLUMES: usize = 1_000_000;

/// The SHA-256 of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

/// A file of rows that never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Its name.
    pub digest: Digest,
    /// Its length.
    pub bytes: u64,
    /// How many rows it has.
    pub rows: u64,
    /// Its first hour, since 1970.
    pub first_hour: u32,
    /// The first hour after it.
    pub end_hour: u32,
}

/// A step in closing a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// The ledger's rows stop changing, and it begins a new table.
    Seal,
    /// The leader has written them to this file.
    Offer(Volume),
    /// A majority of the voters has that file on disk, so the rows leave the state.
    Commit(Digest),
}

/// Rows on their way into a volume.
#[derive(Clone, Debug, Default)]
pub struct Closing {
    /// Shared, so that they are read without the state's lock.
    pub rows: Arc<Rows>,
    /// Their file, once there is one.
    pub offered: Option<Volume>,
}

/// See the module's text. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Archive {
    /// By their numbers, from 0.
    pub volumes: Arc<Vec<Volume>>,
    /// The next one.
    pub closing: Option<Closing>,
}

impl Archive {
    /// How often the ledger has begun a new table.
    pub fn sealed(&self) -> usize {
        self.volumes.len() + usize::from(self.closing.is_some())
    }

    /// The file that waits for a majority.
    pub fn offered(&self) -> Option<Volume> {
        self.closing.as_ref()?.offered
    }

    pub(super) fn step(&mut self, ledger: &mut Ledger, number: usize, step: Step) {
        if number != self.volumes.len() || number >= MOST_VOLUMES {
            return;
        }
        match (step, &mut self.closing) {
            (Step::Seal, None) => {
                self.closing = Some(Closing { rows: Arc::new(ledger.take_rows()), offered: None });
            }
            (Step::Offer(volume), Some(closing)) => closing.offered = Some(volume),
            (Step::Commit(digest), Some(Closing { offered: Some(volume), .. }))
                if volume.digest == digest =>
            {
                Arc::make_mut(&mut self.volumes).push(*volume);
                self.closing = None;
            }
            (Step::Seal | Step::Offer(_) | Step::Commit(_), _) => {}
        }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}
