//! The exchange `x-consistent-hash`, which sends all messages with one key to the same destination.
//!
//! It uses rendezvous hashing: each binding draws one number for each unit of its weight, and the highest number wins. A
//! draw depends only on the key, the destination and the unit. So all nodes agree without a stored ring, and adding or
//! removing a destination moves only its own keys. Of several bindings to one destination, the heaviest counts.

use std::hash::Hasher as _;
use std::sync::Arc;

use highwater_types::limits::HASH_WEIGHT_MAX;
use siphasher::sip::SipHasher13;

use crate::argument::{Argument, Arguments, Given};
use crate::binding::{Binding, Destination};
use crate::error::RoutingError;
use crate::exchange::Exchange;
use crate::route::Field;

pub(crate) const HASH_HEADER: &str = "hash-header";
pub(crate) const HASH_PROPERTY: &str = "hash-property";

/// Returns the field that an exchange with these arguments hashes, or `None` for the routing key.
pub(crate) fn hashed_field(arguments: &Arguments) -> Result<Option<Field<'_>>, RoutingError> {
    let field = match (arguments.get(HASH_HEADER), arguments.get(HASH_PROPERTY)) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => {
            return Err(RoutingError::invalid(HASH_HEADER, "it excludes 'hash-property'; remove one of them"));
        }
        (Some(header), None) => {
            Field::Header(header.as_text().ok_or_else(|| Given(HASH_HEADER, header).must_be("a text"))?)
        }
        (None, Some(property)) => match property.as_text() {
            Some("message_id") => Field::MessageId,
            Some("correlation_id") => Field::CorrelationId,
            Some("timestamp") => Field::Timestamp,
            _ => {
                return Err(
                    Given(HASH_PROPERTY, property).must_be("one of message_id, correlation_id, timestamp")
                );
            }
        },
    };
    Ok(Some(field))
}

impl Exchange {
    /// Checks the weight of a new binding.
    pub(crate) fn check_weight(&self, new: &Binding) -> Result<(), RoutingError> {
        let mut left = HASH_WEIGHT_MAX;
        self.bindings.all(&mut |binding| left -= weight(binding));
        match (1..=left).contains(&weight(new)) {
            true => Ok(()),
            false => Err(RoutingError::InvalidWeight { routing_key: new.routing_key.clone(), left }),
        }
    }

    /// Returns the binding that a message follows. The calculation must never change, or keys move during an upgrade.
    pub(crate) fn hashed(
        &self,
        routing_key: &str,
        header: &dyn Fn(Field<'_>) -> Option<Argument>,
    ) -> Option<&Arc<Binding>> {
        let hash = |bytes: &[u8]| SipHasher13::new().hash(bytes);
        // The arguments were checked when the exchange was declared.
        let key = match hashed_field(&self.properties.arguments).ok()?.map(header) {
            None => hash(routing_key.as_bytes()),
            Some(None | Some(Argument::Void)) => hash(&[]),
            Some(Some(Argument::Bytes(bytes) | Argument::Encoded(bytes))) => hash(&bytes),
            Some(Some(Argument::Boolean(value))) => hash(&[value.into()]),
            Some(Some(Argument::Integer(number))) => hash(&number.to_le_bytes()),
            Some(Some(Argument::Float(number) | Argument::Timestamp(number))) => hash(&number.to_le_bytes()),
        };
        let (mut winner, mut highest) = (None, 0);
        self.bindings.all(&mut |binding| {
            let (kind, name) = match &binding.destination {
                Destination::Queue(name) => (0, name),
                Destination::Exchange(name) => (1, name),
            };
            let mut of_destination = SipHasher13::new_with_keys(key, kind);
            of_destination.write(name.as_bytes());
            for unit in 0..weight(binding) {
                let mut of_unit = of_destination;
                of_unit.write(&unit.to_le_bytes());
                let draw = of_unit.finish();
                if draw >= highest {
                    (winner, highest) = (Some(binding), draw);
                }
            }
        });
        winner
    }
}

/// Returns 0 if the routing key is no number.
fn weight(binding: &Binding) -> u32 {
    binding.routing_key.parse().unwrap_or(0)
}
