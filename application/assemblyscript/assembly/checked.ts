// Arithmetic for amounts. The operators `+`, `-` and `*` wrap around silently.

/** The sum. Panics on overflow. */
export function add(a: u64, b: u64): u64 {
  if (a > u64.MAX_VALUE - b) throw new RangeError("an addition overflowed");
  return a + b;
}

/** The difference. Panics if it would be negative. */
export function sub(a: u64, b: u64): u64 {
  if (a < b) throw new RangeError("a subtraction overflowed");
  return a - b;
}

/** The product. Panics on overflow. */
export function mul(a: u64, b: u64): u64 {
  if (b != 0 && a > u64.MAX_VALUE / b) throw new RangeError("a multiplication overflowed");
  return a * b;
}
