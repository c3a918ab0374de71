//! The syntactic structure of a schema object, for the compatibility check. Confluent's registry treats an object as
//! the conjunction of its parts, such as an `enum` and a `type`, and compares only parts of the same kind.

use serde_json::Value;

use super::Types;
use super::value::float;

/// The keywords that imply a type.
const TYPE_KEYWORDS: [(Types, &[&str]); 4] = [
    (
        Types::ARRAY,
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "unevaluatedItems",
            "minItems",
            "maxItems",
            "uniqueItems",
            "contains",
        ],
    ),
    (
        Types::OBJECT,
        &[
            "properties",
            "required",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
            "patternProperties",
            "additionalProperties",
            "unevaluatedProperties",
            "propertyNames",
        ],
    ),
    (
        Types::NUMBER,
        &[
            "minimum",
            "maximum",
            "exclusiveMinimum",
            "exclusiveMaximum",
            "multipleOf",
        ],
    ),
    (Types::STRING, &["minLength", "maxLength", "pattern", "format"]),
];

/// Numeric limits: the type, the keyword, and the reason if a reader tightens it.
pub(super) const LIMITS: [(Types, &str, &str); 12] = [
    (Types::NUMBER, "minimum", "MINIMUM_INCREASED"),
    (Types::NUMBER, "maximum", "MAXIMUM_DECREASED"),
    (Types::NUMBER, "exclusiveMinimum", "MINIMUM_INCREASED"),
    (Types::NUMBER, "exclusiveMaximum", "MAXIMUM_DECREASED"),
    (Types::STRING, "minLength", "LENGTH_NARROWED"),
    (Types::STRING, "maxLength", "LENGTH_NARROWED"),
    (Types::ARRAY, "minItems", "ITEMS_NARROWED"),
    (Types::ARRAY, "maxItems", "ITEMS_NARROWED"),
    (Types::ARRAY, "minContains", "CONTAINS_NARROWED"),
    (Types::ARRAY, "maxContains", "CONTAINS_NARROWED"),
    (Types::OBJECT, "minProperties", "PROPERTIES_NARROWED"),
    (Types::OBJECT, "maxProperties", "PROPERTIES_NARROWED"),
];

/// A schema object, or one of its parts.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Part {
    /// The conjunction of [`Outline::parts`]. With none, it accepts any value.
    Whole,
    /// A reference, by its position in the node's `all_of`.
    Reference(usize),
    Enum,
    Const,
    AllOf,
    AnyOf,
    OneOf,
    Not,
    Condition,
    /// `type` as an array, which is a union of [`Outline::listed`].
    TypeList,
    /// One type, declared or implied, with its keywords.
    Type(Types),
}

#[derive(Default)]
pub(super) struct Outline {
    pub(super) parts: Vec<Part>,
    pub(super) listed: Vec<Types>,
    /// How many of the node's `all_of` are references.
    pub(super) references: usize,
    /// Pairs of an index into [`LIMITS`] and the limit's value.
    pub(super) limits: Vec<(usize, f64)>,
    /// Kafka Connect writes bytes as a string or, for decimals, as a number.
    pub(super) is_connect_bytes: bool,
}

impl Outline {
    /// The outline of an object in which keywords next to a reference are ignored.
    pub(super) fn of_references(references: usize) -> Self {
        Outline {
            parts: (0..references).map(Part::Reference).collect(),
            references,
            ..Outline::default()
        }
    }

    pub(super) fn new(json: &Value, references: usize) -> Self {
        let (mut outline, has) = (Outline::of_references(references), |keyword: &&str| {
            json.get(keyword).is_some()
        });
        let parts = [
            (&["enum"][..], Part::Enum),
            (&["const"], Part::Const),
            (&["allOf"], Part::AllOf),
            (&["anyOf"], Part::AnyOf),
            (&["oneOf"], Part::OneOf),
            (&["not"], Part::Not),
            (&["if", "then", "else"], Part::Condition),
        ];
        outline
            .parts
            .extend(parts.iter().filter(|it| it.0.iter().any(has)).map(|it| it.1));
        let names = json["type"]
            .as_array()
            .map_or(std::slice::from_ref(&json["type"]), Vec::as_slice);
        outline.listed = names
            .iter()
            .filter_map(|name| Types::from_name(name.as_str()?))
            .collect();
        match json["type"].is_array() {
            true => outline.parts.push(Part::TypeList),
            false => outline.parts.extend(outline.listed.first().copied().map(Part::Type)),
        }
        let implied = TYPE_KEYWORDS
            .iter()
            .filter(|(_, keywords)| keywords.iter().any(has))
            .map(|it| it.0);
        let implied = implied.filter(|implied| !outline.listed.iter().any(|it| it.intersects(*implied)));
        outline.parts.extend(implied.map(Part::Type));
        let limits = LIMITS.iter().enumerate();
        outline.limits = limits
            .filter_map(|(index, it)| Some((index, float(json[it.1].as_number()?))))
            .collect();
        outline.is_connect_bytes = json["connect.type"] == "bytes";
        outline
    }
}
