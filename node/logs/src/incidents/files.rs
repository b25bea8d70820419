//! Stores incidents in one JSON Lines file per hour, named by the hour's number since the Unix epoch. An hour can
//! also have files that are inherited from other nodes.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tollgate_ratelimit::time::{DAY_MS, HOUR_MS};

use super::{Incident, MAX_RESULTS, Search, SearchResults};
use crate::bundle::Origin;
use crate::clock::Expiry;
use crate::disk;

pub(super) const RETENTION_MS: u64 = 30 * DAY_MS;
/// The size limit for all files together. The oldest files are removed first.
const MAX_TOTAL_BYTES: u64 = 1 << 30;
/// The size limit for one file, so that one bad hour does not evict the whole month.
const MAX_HOUR_BYTES: u64 = 64 << 20;
/// The time limit of a search. It is shorter than the timeout of a peer that waits for the result.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// The incident files of this node.
pub(super) struct IncidentFiles {
    pub(super) directory: PathBuf,
}

/// The parts of a file's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    hour: u64,
    pub(super) inherited: Option<Inherited>,
}

/// What identifies a file from another node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inherited {
    pub(super) origin: Origin,
    /// A random number. A node that fails to leave and runs again can pass on a second file for the same hour.
    pub(super) number: u64,
}

impl Name {
    pub(super) fn parse(file: &str) -> Option<Self> {
        let (start, origin) = Origin::split(file.strip_suffix(".jsonl")?)?;
        let (hour, inherited) = match origin {
            Some(origin) => {
                let (hour, number) = start.split_once('-')?;
                (hour, Some(Inherited { origin, number: number.parse().ok()? }))
            }
            None => (start, None),
        };
        Some(Self { hour: u64::from(hour.parse::<u32>().ok()?), inherited })
    }

    pub(super) fn file_name(&self) -> String {
        match &self.inherited {
            Some(Inherited { origin, number }) => format!("{}-{number}{}.jsonl", self.hour, origin.suffix()),
            None => format!("{}.jsonl", self.hour),
        }
    }

    /// The end of the file's hour.
    pub(super) const fn end_ms(&self) -> u64 {
        (self.hour + 1) * HOUR_MS
    }
}

impl IncidentFiles {
    pub(super) fn append(&self, records: &[Incident]) -> io::Result<()> {
        for batch in records.chunk_by(|incident, next| incident.time_ms / HOUR_MS == next.time_ms / HOUR_MS) {
            fs::create_dir_all(&self.directory)?;
            let name = Name { hour: batch[0].time_ms / HOUR_MS, inherited: None };
            let mut file = File::options().create(true).append(true).open(self.path(&name))?;
            if file.metadata()?.len() >= MAX_HOUR_BYTES {
                return Err(io::Error::other("the file for this hour is full"));
            }
            let mut lines = Vec::new();
            for record in batch {
                lines.push(b'\n'); // Written first, because the previous line may be incomplete.
                serde_json::to_writer(&mut lines, record)?;
            }
            file.write_all(&lines)?;
        }
        Ok(())
    }

    /// Atomically replaces an hour's file if `change` changes a record. Returns the number of changed records. Lines
    /// that a crash has left incomplete are dropped, because it is unknown whom they name.
    pub(super) fn rewrite(&self, name: &Name, change: impl Fn(&mut Incident) -> bool) -> io::Result<u64> {
        let old = match fs::read(self.path(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            read => read?,
        };
        let mut new = Vec::with_capacity(old.len());
        let mut changed = 0;
        let mut has_dropped = false;
        for line in old.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let Ok(mut incident) = serde_json::from_slice(line) else {
                has_dropped = true;
                continue;
            };
            new.push(b'\n');
            if change(&mut incident) {
                changed += 1;
                serde_json::to_writer(&mut new, &incident)?;
            } else {
                new.extend_from_slice(line);
            }
        }

        if changed > 0 || has_dropped {
            let partial = self.directory.join("partial");
            let mut file = File::create(&partial)?;
            let written = file.write_all(&new).and_then(|()| file.sync_all());
            written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
            fs::rename(&partial, self.path(name))?;
            File::open(&self.directory)?.sync_all()?;
        }
        Ok(changed)
    }

    /// Removes the files that are too old or exceed the size limit.
    pub(super) fn prune(&self, expiry: Expiry) {
        let mut total = 0;
        for (name, bytes) in self.list() {
            total += bytes;
            if total > MAX_TOTAL_BYTES || expiry.is_due(name.end_ms(), RETENTION_MS) {
                let _retried_in_a_minute = fs::remove_file(self.path(&name));
            }
        }
    }

    /// The name and size in bytes of each file, newest first.
    pub(super) fn list(&self) -> Vec<(Name, u64)> {
        let files =
            disk::entries(&self.directory).filter_map(|(file, bytes)| Some((Name::parse(&file)?, bytes)));
        let mut hours: Vec<_> = files.collect();
        hours.sort_unstable_by(|left, right| right.cmp(left));
        hours
    }

    /// Returns the best matches. `hours` is the result of [`Self::list`], and `found` has the matches that are not on
    /// disk yet. Reads the best-ranked hours first, and stops when no remaining hour can improve the result.
    pub(super) fn search(
        &self,
        search: &Search,
        mut hours: Vec<(Name, u64)>,
        mut found: Vec<Incident>,
    ) -> SearchResults {
        let searched_hours = search.since_ms / HOUR_MS..=search.until_ms.unwrap_or(u64::MAX) / HOUR_MS;
        hours.retain(|(name, _)| searched_hours.contains(&name.hour));
        hours.sort_by_key(|(name, _)| best_rank(search, name.hour));

        let started = Instant::now();
        let mut incomplete = None;
        keep_best(search, &mut found);
        for (name, bytes) in hours {
            let worst_rank = found.get(MAX_RESULTS - 1).map(|last| search.rank(last.time_ms));
            let cannot_improve = worst_rank.is_some_and(|worst| worst < best_rank(search, name.hour));
            if cannot_improve {
                break;
            }
            if started.elapsed() > SEARCH_TIMEOUT {
                incomplete = Some("the search timed out: use a shorter time range".to_owned());
                break;
            }
            if let Err(error) = disk::unless_deleted(self.read(search, (&name, bytes), &mut found)) {
                incomplete = Some(format!("cannot read an incident file: {error}"));
            }
            keep_best(search, &mut found);
        }
        SearchResults { incidents: found, incomplete }
    }

    /// Adds the matches in the first `bytes` of an hour's file to `found`.
    fn read(
        &self,
        search: &Search,
        (name, bytes): (&Name, u64),
        found: &mut Vec<Incident>,
    ) -> io::Result<()> {
        // Skip parsing lines that lack a literal word of the patterns.
        let words = search
            .filters
            .iter()
            .flat_map(|(_, pattern)| pattern.split(|character: char| !character.is_alphanumeric()));
        let words: Vec<&str> = words.collect();
        for line in BufReader::new(File::open(self.path(name))?.take(bytes)).split(b'\n') {
            let line = String::from_utf8(line?).unwrap_or_default();
            if words.iter().all(|word| line.contains(word))
                && let Ok(incident) = serde_json::from_str::<Incident>(&line)
                && search.matches(&incident)
            {
                let origin = name.inherited.as_ref().map(|inherited| inherited.origin.clone());
                found.push(Incident { origin, ..incident });
            }
            // Bound the memory, without sorting after every line.
            if found.len() > 10 * MAX_RESULTS {
                keep_best(search, found);
            }
        }
        Ok(())
    }

    pub(super) fn path(&self, name: &Name) -> PathBuf {
        self.directory.join(name.file_name())
    }
}

/// The best (lowest) [`Search::rank`] that an incident in `hour` can have.
fn best_rank(search: &Search, hour: u64) -> u64 {
    let nearest_ms = search.near_ms.unwrap_or(u64::MAX).clamp(hour * HOUR_MS, (hour + 1) * HOUR_MS);
    search.rank(nearest_ms)
}

/// Sorts `found` by rank, and keeps the best `MAX_RESULTS`.
fn keep_best(search: &Search, found: &mut Vec<Incident>) {
    found.sort_by_key(|incident| search.rank(incident.time_ms));
    found.truncate(MAX_RESULTS);
}
