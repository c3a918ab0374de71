//! Compiles a schema's JSON into nodes, one per reachable object. Uses a work list instead of recursion.

use std::collections::HashMap;

use serde_json::Value;

use super::keywords::KeywordCompiler;
use super::resolve::{Resolver, Scope};
use super::{ACCEPT_ALL_NODE, Json, Node, NodeIndex, Pattern, REJECT_ALL_NODE, TypeSet};

/// Maximum number of nodes in a schema, including its references.
const MAX_NODES: usize = 100_000;
/// Memory limit for all regular expressions of a schema.
const MAX_PATTERN_MEMORY: usize = 128 << 20;

pub(super) struct Compiler<'v> {
    pub(super) resolver: Resolver<'v>,
    nodes: Vec<Node>,
    ids: HashMap<*const Value, NodeIndex>,
    pending: Vec<(NodeIndex, &'v Value, Scope)>,
    patterns: Vec<Pattern>,
    pattern_budget: usize,
}

/// `references` has the referenced schemas with their names.
pub(super) fn compile(root: &Value, references: &[(&str, Value)]) -> Result<Json, String> {
    let mut resolver = Resolver::default();
    let scope = resolver.add("", root)?;
    for (name, document) in references.iter().filter(|(name, _)| !name.is_empty()) {
        resolver.add(name, document)?;
    }
    let never = Node {
        types: TypeSet::NONE,
        ..Node::default()
    };
    let mut compiler = Compiler {
        resolver,
        nodes: vec![Node::default(), never],
        ids: HashMap::new(),
        pending: Vec::new(),
        patterns: Vec::new(),
        pattern_budget: MAX_PATTERN_MEMORY,
    };
    let root = compiler.intern_subschema(root, &scope)?;
    while let Some((id, json, scope)) = compiler.pending.pop() {
        let compiler = &mut compiler;
        let node = KeywordCompiler { compiler, json, scope }.compile_node()?;
        compiler.nodes[id] = node;
    }
    let Compiler { nodes, patterns, .. } = compiler;
    Ok(Json { nodes, patterns, root })
}

impl<'v> Compiler<'v> {
    /// Returns the node id for `json`, and queues it for compilation if it is new.
    pub(super) fn intern_subschema(&mut self, json: &'v Value, from: &Scope) -> Result<NodeIndex, String> {
        match json {
            Value::Bool(true) => return Ok(ACCEPT_ALL_NODE),
            Value::Bool(false) => return Ok(REJECT_ALL_NODE),
            Value::Object(_) => {}
            other => {
                return Err(format!(
                    "a schema must be an object or a boolean, not {}",
                    TypeSet::of(other)
                ));
            }
        }
        if let Some(id) = self.ids.get(&std::ptr::from_ref(json)) {
            return Ok(*id);
        }
        let id = self.add(Node::default())?;
        self.ids.insert(std::ptr::from_ref(json), id);
        self.pending.push((id, json, self.resolver.scope(json, from)));
        Ok(id)
    }

    pub(super) fn add(&mut self, node: Node) -> Result<NodeIndex, String> {
        if self.nodes.len() == MAX_NODES {
            return Err(format!("the schema has more than {MAX_NODES} subschemas"));
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    pub(super) fn intern_pattern(&mut self, text: &str) -> Result<usize, String> {
        if let Some(index) = self.patterns.iter().position(|known| known.text == text) {
            return Ok(index);
        }
        self.patterns.push(Pattern::new(text, &mut self.pattern_budget)?);
        Ok(self.patterns.len() - 1)
    }
}
