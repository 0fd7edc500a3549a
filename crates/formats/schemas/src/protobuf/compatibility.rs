//! Decides whether one schema reads the records of another, by the rules of Confluent's registry.
//!
//! Messages are matched by name, and fields by number. The check covers each message of the writer's file, and the
//! imported messages that those contain.

use std::collections::{HashMap, HashSet, VecDeque};

use prost_types::field_descriptor_proto::Type;

use super::types::{Field, Kind, Label, Message, MessageId, Types};
use crate::error::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;

pub(super) fn check(reader: &Types, writer: &Types) -> Vec<Incompatibility> {
    if reader.package != writer.package {
        let reason =
            format!("the reader has the package '{}', and the writer '{}'", reader.package, writer.package);
        return vec![Incompatibility { path: "package".to_owned(), reason }];
    }
    let mut check = Check { reader, writer, pending: VecDeque::new(), seen: HashSet::new(), found: Vec::new() };
    check.declared(&writer.top_level);
    while check.found.len() < INCOMPATIBILITIES_MAX
        && let Some((read, written)) = check.pending.pop_front()
    {
        check.fields(&reader[read], &writer[written]);
        check.oneofs(&reader[read], &writer[written]);
    }
    check.found
}

struct Check<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// Pairs of a reader's and a writer's message. A chain of fields can be too long for recursion.
    pending: VecDeque<(MessageId, MessageId)>,
    seen: HashSet<(MessageId, MessageId)>,
    found: Vec<Incompatibility>,
}

impl Check<'_> {
    /// A record can have any message that the writer's file declares.
    fn declared(&mut self, messages: &[MessageId]) {
        for &id in messages {
            let written = &self.writer[id];
            match self.reader.find(&written.name) {
                Some(read) => {
                    self.compare_later(read, id);
                    self.declared(&written.nested);
                }
                None => self.report(&[&written.name], "the writer has this message, and the reader does not"),
            }
        }
    }

    fn fields(&mut self, reader: &Message, writer: &Message) {
        for read in reader.required.iter().filter_map(|&number| reader.field(number)) {
            if writer.required.binary_search(&read.number).is_err() {
                let reason = format!("the reader requires field {}, and the writer does not", read.number);
                self.report(&[&reader.name, &read.name], &reason);
            }
        }
        for written in &writer.fields {
            let number = written.number;
            match reader.field(number) {
                Some(read) if !self.can_read(read, written) => {
                    let (ours, theirs) = (describe(self.reader, read), describe(self.writer, written));
                    let reason =
                        format!("field {number} is {ours} for the reader, and {theirs} for the writer");
                    self.report(&[&reader.name, &read.name], &reason);
                }
                None if written.label == Label::Required => {
                    let reason = format!("the writer requires field {number}, and the reader does not have it");
                    self.report(&[&writer.name, &written.name], &reason);
                }
                _ => {}
            }
        }
    }

    fn can_read(&mut self, read: &Field, written: &Field) -> bool {
        // Repeated numbers can be packed, which a single number cannot.
        if read.wire_type != written.wire_type
            || read.is_number() && read.is_repeated() != written.is_repeated()
        {
            return false;
        }
        let (Kind::Message(ours), Kind::Message(theirs)) = (read.kind, written.kind) else {
            return encoding(read.kind) == encoding(written.kind);
        };
        // The entries of a map are named after their field, which may be renamed.
        let matches = self.reader[ours].name == self.writer[theirs].name
            || [read.label, written.label].contains(&Label::Map);
        if matches {
            self.compare_later(ours, theirs);
        }
        matches
    }

    fn oneofs(&mut self, reader: &Message, writer: &Message) {
        if reader.oneofs.is_empty() {
            return;
        }
        let mut first_members = HashMap::new();
        // The writer's oneofs of which the reader has a member in a oneof.
        let mut kept = HashSet::new();
        for written in &writer.fields {
            let Some(oneof) = reader.field(written.number).and_then(|read| read.oneof) else { continue };
            kept.extend(written.oneof);
            let first = *first_members.entry(oneof).or_insert(written);
            if first.number != written.number && (written.oneof.is_none() || written.oneof != first.oneof) {
                let reason = format!(
                    "the writer can set both '{}' and '{}', and the reader's oneof keeps only one",
                    first.name, written.name
                );
                self.report(&[&reader.name, &reader.oneofs[oneof]], &reason);
            }
        }
        for written in writer.fields.iter().filter(|written| reader.field(written.number).is_none()) {
            if let Some(oneof) = written.oneof
                && (kept.contains(&oneof) || reader.oneofs.contains(&writer.oneofs[oneof]))
            {
                let name = &writer.oneofs[oneof];
                let reason =
                    format!("the reader lacks this member of the writer's oneof '{name}', so it sees none set");
                self.report(&[&writer.name, &written.name], &reason);
            }
        }
    }

    fn compare_later(&mut self, read: MessageId, written: MessageId) {
        if self.seen.insert((read, written)) {
            self.pending.push_back((read, written));
        }
    }

    fn report(&mut self, path: &[&str], reason: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { path: path.join("."), reason: reason.to_owned() });
        }
    }
}

/// Returns one type for all that Protobuf lets replace each other.
fn encoding(kind: Kind) -> Type {
    match kind {
        Kind::Enum(_) | Kind::Scalar(Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool) => Type::Int64,
        Kind::Scalar(Type::Sint32) => Type::Sint64,
        Kind::Scalar(Type::Sfixed32) => Type::Fixed32,
        Kind::Scalar(Type::Sfixed64) => Type::Fixed64,
        Kind::Scalar(Type::String) => Type::Bytes,
        Kind::Scalar(other) => other,
        Kind::Message(_) => Type::Message,
    }
}

fn describe(types: &Types, field: &Field) -> String {
    let label = if matches!(field.label, Label::Repeated | Label::Packed) { "repeated " } else { "" };
    format!("{label}{}", types.type_name(field))
}
