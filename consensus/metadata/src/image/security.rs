//! The parts of the image that say who may come in, do what, and how much of it.
//!
//! Invariant: a record that changes nothing, such as the removal of what is not there, leaves its part the same `Arc`. A change
//! copies a chunk of its part, not all of it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::shared_map::SharedMap;
use crate::record::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, EntityPart, Record, UserScramCredentialRecord,
};

/// The access rules.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Acls(SharedMap<Uuid, Arc<AccessControlEntryRecord>>);

impl Acls {
    /// The rule of that id.
    pub fn get(&self, id: Uuid) -> Option<&AccessControlEntryRecord> {
        self.0.get(&id).map(|rule| &**rule)
    }

    /// All rules, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &AccessControlEntryRecord> {
        self.0.iter().map(|(_, rule)| &**rule)
    }

    /// How many rules there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(self: &mut Arc<Self>, rule: &AccessControlEntryRecord) {
        if self.get(rule.id) != Some(rule) {
            Arc::make_mut(self).0.insert(rule.id, Arc::new(rule.clone()));
        }
    }

    pub(super) fn remove(self: &mut Arc<Self>, id: Uuid) {
        if self.get(id).is_some() {
            Arc::make_mut(self).0.remove(&id);
        }
    }
}

/// What is kept of users' passwords, one credential for each user and mechanism. A user without any has no entry.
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

    /// How many users there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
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

/// The delegation tokens, also those that have expired and were not removed yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelegationTokens(SharedMap<Arc<str>, Arc<DelegationTokenRecord>>);

impl DelegationTokens {
    /// The token of that id.
    pub fn get(&self, token_id: &str) -> Option<&DelegationTokenRecord> {
        self.0.get(token_id).map(|token| &**token)
    }

    /// All tokens, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &DelegationTokenRecord> {
        self.0.iter().map(|(_, token)| &**token)
    }

    /// How many tokens there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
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

/// The quotas, by entity; an entity's parts are ordered by type. One without any quota has no entry.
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

    /// Whether there is none.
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

    /// The records that make them.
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
