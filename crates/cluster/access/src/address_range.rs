//! The clients' addresses to which a rule applies: one address, or a range such as `10.0.0.0/8`.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;

/// An address or a range of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AddressRange {
    first: IpAddr,
    /// `None` for an address that was written without one, because tools expect a rule back as they have sent it.
    prefix_bits: Option<u8>,
}

/// Why a text is no [`AddressRange`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the host must be an IP address, or a range that begins with its first address, such as 10.1.0.0/16")]
pub struct InvalidAddressRange;

impl AddressRange {
    /// Returns whether it was written as a range, which older nodes cannot read.
    pub fn has_prefix(self) -> bool {
        self.prefix_bits.is_some()
    }

    /// An IPv4 client of an IPv6 socket must be given by its IPv4 address.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        let Some(prefix_bits) = self.prefix_bits else { return self.first.to_canonical() == address };
        IpNet::new(self.first, prefix_bits).is_ok_and(|range| range.contains(&address))
    }
}

impl From<IpAddr> for AddressRange {
    fn from(first: IpAddr) -> Self {
        Self { first, prefix_bits: None }
    }
}

impl FromStr for AddressRange {
    type Err = InvalidAddressRange;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |address: &str| address.parse::<IpAddr>().map_err(|_| InvalidAddressRange);
        let Some((first, bits)) = text.split_once('/') else { return parse(text).map(Self::from) };
        let (first, bits) = (parse(first)?, bits.parse::<u8>().map_err(|_| InvalidAddressRange)?);
        // `10.1.2.3/8` may be a slip for `/32`. No client has an IPv4 address in the form of IPv6.
        let is_first = IpNet::new(first, bits).is_ok_and(|range| range.network() == first)
            && first == first.to_canonical();
        is_first.then_some(Self { first, prefix_bits: Some(bits) }).ok_or(InvalidAddressRange)
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.prefix_bits {
            Some(bits) => write!(f, "{}/{bits}", self.first),
            None => self.first.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_contains_the_addresses_of_its_family_with_its_prefix() {
        for (text, inside, outside) in [
            ("10.1.0.0/16", "10.1.255.255", "10.2.0.0"),
            ("10.0.0.7", "10.0.0.7", "10.0.0.6"),
            ("10.0.0.7/32", "10.0.0.7", "10.0.0.6"),
            ("0.0.0.0/0", "255.1.1.1", "::1"),
            ("2001:db8::/32", "2001:db8::1", "32.1.13.184"),
            ("::1/128", "::1", "::"),
        ] {
            let range: AddressRange = text.parse().unwrap();
            assert_eq!(
                [inside, outside].map(|it| range.contains(it.parse().unwrap())),
                [true, false],
                "{text}"
            );
            assert_eq!(range.to_string(), text);
        }
        for text in ["10.1.2.3/8", "10.0.0.0/33", "10.0.0.0/", "::ffff:10.0.0.0/104", "example.com", ""] {
            assert_eq!(text.parse::<AddressRange>(), Err(InvalidAddressRange), "{text}");
        }
    }
}
