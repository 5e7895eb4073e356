//! Precomputed multiples of a point, with which a product takes no doubling (Brickell et al., EUROCRYPT'92).
//!
//! The time of a product depends on its scalar, so this is only for verification, where nothing is secret.

use curve25519_dalek::edwards::EdwardsPoint;
use curve25519_dalek::scalar::Scalar;

/// The bits of a reduced scalar, and one for the carry of its signed digits.
const SCALAR_BITS: usize = 254;

/// The multiples `d · 2^(WIDTH · i) · P` of a point `P`, for each digit's place `i` and each `d` from 1 to `2^(WIDTH − 1)`.
pub(crate) struct Multiples<const WIDTH: usize>(Vec<EdwardsPoint>);

impl<const WIDTH: usize> Multiples<WIDTH> {
    const PLACES: usize = SCALAR_BITS.div_ceil(WIDTH);
    const DIGIT_MAX: usize = 1 << (WIDTH - 1);

    pub(crate) fn of(point: EdwardsPoint) -> Self {
        const { assert!(2 <= WIDTH && WIDTH <= 8, "a digit lies within two bytes") };
        let mut multiples = Vec::with_capacity(Self::PLACES * Self::DIGIT_MAX);
        let mut unit = point;
        for _ in 0..Self::PLACES {
            let mut multiple = unit;
            multiples.push(multiple);
            for _ in 1..Self::DIGIT_MAX {
                multiple += unit;
                multiples.push(multiple);
            }
            unit = multiple + multiple;
        }
        Self(multiples)
    }

    /// The product of the point and a scalar, taken as an integer below the group's order.
    pub(crate) fn times(&self, scalar: &Scalar) -> EdwardsPoint {
        // The terms are copied before any is added, so that their cache misses overlap.
        let (mut terms, mut negatives) = (Vec::with_capacity(Self::PLACES), 0u128);
        let mut carry = 0;
        #[expect(
            clippy::chunks_exact_to_as_chunks,
            reason = "the size depends on a generic parameter"
        )]
        for (place, multiples) in self.0.chunks_exact(Self::DIGIT_MAX).enumerate() {
            let digit = Self::digit(scalar, place) + carry;
            let is_negative = digit > Self::DIGIT_MAX;
            let magnitude = if is_negative { (1 << WIDTH) - digit } else { digit };
            carry = usize::from(is_negative);
            if magnitude > 0 {
                negatives |= u128::from(is_negative) << terms.len();
                terms.extend_from_slice(&multiples[magnitude - 1..magnitude]);
            }
        }
        let mut sum = EdwardsPoint::default();
        for (index, term) in terms.iter().enumerate() {
            if negatives >> index & 1 == 1 { sum -= term } else { sum += term }
        }
        sum
    }

    fn digit(scalar: &Scalar, place: usize) -> usize {
        let byte = |at: usize| scalar.as_bytes().get(at).copied().unwrap_or(0);
        let (at, shift) = (place * WIDTH / 8, place * WIDTH % 8);
        usize::from(u16::from_le_bytes([byte(at), byte(at + 1)]) >> shift) & ((1 << WIDTH) - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use curve25519_dalek::constants::{ED25519_BASEPOINT_POINT, EIGHT_TORSION};
    use sha2::Digest as _;

    #[test]
    fn products_equal_those_of_dalek_also_for_a_point_with_a_torsion_component() {
        let point = ED25519_BASEPOINT_POINT * Scalar::from(7u8) + EIGHT_TORSION[1];
        let (narrow, wide) = (Multiples::<5>::of(point), Multiples::<8>::of(point));
        let repeated = (0..=255).map(|byte| {
            let mut bytes = [byte; 32];
            bytes[31] &= 0x0f;
            Scalar::from_bytes_mod_order(bytes)
        });
        let random = (0..=255u8)
            .map(|seed| Scalar::from_bytes_mod_order_wide(&sha2::Sha512::digest([seed]).into()));
        for scalar in [Scalar::ONE, -Scalar::ONE].into_iter().chain(repeated).chain(random) {
            assert_eq!(narrow.times(&scalar), point * scalar, "{scalar:?}");
            assert_eq!(wide.times(&scalar), point * scalar, "{scalar:?}");
        }
    }
}
