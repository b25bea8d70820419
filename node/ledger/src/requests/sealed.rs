//! A sealed part of the log: rows in order, with an index for each column.
//!
//! ```text
//! IDs: two hashes per row │ column: its distinct values, and each row's │ … │ block of rows │ … │ footer │ length │ FORMAT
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

pub(super) const EXTENSION: &str = "segment";
const BLOCK_ROWS: usize = 256;
/// More than any section needs.
const MAX_SECTION_BYTES: usize = 256 << 20;
const TRAILER_BYTES: u64 = 5;

/// What a sealed file's name tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) last_ms: u64,
    pub(super) first_ms: u64,
    /// That of the open file which it was made from.
    pub(super) number: u64,
}

/// An offset and a length.
type Section = (u64, usize);

#[derive(Serialize, Deserialize)]
struct Footer {
    rows: usize,
    ids: Section,
    columns: Vec<Section>,
    /// Each with the times of its first and last row.
    blocks: Vec<(Section, u64, u64)>,
}

/// The distinct values, and the index of each row's value.
type Column<'a> = (Vec<&'a str>, Vec<usize>);

pub(super) struct SealedFile {
    file: File,
    footer: Footer,
}

impl Name {
    pub(super) fn parse(file: &str) -> Option<Self> {
        let mut numbers = file.strip_suffix(EXTENSION)?.strip_suffix('.')?.split('-').map(str::parse);
        let mut next = || numbers.next()?.ok();
        Some(Self { first_ms: next()?, last_ms: next()?, number: next()? })
    }

    pub(super) fn within(self, directory: &Path) -> PathBuf {
        directory.join(format!("{}-{}-{}.{EXTENSION}", self.first_ms, self.last_ms, self.number))
    }
}

/// Creates or replaces a sealed file atomically, unless there are no rows.
pub(super) fn write<'r>(
    directory: &Path,
    number: u64,
    rows: impl Iterator<Item = &'r [u8]>,
) -> io::Result<()> {
    let mut rows = rows.map(|row| Ok((Keys::read(row)?, row))).collect::<io::Result<Vec<_>>>()?;
    rows.sort_by(|(one, _), (other, _)| one.position().cmp(&other.position()));
    let Some(((first, _), (last, _))) = rows.first().zip(rows.last()) else { return Ok(()) };
    let ids = rows.iter().flat_map(|(keys, _)| [keys.request_id, keys.upstream_request_id]);
    let mut bytes = ids.flat_map(hash).collect::<Vec<u8>>();
    let mut compressor = Compressor::new(1)?;
    compressor.include_checksum(true)?;
    let mut footer =
        Footer { rows: rows.len(), ids: (0, bytes.len()), columns: Vec::new(), blocks: Vec::new() };
    let mut add = |plain: &[u8]| {
        let offset = bytes.len() as u64;
        let compressed = compressor.compress(plain)?;
        bytes.extend_from_slice(&compressed);
        io::Result::Ok((offset, compressed.len()))
    };
    for column in columns(rows.iter().map(|(keys, _)| keys)) {
        footer.columns.push(add(&encode(&column))?);
    }
    let mut plain = Vec::new();
    for block in rows.chunks(BLOCK_ROWS) {
        plain.clear();
        for (_, row) in block {
            record::append(&mut plain, row);
        }
        footer.blocks.push((add(&plain)?, block[0].0.time_ms, block[block.len() - 1].0.time_ms));
    }
    let (_, length) = add(&encode(&footer))?;
    bytes.extend(u32::try_from(length).map_err(damaged)?.to_le_bytes().into_iter().chain([FORMAT]));
    let partial = directory.join("partial");
    let mut file = File::create(&partial)?;
    file.write_all(&bytes).and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(&partial)))?;
    fs::rename(&partial, Name { first_ms: first.time_ms, last_ms: last.time_ms, number }.within(directory))?;
    File::open(directory)?.sync_all()
}

fn columns<'a>(rows: impl Iterator<Item = &'a Keys<'a>>) -> impl Iterator<Item = Column<'a>> {
    let mut all: [(Column<'a>, HashMap<&str, usize>); COLUMNS.len()] = Default::default();
    for keys in rows {
        for (((values, indexes), known), value) in all.iter_mut().zip(keys.columns()) {
            let index = *known.entry(value).or_insert(values.len());
            values.extend((index == values.len()).then_some(value));
            indexes.push(index);
        }
    }
    all.into_iter().map(|(column, _)| column)
}

impl SealedFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let end = file.metadata()?.len().saturating_sub(TRAILER_BYTES);
        let mut trailer = [0; 5];
        file.read_exact_at(&mut trailer, end)?;
        let [length @ .., FORMAT] = trailer else { return Err(damaged("unknown format")) };
        let length = u32::from_le_bytes(length);
        let footer = decompress(&file, (end.saturating_sub(length.into()), length as usize))?;
        Ok(Self { footer: postcard::from_bytes(&footer).map_err(damaged)?, file })
    }

    /// Offers the rows that may match, newest first.
    pub(super) fn search(&self, page: &mut Page<'_>) -> io::Result<()> {
        let search = page.search;
        let mut candidates = vec![true; self.footer.rows];
        if let Some(id) = &search.id {
            let ids = read(&self.file, self.footer.ids)?;
            let wanted = hash(id);
            for (is_candidate, pair) in candidates.iter_mut().zip(ids.as_chunks::<4>().0.as_chunks::<2>().0) {
                *is_candidate = pair.contains(&wanted);
            }
        }
        for (name, section) in
            COLUMNS.into_iter().zip(&self.footer.columns).filter(|(name, _)| search.filters(name))
        {
            if !candidates.contains(&true) {
                return Ok(());
            }
            let plain = decompress(&self.file, *section)?;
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
        for (&(section, first_ms, last_ms), candidates) in
            self.footer.blocks.iter().zip(candidates.chunks(BLOCK_ROWS)).rev()
        {
            if page.wants(first_ms, last_ms) && candidates.contains(&true) {
                let block = decompress(&self.file, section)?;
                record::split(&block)
                    .zip(candidates)
                    .filter(|(_, is)| **is)
                    .try_for_each(|(row, _)| page.offer(row))?;
            }
        }
        Ok(())
    }

    /// Whether any value of a column passes `test`.
    pub(super) fn has(&self, column: &str, test: impl FnMut(&str) -> bool) -> io::Result<bool> {
        let found = COLUMNS.into_iter().zip(&self.footer.columns).find(|(name, _)| *name == column);
        let plain = decompress(&self.file, *found.ok_or_else(|| damaged("a column is missing"))?.1)?;
        Ok(postcard::from_bytes::<Vec<&str>>(&plain).map_err(damaged)?.into_iter().any(test))
    }

    /// All rows, for [`record::split`].
    pub(super) fn rows(&self) -> io::Result<Vec<u8>> {
        let blocks = self.footer.blocks.iter().map(|(section, ..)| decompress(&self.file, *section));
        Ok(blocks.collect::<io::Result<Vec<_>>>()?.concat())
    }
}

fn read(file: &File, (offset, length): Section) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length.min(MAX_SECTION_BYTES)];
    file.read_exact_at(&mut bytes, offset).map(|()| bytes)
}

fn decompress(file: &File, section: Section) -> io::Result<Vec<u8>> {
    let compressed = read(file, section)?;
    let size = zstd::zstd_safe::get_frame_content_size(&compressed)
        .ok()
        .flatten()
        .and_then(|size| usize::try_from(size).ok());
    zstd::bulk::decompress(&compressed, size.unwrap_or(0).min(MAX_SECTION_BYTES)).map_err(damaged)
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("an index is plain data")
}

fn hash(id: &str) -> [u8; 4] {
    crc32fast::hash(id.as_bytes()).to_le_bytes()
}
