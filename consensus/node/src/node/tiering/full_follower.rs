//! Tells a follower whose disk is full what is uploaded and deleted: see [`remote_states`].

use consensus::PeerMessage;
use storage::planted::Defect;

use crate::node::Node;
use crate::transport::{OutboundFrame, remote_states};

impl Node {
    /// Sends the remote states of the partitions that this node leads and another one follows.
    pub(crate) fn send_remote_states(&self, to: i32) {
        let (topics, image) = (self.hosted.topics.load_full(), self.image());
        let led = topics.partitions().filter(|it| it.established_epoch().is_some());
        let states = led.filter_map(|it| {
            let state = it
                .remote_state()
                .filter(|_| !Defect::RemoteFullFollowerNotTold.is_planted())?;
            Some((it.id, image.partition(it.id)?.member(to)?, state))
        });
        for states in states.collect::<Vec<_>>().chunks(remote_states::MAX_PER_FRAME) {
            let frame = OutboundFrame::RemoteStates(remote_states::encode(states));
            self.peers.with_outbox(to, |outbox| outbox.push(frame));
        }
    }

    pub(crate) fn receive_remote_states(&self, message: &PeerMessage) {
        let topics = self.hosted.topics.load_full();
        for (group, member, state) in remote_states::decode(message) {
            // A member of another generation may have another history.
            if let Some(partition) = topics.partition(group).filter(|it| it.member == member) {
                partition.learn_remote_state(state);
            }
        }
    }
}
