//! Where the entry types of maps stand among the nested messages. Most serializers count them in a message's index.
//!
//! A descriptor states these positions, and so does Java's text, which writes the entries out. A text with `map<_, _>`
//! does not, because each printer moves the fields. Go's deserializer refuses an entry that is written out. So a stored
//! text has an empty message in the place of each entry that precedes a message, and ends with [`STATEMENT`].

use std::collections::HashMap;

use prost_reflect::{FileDescriptor, MessageDescriptor};
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::declarations::claims_to_be_map_entry;

/// Stored texts have these two, so they never change.
pub(super) const STATEMENT: &str = "// No map precedes a nested message, unless it has a placeholder there.\n";
pub(super) const PLACEHOLDER_SUFFIX: &str = "Placeholder";

/// How much a file says about the positions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Knowledge {
    /// A map precedes a message, which may be the work of a printer.
    Unknown,
    /// All maps follow the messages. That is the truth for a client's text, but each released registry has stored its
    /// texts in this order.
    Implied,
    Stated,
}

/// Moves each entry that the parser has generated to its placeholder. Without one, a stated entry is last.
pub(super) fn restore(file: &mut FileDescriptorProto, text: &str) -> Knowledge {
    let knowledge = if text.contains(STATEMENT.trim_end()) || any_message(&file.message_type, states_a_position)
    {
        Knowledge::Stated
    } else if any_message(&file.message_type, has_map_before_message) {
        Knowledge::Unknown
    } else {
        Knowledge::Implied
    };
    if knowledge == Knowledge::Stated {
        file.message_type.iter_mut().for_each(move_entries);
    }
    knowledge
}

/// Returns false if a stored Protobuf text certainly has no placeholder. Parses nothing.
pub fn may_have_placeholders(text: &str) -> bool {
    text.contains(PLACEHOLDER_SUFFIX)
}

/// Renames the placeholders in a stored text, so that [`restore`] leaves them where they are, and puts the entries last.
pub(crate) fn with_visible_placeholders(text: &str) -> String {
    text.replace(&format!("Entry{PLACEHOLDER_SUFFIX} {{}}\n"), &format!("Entry{PLACEHOLDER_SUFFIX}_ {{}}\n"))
}

/// Returns the entries that precede a message, each with its index. Returns `None` if no message has both.
pub(super) fn describe(file: &FileDescriptor) -> Option<String> {
    let mut description = None;
    let mut open: Vec<_> = file.messages().collect();
    while let Some(message) = open.pop() {
        let (entries, nested): (Vec<_>, Vec<_>) = message.child_messages().partition(|it| it.is_map_entry());
        if !entries.is_empty() && !nested.is_empty() {
            let text: &mut String = description.get_or_insert_default();
            for (index, child) in up_to_last_message(&message).iter().enumerate() {
                if child.is_map_entry() {
                    *text += &format!("{} {index}\n", child.full_name());
                }
            }
        }
        open.extend(nested);
    }
    description
}

/// Returns the children of a message, without the entries after the last other one.
pub(super) fn up_to_last_message(message: &MessageDescriptor) -> Vec<MessageDescriptor> {
    let mut children: Vec<_> = message.child_messages().collect();
    children.truncate(children.iter().rposition(|child| !child.is_map_entry()).map_or(0, |last| last + 1));
    children
}

fn any_message(messages: &[DescriptorProto], holds: fn(&DescriptorProto) -> bool) -> bool {
    messages.iter().any(|message| holds(message) || any_message(&message.nested_type, holds))
}

fn states_a_position(message: &DescriptorProto) -> bool {
    let is_written_out = |child| claims_to_be_map_entry(child) && !is_generated(child);
    let mut generated = generated_entries(message);
    message.nested_type.iter().any(|child| is_written_out(child) || take_entry(&mut generated, child).is_some())
}

fn has_map_before_message(message: &DescriptorProto) -> bool {
    message.nested_type.windows(2).any(|pair| is_generated(&pair[0]) && !is_generated(&pair[1]))
}

fn move_entries(message: &mut DescriptorProto) {
    let mut generated = generated_entries(message);
    let (entries, mut children): (Vec<_>, Vec<_>) = message.nested_type.drain(..).partition(is_generated);
    for child in &mut children {
        match take_entry(&mut generated, child) {
            Some(entry) => *child = entry,
            None => move_entries(child),
        }
    }
    children.extend(entries.into_iter().filter(|entry| generated.contains_key(entry.name())));
    message.nested_type = children;
}

fn generated_entries(message: &DescriptorProto) -> HashMap<String, DescriptorProto> {
    let entries = message.nested_type.iter().filter(|child| is_generated(child));
    entries.map(|entry| (entry.name().to_owned(), entry.clone())).collect()
}

/// Returns the entry whose placeholder `child` is.
fn take_entry(
    entries: &mut HashMap<String, DescriptorProto>,
    child: &DescriptorProto,
) -> Option<DescriptorProto> {
    let name = child.name().strip_suffix(PLACEHOLDER_SUFFIX)?;
    let is_empty = *child == DescriptorProto { name: child.name.clone(), ..DescriptorProto::default() };
    if is_empty { entries.remove(name) } else { None }
}

/// The parser leaves the option of an entry that is written out to the linker.
fn is_generated(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}
