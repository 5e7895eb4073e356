//! The bytes of the journal's keys, and of a write in its log.

use super::JournalError;
use conclave_engines::engine::{JournalKey, Record};
use conclave_ledger::storage::WriteBatch;
use conclave_protocol::table::Table;
use conclave_protocol::types::Sequence;

pub(super) const KEY_LOG: &[u8] = b"log";
pub(super) const KEY_LOG_BYTES: &[u8] = b"log_bytes";
pub(super) const KEY_NUMBER: &[u8] = &[0];
pub(super) const KEY_TRUNCATED: &[u8] = &[0, 1];
pub(super) const KEY_CLOSED: &[u8] = &[0, 2];
pub(super) const KEY_NAMED: u8 = 1;
const KEY_SEQUENCED: u8 = 2;
/// Above every key.
pub(super) const KEY_END: &[u8] = &[3];

pub(super) fn batch(number: u64, records: Vec<Record>) -> WriteBatch {
    let mut batch = WriteBatch::default();
    for record in records {
        batch.put(Table::Journal, encode_key(record.key), record.bytes);
    }
    batch.put(Table::Journal, KEY_NUMBER, number.to_be_bytes());
    batch
}

pub(super) fn payload_bytes<'a>(records: impl IntoIterator<Item = &'a Record>) -> usize {
    records
        .into_iter()
        .map(|record| 1 + encode_key(record.key).len() + 4 + record.bytes.len())
        .sum()
}

pub(super) fn encode_payload(buffer: &mut Vec<u8>, records: &[Record]) {
    for record in records {
        let key = encode_key(record.key);
        let length = u32::try_from(record.bytes.len()).expect("the log took its size");
        buffer.push(u8::try_from(key.len()).expect("a key is at most 10 bytes"));
        buffer.extend_from_slice(&key);
        buffer.extend_from_slice(&length.to_le_bytes());
        buffer.extend_from_slice(&record.bytes);
    }
}

pub(super) fn decode_payload(number: u64, payload: &[u8]) -> Result<WriteBatch, JournalError> {
    Ok(batch(number, decode_records(number, payload)?))
}

pub(super) fn decode_records(number: u64, mut payload: &[u8]) -> Result<Vec<Record>, JournalError> {
    let mut records = Vec::new();
    while !payload.is_empty() {
        let record = take_record(&mut payload);
        records.push(record.ok_or_else(|| JournalError::Malformed(format!("write {number}")))??);
    }
    Ok(records)
}

fn take_record(payload: &mut &[u8]) -> Option<Result<Record, JournalError>> {
    let (length, rest) = payload.split_first()?;
    let (key, rest) = rest.split_at_checked(usize::from(*length))?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (bytes, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *payload = rest;
    Some(decode_key(key).map(|key| Record { key, bytes: bytes.to_vec(), lazy: false }))
}

pub(super) fn encode_key(key: JournalKey) -> Vec<u8> {
    match key {
        JournalKey::Named(name) => vec![KEY_NAMED, name],
        JournalKey::Sequenced(sequence, part) => {
            let mut key = Vec::with_capacity(10);
            key.push(KEY_SEQUENCED);
            key.extend_from_slice(&sequence.0.to_be_bytes());
            key.push(part);
            key
        }
    }
}

pub(super) fn decode_key(key: &[u8]) -> Result<JournalKey, JournalError> {
    match key {
        [KEY_NAMED, name] => Ok(JournalKey::Named(*name)),
        [KEY_SEQUENCED, sequence @ .., part] => match <[u8; 8]>::try_from(sequence) {
            Ok(sequence) => {
                Ok(JournalKey::Sequenced(Sequence(u64::from_be_bytes(sequence)), *part))
            }
            Err(_) => Err(malformed(key)),
        },
        _ => Err(malformed(key)),
    }
}

fn malformed(key: &[u8]) -> JournalError {
    JournalError::Malformed(format!("the key {key:02x?}"))
}
