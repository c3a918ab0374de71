//! The parts of a valid stored value, from which an update takes what JSON does not say.

use super::{Avro, Type, TypeIndex};
use crate::WorkBudget;
use crate::json_writer::JsonWriter;
use crate::validation_error::{Result, mismatch};
use crate::wire::{read_varint, take, unzigzag, utf8};

/// One encoded value. It is never a union, but the value of its branch.
#[derive(Clone, Copy)]
pub(super) struct Stored<'s> {
    schema: &'s Avro,
    id: TypeIndex,
    pub(super) bytes: &'s [u8],
}

/// A field, map entry or array element.
pub(super) struct Part<'s> {
    /// Empty in an array.
    pub(super) name: &'s str,
    pub(super) value: Stored<'s>,
    /// The value with the index of its branch, if it has one.
    pub(super) encoded: &'s [u8],
}

impl<'s> Stored<'s> {
    pub(super) fn new(schema: &'s Avro, mut id: TypeIndex, mut bytes: &'s [u8]) -> Result<Self> {
        if let Type::Union(branches) = &schema.types[id] {
            let branch = branches.get(unzigzag(read_varint(&mut bytes)?) as usize);
            id = *branch.ok_or_else(|| mismatch("the stored value has an invalid union branch"))?;
        }
        Ok(Stored { schema, id, bytes })
    }

    pub(super) fn ty(self) -> &'s Type {
        &self.schema.types[self.id]
    }

    /// The JSON that a row shows for this value, as the type `target` of `reader`.
    pub(super) fn json(self, reader: &Avro, target: TypeIndex, budget: &mut WorkBudget) -> Result<String> {
        let mut out = JsonWriter::with_sortable_timestamps();
        (self.schema).read_value(self.id, self.bytes, Some((reader, target)), budget, &mut out)?;
        Ok(out.finish())
    }

    pub(super) fn parts(mut self, budget: &mut WorkBudget) -> Result<Vec<Part<'s>>> {
        let mut parts = Vec::new();
        match self.ty() {
            Type::Record(_, fields) => {
                for field in fields {
                    parts.push(self.take_part(&field.name, field.ty, budget)?);
                }
            }
            collection @ (Type::Array(ty) | Type::Map(ty)) => loop {
                let count = unzigzag(read_varint(&mut self.bytes)?);
                match count {
                    0 => break,
                    ..0 => _ = read_varint(&mut self.bytes)?,
                    _ => {}
                }
                for _ in 0..count.unsigned_abs() {
                    let mut name = "";
                    if matches!(collection, Type::Map(_)) {
                        let len = unzigzag(read_varint(&mut self.bytes)?) as u64;
                        name = utf8(take(&mut self.bytes, len)?)?;
                    }
                    parts.push(self.take_part(name, *ty, budget)?);
                }
            },
            _ => {}
        }
        Ok(parts)
    }

    fn take_part(&mut self, name: &'s str, id: TypeIndex, budget: &mut WorkBudget) -> Result<Part<'s>> {
        /// Budget cost of keeping a part, whose value may have no bytes.
        const PART_COST: u64 = 16;
        budget.spend(PART_COST)?;
        let len = (self.schema).read_value(id, self.bytes, None, budget, &mut JsonWriter::disabled())?;
        let encoded = take(&mut self.bytes, len as u64)?;
        let value = Stored::new(self.schema, id, encoded)?;
        Ok(Part { name, value, encoded })
    }
}
