//! Requests that make the broker accumulate state or build large responses.

use std::io;

use kafka_protocol::messages::ApiKey;

use super::Target;
use crate::raw::{RawClient, array, frame, text};
use crate::well_behaved::TOPIC;

/// Creates fetch sessions with 500 partitions each.
pub(super) fn fetch_sessions(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    let partition = |index: i32| {
        let numbers = [
            &index.to_be_bytes()[..],
            &0_i64.to_be_bytes(),
            &0_i64.to_be_bytes(),
            &1_i32.to_be_bytes(),
        ];
        numbers.concat()
    };
    // Fetch v7. A session also stores partitions that do not exist.
    let topic = [text(TOPIC), array((0..500).map(partition))].concat();
    let head = [-1_i32, 0, 0, 1].map(i32::to_be_bytes).concat();
    let session = [0_i32, 0].map(i32::to_be_bytes).concat();
    let body = [head, vec![0], session, array([topic]), array([])].concat();
    while target.is_running() {
        client.request(ApiKey::Fetch, 7, &body)?;
        client.read_response()?;
    }
    Ok(())
}

/// The body of a JoinGroup v3 request, which joins without the MEMBER_ID_REQUIRED round trip.
fn join(group: &str, metadata: usize) -> Vec<u8> {
    let protocol = [&text("range")[..], &(metadata as i32).to_be_bytes(), &vec![7; metadata]].concat();
    [
        &text(group)[..],
        &300_000_i32.to_be_bytes(),
        &i32::MAX.to_be_bytes(),
        &text(""),
        &text("consumer"),
        &array([protocol]),
    ]
    .concat()
}

fn find_coordinator(client: &mut RawClient) -> io::Result<()> {
    client.request(ApiKey::FindCoordinator, 0, &text("attacked"))?;
    client.read_response().map(drop)
}

/// Creates many groups, each with one member that has large metadata.
pub(super) fn groups(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    find_coordinator(&mut client)?;
    while target.is_running() {
        let group = format!("attack-{}", target.next_id());
        client.request(ApiKey::JoinGroup, 3, &join(&group, 500_000))?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}

/// Adds many members to a few groups. Each waits for the rebalance on its own connection.
pub(super) fn members(target: &Target<'_>) -> io::Result<()> {
    let mut held: Vec<RawClient> = Vec::new();
    while target.is_running() {
        let number = target.next_id();
        let metadata = [100, 1_900_000, 2_100_000][(number % 3) as usize];
        let mut client = target.open()?;
        client.request(
            ApiKey::JoinGroup,
            3,
            &join(&format!("attacked-{}", number % 8), metadata),
        )?;
        held.push(client);
        if held.len() > 300 {
            held.clear();
        }
    }
    Ok(())
}

/// The body of an OffsetCommit v2 request for one topic, without a member id.
fn commit(group: &str, topic: &[u8]) -> Vec<u8> {
    [
        &text(group)[..],
        &(-1_i32).to_be_bytes(),
        &text(""),
        &(-1_i64).to_be_bytes(),
        &array([topic.to_vec()]),
    ]
    .concat()
}

/// Commits offsets with long metadata, each time for a new group.
pub(super) fn commits(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    find_coordinator(&mut client)?;
    let note = "n".repeat(4_000);
    let partition = |index: i32| [&index.to_be_bytes()[..], &5_i64.to_be_bytes(), &text(&note)].concat();
    let topic = [text(TOPIC), array([partition(0), partition(1)])].concat();
    while target.is_running() {
        let group = format!("commits-{}", target.next_id());
        client.request(ApiKey::OffsetCommit, 2, &commit(&group, &topic))?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}

/// Commits offsets, each time for a new group with a long name.
pub(super) fn group_names(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    find_coordinator(&mut client)?;
    let partition = [&0_i32.to_be_bytes()[..], &5_i64.to_be_bytes(), &text("")].concat();
    let topic = [text(TOPIC), array([partition])].concat();
    while target.is_running() {
        let group = format!("{}-{}", target.next_id(), "g".repeat(30_000));
        client.request(ApiKey::OffsetCommit, 2, &commit(&group, &topic))?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}

/// Sends a long topic name with nearly the maximum number of partitions. A per-partition error message would repeat the
/// name.
pub(super) fn long_name_many_partitions(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    let partitions = array((0..99_000_i32).map(|index| index.to_be_bytes().to_vec()));
    let topic = [text(&"n".repeat(30_000)), partitions].concat();
    // ElectLeaders v1.
    let body = [&[0][..], &array([topic]), &30_000_i32.to_be_bytes()].concat();
    while target.is_running() {
        client.request(ApiKey::ElectLeaders, 1, &body)?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}

/// Sends requests with huge lists of unknown or repeated names.
pub(super) fn many_names(target: &Target<'_>) -> io::Result<()> {
    const NAMES: usize = 99_000;
    let mut client = target.open()?;
    let requests = [
        // Metadata v4 without auto-creation.
        frame(
            ApiKey::Metadata,
            4,
            &[array((0..NAMES).map(|n| text(&format!("no-{n}")))), vec![0]].concat(),
        ),
        frame(
            ApiKey::DescribeConfigs,
            3,
            &[
                array((0..NAMES).map(|_| [&[4][..], &text("1"), &(-1_i32).to_be_bytes()].concat())),
                vec![1, 1],
            ]
            .concat(),
        ),
        frame(
            ApiKey::DescribeGroups,
            0,
            &array((0..NAMES).map(|n| text(&format!("no-{n}")))),
        ),
        frame(ApiKey::DescribeGroups, 0, &array((0..NAMES).map(|_| text("good")))),
        frame(
            ApiKey::DeleteGroups,
            0,
            &array((0..NAMES).map(|n| text(&format!("no-{n}")))),
        ),
        frame(
            ApiKey::OffsetFetch,
            1,
            &[
                text("good-offsets"),
                array([[
                    text(TOPIC),
                    array((0..NAMES).map(|n| (n as i32).to_be_bytes().to_vec())),
                ]
                .concat()]),
            ]
            .concat(),
        ),
        frame(
            ApiKey::DeleteTopics,
            1,
            &[array((0..NAMES).map(|n| text(&format!("no-{n}")))), vec![0; 4]].concat(),
        ),
    ];
    while target.is_running() {
        let request = &requests[(target.next_id() % requests.len() as u64) as usize];
        let asked = client
            .send(request)
            .and_then(|()| client.await_response(|| target.is_running()));
        if asked.is_err() {
            client = target.open()?;
        }
    }
    Ok(())
}

/// Sends as many empty names as fit in a request.
pub(super) fn empty_names(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    client.send(&frame(
        ApiKey::DescribeGroups,
        0,
        &array((0..4_000_000).map(|_| text(""))),
    ))?;
    client.await_response(|| target.is_running()).map(drop)
}

/// Sets long config values, which are stored in the cluster metadata.
pub(super) fn configurations(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    let value = "1:1,".repeat(8_000);
    let config = |name: &str| [text(name), vec![0], text(&value[..value.len() - 1])].concat();
    while target.is_running() {
        let topic = format!("configured-{}", target.next_id());
        client.request(ApiKey::Metadata, 4, &[array([text(&topic)]), vec![1]].concat())?;
        client.await_response(|| target.is_running())?;
        let configs = [
            "leader.replication.throttled.replicas",
            "follower.replication.throttled.replicas",
        ]
        .map(config);
        let resource = [vec![2], text(&topic), array(configs)].concat();
        client.request(
            ApiKey::IncrementalAlterConfigs,
            0,
            &[array([resource]), vec![0]].concat(),
        )?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}

/// Auto-creates topics through Metadata requests.
pub(super) fn topics(target: &Target<'_>) -> io::Result<()> {
    let mut client = target.open()?;
    while target.is_running() {
        let names = array((0..500).map(|_| text(&format!("made-{}", target.next_id()))));
        client.request(ApiKey::Metadata, 4, &[names, vec![1]].concat())?;
        client.await_response(|| target.is_running())?;
    }
    Ok(())
}
