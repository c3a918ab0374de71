use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use super::*;

fn request(session_id: i32, epoch: i32, partitions: &[(i32, i64)]) -> FetchRequest {
    let partitions = partitions
        .iter()
        .map(|&(partition, offset)| {
            FetchPartition::default()
                .with_partition(partition)
                .with_fetch_offset(offset)
        })
        .collect();
    FetchRequest::default()
        .with_session_id(session_id)
        .with_session_epoch(epoch)
        .with_topics(vec![
            FetchTopic::default()
                .with_topic(TopicName("t".to_string().into()))
                .with_partitions(partitions),
        ])
}

fn offsets(fetching: &Fetching) -> Vec<(i32, i64)> {
    fetching
        .asked
        .iter()
        .map(|asked| (asked.key.partition, asked.fetch_offset))
        .collect()
}

#[test]
fn session_tracks_updated_and_forgotten_partitions() {
    let sessions = FetchSessions::new(10, 1_000);
    let full = sessions
        .begin(&request(0, 0, &[(0, 5), (1, 6)]), 12, 0, |_| true, || 7)
        .unwrap();
    assert_eq!(full.session.as_ref().unwrap().0, 7);
    assert!(!full.incremental);
    let next = sessions
        .begin(&request(7, 1, &[(1, 9)]), 12, 1, |_| true, || 8)
        .unwrap();
    assert!(next.incremental);
    assert_eq!(offsets(&next), [(0, 5), (1, 9)]);
    let mut forget = request(7, 2, &[]);
    forget.forgotten_topics_data = vec![
        ForgottenTopic::default()
            .with_topic(TopicName("t".to_string().into()))
            .with_partitions(vec![0]),
    ];
    assert_eq!(
        offsets(&sessions.begin(&forget, 12, 2, |_| true, || 8).unwrap()),
        [(1, 9)]
    );
}

#[test]
fn partition_both_added_and_forgotten_is_removed() {
    let sessions = FetchSessions::new(10, 1_000);
    sessions
        .begin(&request(0, 0, &[(0, 5), (1, 6)]), 12, 0, |_| true, || 7)
        .unwrap();
    let mut both = request(7, 1, &[(1, 9), (2, 3)]);
    both.forgotten_topics_data = vec![
        ForgottenTopic::default()
            .with_topic(TopicName("t".to_string().into()))
            .with_partitions(vec![1, 2]),
    ];
    let left = sessions.begin(&both, 12, 1, |_| true, || 8).unwrap();
    assert_eq!(offsets(&left), [(0, 5)]);
    assert_eq!(sessions.partitions(), 1);
}

#[test]
fn rejects_wrong_session_id_epoch_or_topic_id_mode() {
    let sessions = FetchSessions::new(10, 1_000);
    sessions
        .begin(&request(0, 0, &[(0, 0)]), 12, 0, |_| true, || 7)
        .unwrap();
    let error = |session, epoch, version| {
        sessions
            .begin(&request(session, epoch, &[]), version, 0, |_| true, || 8)
            .map(|_| ())
            .unwrap_err()
    };
    assert_eq!(error(7, 2, 12), ResponseError::InvalidFetchSessionEpoch);
    assert_eq!(error(9, 1, 12), ResponseError::FetchSessionIdNotFound);
    assert_eq!(error(7, 1, 13), ResponseError::FetchSessionTopicIdError);
    sessions.begin(&request(7, 1, &[]), 12, 0, |_| true, || 8).unwrap();
    assert_eq!(error(7, 1, 12), ResponseError::InvalidFetchSessionEpoch);
}

#[test]
fn full_cache_evicts_only_idle_sessions() {
    let sessions = FetchSessions::new(1, 1_000);
    assert!(
        sessions
            .begin(&request(0, 0, &[(0, 0)]), 12, 0, |_| true, || 1)
            .unwrap()
            .session
            .is_some()
    );
    assert!(
        sessions
            .begin(&request(0, 0, &[(0, 0)]), 12, 1_000, |_| true, || 2)
            .unwrap()
            .session
            .is_none()
    );
    assert!(
        sessions
            .begin(
                &request(0, 0, &[(0, 0)]),
                12,
                MIN_IDLE_BEFORE_EVICTION_MS,
                |_| true,
                || 3
            )
            .unwrap()
            .session
            .is_some()
    );
    assert_eq!(sessions.counts(), (1, 1));
}

#[test]
fn a_final_epoch_ends_the_session() {
    let sessions = FetchSessions::new(1, 1_000);
    sessions
        .begin(&request(0, 0, &[(0, 0)]), 12, 0, |_| true, || 1)
        .unwrap();
    assert!(
        sessions
            .begin(&request(1, FINAL_EPOCH, &[(0, 0)]), 12, 0, |_| true, || 2)
            .unwrap()
            .session
            .is_none()
    );
    assert_eq!(sessions.counts(), (0, 0));
}

#[test]
fn tracks_reported_offsets_and_rotates_read_order() {
    let sessions = FetchSessions::new(1, 1_000);
    let full = sessions
        .begin(&request(0, 0, &[(0, 0), (1, 0)]), 12, 0, |_| true, || 1)
        .unwrap();
    let (_, session) = full.session.unwrap();
    let sent = ReportedOffsets {
        high_watermark: 3,
        log_start_offset: 0,
    };
    let key = full.asked[0].key.clone();
    assert!(session.lock().has_new_offsets(&key, sent));
    let other = full.asked[1].key.clone();
    let first = [(other, Some(sent), false), (key.clone(), Some(sent), true)];
    session.lock().record_offsets(&first, false);
    session.lock().record_offsets(&[], true);
    assert_eq!(
        session.lock().order,
        [first[0].0.clone(), key.clone()],
        "the order of the first response"
    );
    session
        .lock()
        .record_offsets(&[first[1].clone(), first[0].clone()], false);
    assert_eq!(session.lock().order[0], key);
    session.lock().record_offsets(&[(key.clone(), Some(sent), true)], true);
    assert!(!session.lock().has_new_offsets(&key, sent));
    assert_eq!(
        offsets(&sessions.begin(&request(1, 1, &[]), 12, 0, |_| true, || 2).unwrap()),
        [(1, 0), (0, 0)]
    );
    session.lock().record_offsets(&[(key.clone(), None, false)], true);
    assert!(session.lock().has_new_offsets(&key, sent));
}

#[test]
fn partitions_in_sessions_are_limited() {
    let sessions = FetchSessions::new(10, 10);
    let begin = |session, epoch, partitions: std::ops::Range<i32>, id| {
        let partitions: Vec<_> = partitions.map(|partition| (partition, 0)).collect();
        let request = request(session, epoch, &partitions);
        let began = sessions.begin(&request, 12, 0, |_| true, || id);
        began.map(|fetching| fetching.session.map_or(0, |(id, _)| id))
    };
    assert_eq!(begin(0, 0, 0..6, 1), Ok(0), "more than half");
    assert_eq!((begin(0, 0, 0..5, 1), begin(0, 0, 0..4, 2)), (Ok(1), Ok(2)));
    assert_eq!((begin(0, 0, 0..2, 3), sessions.partitions()), (Ok(0), 9));
    assert_eq!((begin(2, 1, 4..5, 0), sessions.partitions()), (Ok(2), 10));
    let gone = Err(ResponseError::FetchSessionIdNotFound);
    assert_eq!((begin(2, 2, 5..6, 0), sessions.partitions()), (gone, 5));
    assert_eq!((begin(2, 3, 0..0, 0), sessions.counts().0), (gone, 1));
    // Three rejections: an oversized session, a new session, and a session that grew.
    assert_eq!(sessions.limits.get(Limit::MaxFetchSessionPartitions), 3);
    assert_eq!(sessions.limits.get(Limit::MaxFetchSessions), 0);
    let mut forget = request(1, 1, &[]);
    forget.forgotten_topics_data = vec![
        ForgottenTopic::default()
            .with_topic(TopicName("t".to_string().into()))
            .with_partitions(vec![0, 1]),
    ];
    sessions.begin(&forget, 12, 0, |_| true, || 0).unwrap();
    assert_eq!(sessions.partitions(), 3);
    assert_eq!((begin(1, FINAL_EPOCH, 0..1, 0), sessions.partitions()), (Ok(0), 0));
}

#[test]
fn limits_unknown_partitions_per_request() {
    let sessions = FetchSessions::new(10, 10_000);
    let begin = |session, epoch, count| {
        let partitions: Vec<_> = (0..count).map(|partition| (partition, 0)).collect();
        let request = request(session, epoch, &partitions);
        let began = sessions.begin(&request, 12, 0, |key| key.partition < 5, || 1);
        began.map(|fetching| (fetching.session.is_some(), fetching.asked.len()))
    };
    let max = MAX_UNKNOWN_PARTITIONS as i32 + 5;
    assert_eq!(begin(0, 0, max + 1), Ok((false, MAX_UNKNOWN_PARTITIONS + 6)));
    assert_eq!(begin(0, 0, max), Ok((true, MAX_UNKNOWN_PARTITIONS + 5)));
    assert_eq!(begin(1, 1, max + 1), Err(ResponseError::FetchSessionIdNotFound));
    assert_eq!(sessions.partitions(), 0);
}

#[test]
fn last_entry_of_duplicate_partition_wins() {
    let sessions = FetchSessions::new(10, 10);
    let twice = request(0, FINAL_EPOCH, &[(1, 3), (0, 5), (1, 6), (0, 7)]);
    let fetching = sessions.begin(&twice, 12, 0, |_| true, || 1).unwrap();
    assert_eq!(offsets(&fetching), [(1, 6), (0, 7)]);
}

#[test]
fn totals_stay_correct_under_concurrency() {
    let sessions = FetchSessions::new(3, 10);
    let ids = std::sync::atomic::AtomicI32::new(1);
    let new_id = || ids.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let begin = |id, epoch, partitions: &[(i32, i64)]| {
        let began = sessions.begin(&request(id, epoch, partitions), 12, 0, |_| true, new_id);
        assert!(sessions.counts().0 <= 3);
        began.ok()?.session.map(|(id, _)| id)
    };
    let consume = || {
        for _ in 0..500 {
            if let Some(id) = begin(0, INITIAL_EPOCH, &[(0, 0), (1, 0)]) {
                // Grow the session, which closes it if that exceeds the limit.
                begin(id, 1, &[(2, 0), (3, 0)]);
                begin(id, FINAL_EPOCH, &[]);
            }
        }
    };
    std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(consume))));
    assert_eq!((sessions.counts(), sessions.partitions()), ((0, 0), 0));
}
