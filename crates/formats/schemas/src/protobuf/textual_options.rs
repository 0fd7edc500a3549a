//! Options that are kept as text. Confluent's registry never looks for their declarations, so it accepts files in which
//! the linker finds an option undeclared or of the wrong type.

use std::collections::HashMap;

use prost_reflect::DescriptorPool;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::options::{as_java_reads, quoted};

/// The options of a file, by the full name of what they belong to. The file's own have an empty one.
#[derive(Default)]
pub(super) struct TextualOptions(HashMap<String, Vec<UninterpretedOption>>);

/// Takes options out of `$owner.options`, which has the type `google.protobuf.$kind`.
macro_rules! take {
    ($self:ident, $name:expr, $owner:ident, $kind:literal) => {
        if let Some(options) = &mut $owner.options {
            $self.take($name, &mut options.uninterpreted_option, concat!("google.protobuf.", $kind));
        }
    };
}

impl TextualOptions {
    /// Takes all options but the built-in ones and Confluent's.
    pub(super) fn take_from(file: &mut FileDescriptorProto) -> Self {
        let mut taken = Self::default();
        taken.file(file);
        taken
    }

    /// Returns the options of a declaration as `name = value`.
    pub(super) fn assignments(&self, owner: &str) -> impl Iterator<Item = String> {
        self.of(owner).map(|option| format!("{} = {}", name(option), spaced(&tokens(option, quoted))))
    }

    /// Returns each single value with its path, sorted. Printers differ in their commas and colons, and Java joins the
    /// values of a repeated field into a list.
    pub(super) fn values(&self, owner: &str) -> impl Iterator<Item = String> {
        let mut values = Vec::new();
        for option in self.of(owner) {
            flatten(
                &name(option),
                &tokens(option, |bytes| quoted(as_java_reads(bytes).as_bytes())),
                &mut values,
            );
        }
        values.sort_by(|(left, _), (right, _)| left.cmp(right));
        values.into_iter().map(|(path, value)| format!("{path} = {value}"))
    }

    fn of(&self, owner: &str) -> impl Iterator<Item = &UninterpretedOption> + use<'_> {
        self.0.get(owner).into_iter().flatten()
    }

    fn file(&mut self, file: &mut FileDescriptorProto) {
        let package = file.package().to_owned();
        take!(self, String::new(), file, "FileOptions");
        file.message_type.iter_mut().for_each(|each| self.message(&package, each));
        file.enum_type.iter_mut().for_each(|each| self.enumeration(&package, each));
        self.fields(&package, &mut file.extension);
        for service in &mut file.service {
            let name = join(&package, service.name());
            for method in &mut service.method {
                let name = join(&name, method.name());
                take!(self, name, method, "MethodOptions");
            }
            take!(self, name, service, "ServiceOptions");
        }
    }

    fn message(&mut self, scope: &str, message: &mut DescriptorProto) {
        let name = join(scope, message.name());
        self.fields(&name, &mut message.field);
        self.fields(&name, &mut message.extension);
        message.nested_type.iter_mut().for_each(|each| self.message(&name, each));
        message.enum_type.iter_mut().for_each(|each| self.enumeration(&name, each));
        for oneof in &mut message.oneof_decl {
            let name = join(&name, oneof.name());
            take!(self, name, oneof, "OneofOptions");
        }
        take!(self, name, message, "MessageOptions");
    }

    fn fields(&mut self, scope: &str, fields: &mut [FieldDescriptorProto]) {
        for field in fields {
            let name = join(scope, field.name());
            take!(self, name, field, "FieldOptions");
        }
    }

    fn enumeration(&mut self, scope: &str, enumeration: &mut EnumDescriptorProto) {
        // A value is a sibling of its enum.
        for value in &mut enumeration.value {
            let name = join(scope, value.name());
            take!(self, name, value, "EnumValueOptions");
        }
        let name = join(scope, enumeration.name());
        take!(self, name, enumeration, "EnumOptions");
    }

    fn take(&mut self, owner: String, options: &mut Vec<UninterpretedOption>, kind: &str) {
        let built_in =
            DescriptorPool::global().get_message_by_name(kind).expect("descriptor.proto declares it");
        let is_custom = |option: &mut UninterpretedOption| match option.name.first() {
            Some(part) if part.is_extension => !is_confluents(&part.name_part),
            Some(part) => built_in.get_field_by_name(&part.name_part).is_none(),
            None => false,
        };
        let custom: Vec<_> = options.extract_if(.., is_custom).collect();
        if !custom.is_empty() {
            self.0.entry(owner).or_default().extend(custom);
        }
    }
}

fn is_confluents(name: &str) -> bool {
    name.strip_prefix(".confluent.").is_some_and(|name| name.ends_with("_meta"))
}

fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

fn name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| match part.is_extension {
        true => format!("({})", part.name_part),
        false => part.name_part.clone(),
    });
    parts.collect::<Vec<_>>().join(".")
}

/// Returns the words, strings and symbols of an option's value.
fn tokens(option: &UninterpretedOption, quote: fn(&[u8]) -> String) -> Vec<String> {
    let Some(aggregate) = &option.aggregate_value else {
        let forms = [
            option.identifier_value.clone(),
            option.positive_int_value.map(|number| number.to_string()),
            option.negative_int_value.map(|number| number.to_string()),
            option.double_value.map(|number| format!("{number:?}")),
            option.string_value.as_deref().map(quote),
        ];
        return forms.into_iter().flatten().collect();
    };
    // The parser has put a space between all tokens.
    let (mut is_in_string, mut is_escaped) = (false, false);
    let inner = aggregate.split(|character| {
        is_in_string ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ' ' && !is_in_string
    });
    let all = ["{"].into_iter().chain(inner.filter(|token| !token.is_empty())).chain(["}"]);
    all.map(|token| unescaped(token).map_or_else(|| token.to_owned(), |bytes| quote(&bytes))).collect()
}

/// Returns the bytes of a string that the parser has printed with `escape_ascii`.
fn unescaped(token: &str) -> Option<Vec<u8>> {
    let mut rest = token.strip_prefix('"')?.strip_suffix('"')?.bytes();
    let mut bytes = Vec::new();
    while let Some(byte) = rest.next() {
        let escape = if byte == b'\\' { rest.next() } else { None };
        let mut digit = || char::from(rest.next()?).to_digit(16);
        bytes.push(match escape {
            Some(b'x') => (digit()? * 16 + digit()?) as u8,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            other => other.unwrap_or(byte),
        });
    }
    Some(bytes)
}

/// Java's parser allows no space within a name or after a sign.
fn spaced(tokens: &[String]) -> String {
    let is_word = |token: &str| token.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
    let mut text = tokens.first().cloned().unwrap_or_default();
    for pair in tokens.windows(2) {
        let is_joined = match (&*pair[0], &*pair[1]) {
            ("[" | "-", _) | (_, "]" | "," | ":" | ";") => true,
            ("." | "/", word) | (word, "." | "/") => is_word(word),
            _ => false,
        };
        text.extend([if is_joined { "" } else { " " }, &pair[1]]);
    }
    text
}

fn flatten(name: &str, tokens: &[String], values: &mut Vec<(String, String)>) {
    // The parser skips over an unbalanced `<` or `>`, so the path can run empty.
    let mut path = vec![name];
    for (index, token) in tokens.iter().enumerate() {
        let is_followed_by_value = matches!(tokens.get(index + 1).map(String::as_str), Some(":" | "{" | "<"));
        match token.as_str() {
            ":" | "," | ";" | "[" | "]" => {}
            "{" | "<" => {
                values.push((path.join("."), "{}".to_owned()));
                path.push("");
            }
            "}" | ">" => _ = path.pop(),
            _ if is_followed_by_value => path.last_mut().into_iter().for_each(|last| *last = token),
            _ => values.push((path.join("."), token.clone())),
        }
    }
}
