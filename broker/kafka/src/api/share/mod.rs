//! The APIs by which share groups get records, and the waiting around [`weir_coordinator::share`].
//!
//! `consume` answers ShareFetch and ShareAcknowledge, and `fetch` finds and awaits the records. `queues` has this broker's sessions and
//! queues; `served` is one of those, with the tasks that load and save it, and `dead_letters` writes its letters. `states` asks the
//! coordinators of `__share_group_state` wherever they are, and `coordinate` answers as one.

pub(super) mod consume;
pub(super) mod coordinate;
mod dead_letters;
mod fetch;
mod queues;
mod served;
pub(super) mod states;

#[cfg(test)]
mod tests;

pub(super) use dead_letters::produce as produce_letters;
pub(super) use queues::Queues;

use node::metadata::image::ResourceType;
use weir_coordinator::share::Rules;

use super::Context;

/// What is in force for a group now.
fn rules_of(context: &Context, group: &str) -> Rules {
    let image = context.node.image();
    let overrides = image.overrides(ResourceType::Group, group);
    context.config.load().shares.rules.with(overrides)
}
