//! Static members, tasks that change their role, reported offsets, client tags and topology descriptions.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::streams_group_heartbeat_request::{CopartitionGroup, KeyValue, TaskOffset};
use kafka_protocol::messages::streams_group_topology_description_update_request::{
    TopologyDescription, TopologyDescriptionSubtopology,
};
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest};

use super::rig::*;
use crate::group::streams::status_code;
use crate::group::tests::consumer::rig::CLIENT;
use crate::group::tests::harness::{GROUP, code, text, topic_name};
use crate::group::*;

fn as_static(request: StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatRequest {
    request.with_instance_id(Some("i".into()))
}

fn offset(partition: i32) -> TaskOffset {
    TaskOffset::default()
        .with_subtopology_id("1".into())
        .with_partition(partition)
        .with_offset(7)
}

/// The first member's reported offsets, by partition.
fn described_offsets(shard: &Shard) -> Vec<(i32, i64)> {
    let offsets = describe(shard).members.remove(0).task_offsets;
    offsets.iter().map(|it| (it.partition, it.offset)).collect()
}

#[test]
fn group_keeps_neither_the_frame_nor_unknown_tagged_fields_of_a_heartbeat() {
    let frame = bytes::Bytes::from(b"1".to_vec());
    let slice = || kafka_protocol::protocol::StrBytes::from_utf8(frame.clone()).unwrap();
    let mut topology = word_count().with_unknown_tagged_field(99, frame.clone());
    topology.subtopologies[0].subtopology_id = slice();
    let request = join_request("a", "one")
        .with_member_id(slice())
        .with_topology(Some(topology))
        .with_client_tags(Some(vec![KeyValue::default().with_key(slice()).with_value(slice())]))
        .with_task_offsets(Some(vec![offset(0).with_subtopology_id(slice())]));
    let mut rig = Rig::ready();
    assert_eq!(rig.send(&request).error_code, 0);
    drop(request);
    assert!(frame.is_unique());
    assert_eq!(rig.send(&join_request("b", "two")).error_code, 0);
}

#[test]
fn static_member_regains_tasks_without_rebalance_across_restart() {
    let mut rig = Rig::ready();
    let first = rig.send(&as_static(join_request("a", "one")));
    let early = rig.send(&as_static(join_request("b", "one")));
    assert_eq!(early.error_code, code(ResponseError::UnreleasedInstanceId));
    assert_eq!(rig.send(&as_static(heartbeat("a", -2))).member_epoch, -2);
    rig.restart();
    let second = rig.send(&as_static(join_request("b", "one")));
    assert_eq!(
        (second.member_epoch, assignment(&second)),
        (first.member_epoch, assignment(&first))
    );
    let late = rig.send(&as_static(heartbeat("a", first.member_epoch)));
    assert_eq!(late.error_code, code(ResponseError::FencedInstanceId));

    rig.send(&as_static(heartbeat("b", -2)));
    rig.harness.advance(45_000);
    assert_eq!(rig.state(), "Empty");
}

#[test]
fn task_switches_between_active_and_standby_in_place() {
    let mut rig = Rig::ready();
    rig.set("streams.num.standby.replicas", "1");
    let first = rig.send(&join_request("a", "one"));
    let second = rig.send(&join_request("b", "two"));
    let first = rig.confirm(&first);
    let [active, demoted] = assignment(&first).unwrap();
    assert_eq!(
        (active.len(), demoted.len()),
        (2, 1),
        "the standby comes with the revocation"
    );
    rig.confirm(&first);
    let second = rig.confirm(&second);
    let [_, standbys] = assignment(&second).unwrap();
    assert_eq!(standbys.len(), 1);

    rig.send(&heartbeat("a", -1));
    let [active, left] = assignment(&rig.confirm(&second)).unwrap();
    assert!(
        active.is_superset(&standbys) && left.is_empty(),
        "one step makes it active"
    );
}

#[test]
fn assigns_task_to_member_that_reports_local_state() {
    for partition in [0, 1] {
        let mut rig = Rig::ready();
        rig.set("streams.initial.rebalance.delay.ms", "3000");
        for (member, own) in [("a", partition), ("b", 1 - partition)] {
            rig.send(&join_request(member, member).with_task_offsets(Some(vec![offset(own)])));
        }
        rig.harness.advance(3_000);
        let [active, _] = assignment(&rig.send(&heartbeat("a", 1))).unwrap();
        assert!(active.contains(&("1".into(), partition)));
        assert_eq!(described_offsets(&rig.harness.shard), [(partition, 7)]);
    }
}

#[test]
fn rollback_keeps_reported_task_offsets() {
    let mut rig = Rig::ready();
    rig.send(&join_request("a", "one").with_task_offsets(Some(vec![offset(0)])));
    let Rig { harness, .. } = &mut rig;
    harness.commits_appends = false;
    let token = harness.token();
    submit(&mut harness.shard, token, &join_request("b", "two"), harness.now);
    harness.run();
    harness.fail(ResponseError::NotEnoughReplicas);
    assert_eq!(describe(&harness.shard).members.len(), 1);
    assert_eq!(described_offsets(&harness.shard), [(0, 7)]);
}

#[test]
fn reported_task_offsets_count_against_member_memory() {
    let mut rig = Rig::with(|config| config.member_memory = MemberMemory::new(10_000, 20_000));
    let reporting = |count| join_request("a", "one").with_task_end_offsets(Some((0..count).map(offset).collect()));
    assert_eq!(
        rig.send(&reporting(1_000)).error_code,
        code(ResponseError::PolicyViolation)
    );
    rig.send(&reporting(0));
    let before = rig.config.member_memory.used();
    assert_eq!(rig.send(&reporting(10)).error_code, 0);
    assert!(rig.config.member_memory.used() > before);
}

#[test]
fn heartbeat_reports_missing_client_tags() {
    let mut rig = Rig::ready();
    rig.set("streams.rack.aware.assignment.tags", "zone");
    assert_eq!(
        statuses(&rig.send(&join_request("a", "one"))),
        [status_code::MISSING_CLIENT_TAGS]
    );
    let (key, value) = ("zone".into(), "1".into());
    let tagged =
        join_request("a", "one").with_client_tags(Some(vec![KeyValue::default().with_key(key).with_value(value)]));
    assert_eq!(statuses(&rig.send(&tagged)), [0; 0]);
}

#[test]
fn requests_topology_description_from_one_member_until_stored() {
    let mut rig = Rig::with(|config| config.streams.keeps_topology_descriptions = true);
    let is_asked = |rig: &mut Rig, member: &str| {
        let request = join_request(member, member);
        rig.send(&request);
        let checked = CheckedStreamsHeartbeat::new(&request, CLIENT).unwrap();
        rig.harness.shard.needs_topology_description(&checked, rig.harness.now)
    };
    assert!(is_asked(&mut rig, "a") && !is_asked(&mut rig, "b"));
    rig.harness.advance(30_000);
    assert!(is_asked(&mut rig, "b"));

    let description = TopologyDescription::default().with_subtopologies(vec![
        TopologyDescriptionSubtopology::default().with_subtopology_id("0".into()),
    ]);
    let update = StreamsGroupTopologyDescriptionUpdateRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id("b".into())
        .with_topology_epoch(0)
        .with_topology_description(description);
    assert!(rig.harness.shard.store_topology_description(update).is_ok());
    let described = rig.harness.shard.describe_streams_group(GROUP, true);
    assert_eq!(
        described.topology_description.unwrap().subtopologies[0]
            .subtopology_id
            .as_str(),
        "0"
    );
    rig.harness.advance(30_000);
    assert!(!is_asked(&mut rig, "b"));
    rig.restart();
    assert!(is_asked(&mut rig, "b"));
}

#[test]
fn static_member_that_joins_again_with_its_own_id_keeps_its_tasks() {
    let mut rig = Rig::ready();
    let first = rig.send(&as_static(join_request("a", "one")));
    let again = rig.send(&as_static(join_request("a", "one")));
    assert_eq!(
        (again.error_code, again.member_epoch, assignment(&again)),
        (0, first.member_epoch, assignment(&first))
    );
}

#[test]
fn static_member_that_restarts_without_a_rack_has_none() {
    let mut rig = Rig::ready();
    rig.send(&as_static(join_request("a", "one")).with_rack_id(Some("east".into())));
    rig.send(&as_static(heartbeat("a", -2)));
    rig.send(&as_static(join_request("b", "one")));
    assert_eq!(describe(&rig.harness.shard).members[0].rack_id, None);
}

#[test]
fn description_includes_tasks_pending_revocation() {
    let mut rig = Rig::ready();
    let first = rig.send(&join_request("a", "one"));
    rig.send(&join_request("b", "two"));
    let [kept, _] = assignment(&rig.confirm(&first)).unwrap();
    let described = &describe(&rig.harness.shard).members[0].assignment.active_tasks;
    let described: usize = described.iter().map(|it| it.partitions.len()).sum();
    assert_eq!((kept.len(), described), (2, 4));
}

#[test]
fn order_of_copartitioned_topics_does_not_change_the_topology() {
    let mut rig = Rig::ready();
    rig.topics.grow("more", 2);
    for (member, source_topics) in [("a", vec![0, 1]), ("b", vec![1, 0])] {
        let mut topology = word_count();
        let split = &mut topology.subtopologies[1];
        split.source_topics.push(topic_name("more"));
        split
            .copartition_groups
            .push(CopartitionGroup::default().with_source_topics(source_topics));
        let request = join_request(member, member).with_topology(Some(topology));
        assert_eq!(rig.send(&request).error_code, 0, "{member}");
    }
}
