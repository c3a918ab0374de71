use super::*;
use crate::decide::{Registration, admit, register_broker};
use crate::image::Partition;
use crate::record::{BrokerEndpoint, RemoveTopicRecord, TopicRecord};

const TOPIC: Uuid = Uuid::from_u128(7);
const PLAN: u32 = 42;

fn apply(image: &Image, records: &[Record]) -> Image {
    image.after(records, image.offset() + records.len() as i64, 1).unwrap()
}

/// Node 1 is the bootstrap node. Partition 0 is on node 2, and partition 1 on node 3.
fn seeded() -> Image {
    let (name, topic_id) = ("t".to_owned(), TOPIC);
    let on = |node, index| Record::Partition(Partition::created(&[node], &[node]).record(TOPIC, index));
    let records = [
        Record::Topic(TopicRecord { name, topic_id }),
        on(2, 0),
        on(3, 1),
        target_replicas_record(GroupId::new(TOPIC, 0), &[3, 2, 1]),
        target_replicas_record(GroupId::new(TOPIC, 1), &[3, 1]),
        awaited_broker_record(2, PLAN),
        awaited_broker_record(3, PLAN),
    ];
    apply(&Image::empty("c"), &records)
}

fn admitted(image: &Image, node: i32) -> Image {
    let decision = admit(image, node, directory_id(PLAN, 1));
    decision.response.unwrap();
    apply(image, &decision.records)
}

fn registered(image: &Image, node_id: i32) -> Image {
    let endpoint = BrokerEndpoint {
        name: "PLAINTEXT".to_owned(),
        host: "localhost".to_owned(),
        port: 9092,
        security_protocol: 0,
    };
    let registration = Registration {
        node_id,
        incarnation_id: Uuid::nil(),
        endpoints: vec![endpoint],
        rack: None,
    };
    apply(image, &register_broker(image, &registration).records)
}

#[test]
fn a_broker_is_admitted_once_and_only_with_its_seeded_directory() {
    let refusal = |image: &Image, node, directory| admit(image, node, directory).response.unwrap_err().message;
    let image = seeded();
    assert!(refusal(&image, 2, Uuid::from_u128(5)).contains("its data directory is empty"));
    assert!(refusal(&image, 2, directory_id(PLAN + 1, 1)).contains("from other input"));
    assert!(refusal(&image, 4, directory_id(PLAN, 1)).contains("does not expect"));
    assert!(admit(&image, 4, Uuid::from_u128(5)).response.is_ok());
    let image = admitted(&image, 2);
    assert_eq!(awaited_brokers(&image), [3]);
    assert_eq!(admitted(&image, 2), image, "the answer may have been lost");
    assert!(refusal(&image, 2, directory_id(PLAN, 2)).contains("a different data directory"));
}

#[test]
fn replicas_are_added_after_all_brokers_have_registered() {
    for last in [1, 3] {
        let image = registered(&admitted(&seeded(), 2), 2);
        assert!(add_replicas(&image, true).records.is_empty());
        let image = registered(&admitted(&image, 3), 4 - last);
        assert!(add_replicas(&image, true).records.is_empty());
        let image = registered(&image, last);
        let image = apply(&image, &add_replicas(&image, true).records);
        let placement = |index| image.placement(GroupId::new(TOPIC, index)).unwrap();
        assert_eq!((placement(0).listed, placement(1).listed), (vec![3, 2, 1], vec![3, 1]));
        assert_eq!(placement(1).tie_breaker, Some(2));
        assert_eq!(image.partition(GroupId::new(TOPIC, 0)).unwrap().founders(), [2]);
        assert!(!has_wanted_replicas(&image));
    }
}

#[test]
fn drops_target_replicas_of_deleted_topic() {
    let image = registered(&admitted(&admitted(&seeded(), 2), 3), 1);
    let image = apply(&image, &[Record::RemoveTopic(RemoveTopicRecord { topic_id: TOPIC })]);
    assert!(!has_wanted_replicas(&apply(
        &image,
        &add_replicas(&image, true).records
    )));
}
