//! Unit tests of patterns, settings, group offsets, ACLs, fetch sessions and promotion safety.

use std::collections::BTreeMap;

use client::admin::{Committed, ConfigChange, ConfigEntry, ConfigSource};
use node::metadata::image::Overrides;
use security::acl::{Operation, Pattern, Permission, ResourceType, Rule};
use weir_settings::Settings;

use crate::copy::session::{PartitionFetch, Session};
use crate::definition::is_secret;
use crate::patterns::Patterns;
use crate::reconciler::tombstones::{
    CaughtUpCheckpoint, CheckpointAction, CompactedTopicState, decide_checkpoint_action,
};
use crate::reconciler::topics::{self, LocalCluster, SourceTopic};
use crate::reconciler::{acls, groups};
use crate::report::{Comparison, MirrorProgress, TopicComparison};
use crate::{Definition, Report, Status};

fn overrides(settings: &[(&str, &str)]) -> Overrides {
    let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
    settings.iter().map(owned).collect()
}

fn link(more: &[(&str, &str)]) -> Result<Definition, String> {
    let least = [("bootstrap.servers", "a:1"), ("topics", "orders*"), ("groups", "shop")];
    Definition::new("prod", &overrides(&[&least, more].concat()))
}

#[test]
fn patterns_treat_star_as_wildcard_and_dot_as_literal() {
    let patterns = Patterns::new("orders.*, a*b*ab,exact,!*.tmp");
    let fitting = ["orders.", "orders.eu", "abab", "a-b-ab", "exact"];
    let others = ["orders", "ordersX", "orders.eu.tmp", "aab", "ab", "exactly", ""];
    assert!(fitting.iter().all(|name| patterns.matches(name)) && !others.iter().any(|name| patterns.matches(name)));
    assert!(!link(&[("topics", "*")]).unwrap().selects_topic("__consumer_offsets"));
}

#[test]
fn mirrors_application_topics_with_double_underscore_prefix() {
    let name = "__debezium-heartbeat.shop";
    assert!(link(&[("topics", name)]).unwrap().selects_topic(name));
    let all = link(&[("topics", "*")]).unwrap();
    assert!(all.selects_topic(name));
    assert!(!all.selects_topic("__transaction_state") && !all.selects_topic("__amazon_msk_canary"));
}

#[test]
fn rejects_invalid_settings_and_hides_passwords() {
    for (name, value) in [
        ("bootstrap.servers", "a"),
        ("topics", "!a"),
        ("max.rate", "0"),
        ("acls", "no"),
        ("pasword", "x"),
        ("sasl.oauthbearer.token.endpoint.url", "file:/a"),
    ] {
        assert!(link(&[(name, value)]).unwrap_err().contains(name), "{name}");
    }
    assert!(
        ["sasl.jaas.config", "ssl.key.pem", "pasword"]
            .into_iter()
            .all(is_secret)
    );
    assert!(!format!("{:?}", link(&[("sasl.password", "hidden")])).contains("hidden"));
}

fn plan(link: &Definition, ours: Option<(usize, &[(&str, &str)])>) -> Result<topics::Plan, String> {
    plan_on(false, link, ours)
}

fn plan_on(
    is_controller_only: bool,
    link: &Definition,
    ours: Option<(usize, &[(&str, &str)])>,
) -> Result<topics::Plan, String> {
    let entry = |(name, value, is_set): (&str, &str, bool)| ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source: if is_set { ConfigSource::TOPIC } else { ConfigSource(4) },
        read_only: false,
        sensitive: false,
        documentation: None,
    };
    let settings = [
        ("retention.ms", "-1", false),
        ("cleanup.policy", "delete", false),
        ("segment.ms", "5000", true),
        ("segment.bytes", "5000000", false),
        ("min.insync.replicas", "2", true),
        ("remote.storage.enable", "true", true),
        ("remote.log.copy.disable", "false", false),
        ("local.retention.ms", "1000", true),
        ("weir.link", "before", true),
        ("confluent.placement", "x", true),
        ("kv.columns", "id bigint", true),
    ];
    let theirs = SourceTopic {
        name: "orders".to_owned(),
        origin: "cluster/topic".to_owned(),
        partitions: 4,
        replicas: 3,
        settings: settings.map(entry).to_vec(),
    };
    let (settings, ours) = (&Settings::default(), ours.map(|(count, set)| (count, overrides(set))));
    let ours = ours.as_ref().map(|(count, settings)| (*count, settings));
    topics::plan_topic_changes(
        link,
        &theirs,
        ours,
        LocalCluster {
            settings,
            is_controller_only,
            min_replicas: 1,
            brokers: 2,
            reports: &[],
        },
    )
}

#[test]
fn mirror_inherits_source_broker_retention() {
    let planned = plan(&link(&[]).unwrap(), None).unwrap();
    let topic = planned.create.unwrap();
    let marked = [("weir.link", "prod"), ("weir.link.source", "cluster/topic")];
    let mirrored = [
        ("retention.ms", "-1"),
        ("segment.ms", "5000"),
        ("kv.columns", "id bigint"),
    ];
    let expected = overrides(&[&marked[..], &mirrored].concat());
    assert_eq!(Overrides::from_iter(topic.configs), expected);
    assert_eq!((topic.partitions, topic.replication_factor), (Some(4), Some(2)));
    assert_eq!(planned.unsupported, ["confluent.placement=x"]);

    let own = [
        ("segment.ms", "5000"),
        ("segment.bytes", "9999999"),
        ("kv.enable", "true"),
        ("kv.columns", "id bigint"),
        ("min.insync.replicas", "1"),
        ("remote.log.copy.disable", "true"),
    ];
    let changed = plan(&link(&[]).unwrap(), Some((3, &[&marked[..], &own].concat()))).unwrap();
    let set = ConfigChange::Set("retention.ms".into(), "-1".into());
    assert_eq!(changed.changes, [set, ConfigChange::Unset("segment.bytes".into())]);
    assert_eq!(changed.grow_to, Some(4));
}

#[test]
fn dedicated_controller_sets_cleanup_policy_even_if_default() {
    let planned = plan_on(true, &link(&[]).unwrap(), None).unwrap();
    let configs = Overrides::from_iter(planned.create.unwrap().configs);
    assert_eq!(configs["cleanup.policy"], "delete");
    assert!(!configs.contains_key("segment.bytes"));
}

#[test]
fn plan_rejects_conflicting_local_topics() {
    let (plain, taking) = (link(&[]).unwrap(), link(&[("take.over", "true")]).unwrap());
    let refusal = |link, count, set: &[(&str, &str)]| plan(link, Some((count, set))).unwrap_err();
    assert!(refusal(&plain, 4, &[]).contains("--take-over"));
    assert!(refusal(&taking, 4, &[("weir.link", "other")]).contains("link other"));
    assert!(
        refusal(
            &taking,
            4,
            &[("weir.link", "prod"), ("weir.link.source", "cluster/old")]
        )
        .contains("recreated")
    );
    assert!(refusal(&taking, 5, &[]).contains("5 partitions"));
    assert!(
        plan(
            &plain,
            Some((4, &[("weir.link", "prod"), ("weir.link.source", "cluster/")]))
        )
        .is_ok()
    );
    let unproven = [("weir.link", "prod"), ("weir.link.source", "cluster/topic?")];
    let marks = unproven.map(|(name, value)| ConfigChange::Set(name.into(), value.into()));
    assert_eq!(plan(&taking, Some((4, &[]))).unwrap().changes, marks);
    assert!(refusal(&taking, 4, &unproven).contains("being compared"));
}

#[test]
fn group_offsets_are_capped_at_log_end_and_keep_local_progress() {
    let at = || ("t".to_owned(), 0);
    let planned = |theirs, ours: Option<i64>, placed: Option<i64>| {
        let commit = |offset| {
            (
                at(),
                Committed {
                    offset,
                    metadata: String::new(),
                },
            )
        };
        let (ours, mut placed) = (
            ours.map(commit).into_iter().collect(),
            placed.map(|it| (at(), it)).into_iter().collect(),
        );
        let (commits, is_further) =
            groups::plan_offset_commits(&[commit(theirs)].into(), &ours, &[(at(), 50)].into(), &mut placed);
        (commits.get(&at()).map(|it| it.offset), is_further)
    };
    assert_eq!(planned(70, None, None), (Some(50), false));
    assert_eq!(planned(70, Some(50), None), (None, false));
    assert_eq!(planned(40, Some(30), None), (Some(40), false));
    assert_eq!(planned(10, Some(30), Some(30)), (Some(10), false));
    assert_eq!(planned(10, Some(30), Some(10)), (None, true));
    assert_eq!(
        planned(10, Some(30), None),
        (Some(10), false),
        "the source's offset was reset while the link was down"
    );
}

#[test]
fn acl_plan_deletes_only_tracked_acls_and_never_widens_access() {
    let rule = |resource, name: &str, permission| Rule {
        resource,
        name: name.trim_end_matches('+').to_owned(),
        pattern: if name.ends_with('+') {
            Pattern::Prefixed
        } else {
            Pattern::Literal
        },
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission,
    };
    let allow = |name| rule(ResourceType::Topic, name, Permission::Allow);
    let deny = |name| rule(ResourceType::Topic, name, Permission::Deny);
    let others = [
        rule(ResourceType::Group, "bank", Permission::Allow),
        rule(ResourceType::Cluster, "kafka-cluster", Permission::Allow),
        allow("pay+"),
    ];
    let theirs = [&[allow("ord+"), deny("orders.secret"), allow("*")][..], &others].concat();
    let ours = [
        allow("*"),
        deny("orders.gone"),
        allow("orders.gone"),
        allow("orders.own"),
    ];
    let noted = [&ours[1], &ours[2], &allow("orders.never")].map(|it| (acls::tracking_key(it), String::new()));
    let plan = acls::plan(&link(&[]).unwrap(), &noted.into(), &theirs, &ours);
    assert_eq!(plan.create, [deny("orders.secret"), allow("ord+")]);
    assert_eq!(plan.delete, [allow("orders.gone"), deny("orders.gone")]);
    assert_eq!((plan.stale_keys.len(), plan.mirrored, plan.skipped), (3, 3, 1));
}

#[test]
fn fetch_session_is_incremental_until_cursor_changes() {
    let mut session = Session::default();
    let mut ask = |wanted: &[(i32, i64, u64)], answer| {
        let one = |&(index, offset, cursor_id): &(i32, i64, u64)| {
            (
                ("t".into(), index),
                PartitionFetch {
                    offset,
                    leader_epoch: 0,
                    cursor_id,
                },
            )
        };
        let request = session.request(wanted.iter().map(one).collect(), 1);
        session.on_response(answer);
        let named = request.topics.iter().map(|it| it.partitions.len()).sum::<usize>();
        (
            request.session_id,
            request.session_epoch,
            named,
            request.forgotten_topics_data.len(),
        )
    };
    assert_eq!(ask(&[(0, 0, 0), (1, 0, 1)], 0), (0, 0, 2, 0));
    assert_eq!(ask(&[(0, 0, 0), (1, 0, 1)], 7), (0, 0, 2, 0));
    assert_eq!(ask(&[(0, 5, 0), (1, 0, 1)], 7), (7, 1, 1, 0));
    assert_eq!(ask(&[(0, 5, 0), (2, 0, 2)], 7), (7, 2, 1, 1));
    assert_eq!(ask(&[(0, 5, 3), (2, 0, 2)], 8), (7, 0, 2, 0));
}

#[test]
fn each_unsafe_condition_blocks_promotion() {
    let obstacles = |change: fn(&mut Comparison, &mut MirrorProgress)| {
        let found = TopicComparison {
            partitions: 2,
            lag: Some(0),
            ..TopicComparison::default()
        };
        let mut survey = Comparison {
            topics: [("t".to_owned(), found)].into(),
            quiet_ms: 5_000,
            ..Comparison::default()
        };
        let mut progress = MirrorProgress {
            settled: [1].into(),
            ..MirrorProgress::default()
        };
        let other = Report {
            topics: BTreeMap::from([("t".to_owned(), progress.clone())]),
            ..Report::default()
        };
        progress.settled = [0].into();
        change(&mut survey, &mut progress);
        let own = Report {
            topics: [("t".to_owned(), progress)].into(),
            survey: Some(survey),
            is_promoted: false,
        };
        Status::of(&[own, other]).obstacles.len()
    };
    assert_eq!(obstacles(|_, _| {}), 0);
    let faults: [fn(&mut Comparison, &mut MirrorProgress); 9] = [
        |survey, _| survey.quiet_ms = 0,
        |survey, _| survey.failure = Some("gone".into()),
        |survey, _| survey.topics.clear(),
        |survey, _| survey.topics.values_mut().for_each(|it| it.lag = None),
        |survey, _| survey.topics.values_mut().for_each(|it| it.lag = Some(1)),
        |_, progress| progress.settled.clear(),
        // Two nodes believe that they lead the same partition.
        |_, progress| progress.settled = [1].into(),
        |_, progress| progress.in_transaction = 1,
        |_, progress| progress.problem = Some("cut back".into()),
    ];
    assert_eq!(faults.map(obstacles), [1; 9]);
    assert_eq!(Status::of(&[]).obstacles.len(), 1);
}

#[test]
fn warns_if_mirror_lags_longer_than_tombstone_retention() {
    const HOUR: i64 = 3_600_000;
    let caught_up = |hour: i64, offsets| CaughtUpCheckpoint {
        at_ms: hour * HOUR,
        offsets,
        retention_ms: 24 * HOUR,
    };
    let seen = |hour: i64, theirs: i64, ours: i64| CompactedTopicState {
        now_ms: hour * HOUR,
        retention_ms: 24 * HOUR,
        stored: Some(caught_up(0, 6)),
        source_ends: Some(vec![5, theirs]),
        local_ends: Some(vec![5, ours]),
    };
    let known = |step| match step {
        CheckpointAction::Remember(known) => Some(known),
        other => panic!("{other:?}"),
    };
    assert_eq!(
        decide_checkpoint_action(
            CompactedTopicState {
                stored: None,
                ..seen(1, 9, 0)
            },
            None
        ),
        CheckpointAction::Persist(caught_up(1, 5))
    );
    assert_eq!(
        decide_checkpoint_action(seen(2, 9, 9), None),
        CheckpointAction::Persist(caught_up(2, 14))
    );
    known(decide_checkpoint_action(
        CompactedTopicState {
            local_ends: None,
            ..seen(2, 9, 9)
        },
        None,
    ));

    // Under load the mirror never reaches the current end, but it does reach the end offsets of an earlier round.
    let behind = known(decide_checkpoint_action(
        seen(3, 20, 8),
        known(decide_checkpoint_action(seen(2, 9, 8), None)),
    ));
    assert_eq!(
        decide_checkpoint_action(seen(4, 30, 9), behind.clone()),
        CheckpointAction::Persist(caught_up(2, 14))
    );
    assert_eq!(
        decide_checkpoint_action(seen(25, 30, 30), behind),
        CheckpointAction::Warn
    );
    // The source received no records while the link was down.
    assert_eq!(
        decide_checkpoint_action(seen(25, 1, 1), None),
        CheckpointAction::Persist(caught_up(25, 6))
    );

    // The retention drops below the checkpoint's age.
    let shortened = CompactedTopicState {
        retention_ms: 0,
        ..seen(1, 9, 9)
    };
    let renewed = CaughtUpCheckpoint {
        retention_ms: 600_000,
        ..caught_up(1, 14)
    };
    assert_eq!(
        decide_checkpoint_action(shortened.clone(), known(decide_checkpoint_action(seen(1, 8, 8), None))),
        CheckpointAction::Persist(renewed)
    );
    assert_eq!(decide_checkpoint_action(shortened, None), CheckpointAction::Warn);
    // Raising the retention afterwards does not clear the warning.
    assert_eq!(
        decide_checkpoint_action(
            CompactedTopicState {
                retention_ms: 99 * HOUR,
                ..seen(25, 9, 9)
            },
            None
        ),
        CheckpointAction::Warn
    );
}

#[test]
fn broker_merges_controller_comparison_into_own_report() {
    let of_controller = Report {
        survey: Some(Comparison {
            groups: 7,
            ..Comparison::default()
        }),
        ..Report::default()
    };
    let mut report = Report {
        is_promoted: true,
        ..Report::default()
    };
    let pieces = of_controller.pieces();
    let pieces = pieces.iter().map(|(name, piece)| (name.as_str(), piece.as_str()));
    report.add_survey([("topics", "*")].into_iter().chain(pieces));
    assert!(report.is_promoted);
    assert_eq!(Status::of(&[report]).groups, 7);
}
