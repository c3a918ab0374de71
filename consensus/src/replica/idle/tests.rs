//! Compares a three-replica group that may become idle with one that may not.

use std::collections::BTreeSet;

use super::super::outbound::tests::Member;
use super::*;

const MEMBERS: [u64; 3] = [1, 2, 3];

struct Group {
    members: Vec<Member>,
    may_idle: bool,
    /// (sender, recipient) pairs whose messages are dropped.
    broken_links: BTreeSet<(u64, u64)>,
}

impl Group {
    /// Creates a group and runs it until it has a stable leader.
    fn new(may_idle: bool) -> Self {
        let mut group = Group {
            members: MEMBERS.iter().map(|id| Member::with_voters(*id, &MEMBERS)).collect(),
            may_idle,
            broken_links: BTreeSet::new(),
        };
        (0..6 * ELECTION_TICKS).for_each(|_| group.tick());
        group
    }

    /// Ticks each member as a node does, and delivers messages until none is left.
    fn tick(&mut self) {
        let mut messages = Vec::new();
        for member in &mut self.members {
            let timers = member.replica.leadership().idle_timers();
            if !timers.tick(|heartbeat| messages.push((Some(heartbeat), heartbeat.into_message()))) {
                member.replica.tick().unwrap();
                if self.may_idle {
                    member.replica.suspend_if_idle();
                }
                messages.extend(drain_outbound(member));
            }
        }
        while !messages.is_empty() {
            let (heartbeat, peer) = messages.remove(0);
            let (from, to) = (peer.message.from, peer.message.to);
            if self.broken_links.contains(&(from, to)) {
                continue;
            }
            let member = &mut self.members[to as usize - 1];
            let timers = member.replica.leadership().idle_timers();
            let heartbeat = heartbeat.or(Heartbeat::from_response(&peer));
            let respond = |response: Heartbeat| messages.push((Some(response), response.into_message()));
            if !heartbeat.is_some_and(|it| timers.step(it, respond)) {
                member.replica.step(peer, 0).unwrap();
                messages.extend(drain_outbound(member));
            }
        }
    }

    fn leaders(&self) -> Vec<Option<(i32, i32)>> {
        self.members.iter().map(|it| it.replica.leadership().leader()).collect()
    }

    fn leader(&self) -> usize {
        self.leaders()[0].expect("there is a leader").0 as usize - 1
    }

    fn is_idle(&self, index: usize) -> bool {
        self.members[index].replica.leadership().idle_timers().is_idle()
    }
}

fn drain_outbound(member: &mut Member) -> Vec<(Option<Heartbeat>, PeerMessage)> {
    if !member.replica.has_outbound() && !member.replica.needs_flush() {
        return Vec::new();
    }
    let sent = member.deliver(Vec::new()).into_iter();
    sent.map(|it| (None, it.read().unwrap())).collect()
}

#[test]
fn idling_does_not_change_election_timing() {
    let links = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
    let mut changes = 0;
    for chosen in 0..1 << links.len() {
        let mut groups = [true, false].map(Group::new);
        assert!((0..3).all(|index| groups[0].is_idle(index) && !groups[1].is_idle(index)));
        let before = groups[0].leaders();
        // The timers of heartbeats and quorum checks repeat every 20 ticks.
        let cut_at = chosen % 20;
        for tick in 0..cut_at + 5 * ELECTION_TICKS {
            for group in &mut groups {
                if tick == cut_at {
                    let cuts = links.iter().enumerate().filter(|(bit, _)| chosen >> bit & 1 == 1);
                    group.broken_links = cuts.map(|(_, link)| *link).collect();
                }
                group.tick();
            }
            let cuts = &groups[0].broken_links;
            assert_eq!(groups[0].leaders(), groups[1].leaders(), "tick {tick}, {cuts:?}");
        }
        changes += usize::from(groups[0].leaders() != before);
    }
    assert!(changes > 30, "only {changes} cuts had an effect");
}

#[test]
fn append_wakes_group_until_commit_is_replicated() {
    let mut group = Group::new(true);
    let leader = group.leader();
    // The append's messages are dropped, so only heartbeats can trigger a resend.
    group.members[leader].append(10);
    assert!(!group.is_idle(leader));
    (0..4 * ELECTION_TICKS).for_each(|_| group.tick());
    for index in 0..3 {
        assert_eq!(group.members[index].replica.reader().high_watermark().offset, 1);
        assert!(group.is_idle(index));
    }
}

#[test]
fn failed_leader_stops_heartbeats() {
    let mut group = Group::new(true);
    let leader = group.leader();
    group.members[leader].replica.poison("a test".to_owned());
    let timers = group.members[leader].replica.leadership().idle_timers();
    assert!(!timers.tick(|_| panic!("it is out of service")));
}
