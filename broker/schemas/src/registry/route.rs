//! Routes API paths to handlers, and checks the permission that each requires.

use super::record::KeyType;
use super::request::{parse_subject, parse_version};
use super::{ApiError, Code, Decision, Need, Permissions, Request, RequestContext, SchemaCache, State, respond};
use crate::Format;

/// Evaluates a request. Can be slow, because it may parse schemas.
pub fn decide(
    request: &Request,
    state: &State,
    cache: &SchemaCache,
    permissions: &dyn Permissions,
) -> Result<Decision, ApiError> {
    route(&RequestContext {
        request,
        state,
        cache,
        permissions,
    })
}

fn route(context: &RequestContext<'_>) -> Result<Decision, ApiError> {
    let (request, permissions) = (context.request, context.permissions);
    let segments: Vec<&str> = request.segments.iter().map(String::as_str).collect();
    let to = |need, name| parse_subject(name).and_then(|name| permissions.demand(need, Some(name)).map(|()| name));
    let read = |name| to(Need::Read, name);
    match (request.method.as_str(), segments.as_slice()) {
        ("GET", ["contexts"]) => respond(["."]),
        ("GET", ["schemas"]) => context.list_schemas(),
        ("GET", ["schemas", "types"]) => respond([Format::Json, Format::Protobuf, Format::Avro]),
        ("GET", ["schemas", "ids", id, rest @ ..]) => context.get_schema_by_id(id, rest),
        ("GET", ["subjects"]) => context.list_subjects(),
        ("POST", ["subjects", name]) => context.look_up_schema(read(name)?),
        ("DELETE", ["subjects", name]) => context.delete_subject(to(Need::Delete, name)?),
        ("GET", ["subjects", name, "metadata"]) => context.get_latest_by_metadata(read(name)?),
        ("GET", ["subjects", name, "versions"]) => context.list_versions(read(name)?),
        ("POST", ["subjects", name, "versions"]) => context.register(to(Need::Register, name)?),
        ("GET", ["subjects", name, "versions", number, rest @ ..]) => {
            context.get_subject_version(read(name)?, parse_version(number)?, rest)
        }
        ("DELETE", ["subjects", name, "versions", number]) => {
            context.delete_version(to(Need::Delete, name)?, parse_version(number)?)
        }
        ("POST", ["compatibility", "subjects", name, "versions"]) => context.test_compatibility(read(name)?),
        ("POST", ["compatibility", "subjects", name, "versions", number]) => {
            context.test_against_version(read(name)?, parse_version(number)?)
        }
        (method @ ("GET" | "PUT" | "DELETE"), [root @ ("config" | "mode"), name @ ..]) if name.len() < 2 => {
            let kind = if *root == "mode" {
                KeyType::Mode
            } else {
                KeyType::Config
            };
            let name = name.first().map(|name| parse_subject(name)).transpose()?;
            permissions.demand(if method == "GET" { Need::Read } else { Need::Configure }, name)?;
            match (method, kind) {
                ("GET", _) => context.get_settings(kind, name),
                ("PUT", KeyType::Mode) => context.set_mode(name),
                ("PUT", _) => context.set_config(name),
                _ => context.delete_settings(kind, name),
            }
        }
        (
            method,
            ["subjects" | "schemas" | "config" | "mode"]
            | ["subjects" | "config" | "mode", _]
            | ["subjects", _, "versions", ..],
        ) => Err(Code::NoSuchMethod.because(format!("Method {method} is not allowed for this path"))),
        _ => Err(no_such_path()),
    }
}

pub(super) fn no_such_path() -> ApiError {
    Code::NoSuchPath.because("The registry has no such path")
}
