//! The image's ACLs, SCRAM credentials, delegation tokens and client quotas.
//!
//! Invariant: a record that changes nothing, such as the removal of a missing entry, keeps the same `Arc`. A change
//! copies only one chunk of the map.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::shared_map::SharedMap;
use crate::record::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, EntityPart, Record, UserScramCredentialRecord,
};

/// The ACLs, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Acls(SharedMap<Uuid, Arc<AccessControlEntryRecord>>);

impl Acls {
    pub fn get(&self, id: Uuid) -> Option<&AccessControlEntryRecord> {
        self.0.get(&id).map(|acl| &**acl)
    }

    /// All ACLs, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &AccessControlEntryRecord> {
        self.0.iter().map(|(_, acl)| &**acl)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(self: &mut Arc<Self>, acl: &AccessControlEntryRecord) {
        if self.get(acl.id) != Some(acl) {
            Arc::make_mut(self).0.insert(acl.id, Arc::new(acl.clone()));
        }
    }

    pub(super) fn remove(self: &mut Arc<Self>, id: Uuid) {
        if self.get(id).is_some() {
            Arc::make_mut(self).0.remove(&id);
        }
    }
}

/// SCRAM credentials, one per user and mechanism. A user without credentials has no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Credentials(SharedMap<Arc<str>, Arc<BTreeMap<i8, UserScramCredentialRecord>>>);

impl Credentials {
    /// A user's credential for a mechanism.
    pub fn get(&self, name: &str, mechanism: i8) -> Option<&UserScramCredentialRecord> {
        self.0.get(name)?.get(&mechanism)
    }

    /// A user's credentials, ordered by mechanism.
    pub fn of_user<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a UserScramCredentialRecord> + use<'a> {
        self.0.get(name).into_iter().flat_map(|of_user| of_user.values())
    }

    /// The users' names, in order.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| &**name)
    }

    /// All credentials, ordered by user and mechanism.
    pub fn iter(&self) -> impl Iterator<Item = &UserScramCredentialRecord> {
        self.0.iter().flat_map(|(_, of_user)| of_user.values())
    }

    /// The number of users.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn set(self: &mut Arc<Self>, credential: &UserScramCredentialRecord) {
        if self.get(&credential.name, credential.mechanism) != Some(credential) {
            let users = &mut Arc::make_mut(self).0;
            let of_user = users.or_insert_with(credential.name.as_str().into(), Arc::default);
            Arc::make_mut(of_user).insert(credential.mechanism, credential.clone());
        }
    }

    pub(super) fn remove(self: &mut Arc<Self>, name: &str, mechanism: i8) {
        if self.get(name, mechanism).is_none() {
            return;
        }
        let users = &mut Arc::make_mut(self).0;
        match users.get_mut(name) {
            Some(of_user) if of_user.len() > 1 => _ = Arc::make_mut(of_user).remove(&mechanism),
            _ => _ = users.remove(name),
        }
    }
}

/// The delegation tokens, including expired tokens that have not been removed yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelegationTokens(SharedMap<Arc<str>, Arc<DelegationTokenRecord>>);

impl DelegationTokens {
    pub fn get(&self, token_id: &str) -> Option<&DelegationTokenRecord> {
        self.0.get(token_id).map(|token| &**token)
    }

    /// All tokens, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &DelegationTokenRecord> {
        self.0.iter().map(|(_, token)| &**token)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn set(self: &mut Arc<Self>, token: &DelegationTokenRecord) {
        if self.get(&token.token_id) != Some(token) {
            let id = token.token_id.as_str().into();
            Arc::make_mut(self).0.insert(id, Arc::new(token.clone()));
        }
    }

    pub(super) fn remove(self: &mut Arc<Self>, token_id: &str) {
        if self.get(token_id).is_some() {
            Arc::make_mut(self).0.remove(token_id);
        }
    }
}

/// An entity's quotas by their keys.
pub type QuotaValues = BTreeMap<String, f64>;

/// Quotas by entity, whose parts are ordered by type. An entity without quotas has no entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientQuotas(SharedMap<Arc<[EntityPart]>, Arc<QuotaValues>>);

impl ClientQuotas {
    /// The quotas of the entity with these parts, which are ordered by type.
    pub fn get(&self, entity: &[EntityPart]) -> Option<&QuotaValues> {
        self.0.get(entity).map(|values| &**values)
    }

    /// All entities with their quotas, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&[EntityPart], &QuotaValues)> {
        self.0.iter().map(|(entity, values)| (&**entity, &**values))
    }

    /// How many entities have quotas.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn change(self: &mut Arc<Self>, record: &ClientQuotaRecord) {
        let mut entity = record.entity.clone();
        entity.sort();
        let before = self.get(&entity).and_then(|values| values.get(&record.key));
        let after = (!record.remove).then_some(record.value);
        if before.map(|it| it.to_bits()) == after.map(f64::to_bits) {
            return;
        }
        let entities = &mut Arc::make_mut(self).0;
        let values = Arc::make_mut(entities.or_insert_with(entity.as_slice().into(), Arc::default));
        match after {
            Some(value) => values.insert(record.key.clone(), value),
            None => values.remove(&record.key),
        };
        if values.is_empty() {
            entities.remove(entity.as_slice());
        }
    }

    /// The records that recreate these quotas.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        self.iter().flat_map(|(entity, values)| {
            values.iter().map(move |(key, value)| {
                Record::ClientQuota(ClientQuotaRecord {
                    entity: entity.to_vec(),
                    key: key.clone(),
                    value: *value,
                    remove: false,
                })
            })
        })
    }
}
