//! Soft and permanent deletion. A soft-deleted schema can still be fetched by id.

use serde_json::json;

use super::record::{Key, KeyType, LAST_ID_SUBJECT, Record};
use super::state::Version;
use super::{Code, Outcome, RequestContext, Result, respond_with_records};

impl RequestContext<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Outcome {
        let (last, _) = self.find_version(subject, None, true)?;
        self.check_writable(Some(subject))?;
        let is_permanent = self.request.query_flag("permanent");
        let numbers: Vec<_> = self
            .state
            .versions(subject, is_permanent)
            .map(|(number, _)| number)
            .collect();
        let key = Key::new(KeyType::DeleteSubject, Some(subject), None);
        let mut records = match (is_permanent, self.state.versions(subject, false).next().is_some()) {
            (false, true) => vec![key.with_value(json!({"subject": subject, "version": last}))],
            (true, false) => [self.deletion_records(subject, &numbers), self.state.tombstones(&key)].concat(),
            (false, false) => {
                let reason = format!("Subject '{subject}' is already soft-deleted: use permanent=true to remove it");
                return Err(Code::SubjectIsDeleted.because(reason));
            }
            (true, true) => {
                let reason = format!("Subject '{subject}' must be soft-deleted before it is permanently deleted");
                return Err(Code::SubjectIsNotDeleted.because(reason));
            }
        };
        self.check_unreferenced(subject, None, is_permanent)?;
        for kind in [KeyType::Config, KeyType::Mode] {
            if self.state.settings(kind, Some(subject)).is_some() {
                records.extend(self.state.tombstones(&Key::new(kind, Some(subject), None)));
            }
        }
        respond_with_records("DeleteSubject", Some(subject), records, numbers)
    }

    pub(super) fn delete_version(&self, subject: &str, number: Option<i32>) -> Outcome {
        let is_permanent = self.request.query_flag("permanent");
        let (number, version) = self.find_version(subject, number, is_permanent || number.is_some())?;
        self.check_writable(Some(subject))?;
        let records = match (is_permanent, version.is_deleted) {
            (false, false) => vec![version.to_subject_version(subject, number).into_record(true)],
            (true, true) => self.deletion_records(subject, &[number]),
            (false, true) => {
                let reason =
                    format!("Version {number} of '{subject}' is already soft-deleted: use permanent=true to remove it");
                return Err(Code::VersionIsDeleted.because(reason));
            }
            (true, false) => {
                let reason =
                    format!("Version {number} of '{subject}' must be soft-deleted before it is permanently deleted");
                return Err(Code::VersionIsNotDeleted.because(reason));
            }
        };
        self.check_unreferenced(subject, Some(number), is_permanent)?;
        respond_with_records("DeleteSchemaVersion", Some(subject), records, number)
    }

    /// Records the highest id before the tombstones, because the deleted versions may be the last records that contain
    /// it.
    fn deletion_records(&self, subject: &str, numbers: &[i32]) -> Vec<Record> {
        let last_id =
            Key::new(KeyType::Noop, Some(LAST_ID_SUBJECT), None).with_value(json!({"id": self.state.last_id}));
        let keys = numbers
            .iter()
            .map(|number| Key::new(KeyType::Schema, Some(subject), Some(*number)));
        std::iter::once(last_id)
            .chain(keys.flat_map(|key| self.state.tombstones(&key)))
            .collect()
    }

    /// Fails if another schema references the version, or any version if `number` is `None`. Soft-deleted schemas can
    /// still be fetched by id, so their references block a permanent deletion.
    fn check_unreferenced(&self, subject: &str, number: Option<i32>, is_permanent: bool) -> Result<()> {
        let referring = self
            .state
            .referrers(subject, |to| number.is_none_or(|number| number == to));
        let stays = |(of, _, it): &(&str, i32, &Version)| {
            (number.is_some() || *of != subject) && (is_permanent || !it.is_deleted)
        };
        match referring.into_iter().find(stays) {
            Some((.., Version { id, .. })) => Err(Code::IsReferenced.because(format!(
                "Schema {id} references it: delete that schema first{}",
                if is_permanent { ", permanently" } else { "" }
            ))),
            None => Ok(()),
        }
    }
}
