use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::image::Image;
use crate::record::tests::any_security_record;

/// The model key that a record affects, and its new value (`None` for a removal).
fn effect(record: &Record) -> (String, Option<Record>) {
    let kept = Some(record.clone());
    match record {
        Record::AccessControlEntry(it) => (format!("rule {}", it.id), kept),
        Record::RemoveAccessControlEntry(it) => (format!("rule {}", it.id), None),
        Record::UserScramCredential(it) => (format!("user {} {}", it.name, it.mechanism), kept),
        Record::RemoveUserScramCredential(it) => (format!("user {} {}", it.name, it.mechanism), None),
        Record::DelegationToken(it) => (format!("token {}", it.token_id), kept),
        Record::RemoveDelegationToken(it) => (format!("token {}", it.token_id), None),
        Record::ClientQuota(it) => {
            let mut it = it.clone();
            it.entity.sort();
            let key = format!("quota {:?} {}", it.entity, it.key);
            (key, (!it.remove).then_some(Record::ClientQuota(it)))
        }
        other => panic!("{other:?} is not a security record"),
    }
}

proptest! {
    #[test]
    fn security_state_keeps_latest_record_per_key(records in vec(any_security_record(), 0..80)) {
        let (mut image, mut model) = (Image::empty("cluster"), BTreeMap::new());
        for record in &records {
            let after = image.after([record], 0, 0).unwrap();
            let (about, stands) = effect(record);
            let stood = match stands.clone() {
                Some(record) => model.insert(about.clone(), record),
                None => model.remove(&about),
            };
            let is_changed = |kind: &str| about.starts_with(kind) && stood != stands;
            prop_assert_eq!(!Arc::ptr_eq(image.acls(), after.acls()), is_changed("rule"));
            prop_assert_eq!(!Arc::ptr_eq(image.credentials(), after.credentials()), is_changed("user"));
            prop_assert_eq!(!Arc::ptr_eq(image.delegation_tokens(), after.delegation_tokens()), is_changed("token"));
            prop_assert_eq!(!Arc::ptr_eq(image.client_quotas(), after.client_quotas()), is_changed("quota"));
            image = after;
        }
        let snapshot: Vec<Record> = image.snapshot().collect();
        let found: BTreeMap<_, _> = snapshot.iter().map(|it| (effect(it).0, it.clone())).collect();
        prop_assert_eq!(found, model);
        let again = Image::empty("cluster").after(&snapshot, image.offset(), 0).unwrap();
        prop_assert_eq!(again, image);
    }
}

#[test]
fn debug_output_hides_scram_keys() {
    let record = Record::UserScramCredential(UserScramCredentialRecord {
        name: "alice".into(),
        mechanism: 1,
        salt: vec![201],
        stored_key: vec![202],
        server_key: vec![203],
        iterations: 4096,
    });
    let image = Image::empty("cluster").after([&record], 0, 0).unwrap();
    let shown = format!("{record:?} {image:?}");
    assert!(shown.contains("alice") && !shown.contains("20"), "{shown}");
}
