//! LZ4 compression of entries and snapshot chunks. A block is the original length as a little-endian `u32`, followed by
//! LZ4's block format.

use bytes::Bytes;
use lz4_flex::block;
use shoal_api::FormatLevel;

/// Shorter data has too little repetition.
const SHORTEST: usize = 1_024;
/// No LZ4 block expands by more than this factor.
const RATIO: usize = 255;

/// `None` if the level has no compression, or if less than a quarter would be saved.
pub(crate) fn compress(level: FormatLevel, plain: &[u8]) -> Option<Vec<u8>> {
    if level <= FormatLevel::FIRST || plain.len() < SHORTEST {
        return None;
    }
    let block = block::compress_prepend_size(plain);
    (block.len() <= plain.len() / 4 * 3).then_some(block)
}

/// The original length that a block declares.
pub(crate) fn original_len(block: &[u8]) -> Option<usize> {
    Some(block::uncompressed_size(block).ok()?.0)
}

/// `None` if the block is malformed, or declares more than `limit` bytes.
pub(crate) fn decompress(block: &[u8], limit: usize) -> Option<Bytes> {
    let (length, data) = block::uncompressed_size(block).ok()?;
    if length > limit.min(data.len().saturating_mul(RATIO)) {
        return None;
    }
    let plain = block::decompress(data, length).ok()?;
    (plain.len() == length).then(|| plain.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_length_or_a_truncated_block_is_rejected() {
        let plain = vec![0; 1 << 20];
        let block = compress(FormatLevel::NEWEST, &plain).unwrap();
        assert_eq!(decompress(&block, plain.len()).unwrap(), plain);
        assert_eq!(decompress(&block, plain.len() - 1), None);
        assert_eq!(decompress(&block[..block.len() - 1], usize::MAX), None);
        for length in [(1 << 20) - 1, (1 << 20) + 1, u32::MAX] {
            let forged = [&length.to_le_bytes(), &block[4..]].concat();
            assert_eq!(decompress(&forged, usize::MAX), None);
        }
    }
}
