//! The [Connect schema](crate::connect) of values that match a JSON Schema.

use serde_json::Value;

use super::{ACCEPT_ALL_NODE, Json, NodeIndex, TypeSet};
use crate::connect::{self, Annotation, DATE_TEXT, Shape, TIMESTAMP_TEXT, UUID};

/// How many references and nullable unions are followed to find a type. References can form a cycle.
const MAX_INDIRECTIONS: usize = 8;

impl Json {
    pub(crate) fn connect_schema(&self) -> String {
        connect::describe(self.root, &|id| self.shape(*id))
    }

    fn shape(&self, id: NodeIndex) -> (Shape<NodeIndex>, Annotation) {
        let chain = std::iter::successors(Some(id), |id| self.only_subschema(*id));
        let node = &self.nodes[chain.take(MAX_INDIRECTIONS).last().unwrap_or(id)];
        let properties = &node.object.properties;
        let shape = match node.types.without(TypeSet::NULL) {
            TypeSet::BOOLEAN => Shape::Scalar("boolean"),
            TypeSet::INTEGER => Shape::Scalar("int64"),
            TypeSet::NUMBER => Shape::Scalar("double"),
            TypeSet::STRING => Shape::Scalar("string"),
            TypeSet::ARRAY => {
                let items = node.list.rest.filter(|_| node.list.prefix.is_empty());
                Shape::Array(items.unwrap_or(ACCEPT_ALL_NODE))
            }
            types if types == TypeSet::OBJECT || !properties.is_empty() => {
                Shape::Struct(properties.clone().into_iter().collect())
            }
            _ => Shape::Scalar("any"),
        };
        (shape, node.annotation.as_deref().cloned().unwrap_or_default())
    }

    /// The schema that decides the type of a node that has none itself.
    fn only_subschema(&self, id: NodeIndex) -> Option<NodeIndex> {
        let node = &self.nodes[id];
        let parts = node.all_of.iter().chain(&node.any_of).chain(&node.one_of);
        let mut parts = parts.copied().filter(|it| self.nodes[*it].types != TypeSet::NULL);
        let has_type = node.types != TypeSet::default() || !node.object.properties.is_empty();
        parts.next().filter(|_| !has_type && parts.next().is_none())
    }
}

/// Connect's converter writes the name of a logical type as the title.
pub(super) fn annotation(json: &Value) -> Option<Box<Annotation>> {
    let name = match json["format"].as_str() {
        Some("date") => Some(DATE_TEXT),
        Some("date-time") => Some(TIMESTAMP_TEXT),
        Some("uuid") => Some(UUID),
        _ => json["title"].as_str(),
    };
    let annotation = Annotation::of_converter(json, name);
    (annotation != Annotation::default()).then(|| Box::new(annotation))
}
