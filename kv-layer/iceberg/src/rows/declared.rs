//! Columns for the types that a topic declares in `kv.columns`.
//!
//! A column cannot change its type, so numbers get the widest one: the declaration can then widen without a second
//! column.

use files::parquet_types::MAX_PRECISION;
use model::columns::{ColumnType, Columns, Scalar};

use super::infer::{MAX_COLUMNS, add_column, is_valid_name};
use super::schema::{Kind, Schema};

/// The scale of a `numeric` that declares none, as in Spark.
const DEFAULT_SCALE: u32 = 18;

impl Schema {
    /// Adds columns for the declared fields, and makes existing columns of the same type read them as declared. A field
    /// that has a column of another type keeps using it.
    pub(crate) fn apply_declaration(&mut self, declared: &Columns) {
        for field in declared.columns.iter().filter(|it| is_valid_name(&it.name)) {
            let mut has_column = false;
            for index in self.root.columns_for(&field.name).to_vec() {
                let kind = &mut self.root.columns[index].kind;
                let stored = kind.to_json();
                let element_id = stored["element-id"]
                    .as_i64()
                    .filter(|id| (1..=self.last_id.into()).contains(id));
                let spelled = |json: &serde_json::Value| json.to_string().replace(' ', "");
                let same = kind_of(field.ty, element_id.unwrap_or(0) as i32)
                    .filter(|it| spelled(&it.to_json()) == spelled(&stored));
                if let Some(same) = same.filter(|_| !matches!(kind, Kind::Json)) {
                    *kind = same;
                }
                has_column |= kind.leaf_count() > 0;
            }
            if !has_column
                && self.root.columns.len() < MAX_COLUMNS
                && let Some(kind) = kind_of(field.ty, self.last_id + 1)
            {
                self.last_id += 1 + i32::from(field.ty.is_array);
                add_column(&mut self.root, &field.name, self.last_id, kind);
            }
        }
    }
}

/// Returns `None` for types that are left to inference.
fn kind_of(ty: ColumnType, element_id: i32) -> Option<Kind> {
    let leaf = match ty.scalar {
        Scalar::Json | Scalar::Jsonb | Scalar::Interval => return None,
        Scalar::Text | Scalar::Varchar(_) | Scalar::Char(_) | Scalar::Uuid | Scalar::Opaque(_) => Kind::Text,
        // Spark cannot read a table with a column of the type `time`.
        Scalar::Time(_) => return None,
        Scalar::Real | Scalar::Double => Kind::Double,
        Scalar::SmallInt | Scalar::Integer | Scalar::BigInt => Kind::Declared(Scalar::BigInt),
        Scalar::Numeric(size) => {
            let scale = size.map_or(DEFAULT_SCALE, |(_, scale)| scale.min(MAX_PRECISION));
            Kind::Declared(Scalar::Numeric(Some((MAX_PRECISION, scale))))
        }
        scalar => Kind::Declared(scalar),
    };
    Some(match ty.is_array {
        true => Kind::List(element_id, Box::new(leaf)),
        false => leaf,
    })
}
