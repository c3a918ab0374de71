use super::ClusterTime::{Agreed, Unconfirmed};
use super::*;

const MONTH: i64 = 30 * 86_400_000;

/// Node 1 of a cluster of `nodes`, just after startup. The correct time is offset 0.
fn new_agreement(nodes: i32) -> Agreement {
    let mut node = Agreement::default();
    node.members.active = (2..=nodes).collect();
    node.members.has_unreachable = nodes > 1;
    node
}

impl Agreement {
    /// The first clock is this node's; the others are reported by nodes that have no agreed time.
    fn observe(&mut self, clocks: &[i64], now_ms: u64) -> ClusterTime {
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
        let mut node = new_agreement(3);
        assert_eq!(node.observe(&[wrong], 0), Unconfirmed(wrong));
        assert_eq!(node.observe(&[wrong], 60_000), Unconfirmed(wrong));
        assert_eq!(node.observe(&[wrong, 0], 61_000), Unconfirmed(wrong.max(0)));
        assert_eq!(node.observe(&[wrong], 65_000), Unconfirmed(wrong));
        assert_eq!(node.observe(&[wrong, 0, 0], 66_000), Agreed(0));
        assert_eq!(
            new_agreement(5).observe(&[wrong, wrong, 0], 0),
            Unconfirmed(wrong.max(0))
        );
        assert_eq!(new_agreement(5).observe(&[wrong, wrong, 0, 0, 0], 0), Agreed(0));
    }
    assert_eq!(new_agreement(2).observe(&[20_000, 0], 0), Agreed(0));
}

#[test]
fn single_wrong_clock_cannot_change_agreed_time() {
    for (nodes, wrong) in [(2, MONTH), (2, -MONTH), (3, MONTH), (3, -MONTH)] {
        let (mut node, mut restarted) = (new_agreement(nodes), new_agreement(nodes));
        node.observe(&[0, 0], 0);
        for second in 1..60 {
            let clocks = [&[0, wrong][..], &[wrong, 0], &[wrong]];
            assert_eq!(node.observe(clocks[second / 20], second as u64 * 1_000), Agreed(0));
        }
        let (system_ms, agreed_ms) = (0, node.agreed);
        restarted.reports.insert(2, (Report { system_ms, agreed_ms }, 0));
        assert_eq!(restarted.update(wrong, 0), Agreed(0));
    }
}

#[test]
fn a_majority_sets_the_time_but_delayed_reports_do_not() {
    let mut node = new_agreement(3);
    node.observe(&[0, 0, 0], 0);
    assert_eq!(node.observe(&[0, -60_000, -60_000], 60_000), Agreed(0));
    assert_eq!(node.observe(&[0], 70_000), Agreed(0));
    assert_eq!(node.observe(&[0, MONTH, MONTH], 71_000), Agreed(MONTH));
    assert_eq!(node.observe(&[0, 0, MONTH], 72_000), Agreed(MONTH));
    assert_eq!(node.observe(&[0, 0, MONTH], 72_000 + SET_BACK_AFTER_MS), Agreed(0));
}

#[test]
fn uses_own_clock_without_reports_until_contradicted() {
    assert_eq!(new_agreement(1).observe(&[7], 0), Agreed(7));
    let mut only_voter = new_agreement(1);
    only_voter.members.has_unreachable = true;
    assert_eq!(only_voter.observe(&[MONTH], 0), Unconfirmed(MONTH));
    assert_eq!(only_voter.observe(&[MONTH], STARTUP_WAIT_MS), Agreed(MONTH));
    assert_eq!(only_voter.observe(&[MONTH, 0], STARTUP_WAIT_MS), Unconfirmed(MONTH));
}
