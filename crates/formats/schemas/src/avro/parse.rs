//! Builds the model from the JSON of schemas. A name must be defined before it is used.

use std::collections::HashMap;

use super::decimal::Decimal;
use super::model::{Enum, Field, Fixed, Identity, Model, PRIMITIVES, Record, Type, TypeId, Union};
use super::name;
use super::temporal::Temporal;
use crate::budget::Footprint;
use crate::error::SchemaError;
use crate::fault::excerpt;
use crate::json::{Json, KeyOrder, Kind};
use crate::names::Names;

pub(super) struct Parser {
    model: Model,
    defined: HashMap<Box<str>, TypeId>,
    /// The first type of the current schema. It may define an earlier schema's name again, because two references can
    /// contain the same type.
    first_own: TypeId,
}

impl Parser {
    pub(super) fn new() -> Self {
        let model = Model { types: PRIMITIVES.into(), footprint: Footprint::default() };
        Self { model, defined: HashMap::new(), first_own: TypeId(0) }
    }

    /// Adds a schema, which can use the names of those before it.
    pub(super) fn add(&mut self, schema: Json<'_>) -> Result<TypeId, SchemaError> {
        self.first_own = TypeId(self.model.types.len());
        self.schema(schema, "")
    }

    pub(super) fn finish(mut self) -> Model {
        self.model.types.shrink_to_fit();
        self.model
    }

    fn schema(&mut self, json: Json<'_>, namespace: &str) -> Result<TypeId, SchemaError> {
        let keyword = match json.kind() {
            Kind::String => return self.look_up(json, namespace),
            Kind::Array => return self.union(json, namespace),
            Kind::Object => json.required("type")?,
            _ => return Err(json.invalid(format!("expected a type such as \"null\" or \"int\", found {json}"))),
        };
        let parsed = match &*keyword.string()? {
            "record" | "error" => return self.record(json, namespace),
            "enum" => self.enumeration(json, namespace)?,
            "fixed" => self.fixed(json, namespace)?,
            "array" => Type::Array(self.schema(json.required("items")?, namespace)?),
            "map" => Type::Map(self.schema(json.required("values")?, namespace)?),
            "bytes" => Type::Bytes(Decimal::of_schema(json)),
            "int" if let Some(temporal) = Temporal::of_schema(json, "int") => Type::Int(Some(temporal)),
            "long" if let Some(temporal) = Temporal::of_schema(json, "long") => Type::Long(Some(temporal)),
            _ => return self.look_up(keyword, namespace),
        };
        self.push(parsed)
    }

    fn look_up(&self, json: Json<'_>, namespace: &str) -> Result<TypeId, SchemaError> {
        let name = json.string()?;
        if let Some(primitive) = TypeId::of_primitive(&name) {
            return Ok(primitive);
        }
        let full_name = name::qualify(&name, namespace);
        match self.defined.get(&*full_name).or_else(|| self.defined.get(&*name)) {
            Some(id) => Ok(*id),
            None if name::COMPLEX_TYPES.contains(&&*name) => {
                Err(json
                    .invalid(format!("this type needs an object of its own: write {{\"type\": {json}, …}}")))
            }
            None => Err(SchemaError::UnknownReference { name: excerpt(&full_name).into_owned() }),
        }
    }

    fn union(&mut self, json: Json<'_>, namespace: &str) -> Result<TypeId, SchemaError> {
        let (mut branches, mut names, mut kinds) = (Vec::new(), Vec::new(), [0; Kind::ALL.len()]);
        for branch in json.items() {
            if branch.kind() == Kind::Array {
                return Err(branch.invalid("a union cannot contain a union: merge them"));
            }
            let id = self.schema(branch, namespace)?;
            branches.push(id);
            names.push(self.model.footprint.keep(self.model.types[id.0].name())?);
            kinds[self.model[id].kind() as usize] += 1;
        }
        self.push(Type::Union(Box::new(Union {
            branches: branches.into(),
            names: distinct(names, json)?,
            kinds,
        })))
    }

    fn record(&mut self, json: Json<'_>, outer: &str) -> Result<TypeId, SchemaError> {
        let identity = self.identity(json, outer)?;
        let namespace = name::split(&identity.full_name).0.to_owned();
        // The fields can refer to the record.
        let record = Record { identity, names: Names::default(), fields: Box::default(), stored: None };
        let id = self.push(Type::Record(Box::new(record)))?;

        let list = json.required("fields")?.of_kind(Kind::Array)?;
        let (mut names, mut fields) = (Vec::new(), Vec::new());
        for field in list.items() {
            names.push(self.short_name(field.of_kind(Kind::Object)?.required("name")?)?);
            fields.push(self.field(field, &namespace)?);
        }
        let stored = (0..fields.len()).filter(|&it| !self.model[fields[it].type_id].takes_no_bytes()).collect();
        if let Type::Record(record) = &mut self.model.types[id.0] {
            record.names = distinct(names, list)?;
            record.fields = fields.into();
            record.stored = Some(stored);
        }
        Ok(id)
    }

    fn field(&mut self, json: Json<'_>, namespace: &str) -> Result<Field, SchemaError> {
        if let Some(order) = json.optional("order")
            && !["ascending", "descending", "ignore"].contains(&&*order.string()?.to_ascii_lowercase())
        {
            return Err(order.invalid(format!("expected ascending, descending or ignore, found {order}")));
        }
        self.model.footprint.add(size_of::<Field>())?;
        let default = json.get("default").map(|default| default.to_text(KeyOrder::AsWritten));
        Ok(Field {
            type_id: self.schema(json.required("type")?, namespace)?,
            aliases: self.aliases(json, "")?,
            default: default.map(|text| self.model.footprint.keep(&text)).transpose()?,
        })
    }

    fn enumeration(&mut self, json: Json<'_>, outer: &str) -> Result<Type, SchemaError> {
        let identity = self.identity(json, outer)?;
        let list = json.required("symbols")?.of_kind(Kind::Array)?;
        let symbols = list.items().map(|symbol| self.short_name(symbol)).collect::<Result<_, _>>()?;
        let symbols = distinct(symbols, list)?;
        let default = json.optional("default");
        if let Some(default) = default
            && !symbols.contains(&default.string()?)
        {
            return Err(default.invalid(format!("expected one of {symbols}, found {default}")));
        }
        Ok(Type::Enum(Box::new(Enum { identity, symbols, has_default: default.is_some() })))
    }

    fn fixed(&mut self, json: Json<'_>, outer: &str) -> Result<Type, SchemaError> {
        let identity = self.identity(json, outer)?;
        let size = json.required("size")?;
        let size =
            size.as_count().ok_or_else(|| size.invalid(format!("expected a size in bytes, found {size}")))?;
        let decimal = Decimal::of_schema(json).filter(|decimal| decimal.fits(size));
        Ok(Type::Fixed(Box::new(Fixed { identity, size, decimal })))
    }

    fn identity(&mut self, json: Json<'_>, outer: &str) -> Result<Identity, SchemaError> {
        let full_name = name::of_definition(json, outer)?;
        let is_taken = self.defined.get(&*full_name).is_some_and(|id| *id >= self.first_own);
        if is_taken || TypeId::of_primitive(&full_name).is_some() {
            let name = excerpt(&full_name);
            return Err(
                json.invalid(format!("'{name}' is already defined: refer to it by name, or rename this"))
            );
        }
        let aliases = self.aliases(json, name::split(&full_name).0)?;
        Ok(Identity { full_name: self.model.footprint.keep(&full_name)?, aliases })
    }

    fn aliases(&mut self, json: Json<'_>, namespace: &str) -> Result<Names, SchemaError> {
        let mut aliases = Vec::new();
        if let Some(list) = json.optional("aliases") {
            for alias in list.of_kind(Kind::Array)?.items() {
                aliases.push(self.model.footprint.keep(&name::qualify(&alias.string()?, namespace))?);
            }
        }
        Ok(Names::new(aliases))
    }

    fn short_name(&mut self, json: Json<'_>) -> Result<Box<str>, SchemaError> {
        let name = json.string()?;
        name::check(&name, json)?;
        self.model.footprint.keep(&name)
    }

    fn push(&mut self, parsed: Type) -> Result<TypeId, SchemaError> {
        // No type is larger than a record.
        self.model.footprint.add(size_of::<Record>())?;
        let id = TypeId(self.model.types.len());
        if let Some(identity) = parsed.identity() {
            self.defined.insert(identity.full_name.clone(), id);
        }
        self.model.types.push(parsed);
        Ok(id)
    }
}

fn distinct(names: Vec<Box<str>>, list: Json<'_>) -> Result<Names, SchemaError> {
    let names = Names::new(names);
    match names.repeated() {
        Some(name) => Err(list.invalid(format!("'{}' appears twice", excerpt(name)))),
        None => Ok(names),
    }
}
