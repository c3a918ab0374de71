//! Where a `$ref` leads: into the schema itself or one of its references, by the reference's name or by an `$id`. Nowhere else.

use std::collections::HashMap;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::validation_error::clipped;

/// Bytes of an address.
const MAX_ADDRESS_BYTES: usize = 1 << 10;
/// Keywords whose members have names that users choose, and those that have no schemas in them.
const BY_NAME: [&str; 6] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
];
const DATA: [&str; 4] = ["enum", "const", "default", "examples"];

/// What holds where a schema stands.
#[derive(Clone)]
pub(super) struct Scope {
    base: Rc<str>,
    /// Up to draft 7 nothing counts beside a `$ref`.
    pub(super) is_old: bool,
}

/// Everything that a `$ref` can point to.
#[derive(Default)]
pub(super) struct Resolver<'v> {
    /// Documents, what has an `$id`, and anchors.
    named: HashMap<String, &'v Value>,
    scopes: HashMap<*const Value, Scope>,
}

impl<'v> Resolver<'v> {
    /// Adds a document, and answers what holds in it.
    pub(super) fn add(&mut self, name: &str, document: &'v Value) -> Result<Scope, String> {
        let draft = document.get("$schema").and_then(Value::as_str);
        let scope = Scope {
            base: joined("", name)?.into(),
            is_old: draft.is_none_or(|draft| draft.contains("/draft-0")),
        };
        self.named.insert(scope.base.to_string(), document);
        self.walk(document, &scope)?;
        Ok(scope)
    }

    /// What holds in a schema that is reached from one where that does.
    pub(super) fn scope(&self, schema: &Value, from: &Scope) -> Scope {
        self.scopes.get(&std::ptr::from_ref(schema)).unwrap_or(from).clone()
    }

    pub(super) fn find(&self, reference: &str, from: &Scope) -> Result<&'v Value, String> {
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let (whole, plain) = (joined(&from.base, address)?, joined("", address)?);
        let document = self.named.get(&whole).or(self.named.get(&plain));
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let found = document.and_then(|document| match fragment.is_empty() || fragment.starts_with('/') {
            true => document.pointer(&fragment),
            false => {
                let base = self.scope(document, from).base;
                self.named.get(&format!("{base}#{fragment}")).copied()
            }
        });
        found.ok_or_else(|| {
            let reference = clipped(reference);
            format!("cannot resolve $ref '{reference}': remote schemas are not fetched, so register the target and list it in references")
        })
    }

    fn walk(&mut self, json: &'v Value, around: &Scope) -> Result<(), String> {
        let object = match json {
            Value::Object(object) => object,
            Value::Array(list) => return list.iter().try_for_each(|element| self.walk(element, around)),
            _ => return Ok(()),
        };
        let text = |name| object.get(name).and_then(Value::as_str);
        let id = text("$id").or(text("id").filter(|_| around.is_old)).unwrap_or_default();
        let (address, anchor) = id.split_once('#').unwrap_or((id, ""));
        let mut scope = around.clone();
        if !address.is_empty() {
            scope.base = joined(&around.base, address)?.into();
            self.named.entry(scope.base.to_string()).or_insert(json);
        }
        let anchors = [Some(anchor), text("$anchor"), text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.named.insert(format!("{}#{anchor}", scope.base), json);
        }
        self.scopes.insert(std::ptr::from_ref(json), scope.clone());
        for (keyword, value) in object.iter().filter(|(keyword, _)| !DATA.contains(&keyword.as_str())) {
            match value.as_object().filter(|_| BY_NAME.contains(&keyword.as_str())) {
                Some(members) => members.values().try_for_each(|member| self.walk(member, &scope))?,
                None => self.walk(value, &scope)?,
            }
        }
        Ok(())
    }
}

/// An address as seen from another.
fn joined(base: &str, address: &str) -> Result<String, String> {
    if base.len() + address.len() > MAX_ADDRESS_BYTES {
        return Err(format!("a URI exceeds {MAX_ADDRESS_BYTES} bytes"));
    }
    if address.is_empty() {
        return Ok(base.to_owned());
    }
    if address.split('/').next().is_some_and(|first| first.contains(':')) {
        return Ok(address.to_owned());
    }
    let host = base.find("://").map(|at| at + "://".len());
    let path = host.map_or(0, |host| base[host..].find('/').map_or(base.len(), |at| host + at));
    let (origin, path) = base.split_at(path);
    let folder = path
        .rsplit_once('/')
        .filter(|_| !address.starts_with('/'))
        .unwrap_or_default()
        .0;
    let mut segments = Vec::new();
    for segment in folder.split('/').chain(address.split('/')) {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    Ok(format!("{origin}/{}", segments.join("/")))
}
