//! The subject of a certificate, printed as Kafka prints it, so that Kafka's rules and mappings fit.

use x509_parser::x509::{AttributeTypeAndValue, X509Name};

const COMMON_NAME: &str = "2.5.4.3";
/// Java prints all other attributes by their number, with the encoded value in hexadecimal.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
/// ASN.1's tags of the two kinds of strings that are not UTF-8.
const LATIN_1: u32 = 20;
const UTF_16: u32 = 30;

/// Whom an authority has certified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// As in RFC 2253, such as `CN=bob,CN=Users,DC=shop`. That reverses the order in the certificate.
    pub name: String,
    /// In the certificate's order, so the most specific one is last.
    pub common_names: Vec<String>,
}

impl Subject {
    /// Returns whether a name looks like a subject, but is not spelled like any [`Subject::name`]. By default, openssl and
    /// keytool print other forms.
    pub fn is_misprinted(name: &str) -> bool {
        let plain = name.split("\\\\").flat_map(|piece| piece.split('\\').enumerate());
        let plain: String = plain.flat_map(|(place, piece)| piece.chars().skip(place.min(1))).collect();
        let attributes: Vec<_> = plain.split([',', '+']).map(|attribute| attribute.split_once('=')).collect();
        let is_keyword = |key: &str| KEYWORDS.iter().any(|(_, keyword)| *keyword == key);
        let is_right = |(key, value): (&str, &str)| match value.strip_prefix('#') {
            Some(hex) => hex.chars().all(|digit| digit.is_ascii_hexdigit()),
            None => is_keyword(key) && !value.starts_with(' ') && !value.contains(['=', '#']),
        };
        let is_subject = attributes
            .iter()
            .flatten()
            .any(|(key, _)| is_keyword(&key.trim_matches([' ', '/']).to_uppercase()));
        is_subject && !attributes.into_iter().all(|attribute| attribute.is_some_and(is_right))
    }

    pub(crate) fn read(subject: &X509Name<'_>) -> Self {
        let mut parts: Vec<String> =
            subject.iter_rdn().map(|part| part.iter().map(printed).collect::<Vec<_>>().join("+")).collect();
        parts.reverse();
        let common_names = subject.iter_common_name().map(|name| text_of(name).unwrap_or_default()).collect();
        Self { name: parts.join(","), common_names }
    }
}

fn printed(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == number).map(|(_, keyword)| *keyword);
    match (keyword, text_of(attribute)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        _ => format!("{}=#{}", keyword.unwrap_or(&number), encoded(attribute)),
    }
}

fn text_of(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let bytes = attribute.as_slice();
    match attribute.attr_value().tag().0 {
        LATIN_1 => Some(bytes.iter().copied().map(char::from).collect()),
        UTF_16 => {
            let units: Vec<_> = bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok()
        }
        _ => attribute.as_str().ok().map(str::to_owned),
    }
}

/// Without this, the common name `x,O=Shop` would pass for two attributes.
fn escaped(text: &str) -> String {
    let is_blank = |character| matches!(character, ' ' | '\r');
    let inner = text.len() - text.trim_start_matches(is_blank).len()..text.trim_end_matches(is_blank).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        match character {
            '\0' => escaped += "\\00",
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => escaped.extend(['\\', character]),
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Returns the value in DER: its tag, its length and its bytes.
fn encoded(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (tag, bytes) = (attribute.attr_value().tag().0, attribute.as_slice());
    let length = match bytes.len() {
        length @ ..0x80 => format!("{length:02x}"),
        length @ 0x80..0x100 => format!("81{length:02x}"),
        length => format!("82{length:04x}"),
    };
    bytes.iter().fold(format!("{tag:02x}{length}"), |text, byte| text + &format!("{byte:02x}"))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    use super::*;
    use crate::certificate_owner::parse;

    #[test]
    fn a_subject_is_printed_as_by_java() {
        let mut parameters = CertificateParams::default();
        let name = &mut parameters.distinguished_name;
        *name = DistinguishedName::new();
        name.push(DnType::OrganizationName, DnValue::BmpString("Bäcker".try_into().unwrap()));
        name.push(DnType::CommonName, " x,O=Shop");
        name.push(
            DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]),
            DnValue::Ia5String("a@b".try_into().unwrap()),
        );
        let certificate = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let subject = Subject::read(parse(certificate.der()).unwrap().subject());
        assert_eq!(subject.name, r"1.2.840.113549.1.9.1=#1603614062,CN=\ x\,O\=Shop,O=Bäcker");
        assert_eq!(subject.common_names, [" x,O=Shop"]);
        assert!(!Subject::is_misprinted(&subject.name));
    }

    #[test]
    fn other_spellings_of_a_subject_are_recognized() {
        let others = [
            "CN=a, O=b",
            "CN = a",
            "/O=b/CN=a",
            "cn=a,o=b",
            "emailAddress=a@b,CN=a",
            "CN=a=b",
            "CN=a,O=Shop, Inc.",
        ];
        assert_eq!(others.map(Subject::is_misprinted), others.map(|_| true));
        let right = ["bob", "Ym9i==", "team=blue", "CN=a+UID=b,O=c d", r"CN=a\\,O=Shop\, Inc."];
        assert_eq!(right.map(Subject::is_misprinted), right.map(|_| false));
    }
}
