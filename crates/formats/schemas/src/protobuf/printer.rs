//! Prints a linked file in one of its [`Form`]s.
//!
//! The registry stores hashes of the canonical and the normalized text, so these must never change for a schema.
//!
//! Messages keep their order, because records name them by index. They stand before the fields, so that the entries
//! that compilers generate for maps come last. An index then means the same to all readers of the text.

use std::collections::{HashSet, VecDeque};

use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax, Value,
};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{FieldDescriptorProto, FileDescriptorProto};

use super::invalid;
use super::linker::Linked;
use super::map_positions::{PLACEHOLDER_SUFFIX, STATEMENT, up_to_last_message};
use super::options::{OptionPrinter, quoted};
use super::types::keyword;
use crate::error::SchemaError;
use crate::limits::SCHEMA_BYTES_MAX;

pub(super) const TOO_LONG_TEXT: SchemaError =
    SchemaError::TooLarge { what: "bytes in its canonical text", max: SCHEMA_BYTES_MAX };

/// What `max` means in a range of field numbers.
const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Canonical,
    /// Like `Canonical`, and states the positions of the entries of maps.
    WithMapPositions,
    Normalized,
    /// Like `Normalized`, without all that a client's printer can drop or move. It is only compared, and never parsed.
    Meaning,
    /// What remains of the meaning when Confluent's registry stores a descriptor.
    MeaningWithoutCustomOptions,
    /// What remains of it when Java prints a generated class.
    MeaningWithoutOneofOptions,
}

/// The order of everything but messages.
#[derive(Clone, Copy, PartialEq)]
enum Order {
    Declared,
    /// By number, or else by name.
    Sorted,
}

pub(super) fn print(linked: &Linked, form: Form) -> Result<String, SchemaError> {
    let file = &linked.file;
    let order = if form == Form::Normalized || form.is_meaning() { Order::Sorted } else { Order::Declared };
    let options = OptionPrinter::new(file.parent_pool(), &linked.textual_options, form);
    let mut printer = Printer { text: String::new(), depth: 0, syntax: file.syntax(), form, order, options };
    printer.header(&linked.header, file.package_name())?;
    printer.paragraph();
    printer.option_statements("", &file.options())?;
    let mut scope = printer.new_scope(file.messages().collect(), Vec::new(), file.extensions().collect());
    printer.scope(&mut scope, file.enums().collect())?;
    for service in order.arrange(file.services().collect(), |each| (each.name().to_owned(), 0)) {
        printer.service(&service)?;
    }
    let statement = if form == Form::WithMapPositions { format!("\n{STATEMENT}") } else { String::new() };
    Ok(format!("{}\n{statement}", printer.text.trim_end()))
}

type Printed = Result<(), SchemaError>;

struct Printer<'a> {
    text: String,
    depth: usize,
    syntax: Syntax,
    form: Form,
    order: Order,
    options: OptionPrinter<'a>,
}

/// What is left to print of a file or a message.
struct Scope {
    messages: VecDeque<MessageDescriptor>,
    /// The names of the entries that `map<_, _>` generates. Those among `messages` get a placeholder.
    entries: HashSet<String>,
    fields: VecDeque<FieldDescriptor>,
    extensions: VecDeque<ExtensionDescriptor>,
    /// The full names of the messages that fields declare as groups, with a leading dot.
    field_groups: HashSet<String>,
    /// The same for extensions.
    extension_groups: HashSet<String>,
    /// The order of fields and extensions. Sorting groups would move their messages.
    order: Order,
}

/// What fields and extensions have in common.
struct Member<'a> {
    full_name: &'a str,
    declared: &'a FieldDescriptorProto,
    kind: Kind,
    map_entry: Option<MessageDescriptor>,
    default: Value,
    options: DynamicMessage,
}

impl Printer<'_> {
    fn header(&mut self, header: &FileDescriptorProto, package: &str) -> Printed {
        self.line(&format!("syntax = \"{}\";", header.syntax.as_deref().unwrap_or("proto2")))?;
        if !package.is_empty() {
            self.line(&format!("package {package};"))?;
        }
        self.paragraph();
        let imports = (0..).zip(&header.dependency).collect();
        for (index, name) in self.order.arrange(imports, |&(_, name)| (name.clone(), 0)) {
            let modifier =
                match (header.public_dependency.contains(&index), header.weak_dependency.contains(&index)) {
                    (true, _) => "public ",
                    // Full names say what they bring. Java drops the weak ones.
                    _ if self.form.is_meaning() => continue,
                    (false, true) => "weak ",
                    (false, false) => "",
                };
            self.line(&format!("import {modifier}{};", quoted(name.as_bytes())))?;
        }
        Ok(())
    }

    fn scope(&mut self, scope: &mut Scope, enums: Vec<EnumDescriptor>) -> Printed {
        self.messages(scope)?;
        for each in self.order.arrange(enums, |each| (each.name().to_owned(), 0)) {
            self.enumeration(&each)?;
        }
        let mut printed_oneofs = HashSet::new();
        while let Some(field) = scope.fields.pop_front() {
            match field.containing_oneof().filter(|oneof| !oneof.is_synthetic()) {
                None => self.field(&field, scope)?,
                Some(oneof) if printed_oneofs.insert(oneof.name().to_owned()) => {
                    self.open(&format!("oneof {}", oneof.name()))?;
                    if self.form != Form::MeaningWithoutOneofOptions {
                        self.option_statements(oneof.full_name(), &oneof.options())?;
                    }
                    for member in scope.order.arrange(oneof.fields().collect(), |each| by_number(each.number()))
                    {
                        self.field(&member, scope)?;
                    }
                    self.close()?;
                }
                Some(_) => {}
            }
            self.messages(scope)?;
        }
        while let Some(extension) = scope.extensions.pop_front() {
            self.extension(&extension, scope)?;
        }
        scope.messages.front().map_or(Ok(()), |group| Err(misplaced(group)))
    }

    /// Prints the next messages, up to one that a field declares as a group.
    fn messages(&mut self, scope: &mut Scope) -> Printed {
        while let Some(message) = scope.messages.front().cloned() {
            let name = format!(".{}", message.full_name());
            if scope.field_groups.contains(&name) {
                break;
            } else if scope.extension_groups.contains(&name) {
                let extension = scope.extensions.pop_front().ok_or_else(|| misplaced(&message))?;
                self.extension(&extension, scope)?;
            } else if scope.entries.contains(message.name()) {
                scope.messages.pop_front();
                self.line(&format!("message {}{PLACEHOLDER_SUFFIX} {{}}", message.name()))?;
            } else {
                scope.messages.pop_front();
                self.message(&format!("message {}", message.name()), &message)?;
            }
        }
        Ok(())
    }

    fn message(&mut self, heading: &str, message: &MessageDescriptor) -> Printed {
        let declared = message.descriptor_proto();
        self.open(heading)?;
        self.option_statements(message.full_name(), &message.options())?;
        let fields =
            declared.field.iter().filter_map(|field| message.get_field_by_name(field.name())).collect();
        let extensions = message.child_extensions().collect();
        let mut scope = self.new_scope(message.child_messages().collect(), fields, extensions);
        if self.form == Form::WithMapPositions {
            let placed = up_to_last_message(message);
            let later = message.child_messages().skip(placed.len());
            scope.messages =
                placed.into_iter().chain(later.filter(|it| !scope.entries.contains(it.name()))).collect();
        }
        self.scope(&mut scope, message.child_enums().collect())?;
        let ranges = declared.reserved_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        self.reserved(ranges.collect(), FIELD_NUMBER_MAX, &declared.reserved_name)?;
        // The options of these ranges only instruct the compiler, which keeps them out of generated code.
        let ranges =
            declared.extension_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        self.ranges("extensions", ranges.collect(), FIELD_NUMBER_MAX)?;
        self.close()
    }

    fn field(&mut self, field: &FieldDescriptor, scope: &mut Scope) -> Printed {
        let member = Member {
            full_name: field.full_name(),
            declared: field.field_descriptor_proto(),
            kind: field.kind(),
            map_entry: generated_entry(field),
            default: field.default_value(),
            options: field.options(),
        };
        self.member(member, scope)
    }

    fn extension(&mut self, extension: &ExtensionDescriptor, scope: &mut Scope) -> Printed {
        let member = Member {
            full_name: extension.full_name(),
            declared: extension.field_descriptor_proto(),
            kind: extension.kind(),
            map_entry: None,
            default: extension.default_value(),
            options: extension.options(),
        };
        self.open(&format!("extend {}", member.declared.extendee()))?;
        self.member(member, scope)?;
        self.close()
    }

    fn member(&mut self, member: Member<'_>, scope: &mut Scope) -> Printed {
        let Member { full_name, declared, kind, map_entry, default, options } = member;
        let name = declared.name();
        let mut settings = Vec::new();
        if declared.default_value.is_some() {
            self.options.assign("default = ", &kind, &default, &mut settings)?;
        }
        if declared.extendee.is_none() && declared.json_name() != camel_case(name) {
            settings.push(format!("json_name = {}", quoted(declared.json_name().as_bytes())));
        }
        settings.extend(self.options.assignments(full_name, &options)?);
        drop(options);
        let ending = format!("= {}{}", declared.number(), in_brackets(&settings));
        let label = match declared.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if declared.proto3_optional() && declared.extendee.is_none() => "optional ",
            Label::Optional if self.syntax == Syntax::Proto2 && declared.oneof_index.is_none() => "optional ",
            Label::Optional => "",
        };
        match (map_entry, kind) {
            (Some(entry), _) => {
                let key = type_name(entry.map_entry_key_field().field_descriptor_proto());
                let value = type_name(entry.map_entry_value_field().field_descriptor_proto());
                self.line(&format!("map<{key}, {value}> {name} {ending};"))
            }
            (None, Kind::Message(group)) if declared.r#type() == Type::Group => {
                if !self.form.is_meaning() {
                    scope
                        .messages
                        .pop_front()
                        .filter(|next| *next == group)
                        .ok_or_else(|| misplaced(&group))?;
                }
                self.message(&format!("{label}group {} {ending}", group.name()), &group)
            }
            (None, _) => self.line(&format!("{label}{} {name} {ending};", type_name(declared))),
        }
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) -> Printed {
        let declared = enumeration.enum_descriptor_proto();
        self.open(&format!("enum {}", enumeration.name()))?;
        self.option_statements(enumeration.full_name(), &enumeration.options())?;
        let mut values = declared.value.iter().filter_map(|value| enumeration.get_value_by_name(value.name()));
        // The first value is the default, so it stays first.
        let default = values.next();
        for value in
            default.into_iter().chain(self.order.arrange(values.collect(), |each| by_number(each.number())))
        {
            let options = in_brackets(&self.options.assignments(value.full_name(), &value.options())?);
            self.line(&format!("{} = {}{options};", value.name(), value.number()))?;
        }
        let ranges = declared.reserved_range.iter().map(|range| (range.start(), range.end()));
        self.reserved(ranges.collect(), i32::MAX, &declared.reserved_name)?;
        self.close()
    }

    fn service(&mut self, service: &ServiceDescriptor) -> Printed {
        self.open(&format!("service {}", service.name()))?;
        self.option_statements(service.full_name(), &service.options())?;
        for method in self.order.arrange(service.methods().collect(), |each| (each.name().to_owned(), 0)) {
            let [input, output] = [
                (method.is_client_streaming(), method.input()),
                (method.is_server_streaming(), method.output()),
            ]
            .map(|(streams, message)| {
                format!("{}.{}", if streams { "stream " } else { "" }, message.full_name())
            });
            let heading = format!("rpc {}({input}) returns ({output})", method.name());
            let options = method.options();
            let assignments = self.options.assignments(method.full_name(), &options)?;
            let has_braces =
                !self.form.is_meaning() && options.fields().count() + options.extensions().count() > 0;
            if assignments.is_empty() && !has_braces {
                self.line(&format!("{heading};"))?;
            } else {
                self.open(&heading)?;
                assignments.iter().try_for_each(|each| self.line(&format!("option {each};")))?;
                self.close()?;
            }
        }
        self.close()
    }

    fn reserved(&mut self, ranges: Vec<(i32, i32)>, max: i32, names: &[String]) -> Printed {
        self.ranges("reserved", ranges, max)?;
        let names = self.order.arrange(names.to_vec(), |name| (name.clone(), 0));
        names.iter().try_for_each(|name| self.line(&format!("reserved {};", quoted(name.as_bytes()))))
    }

    /// Prints ranges whose ends are inclusive.
    fn ranges(&mut self, keyword: &str, ranges: Vec<(i32, i32)>, max: i32) -> Printed {
        self.order.arrange(ranges, |&(first, _)| by_number(first)).into_iter().try_for_each(|range| match range
        {
            (first, last) if first == last => self.line(&format!("{keyword} {first};")),
            (first, last) if last >= max => self.line(&format!("{keyword} {first} to max;")),
            (first, last) => self.line(&format!("{keyword} {first} to {last};")),
        })
    }

    fn option_statements(&mut self, owner: &str, options: &DynamicMessage) -> Printed {
        self.options
            .assignments(owner, options)?
            .iter()
            .try_for_each(|each| self.line(&format!("option {each};")))
    }

    fn open(&mut self, heading: &str) -> Printed {
        self.paragraph();
        self.line(&format!("{heading} {{"))?;
        self.depth += 1;
        Ok(())
    }

    fn close(&mut self) -> Printed {
        self.depth -= 1;
        self.line("}")
    }

    /// Separates the parts of the file by one empty line.
    fn paragraph(&mut self) {
        if self.depth == 0 && !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }

    fn line(&mut self, line: &str) -> Printed {
        self.text.extend(std::iter::repeat_n("  ", self.depth).chain([line, "\n"]));
        if self.text.len() > SCHEMA_BYTES_MAX { Err(TOO_LONG_TEXT) } else { Ok(()) }
    }

    fn new_scope(
        &self,
        mut messages: Vec<MessageDescriptor>,
        fields: Vec<FieldDescriptor>,
        extensions: Vec<ExtensionDescriptor>,
    ) -> Scope {
        let group = |field: &FieldDescriptorProto| {
            (field.r#type() == Type::Group).then(|| field.type_name().to_owned())
        };
        let field_groups: HashSet<_> =
            fields.iter().filter_map(|each| group(each.field_descriptor_proto())).collect();
        let extension_groups: HashSet<_> =
            extensions.iter().filter_map(|each| group(each.field_descriptor_proto())).collect();
        let entries: HashSet<_> =
            fields.iter().filter_map(generated_entry).map(|each| each.name().to_owned()).collect();
        let has_groups = !field_groups.is_empty() || !extension_groups.is_empty();
        let order = if has_groups && !self.form.is_meaning() { Order::Declared } else { self.order };
        if self.form.is_meaning() {
            // Java prints groups after all other fields.
            let is_group = |name: String| field_groups.contains(&name) || extension_groups.contains(&name);
            messages.retain(|message| !is_group(format!(".{}", message.full_name())));
        }
        let by_target = |each: &ExtensionDescriptor| {
            (each.containing_message().full_name().to_owned(), each.number().into())
        };
        Scope {
            messages: messages.into_iter().filter(|message| !entries.contains(message.name())).collect(),
            entries,
            fields: order.arrange(fields, |each| by_number(each.number())).into(),
            extensions: order.arrange(extensions, by_target).into(),
            field_groups,
            extension_groups,
            order,
        }
    }
}

impl Form {
    pub(super) fn is_meaning(self) -> bool {
        !matches!(self, Self::Canonical | Self::WithMapPositions | Self::Normalized)
    }
}

impl Order {
    /// Takes items in their declared order. All keys have one type, so that the sort is compiled once.
    fn arrange<T: Clone>(self, items: Vec<T>, key: impl Fn(&T) -> (String, i64)) -> Vec<T> {
        if self == Self::Declared {
            return items;
        }
        let mut keys: Vec<_> = items.iter().map(key).zip(0_usize..).collect();
        keys.sort_unstable();
        keys.into_iter().map(|(_, index)| items[index].clone()).collect()
    }
}

fn by_number(number: impl Into<i64>) -> (String, i64) {
    (String::new(), number.into())
}

/// Returns the type of a field if `map<_, _>` would generate it. Java's clients write such types out.
fn generated_entry(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    let entry = field.kind().as_message().filter(|_| field.is_map() && !field.is_group())?.clone();
    let name =
        format!("{}.{}Entry", field.parent_message().full_name(), camel_case(&format!("_{}", field.name())));
    (entry.full_name() == name).then_some(entry)
}

fn type_name(field: &FieldDescriptorProto) -> String {
    if field.type_name().is_empty() { keyword(field.r#type()) } else { field.type_name().to_owned() }
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words
        .filter_map(|word| word.split_at_checked(1))
        .fold(first, |name, (initial, rest)| name + &initial.to_ascii_uppercase() + rest)
}

fn in_brackets(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) }
}

fn misplaced(group: &MessageDescriptor) -> SchemaError {
    invalid(group.full_name(), "a group must be declared by exactly one field, in the order of the fields")
}
