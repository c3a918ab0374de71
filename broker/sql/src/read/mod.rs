//! A topic as a relation: [`shape`] finds out which fields its values have, [`relation`] makes columns of them, [`scan`] reads what
//! was chosen, and [`decode`] fills the columns.

mod decode;
mod relation;
mod scan;
mod shape;

pub(crate) use relation::{Column, Part, Relation, columns};
pub(crate) use shape::{Kind, Shape, Shapes};
