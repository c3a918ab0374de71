//! DescribeAcls, CreateAcls and DeleteAcls (api keys 29 to 31), versions 1 to 3.
//!
//! Creating an existing ACL succeeds without a record. As in Kafka, an unknown enum code gets INVALID_REQUEST in a
//! creation or deletion, and matches nothing in DescribeAcls. A creation with a filter-only code (ANY, MATCH) fails the
//! whole request.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeAclsResponse};
use kafka_protocol::protocol::StrBytes;
use node::metadata::decide::MAX_RECORDS_PER_OPERATION;
use node::metadata::image::Image;
use node::metadata::record::{MAX_STRING_LEN, Record, RemoveAccessControlEntryRecord};
use security::acl::{Filter, Names, Operation, Pattern, Permission, ResourceType, Rule};
use uuid::Uuid;
use weir_network::authorization::{record_of, rule_of};

use super::{ApiError, Decision};
use crate::error_fields::ErrorFields;

/// The wildcard code in filters.
const ANY: i8 = 1;
/// An ACL counts as one unit against `weir.max.acls`, plus one unit for every this many bytes of its strings.
const BYTES_PER_ACL_UNIT: usize = 512;
/// Limits filters × ACLs per deletion, because it blocks all other metadata changes.
const MAX_FILTER_COMPARISONS: usize = 100_000_000;
/// The maximum total [`acl_limit_units`] of the ACLs that one deletion matches.
const MAX_MATCHED_ACL_UNITS: usize = 50_000;
const INVALID_CODE_MESSAGE: &str = "Invalid resource type, pattern type, operation or permission type.";

/// Builds the DescribeAcls response, sorted by resource.
pub fn describe_acls(image: &Image, request: &DescribeAclsRequest) -> DescribeAclsResponse {
    let as_deletion = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter.clone())
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter.clone())
        .with_host_filter(request.host_filter.clone())
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let Some(filter) = filter_of(&as_deletion) else {
        return DescribeAclsResponse::default();
    };
    let rules = image.acls().iter().filter_map(rule_of);
    let matched: BTreeSet<Rule> = rules.filter(|rule| filter.chooses(rule)).collect();
    let mut resources: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for rule in matched {
        let acl = AclDescription::default()
            .with_principal(rule.principal.into())
            .with_host(rule.host.into())
            .with_operation(rule.operation.code())
            .with_permission_type(rule.permission.code());
        let resource = (rule.resource, rule.name, rule.pattern);
        resources.entry(resource).or_default().push(acl);
    }
    let resources = resources.into_iter().map(|((resource, name, pattern), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(resource.code())
            .with_resource_name(name.into())
            .with_pattern_type(pattern.code())
            .with_acls(acls)
    });
    DescribeAclsResponse::default().with_resources(resources.collect())
}

/// Decides a CreateAcls request. `max_rules` is `weir.max.acls`; `new_id` gives random ids.
pub fn create_acls(
    image: &Image,
    request: &CreateAclsRequest,
    max_rules: usize,
    new_id: &mut dyn FnMut() -> Uuid,
) -> Decision<Vec<AclCreationResult>> {
    let is_filter = |it: &AclCreation| {
        [it.resource_type, it.operation, it.permission_type].contains(&ANY)
            || matches!(
                Names::from_code(it.resource_pattern_type),
                Some(Names::Any | Names::Covering)
            )
    };
    if request.creations.iter().any(is_filter) {
        let failed = AclCreationResult::default().with_error_code(ResponseError::UnknownServerError.code());
        return Decision::without_records(vec![failed.with_error_message(None); request.creations.len()]);
    }
    // Copy only the ACLs that could duplicate a new one.
    let names: HashSet<&str> = request.creations.iter().map(|it| it.resource_name.as_str()).collect();
    let acls = || image.acls().iter();
    let candidates = acls().filter(|it| names.contains(it.resource_name.as_str()));
    let mut known: HashSet<Rule> = candidates.filter_map(rule_of).collect();
    let mut total: usize = acls()
        .map(|it| acl_limit_units([&it.resource_name, &it.principal, &it.host]))
        .sum();
    let mut records = Vec::new();
    let mut create = |creation: &AclCreation| {
        let rule = created_rule(creation).ok_or_else(|| ApiError::invalid_request(INVALID_CODE_MESSAGE))?;
        rule.check()
            .map_err(|error| ApiError::invalid_request(error.to_string()))?;
        let texts = [&rule.name, &rule.principal, &rule.host];
        if texts.iter().any(|text| text.len() > MAX_STRING_LEN) {
            return Err(ApiError::invalid_request(format!(
                "ACL fields must not exceed {MAX_STRING_LEN} bytes."
            )));
        }
        if known.contains(&rule) {
            return Ok(());
        }
        if total + acl_limit_units(texts) > max_rules {
            let message =
                format!("The ACL limit is reached (weir.max.acls={max_rules}). Delete some ACLs or raise the limit.");
            return Err(ApiError::new(ResponseError::PolicyViolation, message));
        }
        total += acl_limit_units(texts);
        records.push(Record::AccessControlEntry(record_of(new_id(), rule.clone())));
        known.insert(rule);
        Ok(())
    };
    let mut errors: Vec<Option<ApiError>> = request.creations.iter().map(|it| create(it).err()).collect();
    if records.len() > MAX_RECORDS_PER_OPERATION {
        errors.fill(Some(ApiError::too_many_records()));
        records.clear();
    }
    let result = |error: Option<ApiError>| match error {
        None => AclCreationResult::default(),
        Some(error) => AclCreationResult::default().with_error(&error),
    };
    Decision {
        records,
        response: errors.into_iter().map(result).collect(),
    }
}

/// Decides a DeleteAcls request. Each filter's result lists all its matches, even if filters overlap.
pub fn delete_acls(image: &Image, request: &DeleteAclsRequest) -> Decision<Vec<DeleteAclsFilterResult>> {
    let failed = |error: ApiError| DeleteAclsFilterResult::default().with_error(&error);
    let too_much = || {
        let message =
            format!("A request can delete at most {MAX_RECORDS_PER_OPERATION} ACLs. Use fewer or narrower filters.");
        Decision::without_records(vec![failed(ApiError::invalid_request(message)); request.filters.len()])
    };
    if request.filters.len().saturating_mul(image.acls().len()) > MAX_FILTER_COMPARISONS {
        return too_much();
    }
    let rules: Vec<(Uuid, Rule)> = image
        .acls()
        .iter()
        .filter_map(|it| Some((it.id, rule_of(it)?)))
        .collect();
    let (mut removed, mut matched, mut response) = (BTreeSet::new(), 0, Vec::new());
    for filter in &request.filters {
        let Some(filter) = filter_of(filter) else {
            response.push(failed(ApiError::invalid_request(INVALID_CODE_MESSAGE)));
            continue;
        };
        let mut result = DeleteAclsFilterResult::default().with_error_message(None);
        for (id, rule) in rules.iter().filter(|(_, rule)| filter.chooses(rule)) {
            removed.insert(*id);
            matched += acl_limit_units([&rule.name, &rule.principal, &rule.host]);
            if removed.len() > MAX_RECORDS_PER_OPERATION || matched > MAX_MATCHED_ACL_UNITS {
                return too_much();
            }
            result.matching_acls.push(matching_acl(rule.clone()));
        }
        response.push(result);
    }
    let records = removed
        .into_iter()
        .map(|id| Record::RemoveAccessControlEntry(RemoveAccessControlEntryRecord { id }));
    Decision {
        records: records.collect(),
        response,
    }
}

/// Parses an ACL to create; `None` if an enum code is invalid.
pub fn created_rule(creation: &AclCreation) -> Option<Rule> {
    let texts = [&creation.resource_name, &creation.principal, &creation.host];
    parse_rule(
        texts,
        [
            creation.resource_type,
            creation.resource_pattern_type,
            creation.operation,
            creation.permission_type,
        ],
    )
}

/// Parses a deleted ACL from a response.
pub fn removed_rule(acl: &DeleteAclsMatchingAcl) -> Option<Rule> {
    let texts = [&acl.resource_name, &acl.principal, &acl.host];
    parse_rule(
        texts,
        [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type],
    )
}

/// Parses a filter; `None` if an enum code is invalid.
pub fn filter_of(filter: &DeleteAclsFilter) -> Option<Filter> {
    fn parse_code_or_wildcard<T>(code: i8, read: fn(i8) -> Option<T>) -> Option<Option<T>> {
        if code == ANY { Some(None) } else { read(code).map(Some) }
    }
    let text = |text: &Option<StrBytes>| text.as_deref().map(str::to_owned);
    Some(Filter {
        resource: parse_code_or_wildcard(filter.resource_type_filter, ResourceType::from_code)?,
        name: text(&filter.resource_name_filter),
        names: Names::from_code(filter.pattern_type_filter)?,
        principal: text(&filter.principal_filter),
        host: text(&filter.host_filter),
        operation: parse_code_or_wildcard(filter.operation, Operation::from_code)?,
        permission: parse_code_or_wildcard(filter.permission_type, Permission::from_code)?,
    })
}

fn parse_rule(
    [name, principal, host]: [&StrBytes; 3],
    [resource, pattern, operation, permission]: [i8; 4],
) -> Option<Rule> {
    Some(Rule {
        resource: ResourceType::from_code(resource)?,
        name: name.to_string(),
        pattern: Pattern::from_code(pattern)?,
        principal: principal.to_string(),
        host: host.to_string(),
        operation: Operation::from_code(operation)?,
        permission: Permission::from_code(permission)?,
    })
}

fn matching_acl(rule: Rule) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(rule.resource.code())
        .with_resource_name(rule.name.into())
        .with_pattern_type(rule.pattern.code())
        .with_principal(rule.principal.into())
        .with_host(rule.host.into())
        .with_operation(rule.operation.code())
        .with_permission_type(rule.permission.code())
}

/// How much an ACL with these strings counts against `weir.max.acls`.
fn acl_limit_units(texts: [&String; 3]) -> usize {
    1 + texts.iter().map(|text| text.len()).sum::<usize>() / BYTES_PER_ACL_UNIT
}
