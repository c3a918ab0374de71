//! From the JSON of a schema to its nodes. Each object that is reached becomes one, by a list and without recursion.

use std::collections::HashMap;

use serde_json::Value;

use super::keywords::Keywords;
use super::resolve::{Resolver, Scope};
use super::{ANY, Id, Json, NEVER, Node, Pattern, Types};

/// Nodes of one schema with its references.
const MAX_NODES: usize = 100_000;
/// What its patterns may take in memory.
const PATTERNS_BYTES: usize = 128 << 20;

pub(super) struct Compiler<'v> {
    pub(super) resolver: Resolver<'v>,
    nodes: Vec<Node>,
    known: HashMap<*const Value, Id>,
    waiting: Vec<(Id, &'v Value, Scope)>,
    patterns: Vec<Pattern>,
    room: usize,
}

/// `others`: its references, each with its name.
pub(super) fn compile(root: &Value, others: &[(&str, Value)]) -> Result<Json, String> {
    let mut resolver = Resolver::default();
    let scope = resolver.add("", root)?;
    for (name, document) in others.iter().filter(|(name, _)| !name.is_empty()) {
        resolver.add(name, document)?;
    }
    let never = Node {
        types: Types::NONE,
        ..Node::default()
    };
    let mut compiler = Compiler {
        resolver,
        nodes: vec![Node::default(), never],
        known: HashMap::new(),
        waiting: Vec::new(),
        patterns: Vec::new(),
        room: PATTERNS_BYTES,
    };
    let root = compiler.id_of(root, &scope)?;
    while let Some((id, json, scope)) = compiler.waiting.pop() {
        let compiler = &mut compiler;
        let node = Keywords { compiler, json, scope }.node()?;
        compiler.nodes[id] = node;
    }
    let Compiler { nodes, patterns, .. } = compiler;
    Ok(Json { nodes, patterns, root })
}

impl<'v> Compiler<'v> {
    /// The node that this will be.
    pub(super) fn id_of(&mut self, json: &'v Value, from: &Scope) -> Result<Id, String> {
        match json {
            Value::Bool(true) => return Ok(ANY),
            Value::Bool(false) => return Ok(NEVER),
            Value::Object(_) => {}
            other => {
                return Err(format!(
                    "a schema must be an object or a boolean, not {}",
                    Types::of(other)
                ));
            }
        }
        if let Some(id) = self.known.get(&std::ptr::from_ref(json)) {
            return Ok(*id);
        }
        let id = self.add(Node::default())?;
        self.known.insert(std::ptr::from_ref(json), id);
        self.waiting.push((id, json, self.resolver.scope(json, from)));
        Ok(id)
    }

    pub(super) fn add(&mut self, node: Node) -> Result<Id, String> {
        if self.nodes.len() == MAX_NODES {
            return Err(format!("the schema has more than {MAX_NODES} subschemas"));
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    pub(super) fn pattern(&mut self, text: &str) -> Result<usize, String> {
        if let Some(place) = self.patterns.iter().position(|known| known.text == text) {
            return Ok(place);
        }
        self.patterns.push(Pattern::new(text, &mut self.room)?);
        Ok(self.patterns.len() - 1)
    }
}
