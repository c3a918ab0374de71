//! `AccessControlEntryRecord` (api key 18) and `RemoveAccessControlEntryRecord` (api key 19), both version 0.

use uuid::Uuid;

use super::wire::impl_v0_body;

/// An ACL was created. Types and operations use the Kafka protocol's codes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessControlEntryRecord {
    /// A random id, which the removal record refers to.
    pub id: Uuid,
    pub resource_type: i8,
    /// The resource's name or name prefix.
    pub resource_name: String,
    /// Whether `resource_name` is a literal or a prefix.
    pub pattern_type: i8,
    /// For example `User:alice`.
    pub principal: String,
    /// The client host that the ACL applies to.
    pub host: String,
    pub operation: i8,
    /// Allow or deny.
    pub permission_type: i8,
}

impl_v0_body! {
    AccessControlEntryRecord, api_key = 18:
    id, resource_type, resource_name, pattern_type, principal, host, operation, permission_type
}

/// An ACL was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveAccessControlEntryRecord {
    pub id: Uuid,
}

impl_v0_body!(RemoveAccessControlEntryRecord, api_key = 19: id);
