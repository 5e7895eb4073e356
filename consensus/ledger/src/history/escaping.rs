//! Embeds a key of the store in the key of a local row, so that the rows of one key lie together and keys keep their order.

/// `start`, and the key with the byte 1 after each zero, and two zeros.
pub(crate) fn escaped(start: &[u8], key: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(start.len() + key.len() + 10);
    row.extend_from_slice(start);
    for byte in key {
        row.push(*byte);
        if *byte == 0 {
            row.push(1);
        }
    }
    row.extend_from_slice(&[0, 0]);
    row
}

/// The key in a row that [`escaped`] has begun with `start`.
pub(crate) fn unescaped(start: &[u8], row: &[u8]) -> Vec<u8> {
    let mut key = Vec::new();
    let mut bytes = row.iter().skip(start.len());
    while let Some(byte) = bytes.next()
        && (*byte != 0 || bytes.next() == Some(&1))
    {
        key.push(*byte);
    }
    key
}
