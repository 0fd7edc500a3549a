//! The logical type `decimal`: a big-endian integer in two's complement, with a fixed number of places.

use std::f64::consts::LOG10_2;
use std::{fmt, iter};

use crate::fault::Fault;
use crate::json::{Json, Number};

/// The highest precision that PostgreSQL can declare. The time to convert a number grows with its square.
const PRECISION_MAX: usize = 1000;
/// A limb times 256 fits into 64 bits.
const LIMB_DIGITS: usize = 16;
const LIMB_BASE: u64 = 10u64.pow(LIMB_DIGITS as u32);

#[derive(Clone, Copy)]
pub(super) struct Decimal {
    pub(super) precision: usize,
    pub(super) scale: usize,
}

/// A value of a [`Decimal`]. It is displayed as a JSON number with all its places.
pub(super) struct Digits {
    is_negative: bool,
    /// The lowest first.
    limbs: [u64; PRECISION_MAX.div_ceil(LIMB_DIGITS)],
    used: usize,
    scale: usize,
}

impl Decimal {
    /// An invalid logical type counts as none, as the specification demands.
    pub(super) fn of_schema(json: Json<'_>) -> Option<Self> {
        let is_decimal = json.get("logicalType")?.as_str()? == "decimal";
        let precision = json.get("precision")?.as_count()?;
        let scale = json.get("scale").map_or(Some(0), Json::as_count)?;
        (is_decimal && (scale.max(1)..=PRECISION_MAX).contains(&precision)).then_some(Self { precision, scale })
    }

    /// Returns whether every value fits into this many bytes.
    pub(super) fn fits(self, size: usize) -> bool {
        self.precision as f64 <= (8.0 * size as f64 - 1.0) * LOG10_2
    }

    pub(super) fn read(self, bytes: &[u8]) -> Result<Digits, Fault> {
        let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
        let mut digits = Digits { is_negative, limbs: [0; _], used: 0, scale: self.scale };
        for &byte in bytes {
            digits.multiply_add(256, if is_negative { !byte } else { byte }).ok_or_else(|| self.too_large())?;
        }
        digits.multiply_add(1, is_negative.into()).ok_or_else(|| self.too_large())?;
        if digits.count() > self.precision { Err(self.too_large()) } else { Ok(digits) }
    }

    /// Returns the shortest encoding, which has at least one byte. It never rounds.
    pub(super) fn write(self, number: Number<'_>) -> Result<Vec<u8>, Fault> {
        let Ok(zeros) = usize::try_from(number.exponent + self.scale as i64) else {
            return Err(Fault::new(format!("the number has too many places for {self}: round it")));
        };
        if !number.is_zero() && number.magnitude() > (self.precision - self.scale) as i64 {
            return Err(self.too_large());
        }
        // The lowest byte comes first. Only the highest one has a sign.
        let (mut bytes, mut highest) = (Vec::new(), 0i32);
        for digit in number.digits().chain(iter::repeat_n(0, zeros)).map(i32::from) {
            let mut carry = if number.is_negative { -digit } else { digit };
            for byte in &mut bytes {
                carry += i32::from(*byte) * 10;
                *byte = carry as u8;
                carry >>= 8;
            }
            highest = highest * 10 + carry;
            if i8::try_from(highest).is_err() {
                bytes.push(highest as u8);
                highest >>= 8;
            }
        }
        bytes.push(highest as u8);
        bytes.reverse();
        Ok(bytes)
    }

    fn too_large(self) -> Fault {
        Fault::new(format!("the number has too many digits for {self}"))
    }
}

impl Digits {
    fn multiply_add(&mut self, factor: u64, addend: u8) -> Option<()> {
        let mut carry = u64::from(addend);
        for limb in &mut self.limbs[..self.used] {
            carry += *limb * factor;
            *limb = carry % LIMB_BASE;
            carry /= LIMB_BASE;
        }
        if carry > 0 {
            *self.limbs.get_mut(self.used)? = carry;
            self.used += 1;
        }
        Some(())
    }

    fn count(&self) -> usize {
        self.used.checked_sub(1).map_or(0, |top| top * LIMB_DIGITS + self.limbs[top].ilog10() as usize + 1)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "decimal({}, {})", self.precision, self.scale)
    }
}

impl fmt::Display for Digits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: String =
            self.limbs[..self.used].iter().rev().map(|limb| format!("{limb:0LIMB_DIGITS$}")).collect();
        let padded = format!("{:0>width$}", all.trim_start_matches('0'), width = self.scale + 1);
        let (whole, places) = padded.split_at(padded.len() - self.scale);
        let sign = if self.is_negative { "-" } else { "" };
        let point = if places.is_empty() { "" } else { "." };
        write!(f, "{sign}{whole}{point}{places}")
    }
}
