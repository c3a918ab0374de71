//! The syntactic structure of a schema object, for the compatibility check. Confluent's registry treats an object as
//! the conjunction of its parts, such as an `enum` and a `type`, and compares only parts of the same kind.

use serde_json::Value;

use super::TypeSet;
use super::value::to_f64;

/// The keywords that imply a type.
const TYPE_KEYWORDS: [(TypeSet, &[&str]); 4] = [
    (
        TypeSet::ARRAY,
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
        TypeSet::OBJECT,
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
        TypeSet::NUMBER,
        &[
            "minimum",
            "maximum",
            "exclusiveMinimum",
            "exclusiveMaximum",
            "multipleOf",
        ],
    ),
    (TypeSet::STRING, &["minLength", "maxLength", "pattern", "format"]),
];

/// Keywords that set a numeric limit: the type that each applies to, its name, and the incompatibility code if a reader
/// tightens it.
pub(super) const LIMIT_KEYWORDS: [(TypeSet, &str, &str); 12] = [
    (TypeSet::NUMBER, "minimum", "MINIMUM_INCREASED"),
    (TypeSet::NUMBER, "maximum", "MAXIMUM_DECREASED"),
    (TypeSet::NUMBER, "exclusiveMinimum", "MINIMUM_INCREASED"),
    (TypeSet::NUMBER, "exclusiveMaximum", "MAXIMUM_DECREASED"),
    (TypeSet::STRING, "minLength", "LENGTH_NARROWED"),
    (TypeSet::STRING, "maxLength", "LENGTH_NARROWED"),
    (TypeSet::ARRAY, "minItems", "ITEMS_NARROWED"),
    (TypeSet::ARRAY, "maxItems", "ITEMS_NARROWED"),
    (TypeSet::ARRAY, "minContains", "CONTAINS_NARROWED"),
    (TypeSet::ARRAY, "maxContains", "CONTAINS_NARROWED"),
    (TypeSet::OBJECT, "minProperties", "PROPERTIES_NARROWED"),
    (TypeSet::OBJECT, "maxProperties", "PROPERTIES_NARROWED"),
];

/// A schema object, or one of its parts.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum SchemaPart {
    /// The conjunction of [`NodeStructure::parts`]. With none, it accepts any value.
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
    /// `type` as an array, which is a union of [`NodeStructure::listed`].
    TypeList,
    /// One type, declared or implied, with its keywords.
    Type(TypeSet),
}

#[derive(Default)]
pub(super) struct NodeStructure {
    pub(super) parts: Vec<SchemaPart>,
    pub(super) listed: Vec<TypeSet>,
    /// How many of the node's `all_of` are references.
    pub(super) references: usize,
    /// Pairs of an index into [`LIMIT_KEYWORDS`] and the limit's value.
    pub(super) limits: Vec<(usize, f64)>,
    /// Kafka Connect writes bytes as a string or, for decimals, as a number.
    pub(super) is_connect_bytes: bool,
}

impl NodeStructure {
    /// The outline of an object in which keywords next to a reference are ignored.
    pub(super) fn of_references(references: usize) -> Self {
        NodeStructure {
            parts: (0..references).map(SchemaPart::Reference).collect(),
            references,
            ..NodeStructure::default()
        }
    }

    pub(super) fn new(json: &Value, references: usize) -> Self {
        let (mut outline, has) = (NodeStructure::of_references(references), |keyword: &&str| {
            json.get(keyword).is_some()
        });
        let parts = [
            (&["enum"][..], SchemaPart::Enum),
            (&["const"], SchemaPart::Const),
            (&["allOf"], SchemaPart::AllOf),
            (&["anyOf"], SchemaPart::AnyOf),
            (&["oneOf"], SchemaPart::OneOf),
            (&["not"], SchemaPart::Not),
            (&["if", "then", "else"], SchemaPart::Condition),
        ];
        outline
            .parts
            .extend(parts.iter().filter(|it| it.0.iter().any(has)).map(|it| it.1));
        let names = json["type"]
            .as_array()
            .map_or(std::slice::from_ref(&json["type"]), Vec::as_slice);
        outline.listed = names
            .iter()
            .filter_map(|name| TypeSet::from_name(name.as_str()?))
            .collect();
        match json["type"].is_array() {
            true => outline.parts.push(SchemaPart::TypeList),
            false => outline
                .parts
                .extend(outline.listed.first().copied().map(SchemaPart::Type)),
        }
        let implied = TYPE_KEYWORDS
            .iter()
            .filter(|(_, keywords)| keywords.iter().any(has))
            .map(|it| it.0);
        let implied = implied.filter(|implied| !outline.listed.iter().any(|it| it.intersects(*implied)));
        outline.parts.extend(implied.map(SchemaPart::Type));
        let limits = LIMIT_KEYWORDS.iter().enumerate();
        outline.limits = limits
            .filter_map(|(index, it)| Some((index, to_f64(json[it.1].as_number()?))))
            .collect();
        outline.is_connect_bytes = json["connect.type"] == "bytes";
        outline
    }
}
