//! Expands the Huffman code in a block of HPACK (RFC 7541, §5 and §6).
//!
//! The decoder of `loona-hpack` does that too, but builds its tables again for each string. One request with thousands of empty
//! strings would stall the gateway for seconds.

use loona_hpack::encoder::encode_integer;
use loona_hpack::huffman::HuffmanDecoder;

/// The same fields with plain strings; `None` if the block is malformed.
pub(crate) fn expand(mut block: &[u8], decoder: &mut HuffmanDecoder) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    while let field @ [first, ..] = block {
        let (bits, is_literal) = match first {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let has_name = integer(&mut block, bits)? == 0;
        plain.extend_from_slice(&field[..field.len() - block.len()]);
        for _ in 0..if is_literal { 1 + u8::from(has_name) } else { 0 } {
            let is_coded = *block.first()? >= 0x80;
            let length = integer(&mut block, 7)?;
            let text = block.split_off(..length)?;
            let decoded = if is_coded { Some(decoder.decode(text).ok()?) } else { None };
            put_text(&mut plain, decoded.as_deref().unwrap_or(text));
        }
    }
    Some(plain)
}

/// Appends a plain string.
pub(crate) fn put_text(block: &mut Vec<u8>, text: &[u8]) {
    block.extend(encode_integer(text.len(), 7));
    block.extend_from_slice(text);
}

/// Takes an integer that begins in so many low bits of a byte.
fn integer(bytes: &mut &[u8], bits: u32) -> Option<usize> {
    let mask = (1 << bits) - 1;
    let mut value = usize::from(*bytes.split_off_first()?) & mask;
    if value < mask {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = *bytes.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_strings_change_and_a_cut_block_is_refused() {
        // In the code, "0" is 00000 and "a" is 00011, and ones fill the last byte.
        let block = [0x3f, 0xe1, 0x1f, 0x83, 0x41, 0x81, 0x1f, 0x10, 0x81, 0x07, 0x01, b'x'];
        let plain = [0x3f, 0xe1, 0x1f, 0x83, 0x41, 0x01, b'a', 0x10, 0x01, b'0', 0x01, b'x'];
        let mut decoder = HuffmanDecoder::new();
        assert_eq!(expand(&block, &mut decoder), Some(plain.to_vec()));
        assert!([2, 6, 11].iter().all(|end| expand(&block[..*end], &mut decoder).is_none()));
    }
}
