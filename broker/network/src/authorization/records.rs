//! Conversion between ACLs and metadata records.

use security::acl::{Operation, Pattern, Permission, ResourceType, Rule};
use uuid::Uuid;

use node::metadata::record::AccessControlEntryRecord;

/// Decodes an ACL record. Returns `None` for a code unknown to this release, which no request here can match.
pub fn rule_of(record: &AccessControlEntryRecord) -> Option<Rule> {
    Some(Rule {
        resource: ResourceType::from_code(record.resource_type)?,
        name: record.resource_name.clone(),
        pattern: Pattern::from_code(record.pattern_type)?,
        principal: record.principal.clone(),
        host: record.host.clone(),
        operation: Operation::from_code(record.operation)?,
        permission: Permission::from_code(record.permission_type)?,
    })
}

/// Encodes an ACL as a metadata record.
pub fn record_of(id: Uuid, rule: Rule) -> AccessControlEntryRecord {
    AccessControlEntryRecord {
        id,
        resource_type: rule.resource.code(),
        resource_name: rule.name,
        pattern_type: rule.pattern.code(),
        principal: rule.principal,
        host: rule.host,
        operation: rule.operation.code(),
        permission_type: rule.permission.code(),
    }
}
