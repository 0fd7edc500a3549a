//! A JSON number that is never rounded, and that is the same however it is written.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::iter;

/// Larger exponents count as this one, so that sums with lengths cannot overflow.
const EXPONENT_MAX: i64 = 1 << 60;

/// The value is `±digits × 10^exponent`.
#[derive(Clone, Copy)]
pub(crate) struct Number<'a> {
    pub(crate) is_negative: bool,
    /// Those before and after the point. Together, they have no zeros at either end.
    digits: [&'a str; 2],
    pub(crate) exponent: i64,
}

impl<'a> Number<'a> {
    const ZERO: Self = Self { is_negative: false, digits: ["", ""], exponent: 0 };

    /// `literal` must be a number in JSON's syntax.
    pub(crate) fn of_literal(literal: &'a str) -> Self {
        // Most numbers are plain integers, which need no searches.
        if literal.bytes().all(|byte| byte.is_ascii_digit()) {
            let Some(last) = literal.bytes().rposition(|digit| digit != b'0') else { return Self::ZERO };
            let (digits, zeros) = literal.split_at(last + 1);
            return Self { is_negative: false, digits: [digits, ""], exponent: zeros.len() as i64 };
        }
        let (mantissa, power) = literal.split_once(['e', 'E']).unwrap_or((literal, "0"));
        let power = power.parse().unwrap_or(if power.starts_with('-') { i64::MIN } else { i64::MAX });
        let power = power.clamp(-EXPONENT_MAX, EXPONENT_MAX);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (digits, shift) = match (whole.trim_start_matches(['-', '0']), fraction.trim_end_matches('0')) {
            ("", "") => return Self::ZERO,
            (whole, "") => {
                let digits = whole.trim_end_matches('0');
                ([digits, ""], (whole.len() - digits.len()) as i64)
            }
            ("", fraction) => (["", fraction.trim_start_matches('0')], -(fraction.len() as i64)),
            (whole, fraction) => ([whole, fraction], -(fraction.len() as i64)),
        };
        Self { is_negative: literal.starts_with('-'), digits, exponent: power + shift }
    }

    pub(crate) fn digits(self) -> impl Iterator<Item = u8> {
        self.digits[0].bytes().chain(self.digits[1].bytes()).map(|digit| digit - b'0')
    }

    /// Returns the number of digits before the point: 2 for 12.5, and -1 for 0.05.
    pub(crate) fn magnitude(self) -> i64 {
        (self.digits[0].len() + self.digits[1].len()) as i64 + self.exponent
    }

    pub(crate) fn is_zero(self) -> bool {
        self.digits[0].is_empty() && self.digits[1].is_empty()
    }

    /// Returns the digits as an integer, if they fit.
    pub(crate) fn significand(self) -> Option<u64> {
        self.digits().try_fold(0u64, |sum, digit| sum.checked_mul(10)?.checked_add(digit.into()))
    }

    pub(crate) fn compare(self, other: Number<'_>) -> Ordering {
        let absolute = (!self.is_zero(), self.magnitude())
            .cmp(&(!other.is_zero(), other.magnitude()))
            .then_with(|| self.digits().cmp(other.digits()));
        other.is_negative.cmp(&self.is_negative).then(if self.is_negative {
            absolute.reverse()
        } else {
            absolute
        })
    }

    /// The divisor needs a [`Number::significand`] above zero.
    pub(crate) fn is_multiple_of(self, divisor: Number<'_>) -> bool {
        let (Some(modulus @ 1..), zeros @ 0..) = (divisor.significand(), self.exponent - divisor.exponent)
        else {
            return self.is_zero();
        };
        // Each zero adds the factors 2 and 5, and the modulus has no more of those than it has bits.
        let digits = self.digits().chain(iter::repeat_n(0, zeros.min(modulus.ilog2().into()) as usize));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit)) % u128::from(modulus)) == 0
    }

    pub(crate) fn to_i64(self) -> Option<i64> {
        let scale = 10u64.checked_pow(self.exponent.try_into().ok()?)?;
        let absolute = i128::from(self.significand()?.checked_mul(scale)?);
        (if self.is_negative { -absolute } else { absolute }).try_into().ok()
    }
}

impl Hash for Number<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.is_negative, self.exponent).hash(state);
        self.digits().for_each(|digit| state.write_u8(digit));
    }
}
