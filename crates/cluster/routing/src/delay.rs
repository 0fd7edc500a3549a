//! Delays of messages in exchanges of type `x-delayed-message`.

use std::time::Duration;

use highwater_types::limits::DELAY_MS_MAX;

use crate::argument::Argument;
use crate::error::RoutingError;
use crate::route::Field;

/// Header with the time in milliseconds for which an exchange delays a message.
pub const DELAY_HEADER: &str = "x-delay";

/// Returns the delay of a message. Returns `None` if the header is missing, is no number, or is not above 0. `header`
/// looks up a header by its name.
///
/// # Errors
/// Returns an error if the header is a text other than a number, or if the delay is too long.
pub fn message_delay(header: &dyn Fn(Field<'_>) -> Option<Argument>) -> Result<Option<Duration>, RoutingError> {
    let ms = match header(Field::Header(DELAY_HEADER)) {
        Some(Argument::Integer(ms)) => ms,
        Some(Argument::Float(bits)) => f64::from_bits(bits) as i64,
        Some(Argument::Bytes(text)) => {
            let text = String::from_utf8_lossy(&text);
            text.parse().map_err(|_| RoutingError::InvalidDelay { value: format!("'{text}'") })?
        }
        _ => return Ok(None),
    };
    match u64::try_from(ms) {
        Ok(0) | Err(_) => Ok(None),
        Ok(ms) if ms > DELAY_MS_MAX => Err(RoutingError::InvalidDelay { value: ms.to_string() }),
        Ok(ms) => Ok(Some(Duration::from_millis(ms))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_a_number_of_any_type_and_invalid_ones_are_named() {
        let delay =
            |value: Argument| message_delay(&|name| (name == Field::Header("x-delay")).then(|| value.clone()));
        for value in [Argument::Integer(5), Argument::text("5"), Argument::Float(5.9_f64.to_bits())] {
            assert_eq!(delay(value), Ok(Some(Duration::from_millis(5))));
        }
        for value in [Argument::Integer(0), Argument::Integer(-5), Argument::Boolean(true), Argument::Void] {
            assert_eq!(delay(value), Ok(None));
        }
        assert_eq!(message_delay(&|_| None), Ok(None));
        for (value, shown) in [
            (Argument::text("5s"), "x-delay is '5s', but must be a number of milliseconds up to 315360000000"),
            (
                Argument::Integer(1_800_000_000_000),
                "x-delay is 1800000000000, but must be a number of milliseconds up to 315360000000",
            ),
        ] {
            assert_eq!(delay(value).expect_err("an invalid delay").to_string(), shown);
        }
    }
}
