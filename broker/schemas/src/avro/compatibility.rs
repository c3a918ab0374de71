//! Checks that a reader's schema can resolve all values of a writer's, by the rules of the Avro specification.

use std::collections::{HashMap, HashSet};

use super::{Avro, Field, Name, Type, TypeIndex, qualify_name, split_name};
use crate::WorkBudget;
use crate::schema::MAX_REASONS;
use crate::validation_error::{Result, checked_next_depth};

/// Budget cost of comparing and memoizing a pair of types.
const TYPE_PAIR_COST: u64 = 16;

struct Comparison<'c> {
    reader: &'c [Type],
    writer: &'c [Type],
    seen: HashSet<(TypeIndex, TypeIndex)>,
    /// The pairs of `seen`, in visiting order.
    visits: Vec<(TypeIndex, TypeIndex)>,
    path: Vec<&'c str>,
    reasons: Vec<String>,
    budget: &'c mut WorkBudget,
}

impl Avro {
    pub(crate) fn incompatibilities(&self, writer: &Avro, budget: &mut WorkBudget) -> Result<Vec<String>> {
        let mut comparison = Comparison {
            reader: &self.types,
            writer: &writer.types,
            seen: HashSet::new(),
            visits: Vec::new(),
            path: Vec::new(),
            reasons: Vec::new(),
            budget,
        };
        comparison.compare_types(self.root, writer.root, 0)?;
        Ok(comparison.reasons)
    }

    /// The type, or the branch of a union, that reads a value of another schema's type.
    pub(super) fn resolve(&self, id: TypeIndex, written: &Type, budget: &mut WorkBudget) -> Result<Option<TypeIndex>> {
        let candidates = match &self.types[id] {
            Type::Union(branches) => &branches[..],
            _ => std::slice::from_ref(&id),
        };
        budget.spend(candidates.len() as u64)?;
        let mut readable = (candidates.iter().copied()).filter(|it| is_readable_as(written, &self.types[*it]));
        let same = readable
            .clone()
            .find(|it| self.types[*it].type_name() == written.type_name());
        Ok(same.or_else(|| readable.next()))
    }
}

impl<'c> Comparison<'c> {
    fn compare_types(&mut self, reader: TypeIndex, writer: TypeIndex, depth: usize) -> Result<()> {
        self.budget.spend(TYPE_PAIR_COST)?;
        if !self.seen.insert((reader, writer)) {
            return Ok(());
        }
        self.visits.push((reader, writer));
        let (depth, readers, writers) = (checked_next_depth(depth)?, self.reader, self.writer);
        let (reads, writes) = (&readers[reader], &writers[writer]);
        match (reads, writes) {
            (_, Type::Union(branches)) => {
                for branch in branches {
                    self.compare_types(reader, *branch, depth)?;
                }
            }
            (Type::Union(branches), _) => self.compare_union(branches, writer, depth)?,
            _ if !is_readable_as(writes, reads) => {
                let is_name = std::mem::discriminant(reads) == std::mem::discriminant(writes);
                let kind = if is_name { "NAME_MISMATCH" } else { "TYPE_MISMATCH" };
                self.report_incompatibility(
                    kind,
                    format!("{} cannot be read as {}", writes.type_name(), reads.type_name()),
                );
            }
            (Type::Array(reader), Type::Array(writer)) | (Type::Map(reader), Type::Map(writer)) => {
                self.compare_types(*reader, *writer, depth)?;
            }
            (Type::Record(_, wanted), Type::Record(_, written)) => self.compare_fields(wanted, written, depth)?,
            (Type::Fixed(_, wanted, _), Type::Fixed(_, size, _)) if wanted != size => {
                self.report_incompatibility(
                    "FIXED_SIZE_MISMATCH",
                    format!("{size} bytes cannot be read as {wanted}"),
                );
            }
            (
                Type::Enum {
                    symbols: known,
                    has_default: false,
                    ..
                },
                Type::Enum { symbols, .. },
            ) => {
                self.budget.spend((known.len() + symbols.len()) as u64)?;
                let known: HashSet<_> = known.iter().collect();
                for symbol in symbols.iter().filter(|symbol| !known.contains(symbol)) {
                    let reason = format!("the reader's enum lacks {symbol}, and has no default");
                    self.report_incompatibility("MISSING_ENUM_SYMBOLS", reason);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// A union is compatible if any branch can read the writer's type. Otherwise, reports the errors of the last
    /// candidate branch.
    fn compare_union(&mut self, branches: &[TypeIndex], writer: TypeIndex, depth: usize) -> Result<()> {
        let (readers, writes) = (self.reader, &self.writer[writer]);
        let aliases = |id: &TypeIndex| readers[*id].name().map_or(0, |name| name.aliases.len());
        self.budget
            .spend(branches.iter().map(|id| 1 + aliases(id) as u64).sum())?;
        let (reasons, visits) = (self.reasons.len(), self.visits.len());
        for branch in branches.iter().filter(|id| is_readable_as(writes, &readers[**id])) {
            self.reasons.truncate(reasons);
            self.visits.drain(visits..).for_each(|pair| _ = self.seen.remove(&pair));
            self.compare_types(*branch, writer, depth)?;
            if self.reasons.len() == reasons {
                return Ok(());
            }
        }
        if self.reasons.len() == reasons {
            let reason = format!("the reader's union has no branch for {}", writes.type_name());
            self.report_incompatibility("MISSING_UNION_BRANCH", reason);
        }
        Ok(())
    }

    fn compare_fields(&mut self, wanted: &'c [Field], written: &[Field], depth: usize) -> Result<()> {
        self.budget.spend(written.len() as u64)?;
        let written: HashMap<_, _> = written.iter().map(|field| (&field.name, field.ty)).collect();
        for field in wanted {
            self.budget.spend(1 + field.aliases.len() as u64)?;
            self.path.push(&field.name);
            let names: HashSet<_> = std::iter::once(&field.name).chain(&field.aliases).collect();
            let mut found = names.into_iter().filter_map(|name| written.get(name));
            match found.next() {
                Some(_) if found.next().is_some() => {
                    let reason = "its name and aliases match several of the writer's fields";
                    self.report_incompatibility("NAME_MISMATCH", reason.to_owned());
                }
                Some(of) => self.compare_types(field.ty, *of, depth)?,
                None if field.has_default => {}
                None => self.report_incompatibility(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    "the writer lacks this field, and the reader has no default for it".to_owned(),
                ),
            }
            self.path.pop();
        }
        Ok(())
    }

    fn report_incompatibility(&mut self, kind: &str, reason: String) {
        if self.reasons.len() < MAX_REASONS {
            self.reasons
                .push(format!("{kind} at /{}: {reason}", self.path.join("/")));
        }
    }
}

/// Whether the writer's type matches or can be promoted to the reader's, ignoring nested types.
pub(super) fn is_readable_as(writes: &Type, reads: &Type) -> bool {
    match (writes, reads) {
        (Type::Int(_), Type::Long(_))
        | (Type::Int(_) | Type::Long(_), Type::Float)
        | (Type::Int(_) | Type::Long(_) | Type::Float, Type::Double)
        | (Type::String, Type::Bytes(_))
        | (Type::Bytes(_), Type::String) => true,
        _ if std::mem::discriminant(writes) != std::mem::discriminant(reads) => false,
        _ => writes
            .name()
            .zip(reads.name())
            .is_none_or(|(written, read)| names_match(read, written)),
    }
}

/// Names are compared without their namespace; aliases are compared as full names.
fn names_match(read: &Name, written: &Name) -> bool {
    let (namespace, name) = split_name(&read.full);
    name == split_name(&written.full).1
        || read
            .aliases
            .iter()
            .any(|it| qualify_name(it, namespace) == written.full)
}
