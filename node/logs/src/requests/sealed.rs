//! A sealed file is a finished, compressed file of the request log. It has rows (encoded requests) sorted by time, and
//! an index for each searchable column. From start to end, it has:
//!
//! ```text
//! IDs        two hashes per row: of the gateway's and of the provider's request ID
//! columns    for each column, its distinct values and the index of each row's value
//! blocks     the rows
//! footer     the positions of all these sections
//! trailer    the footer's length, and FORMAT
//! ```
//!
//! A search reads the columns that it filters by, and then only the blocks that have a match.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use zstd::bulk::Compressor;

use super::record::{self, COLUMNS, FORMAT, Keys, damaged};
use super::search::Page;
use crate::bundle::Origin;

pub(super) const EXTENSION: &str = "segment";
const BLOCK_ROWS: usize = 256;
/// Bounds the allocation for a damaged section. No intact section is this large.
const MAX_SECTION_BYTES: usize = 256 << 20;
/// Four bytes for the footer's length, and one for `FORMAT`.
const TRAILER_BYTES: u64 = 5;

/// The parts of a sealed file's name. Names are ordered by their newest row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) last_ms: u64,
    pub(super) first_ms: u64,
    /// The number of the open file that the rows came from.
    pub(super) number: u64,
    pub(super) inherited: Option<Inherited>,
}

/// For a file inherited from a node that has left: that node, and its retention setting.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inherited {
    pub(super) origin: Origin,
    pub(super) retention_ms: u64,
}

/// A range of bytes in the file.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Section {
    offset: u64,
    length: usize,
}

/// Up to `BLOCK_ROWS` rows that are compressed together.
#[derive(Serialize, Deserialize)]
struct Block {
    section: Section,
    first_ms: u64,
    last_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Footer {
    rows: usize,
    ids: Section,
    columns: Vec<Section>,
    blocks: Vec<Block>,
}

/// A dictionary-encoded column.
#[derive(Default, Serialize)]
struct Column<'a> {
    /// The distinct values.
    values: Vec<&'a str>,
    /// For each row, the index of its value.
    indexes: Vec<u32>,
}

/// The columns of a file that is being written.
#[derive(Default)]
struct Columns<'a> {
    columns: [Column<'a>; COLUMNS.len()],
    /// For each column, the index of each of its values.
    dictionaries: [HashMap<&'a str, usize>; COLUMNS.len()],
}

/// An encoded row, and its position in the order of a file. Its other keys are read when they are needed, because they
/// are larger than the row itself.
struct SealedRecord<'a> {
    time_ms: u64,
    request_id: &'a str,
    bytes: &'a [u8],
}

/// A sealed file that is open for reading.
pub(super) struct SealedFile {
    file: File,
    footer: Footer,
}

impl Name {
    /// Parses `FIRST_MS-LAST_MS-NUMBER.segment`. An inherited file has `-RETENTION_MS@ID@NAME` before the extension.
    pub(super) fn parse(file: &str) -> Option<Self> {
        let (start, origin) = Origin::split(file.strip_suffix(EXTENSION)?.strip_suffix('.')?)?;
        let mut numbers = start.split('-').map(str::parse::<u64>);
        let mut next = || numbers.next()?.ok();
        let mut name = Self { first_ms: next()?, last_ms: next()?, number: next()?, inherited: None };
        if let Some(origin) = origin {
            name.inherited = Some(Inherited { origin, retention_ms: next()? });
        }
        Some(name)
    }

    pub(super) fn file_name(&self) -> String {
        let suffix = match &self.inherited {
            Some(Inherited { origin, retention_ms }) => format!("-{retention_ms}{}", origin.suffix()),
            None => String::new(),
        };
        format!("{}-{}-{}{suffix}.{EXTENSION}", self.first_ms, self.last_ms, self.number)
    }

    pub(super) fn within(&self, directory: &Path) -> PathBuf {
        directory.join(self.file_name())
    }

    /// The time just after the newest row.
    pub(super) const fn end_ms(&self) -> u64 {
        self.last_ms.saturating_add(1)
    }

    /// The retention of the node that served the requests. `own_ms` is that of this node.
    pub(super) fn retention_ms(&self, own_ms: u64) -> u64 {
        self.inherited.as_ref().map_or(own_ms, |inherited| inherited.retention_ms)
    }
}

/// Creates or replaces a sealed file atomically, unless there are no rows.
pub(super) fn write<'r>(
    directory: &Path,
    number: u64,
    inherited: Option<Inherited>,
    rows: impl Iterator<Item = &'r [u8]>,
) -> io::Result<()> {
    let rows = rows.map(|bytes| {
        let Keys { time_ms, request_id, .. } = Keys::read(bytes)?;
        Ok(SealedRecord { time_ms, request_id, bytes })
    });
    let mut rows = rows.collect::<io::Result<Vec<_>>>()?;
    rows.sort_by_key(|row| (row.time_ms, row.request_id));
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else { return Ok(()) };
    let name = Name { first_ms: first.time_ms, last_ms: last.time_ms, number, inherited };
    let bytes = encode_file(&rows)?;

    let partial = directory.join("partial");
    let mut file = File::create(&partial)?;
    if let Err(error) = file.write_all(&bytes).and_then(|()| file.sync_all()) {
        let _best_effort = fs::remove_file(&partial);
        return Err(error);
    }
    fs::rename(&partial, name.within(directory))?;
    File::open(directory)?.sync_all()
}

fn encode_file(rows: &[SealedRecord<'_>]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut columns = Columns::default();
    for row in rows {
        let keys = Keys::read(row.bytes)?;
        bytes.extend([keys.request_id, keys.upstream_request_id].into_iter().flat_map(hash));
        columns.push(&keys);
    }
    let ids = Section { offset: 0, length: bytes.len() };
    let mut footer = Footer { rows: rows.len(), ids, columns: Vec::new(), blocks: Vec::new() };

    // Level 1 is the fastest of zstd's standard levels.
    let mut compressor = Compressor::new(1)?;
    compressor.include_checksum(true)?;
    let mut add_section = |plain: &[u8]| -> io::Result<Section> {
        let offset = bytes.len() as u64;
        let compressed = compressor.compress(plain)?;
        bytes.extend_from_slice(&compressed);
        Ok(Section { offset, length: compressed.len() })
    };

    for column in columns.columns {
        footer.columns.push(add_section(&encode(&column))?);
    }

    let mut plain = Vec::new();
    for block in rows.chunks(BLOCK_ROWS) {
        plain.clear();
        for row in block {
            record::append(&mut plain, row.bytes);
        }
        footer.blocks.push(Block {
            section: add_section(&plain)?,
            first_ms: block[0].time_ms,
            last_ms: block[block.len() - 1].time_ms,
        });
    }

    let footer_length = add_section(&encode(&footer))?.length;
    bytes.extend(u32::try_from(footer_length).map_err(damaged)?.to_le_bytes());
    bytes.push(FORMAT);
    Ok(bytes)
}

impl<'a> Columns<'a> {
    fn push(&mut self, keys: &Keys<'a>) {
        for (number, value) in keys.columns().into_iter().enumerate() {
            let column = &mut self.columns[number];
            let index = *self.dictionaries[number].entry(value).or_insert(column.values.len());
            if index == column.values.len() {
                column.values.push(value);
            }
            column.indexes.push(u32::try_from(index).expect("a file has far fewer rows"));
        }
    }
}

impl SealedFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let end = file.metadata()?.len().saturating_sub(TRAILER_BYTES);
        let mut trailer = [0; 5];
        file.read_exact_at(&mut trailer, end)?;
        let [length @ .., FORMAT] = trailer else { return Err(damaged("unknown format")) };
        let length = u32::from_le_bytes(length);

        let section = Section { offset: end.saturating_sub(length.into()), length: length as usize };
        let footer = decompress(&file, section)?;
        Ok(Self { footer: postcard::from_bytes(&footer).map_err(damaged)?, file })
    }

    /// Passes the rows that may match the page's search to `page`, starting with the newest block.
    pub(super) fn search(&self, page: &mut Page<'_>) -> io::Result<()> {
        let search = page.search;
        // One flag per row. The ID hashes, and then each filtered column, clear the flags of rows that cannot match.
        let mut candidates = vec![true; self.footer.rows];
        if let Some(id) = &search.id {
            let ids = read(&self.file, self.footer.ids)?;
            let wanted = hash(id);
            let (hashes, _) = ids.as_chunks::<4>();
            for (is_candidate, pair) in candidates.iter_mut().zip(hashes.as_chunks::<2>().0) {
                *is_candidate = pair.contains(&wanted);
            }
        }

        for (name, section) in self.columns().filter(|(name, _)| search.filters(name)) {
            if !candidates.contains(&true) {
                return Ok(());
            }
            let plain = decompress(&self.file, *section)?;
            // Decode only the column's distinct values first. Its indexes are needed only if one of them matches.
            let (values, rest): (Vec<&str>, _) = postcard::take_from_bytes(&plain).map_err(damaged)?;
            let allowed: Vec<bool> = values.iter().map(|value| search.allows(name, value)).collect();
            if !allowed.contains(&true) {
                return Ok(());
            }
            let indexes: Vec<usize> = postcard::from_bytes(rest).map_err(damaged)?;
            for (is_candidate, index) in candidates.iter_mut().zip(indexes) {
                *is_candidate &= allowed.get(index) == Some(&true);
            }
        }

        for (block, candidates) in self.footer.blocks.iter().zip(candidates.chunks(BLOCK_ROWS)).rev() {
            if !page.wants(block.first_ms, block.last_ms) || !candidates.contains(&true) {
                continue;
            }
            let rows = decompress(&self.file, block.section)?;
            for (row, is_candidate) in record::split(&rows).zip(candidates) {
                if *is_candidate {
                    page.offer(row)?;
                }
            }
        }
        Ok(())
    }

    /// Whether any value of a column passes `test`.
    pub(super) fn has(&self, column: &str, test: impl FnMut(&str) -> bool) -> io::Result<bool> {
        let Some((_, section)) = self.columns().find(|(name, _)| *name == column) else {
            return Err(damaged("a column is missing"));
        };
        let plain = decompress(&self.file, *section)?;
        let values: Vec<&str> = postcard::from_bytes(&plain).map_err(damaged)?;
        Ok(values.into_iter().any(test))
    }

    /// All rows, for [`record::split`].
    pub(super) fn rows(&self) -> io::Result<Vec<u8>> {
        let mut rows = Vec::new();
        for block in &self.footer.blocks {
            rows.extend(decompress(&self.file, block.section)?);
        }
        Ok(rows)
    }

    fn columns(&self) -> impl Iterator<Item = (&'static str, &Section)> {
        COLUMNS.into_iter().zip(&self.footer.columns)
    }
}

fn read(file: &File, section: Section) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; section.length.min(MAX_SECTION_BYTES)];
    file.read_exact_at(&mut bytes, section.offset)?;
    Ok(bytes)
}

fn decompress(file: &File, section: Section) -> io::Result<Vec<u8>> {
    let compressed = read(file, section)?;
    // An unknown size gives a buffer of 0 bytes, so that a damaged section fails below.
    let size = match zstd::zstd_safe::get_frame_content_size(&compressed) {
        Ok(Some(size)) => usize::try_from(size).unwrap_or(0),
        Ok(None) | Err(_) => 0,
    };
    zstd::bulk::decompress(&compressed, size.min(MAX_SECTION_BYTES)).map_err(damaged)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("an index is plain data")
}

fn hash(id: &str) -> [u8; 4] {
    crc32fast::hash(id.as_bytes()).to_le_bytes()
}
