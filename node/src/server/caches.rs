//! Fits the caches into the memory that the process may use.

/// The sizes in MiB, lowered in proportion if together they would take more than half of the limit. Batches, queues and
/// connections need the other half.
pub(super) fn fitted(wanted: [u64; 3], limit_bytes: Option<u64>) -> [u64; 3] {
    let all: u64 = wanted.iter().sum();
    let Some(most) = limit_bytes.map(|it| (it >> 20) / 2).filter(|most| *most < all) else {
        return wanted;
    };
    tracing::info!(
        wanted_mb = all,
        fitted_mb = most,
        "lowered the caches to half of the memory limit"
    );
    wanted.map(|size| (size * most).div_ceil(all))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_caches_take_at_most_half_of_a_limit() {
        let fitted = [None, Some(1 << 30), Some(512 << 20)]
            .map(|limit| super::fitted([128, 128, 256], limit));
        assert_eq!(fitted, [[128, 128, 256], [128, 128, 256], [64, 64, 128]]);
    }
}
