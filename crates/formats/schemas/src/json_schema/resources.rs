//! Finds what a `$ref` means, among a schema and its imports. A URI is only a name here, and is never opened.

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Index;

use percent_encoding::percent_decode_str;
use url::Url;

use crate::budget::Footprint;
use crate::error::SchemaError;
use crate::fault::{excerpt, in_import};
use crate::json::{Json, Kind, Location};

/// The URI of a schema without `$id`.
const DEFAULT_URI: &str = "registry:///";
/// Each relative reference copies its base.
const URI_BYTES_MAX: usize = 2048;
/// Memory for an entry of the tables, with their spare capacity.
const ENTRY_BYTES: usize = 128;
/// The values of these keywords are data, in which `$id` means nothing.
const DATA: [&str; 4] = ["const", "enum", "default", "examples"];
/// The keys inside these keywords are names, and not keywords.
const MAPS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];

#[derive(Default)]
pub(super) struct Resources<'a> {
    list: Vec<Resource<'a>>,
    /// By URI, and by the name of the import.
    by_name: HashMap<String, ResourceId>,
    by_root: HashMap<Location, ResourceId>,
    anchors: HashMap<(ResourceId, String), Json<'a>>,
    /// `$recursiveAnchor` has the empty name.
    dynamic_anchors: HashMap<String, Vec<Place<'a>>>,
    /// The containers that pointers have passed. Many references to many definitions would take quadratic time.
    children: HashMap<Location, HashMap<Cow<'a, str>, Json<'a>>>,
    footprint: Footprint,
}

/// A document, or a part of one with an `$id`.
#[derive(Clone)]
pub(super) struct Resource<'a> {
    root: Json<'a>,
    uri: Url,
    pub(super) draft: Draft,
    import: Option<&'a str>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ResourceId(usize);

/// A schema, and the resource to which its references are relative.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) json: Json<'a>,
    pub(super) resource: ResourceId,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl<'a> Resources<'a> {
    /// Adds the main schema, and then each import. An import's name is relative to the main schema, whose draft is its
    /// default.
    pub(super) fn add_document(
        &mut self,
        root: Json<'a>,
        import: Option<&'a str>,
    ) -> Result<Place<'a>, SchemaError> {
        let default = Url::parse(DEFAULT_URI).expect("the constant is a URI");
        let main = self.list.first();
        let uri = main.zip(import).and_then(|(main, name)| main.uri.join(name).ok()).unwrap_or(default);
        let draft = Draft::of(root).or(main.map(|main| main.draft)).unwrap_or(Draft::V7);
        for name in import.into_iter().chain([uri.as_str()]) {
            self.footprint.add(ENTRY_BYTES + name.len())?;
            self.by_name.entry(name.to_owned()).or_insert(ResourceId(self.list.len()));
        }
        let resource = self.add_resource(Resource { root, uri, draft, import })?;
        self.scan(root, resource)?;
        Ok(Place { json: root, resource })
    }

    /// Returns the place of a schema directly inside `outer`.
    pub(super) fn place(&self, json: Json<'a>, outer: ResourceId) -> Place<'a> {
        Place { json, resource: self.by_root.get(&json.location()).copied().unwrap_or(outer) }
    }

    pub(super) fn resolve(&mut self, reference: Json<'a>, base: ResourceId) -> Result<Place<'a>, SchemaError> {
        let text = reference.string()?;
        let (name, fragment) = split_fragment(&text);
        let resource = if name.is_empty() {
            base
        } else {
            let by_uri = self[base].uri.join(name).ok().and_then(|uri| self.by_name.get(uri.as_str()));
            let found = by_uri.or_else(|| self.by_name.get(name));
            *found.ok_or_else(|| SchemaError::UnknownReference { name: excerpt(name).into_owned() })?
        };
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let missing = || reference.invalid(format!("there is nothing at {reference}"));
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let json = *self.anchors.get(&(resource, fragment.into_owned())).ok_or_else(missing)?;
            return Ok(Place { json, resource });
        }
        let mut place = Place { json: self[resource].root, resource };
        for key in fragment.split('/').skip(1) {
            let child =
                self.child(place.json, &key.replace("~1", "/").replace("~0", "~"))?.ok_or_else(missing)?;
            place = self.place(child, place.resource);
        }
        Ok(place)
    }

    /// Returns all schemas whose dynamic anchor is the fragment of a reference.
    pub(super) fn dynamic_anchors(&self, reference: &str) -> &[Place<'a>] {
        self.dynamic_anchors.get(split_fragment(reference).1).map_or(&[], Vec::as_slice)
    }

    /// Adds to an error in which import it is.
    pub(super) fn locate(&self, error: SchemaError, resource: ResourceId) -> SchemaError {
        self[resource].import.into_iter().fold(error, |error, name| in_import(name, error))
    }

    /// `resource.uri` is the base for its `$id`. Schemas in use have ids that are no URIs, and these change nothing.
    fn add_resource(&mut self, mut resource: Resource<'a>) -> Result<ResourceId, SchemaError> {
        if let Ok(uri) = resource.uri.join(split_fragment(&resource.draft.id_of(resource.root)).0) {
            resource.uri = uri;
        }
        let uri = resource.uri.to_string();
        if uri.len() > URI_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes in a URI", max: URI_BYTES_MAX });
        }
        self.footprint.add(3 * (ENTRY_BYTES + uri.len()))?;
        let id = ResourceId(self.list.len());
        self.by_name.entry(uri).or_insert(id);
        self.by_root.insert(resource.root.location(), id);
        self.list.push(resource);
        Ok(id)
    }

    /// Collects ids and anchors.
    fn scan(&mut self, json: Json<'a>, mut resource: ResourceId) -> Result<(), SchemaError> {
        if json.kind() != Kind::Object {
            return json.items().try_for_each(|item| self.scan(item, resource));
        }
        let draft = Draft::of(json).unwrap_or(self[resource].draft);
        let id = if draft.is_only_reference(json) { "".into() } else { draft.id_of(json) };
        let (uri, anchor) = split_fragment(&id);
        if !uri.is_empty() && !self.by_root.contains_key(&json.location()) {
            resource = self.add_resource(Resource { root: json, draft, ..self[resource].clone() })?;
        }
        self.add_anchor(Place { json, resource }, anchor)?;
        for (key, value) in json.members() {
            match (&*key, value.as_str()) {
                ("$anchor", Some(name)) => self.add_anchor(Place { json, resource }, &name)?,
                ("$dynamicAnchor", Some(name)) => self.add_dynamic_anchor(Place { json, resource }, &name)?,
                ("$recursiveAnchor", _) if value.as_bool() == Some(true) => {
                    self.add_dynamic_anchor(Place { json, resource }, "")?;
                }
                (key, _) if DATA.contains(&key) => {}
                (key, _) if MAPS.contains(&key) => {
                    value.entries().try_for_each(|(_, it)| self.scan(it, resource))?
                }
                _ => self.scan(value, resource)?,
            }
        }
        Ok(())
    }

    fn add_anchor(&mut self, place: Place<'a>, name: &str) -> Result<(), SchemaError> {
        if !name.is_empty() {
            self.footprint.add(ENTRY_BYTES + name.len())?;
            self.anchors.entry((place.resource, name.to_owned())).or_insert(place.json);
        }
        Ok(())
    }

    fn add_dynamic_anchor(&mut self, place: Place<'a>, name: &str) -> Result<(), SchemaError> {
        self.footprint.add(2 * ENTRY_BYTES + name.len())?;
        self.dynamic_anchors.entry(name.to_owned()).or_default().push(place);
        self.add_anchor(place, name)
    }

    fn child(&mut self, container: Json<'a>, key: &str) -> Result<Option<Json<'a>>, SchemaError> {
        let children = match self.children.entry(container.location()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                self.footprint.add(ENTRY_BYTES * (2 + container.len()))?;
                let items = container.items().enumerate().map(|(index, item)| (index.to_string().into(), item));
                new.insert(container.members().chain(items).collect())
            }
        };
        Ok(children.get(key).copied())
    }
}

impl<'a> Index<ResourceId> for Resources<'a> {
    type Output = Resource<'a>;

    fn index(&self, id: ResourceId) -> &Resource<'a> {
        &self.list[id.0]
    }
}

impl Draft {
    /// Until draft 7, the keywords beside `$ref` mean nothing.
    pub(super) fn is_only_reference(self, schema: Json<'_>) -> bool {
        self <= Self::V7 && schema.get("$ref").is_some()
    }

    fn of(schema: Json<'_>) -> Option<Self> {
        match schema.get("$schema")?.as_str()?.split_once("://json-schema.org/")?.1.trim_end_matches('#') {
            "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" => Some(Self::V2019),
            "draft/2020-12/schema" => Some(Self::V2020),
            _ => None,
        }
    }

    fn id_of(self, schema: Json<'_>) -> Cow<'_, str> {
        schema.get(if self == Self::V4 { "id" } else { "$id" }).and_then(Json::as_str).unwrap_or_default()
    }
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}
