use proptest::prelude::*;
use proptest::sample::select;

use super::Health::*;
use super::VoterPreference::*;
use super::*;

type Cluster = Vec<Candidate<'static>>;

/// Up to nine nodes, of which the first is the leader.
fn clusters(preferences: &[VoterPreference], healths: &[Health]) -> impl Strategy<Value = Cluster> + use<> {
    let racks = select(vec![
        None,
        Some("a"),
        Some("a"),
        Some("b"),
        Some("b"),
        Some("c"),
        Some("d"),
    ]);
    let node = (
        racks,
        select(preferences.to_vec()),
        select(healths.to_vec()),
        any::<bool>(),
    );
    proptest::collection::vec(node, 1..10).prop_map(|nodes| {
        let candidate =
            |((rack, preference, health, votes), member): ((_, VoterPreference, Health, bool), u64)| match member {
                2.. if preference == Lost => Candidate::lost(member),
                _ => Candidate {
                    member,
                    rack,
                    preference: preference.min(Barred),
                    health: if member == 1 { InSync } else { health },
                    is_voter: votes || member == 1,
                    is_leader: member == 1,
                },
            };
        nodes.into_iter().zip(1..).map(candidate).collect()
    })
}

fn any_cluster() -> impl Strategy<Value = Cluster> {
    clusters(
        &[Listed, Listed, Listed, Unlisted, Unlisted, Cordoned, Barred, Lost],
        &[InSync, InSync, InSync, InSync, Lagging, Down],
    )
}

fn sizes() -> impl Strategy<Value = QuorumSize> {
    prop_oneof![
        select(vec![1, 3, 5]).prop_map(QuorumSize::Odd),
        (1..8_usize).prop_map(QuorumSize::Exact)
    ]
}

fn voters(cluster: &Cluster) -> Cluster {
    cluster.iter().copied().filter(|it| it.is_voter).collect()
}

fn members(cluster: &Cluster) -> Vec<u64> {
    voters(cluster).iter().map(|it| it.member).collect()
}

fn has_cordoned_voter(cluster: &Cluster) -> bool {
    cluster.iter().any(|it| it.is_voter && it.preference == Cordoned)
}

/// The cluster after one change. `turn` selects the next leader.
fn step(cluster: &Cluster, size: QuorumSize, turn: usize) -> Cluster {
    let next = choose(cluster, size);
    let leader = next[turn % next.len()];
    let after = |it: &Candidate<'static>| Candidate {
        is_voter: next.contains(&it.member),
        is_leader: it.member == leader,
        ..*it
    };
    cluster.iter().map(after).collect()
}

fn converged(cluster: &Cluster, size: QuorumSize) -> Cluster {
    (0..6).fold(cluster.clone(), |cluster, turn| step(&cluster, size, turn))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn a_new_voter_is_in_sync_and_allowed_to_vote(cluster in any_cluster(), size in sizes()) {
        for (before, after) in cluster.iter().zip(step(&cluster, size, 0)) {
            prop_assert!(before.is_voter || !after.is_voter || (before.health == InSync && before.preference < Barred));
        }
    }

    #[test]
    fn quorum_size_only_moves_towards_target(cluster in any_cluster(), size in sizes()) {
        let (before, after) = (voters(&cluster).len(), choose(&cluster, size).len());
        prop_assert!((before.min(size.count())..=before.max(size.count())).contains(&after));
        prop_assert!(after == before || after % 2 == 1 || matches!(size, QuorumSize::Exact(_)));
    }

    #[test]
    fn changes_never_reduce_fault_tolerance(cluster in any_cluster(), size in sizes()) {
        let (before, after) = (voters(&cluster), voters(&step(&cluster, size, 0)));
        let is_whole = after.iter().all(|it| it.health == InSync);
        prop_assert!(failure_tolerance(&after) >= failure_tolerance(&before) || (after.len() < before.len() && is_whole));
    }

    #[test]
    fn substitutes_preserve_rack_fault_tolerance(
        cluster in clusters(&[Unlisted], &[InSync, InSync, InSync, InSync, Lagging, Down]),
        size in sizes(),
    ) {
        let (before, after) = (voters(&cluster), voters(&step(&cluster, size, 0)));
        prop_assert!(after.len() < before.len() || !survives_rack_loss(&before) || survives_rack_loss(&after));
    }

    #[test]
    fn cordons_preserve_rack_fault_tolerance(cluster in clusters(&[Unlisted, Unlisted, Cordoned], &[InSync])) {
        let size = QuorumSize::Exact(voters(&cluster).len());
        prop_assert!(!survives_rack_loss(&voters(&cluster)) || survives_rack_loss(&voters(&step(&cluster, size, 0))));
    }

    #[test]
    fn voter_choice_converges_under_any_leader(cluster in any_cluster(), size in sizes()) {
        let cluster = converged(&cluster, size);
        for turn in 0..5 {
            let next = step(&step(&cluster, size, turn), size, 0);
            prop_assert_eq!(members(&next), members(&cluster));
        }
    }

    #[test]
    fn restart_does_not_change_voters(cluster in any_cluster(), size in sizes(), restarted in 0..9_usize) {
        let mut cluster = converged(&cluster, size);
        let before = members(&cluster);
        let restarted = restarted % cluster.len();
        cluster[restarted].health = cluster[restarted].health.max(Lagging);
        // A resize or a cordon that is still outstanding may go ahead.
        prop_assert!(before.len() != size.count() || has_cordoned_voter(&cluster) || choose(&cluster, size) == before);
    }

    #[test]
    fn listed_nodes_are_preferred_as_voters(cluster in any_cluster(), size in sizes()) {
        let cluster = converged(&cluster, size);
        let is_waiting = cluster.iter().any(|it| !it.is_voter && it.preference == Listed && it.health == InSync);
        let are_listed = voters(&cluster).iter().all(|it| it.preference == Listed && it.health != Down);
        prop_assert!(!is_waiting || are_listed || has_cordoned_voter(&cluster));
    }

    #[test]
    fn voters_are_spread_over_racks(cluster in clusters(&[Unlisted], &[InSync]), size in sizes()) {
        let cluster = converged(&cluster, size);
        let voters = voters(&cluster);
        let in_rack = |rack| voters.iter().filter(|it| it.rack == rack).count();
        for idle in cluster.iter().filter(|it| !it.is_voter) {
            prop_assert!(voters.iter().all(|it| in_rack(it.rack) <= in_rack(idle.rack) + 1));
        }
    }
}
