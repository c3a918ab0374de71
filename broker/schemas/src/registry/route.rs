//! The API's paths, and what each needs.

use super::record::Kind;
use super::request::{subject, version};
use super::{Case, Code, Decision, Need, Parsed, Refusal, Request, Rights, State, told};
use crate::Format;

/// Decides on a request. It may have to parse schemas, which takes its time.
pub fn decide(request: &Request, state: &State, parsed: &Parsed, rights: &dyn Rights) -> Result<Decision, Refusal> {
    let case = Case {
        request,
        state,
        parsed,
        rights,
    };
    let segments: Vec<&str> = request.segments.iter().map(String::as_str).collect();
    let to = |need, name| subject(name).and_then(|name| rights.demand(need, Some(name)).map(|()| name));
    let read = |name| to(Need::Read, name);
    match (request.method.as_str(), segments.as_slice()) {
        ("GET", ["contexts"]) => told(["."]),
        ("GET", ["schemas"]) => case.schemas(),
        ("GET", ["schemas", "types"]) => told([Format::Json, Format::Protobuf, Format::Avro]),
        ("GET", ["schemas", "ids", id, rest @ ..]) => case.by_id(id, rest),
        ("GET", ["subjects"]) => case.subjects(),
        ("POST", ["subjects", name]) => case.look_up(read(name)?),
        ("DELETE", ["subjects", name]) => case.delete_subject(to(Need::Delete, name)?),
        ("GET", ["subjects", name, "metadata"]) => case.by_metadata(read(name)?),
        ("GET", ["subjects", name, "versions"]) => case.versions(read(name)?),
        ("POST", ["subjects", name, "versions"]) => case.register(to(Need::Register, name)?),
        ("GET", ["subjects", name, "versions", number, rest @ ..]) => {
            case.by_version(read(name)?, version(number)?, rest)
        }
        ("DELETE", ["subjects", name, "versions", number]) => {
            case.delete_version(to(Need::Delete, name)?, version(number)?)
        }
        ("POST", ["compatibility", "subjects", name, "versions"]) => case.test(read(name)?),
        ("POST", ["compatibility", "subjects", name, "versions", number]) => {
            case.test_against(read(name)?, version(number)?)
        }
        (method @ ("GET" | "PUT" | "DELETE"), [root @ ("config" | "mode"), name @ ..]) if name.len() < 2 => {
            let kind = if *root == "mode" { Kind::Mode } else { Kind::Config };
            let name = name.first().map(|name| subject(name)).transpose()?;
            rights.demand(if method == "GET" { Need::Read } else { Need::Configure }, name)?;
            match (method, kind) {
                ("GET", _) => case.settings(kind, name),
                ("PUT", Kind::Mode) => case.set_mode(name),
                ("PUT", _) => case.set_config(name),
                _ => case.delete_settings(kind, name),
            }
        }
        (
            method,
            ["subjects" | "schemas" | "config" | "mode"]
            | ["subjects" | "config" | "mode", _]
            | ["subjects", _, "versions", ..],
        ) => Err(Code::NoSuchMethod.because(format!("This path takes no {method}"))),
        _ => Err(no_such_path()),
    }
}

pub(super) fn no_such_path() -> Refusal {
    Code::NoSuchPath.because("The registry has no such path")
}
