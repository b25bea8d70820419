//! The fuzz target for the replay of a node's journal.
//!
//! A fuzzer cannot guess checksums. So the input is read both as a file, and as a list of records that get the right
//! lengths and checksums.

use tollgate_ratelimit::journal::{BootId, Writer, replay, unreported_rows};

/// Each line is a record's name and its bytes in hexadecimal.
const GOLDEN_RECORDS: &str = include_str!("../../../ratelimit/testdata/journal/records.txt");
const GOLDEN_FILE: &str = include_str!("../../../ratelimit/testdata/journal/file.txt");
/// Separates the records of the list. No golden record contains it.
const SEPARATOR: u8 = 0xfe;

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let decode = |text: &str| hex::decode(text.trim()).expect("the golden files are hexadecimal");
    let records = GOLDEN_RECORDS.lines().filter_map(|line| line.split_once(' '));
    let records: Vec<Vec<u8>> = records.map(|(_, bytes)| decode(bytes)).collect();

    // The samples are the golden file, every prefix of the golden records, and each record followed by two fixed ones.
    // A journal starts with the first golden record or with a checkpoint, so trying each record first covers both.
    let mut samples = vec![decode(GOLDEN_FILE)];
    for (index, record) in records.iter().enumerate() {
        samples.push(records[..=index].join(&SEPARATOR));
        samples.push([record, &records[1], &records[3]].map(Vec::as_slice).join(&SEPARATOR));
    }
    samples
}

pub(crate) fn check(variant: u8, input: &[u8]) -> bool {
    let is_file = check_file(variant, input);
    let is_list = check_file(variant, &with_checksums(input));
    is_file || is_list
}

/// Turns a list of records into a journal file. The writer fills in the checksums.
fn with_checksums(list: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut writer = Writer::begin(1, &mut file);
    for record in list.split(|byte| *byte == SEPARATOR) {
        let length = u32::try_from(record.len()).expect("inputs are small");
        let unknown_checksum = [0; 4];
        writer.append_frames(&[&length.to_le_bytes(), &unknown_checksum, record].concat(), &mut file);
    }
    file
}

/// Replays a file, and asserts that neither a damaged tail nor a checkpoint changes the state. Returns whether the file
/// is readable. `variant` is the number of the last batch of ledger rows that the cluster has applied.
fn check_file(variant: u8, file: &[u8]) -> bool {
    let boot = BootId::default();
    let Ok(replayed) = replay(file, boot) else { return false };
    drop(unreported_rows(&replayed, Some(u64::from(variant))));

    if let Some(truncation) = &replayed.truncation {
        let intact = replay(&file[..truncation.at_byte], boot).expect("the part before the damage is valid");
        assert_eq!(intact.state.entries(), replayed.state.entries(), "a damaged record changed the state");
    }

    let mut next_file = Vec::new();
    if Writer::begin(2, &mut next_file).checkpoint(&replayed.state, &mut next_file).is_ok() {
        let restored = replay(&next_file, boot).expect("a checkpoint is valid");
        assert_eq!(restored.state.entries(), replayed.state.entries(), "a checkpoint changed the state");
    }
    true
}
