//! `AccessControlEntryRecord` (api key 18) and `RemoveAccessControlEntryRecord` (api key 19), both version 0.

use uuid::Uuid;

use super::wire::plain_body;

/// An access rule was made. Kinds are numbered as in Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessControlEntryRecord {
    /// A random id, by which it is removed.
    pub id: Uuid,
    /// The kind of resource that it is about.
    pub resource_type: i8,
    /// The resource's name, or what that begins with.
    pub resource_name: String,
    /// Which of the two.
    pub pattern_type: i8,
    /// Whom it is about, such as `User:alice`.
    pub principal: String,
    /// From where.
    pub host: String,
    /// What is done.
    pub operation: i8,
    /// Whether that is allowed or denied.
    pub permission_type: i8,
}

plain_body! {
    AccessControlEntryRecord, api_key = 18:
    id, resource_type, resource_name, pattern_type, principal, host, operation, permission_type
}

/// An access rule was removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveAccessControlEntryRecord {
    /// The id that it was made with.
    pub id: Uuid,
}

plain_body!(RemoveAccessControlEntryRecord, api_key = 19: id);
