//! Functions of PostgreSQL that DataFusion lacks: for JSON, for the session, and those that tools call on the catalogs.

use std::borrow::Cow;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StringBuilder};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType::{self, Boolean, Int32, Int64, Utf8};
use datafusion::error::Result as Planned;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};

use super::{Catalog, arrays};
use crate::settings::VERSION;
use crate::types::Type;
use crate::{Result, json};

/// A function on texts, whose result is the text of a value. It is NULL without a call where an argument is.
type Call = fn(&Catalog, &[&str]) -> Result<Option<String>>;

/// Names, the type of the result, and what is done.
const ALL: &[(&str, DataType, Call)] = &[
    ("json_extract_path jsonb_extract_path", Utf8, |_, it| {
        Ok(inside(it).map(str::to_owned))
    }),
    ("json_extract_path_text jsonb_extract_path_text", Utf8, |_, it| {
        Ok(inside(it).and_then(as_text))
    }),
    ("json_at", Utf8, |_, it| Ok(at_path(it).map(str::to_owned))),
    ("json_text_at", Utf8, |_, it| Ok(at_path(it).and_then(as_text))),
    ("version", Utf8, |_, _| {
        some(format!("PostgreSQL {VERSION} (Weir {})", env!("CARGO_PKG_VERSION")))
    }),
    ("current_schema", Utf8, |_, _| some("public")),
    ("current_schemas", Utf8, |_, it| {
        some(if it == ["true"] {
            "{pg_catalog,public}"
        } else {
            "{public}"
        })
    }),
    ("current_database current_catalog", Utf8, |catalog, _| {
        some(catalog.settings.database())
    }),
    ("current_user session_user user", Utf8, |catalog, _| {
        some(catalog.source.user())
    }),
    ("current_setting", Utf8, |catalog, it| {
        match catalog.settings.get(nth(it, 0)) {
            Err(_) if nth(it, 1) == "true" => Ok(None),
            value => some(value?),
        }
    }),
    ("pg_backend_pid", Int32, |catalog, _| some(catalog.settings.session)),
    ("pg_is_in_recovery", Boolean, |_, _| some(false)),
    ("pg_get_userbyid", Utf8, |_, _| some("weir")),
    ("pg_encoding_to_char", Utf8, |_, _| some("UTF8")),
    ("pg_table_is_visible pg_type_is_visible", Boolean, |_, _| some(true)),
    ("has_schema_privilege", Boolean, |_, it| some(grants(it, "usage"))),
    (
        "has_table_privilege has_any_column_privilege",
        Boolean,
        |catalog, it| {
            let topic = catalog.find(nth(it, it.len().saturating_sub(2)));
            some(grants(it, "select") && topic.is_some_and(|(_, it)| catalog.source.may_read(&it.name, false).is_ok()))
        },
    ),
    // Nothing has a default, a comment or a size on a page.
    (
        "pg_get_expr obj_description col_description shobj_description pg_size_pretty",
        Utf8,
        |_, _| Ok(None),
    ),
    (
        "pg_table_size pg_relation_size pg_total_relation_size",
        Int64,
        |_, _| Ok(None),
    ),
    ("to_regclass", Int64, |catalog, it| {
        Ok(catalog.find(nth(it, 0)).map(|(oid, _)| oid.to_string()))
    }),
    ("pg_class_name", Utf8, |catalog, it| {
        Ok(catalog.find(nth(it, 0)).map(|(_, it)| quote_ident(&it.name)))
    }),
    ("format_type", Utf8, |_, it| {
        some(
            nth(it, 0)
                .parse()
                .ok()
                .and_then(Type::by_oid)
                .map_or("-", |it| it.facts().name),
        )
    }),
    ("quote_ident", Utf8, |_, it| some(quote_ident(nth(it, 0)))),
    ("parse_ident", Utf8, |_, it| {
        some(arrays::write(parse_ident(nth(it, 0)).into_iter().map(Some)))
    }),
    ("array_length array_upper", Int32, |_, it| {
        Ok(list(it).filter(|it| !it.is_empty()).map(|it| it.len().to_string()))
    }),
    ("array_has", Boolean, |_, it| {
        Ok(list(it).map(|all| all.iter().flatten().any(|one| one == nth(it, 1)).to_string()))
    }),
    ("array_element", Utf8, |_, it| {
        let place = nth(it, 1).parse::<usize>().ok().and_then(|place| place.checked_sub(1));
        Ok(list(it).zip(place).and_then(|(all, place)| all.into_iter().nth(place)?))
    }),
    ("array_to_string", Utf8, |_, it| {
        let between = nth(it, 1).chars().take(16).collect::<String>();
        Ok(list(it).map(|all| all.into_iter().flatten().collect::<Vec<_>>().join(&between)))
    }),
];

/// All of them, for one query.
pub(crate) fn all(catalog: &Arc<Catalog>) -> Vec<ScalarUDF> {
    let any = Signature::one_of(
        vec![TypeSignature::Nullary, TypeSignature::VariadicAny],
        Volatility::Stable,
    );
    let mut all = vec![ScalarUDF::from(Exact(Signature::any(1, Volatility::Immutable)))];
    for (names, returns, call) in ALL {
        all.extend(names.split(' ').map(|name| {
            ScalarUDF::from(OnTexts {
                name,
                signature: any.clone(),
                returns: returns.clone(),
                call: *call,
                catalog: catalog.clone(),
            })
        }));
    }
    all
}

fn some(value: impl ToString) -> Result<Option<String>> {
    Ok(Some(value.to_string()))
}

fn nth<'a>(arguments: &[&'a str], place: usize) -> &'a str {
    arguments.get(place).copied().unwrap_or_default()
}

fn list(arguments: &[&str]) -> Option<Vec<Option<String>>> {
    arrays::read(nth(arguments, 0))
}

fn grants(arguments: &[&str], privilege: &str) -> bool {
    arguments
        .last()
        .is_some_and(|asked| asked.to_lowercase().contains(privilege))
}

fn inside<'a>(arguments: &[&'a str]) -> Option<&'a str> {
    let (whole, path) = arguments.split_first()?;
    path.iter().try_fold(*whole, |value, name| json::child(value, name))
}

fn at_path<'a>(arguments: &[&'a str]) -> Option<&'a str> {
    let path = arrays::read(nth(arguments, 1))?;
    path.iter()
        .try_fold(nth(arguments, 0), |value, name| json::child(value, name.as_deref()?))
}

fn as_text(value: &str) -> Option<String> {
    json::text(value).map(Cow::into_owned)
}

fn quote_ident(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '_';
    match name.starts_with(|it: char| !it.is_ascii_digit()) && name.chars().all(is_plain) {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

/// The parts of a name, such as `public."a.b"`.
fn parse_ident(name: &str) -> Vec<String> {
    let (mut parts, mut part, mut is_quoted) = (Vec::new(), String::new(), false);
    for letter in name.chars() {
        match letter {
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => part.push(letter),
            '.' => parts.push(std::mem::take(&mut part)),
            _ => part.push(letter.to_ascii_lowercase()),
        }
    }
    parts.push(part);
    parts
}

struct OnTexts {
    name: &'static str,
    signature: Signature,
    returns: DataType,
    call: Call,
    catalog: Arc<Catalog>,
}

impl ScalarUDFImpl for OnTexts {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Planned<DataType> {
        Ok(self.returns.clone())
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        let mut columns: Vec<ArrayRef> = Vec::with_capacity(called.args.len());
        for argument in &called.args {
            columns.push(cast(&argument.to_array(called.number_rows)?, &Utf8)?);
        }
        let (mut results, mut arguments) = (StringBuilder::new(), Vec::new());
        for row in 0..called.number_rows {
            arguments.clear();
            let given = columns.iter().take_while(|column| column.is_valid(row));
            arguments.extend(given.map(|column| column.as_string::<i32>().value(row)));
            // The modifier of a type is most often left out so.
            match arguments.len() == columns.len() || (self.name == "format_type" && !arguments.is_empty()) {
                true => results.append_option((self.call)(&self.catalog, &arguments)?),
                false => results.append_null(),
            }
        }
        Ok(ColumnarValue::Array(cast(&results.finish(), &self.returns)?))
    }
}

impl fmt::Debug for OnTexts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl PartialEq for OnTexts {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for OnTexts {}

impl Hash for OnTexts {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name.hash(hasher);
    }
}

/// A whole number as a decimal one, of which sums have room; all else as it is.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Exact(Signature);

impl ScalarUDFImpl for Exact {
    fn name(&self) -> &str {
        "exact"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, given: &[DataType]) -> Planned<DataType> {
        Ok(match given {
            [Int64 | DataType::UInt64] => DataType::Decimal128(20, 0),
            given => given.first().cloned().unwrap_or(DataType::Null),
        })
    }

    fn invoke_with_args(&self, called: ScalarFunctionArgs) -> Planned<ColumnarValue> {
        called.args[0].cast_to(called.return_field.data_type(), None)
    }
}
