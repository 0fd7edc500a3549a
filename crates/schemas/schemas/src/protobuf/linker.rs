//! Resolves the names in a file, with the help of its references and the built-in files.

use std::collections::{HashMap, HashSet};

use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;

use super::declarations::{Declarations, NAME_BYTES_MAX, TOO_LONG_NAME};
use super::file::{self, File};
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
}

impl Linked {
    /// Returns the encoded descriptor that clients get.
    pub(super) fn descriptor(&self) -> Result<Vec<u8>, SchemaError> {
        descriptor::with_header(&self.file.encode_to_vec(), &self.header)
    }
}

/// Links a file. Of several imports with one name, the first counts.
pub(super) fn link(text: &str, imports: &[Import<'_>]) -> Result<Linked, SchemaError> {
    let mut linker = Linker::default();
    for &Import { name, text } in imports {
        if name.len() > NAME_BYTES_MAX {
            return Err(TOO_LONG_NAME);
        }
        // A reference cannot replace a well-known type, because its JSON form relies on its fields.
        if name != OWN_NAME && !linker.exports.contains_key(name) && built_in::well_known(name).is_none() {
            linker.add_text(name, text).map_err(|error| within(name, error))?;
        }
    }
    let header = linker.add_text(OWN_NAME, text)?;
    Ok(Linked { file: linker.pool.get_file_by_name(OWN_NAME).expect("the file was just added"), header })
}

#[derive(Default)]
struct Linker {
    pool: DescriptorPool,
    declarations: Declarations,
    /// For each file in the pool, the files that importing it makes visible.
    exports: HashMap<String, HashSet<String>>,
}

impl Linker {
    fn add_text(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto, SchemaError> {
        let mut file = File::read(text)?;
        match built_in::original_of(&file.decoded) {
            Some(original) => file = File::from_descriptor(&original.encode_to_vec())?,
            None => self.declarations.add_file(&file.decoded)?,
        }
        self.add(name, file, text)
    }

    /// Adds a file to the pool, and returns its header.
    fn add(&mut self, name: &str, file: File, text: &str) -> Result<FileDescriptorProto, SchemaError> {
        let header = header_of(file.decoded)?;
        // The pool follows a chain of public imports for only one step, and takes exponential time for a mesh of them.
        // It therefore gets each visible file as a plain import.
        let (mut visible, mut exported) = (HashSet::new(), HashSet::from([name.to_owned()]));
        for (index, import) in (0..).zip(&header.dependency) {
            if !self.exports.contains_key(import) {
                self.add_built_in(import)?;
            }
            let files = &self.exports[import];
            self.declarations.add(files.len())?;
            visible.extend(files.iter().cloned());
            if header.public_dependency.contains(&index) {
                exported.extend(files.iter().cloned());
            }
        }
        let flat = FileDescriptorProto {
            name: Some(name.to_owned()),
            dependency: visible.into_iter().collect(),
            syntax: header.syntax.clone(),
            ..FileDescriptorProto::default()
        };
        let encoded = descriptor::with_header(&file.encoded, &flat)?;
        if let Err(error) = self.pool.decode_file_descriptor_proto(encoded.as_slice()) {
            let (path, reason) = (error.path().unwrap_or_default().to_vec(), error.to_string());
            // Finding the place needs memory of its own.
            drop((error, std::mem::take(self)));
            return Err(invalid(&file::place(text, &path), &reason));
        }
        self.exports.insert(name.to_owned(), exported);
        Ok(header)
    }

    fn add_built_in(&mut self, name: &str) -> Result<(), SchemaError> {
        let added = match (built_in::well_known(name), built_in::text(name)) {
            (Some(file), _) => self.add(name, File::from_descriptor(&file.encode_to_vec())?, ""),
            (None, Some(text)) => self.add_text(name, &text),
            (None, None) if name.len() > NAME_BYTES_MAX => Err(TOO_LONG_NAME),
            (None, None) => Err(SchemaError::UnknownReference { name: name.to_owned() }),
        };
        added.map(drop).map_err(|error| within(name, error))
    }
}

fn header_of(file: FileDescriptorProto) -> Result<FileDescriptorProto, SchemaError> {
    let FileDescriptorProto { dependency, public_dependency, weak_dependency, syntax, .. } = file;
    let mut seen = HashSet::new();
    if let Some(repeated) = dependency.iter().find(|&name| !seen.insert(name)) {
        return Err(invalid(repeated, "it is imported twice"));
    }
    if public_dependency.len() + weak_dependency.len() > dependency.len() {
        return Err(invalid("the descriptor", "it has more public and weak imports than imports"));
    }
    let name = Some(SERVED_NAME.to_owned());
    Ok(FileDescriptorProto {
        name,
        dependency,
        public_dependency,
        weak_dependency,
        syntax,
        ..Default::default()
    })
}
