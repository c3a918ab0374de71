use super::Time::{Agreed, Unconfirmed};
use super::*;

const MONTH: i64 = 30 * 86_400_000;

/// Node 1 of so many, just after its start. The right time is offset 0.
fn node_of(nodes: i32) -> Agreement {
    let mut node = Agreement::default();
    node.members.active = (2..=nodes).collect();
    node.members.has_silent = nodes > 1;
    node
}

impl Agreement {
    /// The first clock is its own; the others are reported by nodes that have no agreed time.
    fn sees(&mut self, clocks: &[i64], now_ms: u64) -> Time {
        for (id, &system_ms) in (2..).zip(&clocks[1..]) {
            let agreed_ms = None;
            self.reports.insert(id, (Report { system_ms, agreed_ms }, now_ms));
        }
        self.update(clocks[0], now_ms)
    }
}

#[test]
fn after_a_start_only_a_majority_confirms_the_time() {
    for wrong in [MONTH, -MONTH, i64::MAX, i64::MIN] {
        let mut node = node_of(3);
        assert_eq!(node.sees(&[wrong], 0), Unconfirmed(wrong));
        assert_eq!(node.sees(&[wrong], 60_000), Unconfirmed(wrong));
        assert_eq!(node.sees(&[wrong, 0], 61_000), Unconfirmed(wrong.max(0)));
        node.members.heard = [2].into();
        assert_eq!(node.sees(&[wrong], 65_000), Unconfirmed(wrong));
        assert_eq!(node.sees(&[wrong, 0, 0], 66_000), Agreed(0));
        assert_eq!(node_of(5).sees(&[wrong, wrong, 0], 0), Unconfirmed(wrong.max(0)));
        assert_eq!(node_of(5).sees(&[wrong, wrong, 0, 0, 0], 0), Agreed(0));
    }
    assert_eq!(node_of(2).sees(&[20_000, 0], 0), Agreed(0));
}

#[test]
fn one_of_two_cannot_change_the_agreed_time() {
    for (nodes, wrong) in [(2, MONTH), (2, -MONTH), (3, MONTH), (3, -MONTH)] {
        let (mut node, mut restarted) = (node_of(nodes), node_of(nodes));
        node.sees(&[0, 0], 0);
        for second in 1..60 {
            let clocks = [&[0, wrong][..], &[wrong, 0], &[wrong]];
            assert_eq!(node.sees(clocks[second / 20], second as u64 * 1_000), Agreed(0));
        }
        let (system_ms, agreed_ms) = (0, node.agreed);
        restarted.reports.insert(2, (Report { system_ms, agreed_ms }, 0));
        assert_eq!(restarted.update(wrong, 0), Agreed(0));
    }
}

#[test]
fn a_majority_sets_the_time_but_delayed_reports_do_not() {
    let mut node = node_of(3);
    node.sees(&[0, 0, 0], 0);
    assert_eq!(node.sees(&[0, -60_000, -60_000], 60_000), Agreed(0));
    assert_eq!(node.sees(&[0], 70_000), Agreed(0));
    assert_eq!(node.sees(&[0, MONTH, MONTH], 71_000), Agreed(MONTH));
    assert_eq!(node.sees(&[0, 0, MONTH], 72_000), Agreed(MONTH));
    assert_eq!(node.sees(&[0, 0, MONTH], 72_000 + SET_BACK_AFTER_MS), Agreed(0));
}

#[test]
fn a_node_that_gets_no_reports_from_its_majority_uses_its_own_clock_until_contradicted() {
    assert_eq!(node_of(1).sees(&[7], 0), Agreed(7));
    let (mut among_earlier_releases, mut only_voter) = (node_of(3), node_of(1));
    among_earlier_releases.members.heard = [3].into();
    only_voter.members.has_silent = true;
    for mut node in [among_earlier_releases, only_voter] {
        assert_eq!(node.sees(&[MONTH], 0), Unconfirmed(MONTH));
        assert_eq!(node.sees(&[MONTH], STARTUP_WAIT_MS), Agreed(MONTH));
        assert_eq!(node.sees(&[MONTH, 0], STARTUP_WAIT_MS), Unconfirmed(MONTH));
    }
}
