//! Resolves the names in a file, with the help of its references and the built-in files.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;

use super::declarations::{Declarations, NAME_BYTES_MAX, TOO_LONG_NAME};
use super::file::{self, File};
use super::map_positions::Knowledge;
use super::textual_options::TextualOptions;
use super::{built_in, descriptor, invalid, within};
use crate::error::SchemaError;
use crate::schema::Import;

/// The schema's own file has a name that no text can import.
const OWN_NAME: &str = ".";
/// The name that Confluent's clients give to a schema's own file.
const SERVED_NAME: &str = "default";

/// A file whose names are resolved.
pub(super) struct Linked {
    pub(super) file: FileDescriptor,
    /// The syntax, and the imports as they were declared. Those of `file` are all the files that it can see.
    pub(super) header: FileDescriptorProto,
    pub(super) textual_options: TextualOptions,
    pub(super) is_from_descriptor: bool,
    /// For each file in the pool.
    map_positions: HashMap<String, Knowledge>,
}

impl Linked {
    /// Returns the encoded descriptor that clients get. They could not load it with an import that is missing.
    pub(super) fn descriptor(&self) -> Result<Vec<u8>, SchemaError> {
        let header = with_imports(&self.header, |name| self.map_positions.contains_key(name));
        descriptor::with_header(&self.file.encode_to_vec(), &header)
    }

    /// Returns the file whose messages records name. One without messages can stand for its only public import.
    pub(super) fn file_of_records(&self) -> FileDescriptor {
        let imported = match self.header.public_dependency[..] {
            [only] if self.file.messages().len() == 0 => self.header.dependency.get(only as usize),
            _ => None,
        };
        imported
            .and_then(|name| self.file.parent_pool().get_file_by_name(name))
            .unwrap_or_else(|| self.file.clone())
    }

    pub(super) fn map_positions(&self, file: &FileDescriptor) -> Knowledge {
        self.map_positions[file.name()]
    }
}

/// Links a file. Of several imports with one name, the first counts.
pub(super) fn link(text: &str, imports: &[Import<'_>]) -> Result<Linked, SchemaError> {
    let mut linker = Linker::default();
    match linker.link(text, imports, CustomOptions::Resolved) {
        // A pool is not the same as before after an error, so this starts anew.
        Err(_) if linker.has_refused_an_option => Linker::default().link(text, imports, CustomOptions::Textual),
        linked => linked,
    }
}

#[derive(Clone, Copy, PartialEq)]
enum CustomOptions {
    Resolved,
    Textual,
}

/// What the pool does not keep of a file.
struct Added {
    header: FileDescriptorProto,
    textual_options: TextualOptions,
    is_from_descriptor: bool,
}

#[derive(Default)]
struct Linker {
    pool: DescriptorPool,
    declarations: Declarations,
    /// For each file in the pool, the files that importing it makes visible.
    exports: HashMap<String, HashSet<String>>,
    map_positions: HashMap<String, Knowledge>,
    /// The first import that is neither a reference nor built in. That is only an error if a type is missing too.
    missing: Option<String>,
    has_refused_an_option: bool,
}

impl Linker {
    fn link(
        &mut self,
        text: &str,
        imports: &[Import<'_>],
        options: CustomOptions,
    ) -> Result<Linked, SchemaError> {
        for &Import { name, text } in imports {
            if name.len() > NAME_BYTES_MAX {
                return Err(TOO_LONG_NAME);
            }
            // A reference cannot replace a well-known type, because its JSON form relies on its fields.
            if name != OWN_NAME && !self.exports.contains_key(name) && built_in::well_known(name).is_none() {
                // Nothing reads the options of an import.
                self.add_text(name, text, CustomOptions::Textual).map_err(|error| within(name, error))?;
            }
        }
        let Added { header, textual_options, is_from_descriptor } = self.add_text(OWN_NAME, text, options)?;
        let file = self.pool.get_file_by_name(OWN_NAME).expect("the file was just added");
        let map_positions = std::mem::take(&mut self.map_positions);
        Ok(Linked { file, header, textual_options, is_from_descriptor, map_positions })
    }

    fn add_text(&mut self, name: &str, text: &str, options: CustomOptions) -> Result<Added, SchemaError> {
        let mut file = File::read(text)?;
        match built_in::original_of(&file.decoded) {
            Some(original) => file = File::from_descriptor(&original.encode_to_vec())?,
            None => self.declarations.add_file(&file.decoded)?,
        }
        self.add(name, file, text, options)
    }

    fn add(
        &mut self,
        name: &str,
        file: File,
        text: &str,
        options: CustomOptions,
    ) -> Result<Added, SchemaError> {
        let File { mut decoded, encoded, map_positions } = file;
        let header = header_of(&decoded)?;
        // The pool follows a chain of public imports for only one step, and takes exponential time for a mesh of them.
        // It therefore gets each visible file as a plain import.
        let (mut visible, mut exported) = (HashSet::new(), HashSet::from([name.to_owned()]));
        for (index, import) in (0..).zip(&header.dependency) {
            if !self.exports.contains_key(import) {
                self.add_built_in(import)?;
            }
            self.declarations.add(self.exports.get(import).map_or(1, HashSet::len))?;
            let Some(files) = self.exports.get(import) else { continue };
            visible.extend(files.iter().cloned());
            if header.public_dependency.contains(&index) {
                exported.extend(files.iter().cloned());
            }
        }
        let is_from_descriptor = encoded.is_some();
        let textual_options = match options {
            CustomOptions::Resolved => TextualOptions::default(),
            CustomOptions::Textual => TextualOptions::take_from(&mut decoded),
        };
        let encoded = encoded.unwrap_or_else(|| decoded.encode_to_vec());
        drop(decoded);
        let flat = FileDescriptorProto {
            name: Some(name.to_owned()),
            dependency: visible.into_iter().collect(),
            syntax: header.syntax.clone(),
            ..FileDescriptorProto::default()
        };
        let encoded = descriptor::with_header(&encoded, &flat)?;
        if let Err(error) = self.pool.decode_file_descriptor_proto(encoded.as_slice()) {
            let (path, reason) = (error.path().unwrap_or_default().to_vec(), error.to_string());
            // Finding the place needs memory of its own.
            let missing = self.missing.take();
            drop((error, std::mem::take(self)));
            self.has_refused_an_option =
                path.iter().rev().nth(1) == Some(&(descriptor::UNINTERPRETED_OPTION as i32));
            if let Some(name) =
                missing.filter(|_| reason.contains("is not defined") && !self.has_refused_an_option)
            {
                return Err(SchemaError::UnknownReference { name });
            }
            return Err(invalid(&file::place(text, &path), &reason));
        }
        self.exports.insert(name.to_owned(), exported);
        self.map_positions.insert(name.to_owned(), map_positions);
        Ok(Added { header, textual_options, is_from_descriptor })
    }

    fn add_built_in(&mut self, name: &str) -> Result<(), SchemaError> {
        let added = match (built_in::well_known(name), built_in::text(name)) {
            (Some(file), _) => {
                self.add(name, File::from_descriptor(&file.encode_to_vec())?, "", CustomOptions::Resolved)
            }
            (None, Some(text)) => self.add_text(name, &text, CustomOptions::Resolved),
            (None, None) if name.len() > NAME_BYTES_MAX => Err(TOO_LONG_NAME),
            (None, None) => {
                self.missing.get_or_insert_with(|| name.to_owned());
                return Ok(());
            }
        };
        added.map(drop).map_err(|error| within(name, error))
    }
}

/// An import that is repeated counts once.
fn header_of(file: &FileDescriptorProto) -> Result<FileDescriptorProto, SchemaError> {
    if file.public_dependency.len() + file.weak_dependency.len() > file.dependency.len() {
        return Err(invalid("the descriptor", "it has more public and weak imports than imports"));
    }
    Ok(with_imports(file, |_| true))
}

/// Returns a header with the first of each import that `is_kept`.
fn with_imports(file: &FileDescriptorProto, is_kept: impl Fn(&str) -> bool) -> FileDescriptorProto {
    let names_at = |indexes: &[i32]| -> HashSet<_> {
        indexes.iter().filter_map(|&index| file.dependency.get(index as usize)).collect()
    };
    let (public, weak) = (names_at(&file.public_dependency), names_at(&file.weak_dependency));
    let name = Some(SERVED_NAME.to_owned());
    let mut header = FileDescriptorProto { name, syntax: file.syntax.clone(), ..Default::default() };
    let mut seen = HashSet::new();
    for (index, name) in (0..).zip(file.dependency.iter().filter(|name| is_kept(name) && seen.insert(*name))) {
        header.dependency.push(name.clone());
        if public.contains(name) {
            header.public_dependency.push(index);
        } else if weak.contains(name) {
            header.weak_dependency.push(index);
        }
    }
    header
}
