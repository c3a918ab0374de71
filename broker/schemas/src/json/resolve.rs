//! Resolves a `$ref` by reference name or `$id`, only within the schema and its declared references.

use std::collections::HashMap;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::validation_error::truncate_for_error;

const MAX_URI_BYTES: usize = 1 << 10;
/// Keywords whose members have user-defined names, and keywords that contain data instead of schemas.
const MAP_KEYWORDS: [&str; 6] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
];
const DATA_KEYWORDS: [&str; 4] = ["enum", "const", "default", "examples"];

/// The base URI and draft that apply to a subschema.
#[derive(Clone)]
pub(super) struct Scope {
    base: Rc<str>,
    /// Up to draft 7, keywords next to a `$ref` are ignored.
    pub(super) is_old_draft: bool,
}

/// Everything that a `$ref` can point to.
#[derive(Default)]
pub(super) struct Resolver<'v> {
    /// Documents, subschemas with an `$id`, and anchors, by URI.
    by_uri: HashMap<String, &'v Value>,
    scopes: HashMap<*const Value, Scope>,
}

impl<'v> Resolver<'v> {
    /// Adds a document and returns its root scope.
    pub(super) fn add(&mut self, name: &str, document: &'v Value) -> Result<Scope, String> {
        let draft = document.get("$schema").and_then(Value::as_str);
        let scope = Scope {
            base: join_uri("", name)?.into(),
            is_old_draft: draft.is_none_or(|draft| draft.contains("/draft-0")),
        };
        self.by_uri.insert(scope.base.to_string(), document);
        self.index_subschemas(document, &scope)?;
        Ok(scope)
    }

    /// Returns the scope of `schema`, or `from` if none is recorded.
    pub(super) fn scope(&self, schema: &Value, from: &Scope) -> Scope {
        self.scopes.get(&std::ptr::from_ref(schema)).unwrap_or(from).clone()
    }

    pub(super) fn resolve_reference(&self, reference: &str, from: &Scope) -> Result<&'v Value, String> {
        let (uri, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let (whole, plain) = (join_uri(&from.base, uri)?, join_uri("", uri)?);
        let document = self.by_uri.get(&whole).or(self.by_uri.get(&plain));
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let found = document.and_then(|document| match fragment.is_empty() || fragment.starts_with('/') {
            true => document.pointer(&fragment),
            false => {
                let base = self.scope(document, from).base;
                self.by_uri.get(&format!("{base}#{fragment}")).copied()
            }
        });
        found.ok_or_else(|| {
            let reference = truncate_for_error(reference);
            format!("cannot resolve $ref '{reference}': remote schemas are not fetched, so register the target and list it in references")
        })
    }

    fn index_subschemas(&mut self, json: &'v Value, parent: &Scope) -> Result<(), String> {
        let object = match json {
            Value::Object(object) => object,
            Value::Array(list) => {
                return list
                    .iter()
                    .try_for_each(|element| self.index_subschemas(element, parent));
            }
            _ => return Ok(()),
        };
        let text = |name| object.get(name).and_then(Value::as_str);
        let id = text("$id")
            .or(text("id").filter(|_| parent.is_old_draft))
            .unwrap_or_default();
        let (uri, anchor) = id.split_once('#').unwrap_or((id, ""));
        let mut scope = parent.clone();
        if !uri.is_empty() {
            scope.base = join_uri(&parent.base, uri)?.into();
            self.by_uri.entry(scope.base.to_string()).or_insert(json);
        }
        let anchors = [Some(anchor), text("$anchor"), text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.by_uri.insert(format!("{}#{anchor}", scope.base), json);
        }
        self.scopes.insert(std::ptr::from_ref(json), scope.clone());
        for (keyword, value) in object
            .iter()
            .filter(|(keyword, _)| !DATA_KEYWORDS.contains(&keyword.as_str()))
        {
            match value.as_object().filter(|_| MAP_KEYWORDS.contains(&keyword.as_str())) {
                Some(members) => members
                    .values()
                    .try_for_each(|member| self.index_subschemas(member, &scope))?,
                None => self.index_subschemas(value, &scope)?,
            }
        }
        Ok(())
    }
}

/// Resolves `uri` against `base`.
fn join_uri(base: &str, uri: &str) -> Result<String, String> {
    if base.len() + uri.len() > MAX_URI_BYTES {
        return Err(format!("a URI exceeds {MAX_URI_BYTES} bytes"));
    }
    if uri.is_empty() {
        return Ok(base.to_owned());
    }
    if uri.split('/').next().is_some_and(|first| first.contains(':')) {
        return Ok(uri.to_owned());
    }
    let host = base.find("://").map(|at| at + "://".len());
    let path = host.map_or(0, |host| base[host..].find('/').map_or(base.len(), |at| host + at));
    let (origin, path) = base.split_at(path);
    let folder = path
        .rsplit_once('/')
        .filter(|_| !uri.starts_with('/'))
        .unwrap_or_default()
        .0;
    let mut segments = Vec::new();
    for segment in folder.split('/').chain(uri.split('/')) {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    Ok(format!("{origin}/{}", segments.join("/")))
}
