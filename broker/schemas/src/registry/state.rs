//! The registry's state, built by replaying the schemas topic. Clones share all schema texts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use serde::Deserialize;
use serde_json::{Map, Value};

use super::record::{Key, KeyType, LAST_ID_SUBJECT, Record, SchemaDefinition, SubjectVersion};
use crate::schema::Fingerprints;

/// Prefix of subjects in a named context, which has its own id space. Such subjects are ignored.
pub(super) const CONTEXT_PREFIX: &str = ":.";

/// A subject's versions by their numbers.
pub(super) type Versions = BTreeMap<i32, Version>;
/// Global or per-subject settings, as stored in their record.
pub(super) type Settings = Map<String, Value>;

/// Subjects, ids and settings.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct State {
    pub(super) subjects: BTreeMap<Arc<str>, Arc<Versions>>,
    /// Index of all versions as (schema id, subject, version number).
    id_index: BTreeSet<(i32, Arc<str>, i32)>,
    /// Indexed by record key.
    settings: BTreeMap<Arc<str>, Arc<Settings>>,
    /// The highest id ever assigned.
    pub(super) last_id: i32,
    /// Pairs of our key and an equivalent key that another registry serialized differently. Compaction treats them as
    /// distinct keys.
    key_variants: BTreeSet<(Arc<str>, Arc<str>)>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Version {
    pub(super) id: i32,
    pub(super) stored: Arc<StoredSchema>,
    pub(super) is_deleted: bool,
}

/// A schema, shared by all versions with its ID.
#[derive(Debug)]
pub(super) struct StoredSchema {
    pub(super) definition: SchemaDefinition,
    pub(super) bytes: usize,
    /// Set when the schema is first parsed.
    pub(super) fingerprints: OnceLock<Fingerprints>,
}

impl PartialEq for StoredSchema {
    fn eq(&self, other: &Self) -> bool {
        self.definition == other.definition
    }
}

impl Version {
    pub(super) fn to_subject_version<'v>(&'v self, subject: &'v str, version: i32) -> SubjectVersion<'v> {
        SubjectVersion {
            subject,
            version,
            id: self.id,
            definition: &self.stored.definition,
            deleted: self.is_deleted.then_some(true),
        }
    }
}

impl State {
    /// Applies the topic's next record. Ignores records that are not in the registry's format.
    pub fn apply(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Ok(Key {
            keytype,
            subject,
            version,
            ..
        }) = serde_json::from_slice(key)
        else {
            return;
        };
        let Ok(value) = value.map(serde_json::from_slice::<Value>).transpose() else {
            return;
        };
        if subject
            .as_ref()
            .is_some_and(|subject| subject.starts_with(CONTEXT_PREFIX))
        {
            return;
        }
        let ours = Key::new(keytype, subject.as_deref(), version).to_json();
        if ours.as_bytes() != key && keytype != KeyType::Noop {
            let spelling = (ours.as_str().into(), String::from_utf8_lossy(key).into());
            match value {
                Some(_) => self.key_variants.insert(spelling),
                None => self.key_variants.remove(&spelling),
            };
        }
        let number = |name| i32::try_from(value.as_ref()?.get(name)?.as_i64()?).ok();
        match (keytype, subject.as_deref(), version) {
            (KeyType::Schema, Some(subject), Some(version)) => {
                self.last_id = self.last_id.max(number("id").unwrap_or(0));
                self.remove(subject, version);
                if let Some((id, value)) = number("id").zip(value.as_ref()) {
                    self.insert_version(subject, version, id, value);
                }
            }
            (KeyType::DeleteSubject, Some(subject), _) => {
                if let Some((versions, last)) = self.subjects.get_mut(subject).zip(number("version")) {
                    Arc::make_mut(versions)
                        .range_mut(..=last)
                        .for_each(|(_, it)| it.is_deleted = true);
                }
            }
            (KeyType::ClearSubject, only, _) if value.is_some() => self.purge_soft_deleted(only),
            (KeyType::Config | KeyType::Mode, ..) => match value {
                Some(Value::Object(settings)) => _ = self.settings.insert(ours.into(), Arc::new(settings)),
                _ => _ = self.settings.remove(ours.as_str()),
            },
            (KeyType::Noop, Some(LAST_ID_SUBJECT), _) => self.last_id = self.last_id.max(number("id").unwrap_or(0)),
            _ => {}
        }
    }

    /// Whether applying `records` would change nothing, because they or equivalent records are already applied.
    pub fn has(&self, records: &[Record]) -> bool {
        let mut after = self.clone();
        for Record { key, value } in records {
            after.apply(key.as_bytes(), value.as_deref().map(str::as_bytes));
        }
        after == *self
    }

    /// The schema ids of a subject's versions, including soft-deleted ones.
    pub fn schema_ids(&self, subject: &str) -> impl Iterator<Item = i32> + use<'_> {
        self.versions(subject, true).map(|(_, it)| it.id)
    }

    /// The schema id of a subject's latest version.
    pub fn latest_id(&self, subject: &str) -> Option<i32> {
        self.versions(subject, false).next_back().map(|(_, it)| it.id)
    }

    fn insert_version(&mut self, subject: &str, version: i32, id: i32, value: &Value) {
        let Ok(definition) = SchemaDefinition::deserialize(value) else {
            return;
        };
        let shared = self
            .versions_with_id(id)
            .next()
            .map(|(.., it)| &it.stored)
            .filter(|stored| stored.definition == definition);
        let (bytes, fingerprints) = (definition.schema.len() + definition.non_schema_bytes(), OnceLock::new());
        let stored = shared.cloned().unwrap_or_else(|| {
            Arc::new(StoredSchema {
                definition,
                bytes,
                fingerprints,
            })
        });
        let is_deleted = value["deleted"] == true;
        let name: Arc<str> = subject.into();
        self.id_index.insert((id, name.clone(), version));
        Arc::make_mut(self.subjects.entry(name).or_default()).insert(version, Version { id, stored, is_deleted });
    }

    fn remove(&mut self, subject: &str, version: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else {
            return;
        };
        if let Some(gone) = Arc::make_mut(versions).remove(&version) {
            self.id_index.remove(&(gone.id, subject.into(), version));
        }
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
    }

    /// Removes soft-deleted versions.
    fn purge_soft_deleted(&mut self, only: Option<&str>) {
        let deleted = self
            .all_versions()
            .filter(|(subject, _, it)| it.is_deleted && only.is_none_or(|only| only == *subject));
        let deleted: Vec<_> = deleted
            .map(|(subject, version, _)| (subject.to_owned(), version))
            .collect();
        deleted
            .iter()
            .for_each(|(subject, version)| self.remove(subject, *version));
    }

    /// Each version with its subject and number.
    pub(super) fn all_versions(&self) -> impl Iterator<Item = (&str, i32, &Version)> {
        let subjects = self.subjects.iter();
        subjects.flat_map(|(subject, versions)| versions.iter().map(move |(number, it)| (&**subject, *number, it)))
    }

    /// A subject's versions, including soft-deleted ones if `deleted` is true.
    pub(super) fn versions(
        &self,
        subject: &str,
        deleted: bool,
    ) -> impl DoubleEndedIterator<Item = (i32, &Version)> + use<'_> {
        let all = self
            .subjects
            .get(subject)
            .into_iter()
            .flat_map(|versions| versions.iter());
        all.filter(move |(_, it)| deleted || !it.is_deleted)
            .map(|(number, it)| (*number, it))
    }

    pub(super) fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.subjects.get(subject)?.get(&number)
    }

    /// The versions that have this schema id.
    pub(super) fn versions_with_id(&self, id: i32) -> impl Iterator<Item = (&str, i32, &Version)> {
        let uses = self
            .id_index
            .range((id, Arc::<str>::default(), i32::MIN)..)
            .take_while(move |it| it.0 == id);
        uses.filter_map(|(_, subject, number)| Some((&**subject, *number, self.version(subject, *number)?)))
    }

    /// The versions that reference a version of `subject` for which `is_target` is true.
    pub(super) fn referrers(&self, subject: &str, is_target: impl Fn(i32) -> bool) -> Vec<(&str, i32, &Version)> {
        let refers = |it: &Version| {
            it.stored
                .definition
                .references
                .iter()
                .any(|to| to.subject == subject && is_target(to.version))
        };
        self.all_versions().filter(|(.., it)| refers(it)).collect()
    }

    /// `kind` must be `Config` or `Mode`.
    pub(super) fn settings(&self, kind: KeyType, subject: Option<&str>) -> Option<&Settings> {
        self.settings
            .get(Key::new(kind, subject, None).to_json().as_str())
            .map(Arc::as_ref)
    }

    pub(super) fn settings_count(&self) -> usize {
        self.settings.len()
    }

    /// Returns a tombstone for every known serialization of `key`.
    pub(super) fn tombstones(&self, key: &Key) -> Vec<Record> {
        let ours: Arc<str> = key.to_json().into();
        let others = self
            .key_variants
            .range((ours.clone(), Arc::default())..)
            .take_while(|it| it.0 == ours);
        let keys = others.map(|it| &it.1).chain([&ours]);
        keys.map(|key| Record {
            key: key.to_string(),
            value: None,
        })
        .collect()
    }
}
