//! What in the configuration of a node that is alone hints at others: it is warned about.

use super::settings::Settings;

const VOTERS: &str = "controller.quorum.voters";

/// Sentences for what may mean that there are other nodes.
pub(super) fn warnings(settings: &Settings, node_id: i32) -> Vec<String> {
    let roles = settings.list("process.roles");
    let voters = settings.list(VOTERS);
    let zookeepers = settings.text("zookeeper.connect").unwrap_or_default();
    let hints = [
        (
            "process.roles",
            !roles.is_empty() && !roles.iter().any(|role| role == "controller"),
        ),
        (
            "controller.quorum.auto.join.enable",
            settings.bool("controller.quorum.auto.join.enable"),
        ),
        (
            VOTERS,
            !voters.is_empty() && !voters.iter().any(|voter| is(voter, node_id)),
        ),
        ("zookeeper.connect", zookeepers.contains(',')),
    ];
    let factor = settings.int("default.replication.factor");
    let too_many = (factor > 1).then(|| {
        format!(
            "{}: default.replication.factor is {factor}, and there is one broker: topics that are made without a factor of \
             their own will be refused. Set it to 1",
            settings.origin("default.replication.factor")
        )
    });
    let hints = hints.into_iter().filter(|(_, is_given)| *is_given);
    let sentence = |(name, _)| {
        format!(
            "{}: {name} is that of a broker among several, and this one joins nobody: it is a cluster of its own. Start no \
             second one for the same clients",
            settings.origin(name)
        )
    };
    hints.map(sentence).chain(too_many).collect()
}

/// Whether an entry of the voters is the node of this id.
fn is(voter: &str, node_id: i32) -> bool {
    let id = voter.split_once('@').map(|(id, _)| id.parse());
    id == Some(Ok(node_id))
}
