//! Salted request numbers, which let several processes use one session without knowing of each other.
//!
//! | bits     | content                                |
//! |----------|----------------------------------------|
//! | 63, 62   | not both 0; a client writes 0 and 1    |
//! | 61 to 10 | the salt, which a process draws once   |
//! | 9 to 0   | the request's plain number, 1 to 1,023 |
//!
//! From cluster version 2 on, a request with such a number executes under its plain number and acknowledges nothing.
//! The salt makes the requests of two processes differ even if their transactions are equal, so neither is taken for a
//! copy of the other. And since no record is dropped, the one that comes second is refused as a conflict for as long as
//! the session is open, which proves that it never executed.

use super::types::RequestNumber;

/// The highest plain number that can be salted.
pub const PLAIN_MAX: u64 = (1 << 10) - 1;

/// The lowest salted number. No session counts that far.
const SALTED_MIN: u64 = 1 << 62;

impl RequestNumber {
    /// This number, which is at most [`PLAIN_MAX`], with a salt taken from these random bits.
    #[must_use]
    pub const fn salted(self, random: u64) -> Self {
        Self(SALTED_MIN | ((random % SALTED_MIN) & !PLAIN_MAX) | self.0)
    }

    /// Whether this number has a salt.
    #[must_use]
    pub const fn is_salted(self) -> bool {
        self.0 >= SALTED_MIN
    }

    /// This number without its salt, if it has one.
    #[must_use]
    pub const fn plain(self) -> Self {
        if self.is_salted() { Self(self.0 & PLAIN_MAX) } else { self }
    }

    /// The lowest number with the same salt; 0 if it has none.
    #[must_use]
    pub const fn origin(self) -> Self {
        self.minus(self.plain().0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_salt_keeps_the_plain_number_whatever_the_random_bits_are() {
        for random in [0, 1 << 10, u64::MAX] {
            for plain in [0, 1, PLAIN_MAX].map(RequestNumber) {
                let salted = plain.salted(random);
                assert!(salted.is_salted() && !plain.is_salted());
                assert_eq!((salted.plain(), salted.origin().plus(plain.0)), (plain, salted));
            }
        }
        assert_ne!(RequestNumber(1).salted(0), RequestNumber(1).salted(1 << 10));
        assert_eq!(RequestNumber(5000).origin(), RequestNumber(0));
    }
}
