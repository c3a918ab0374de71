//! Fuzzes a live node with concurrent requests of every supported API version. Requests are built from Kafka's schemas,
//! with topics, members and ids learned from earlier responses, and are sometimes mutated.
//!
//! Checks that an unmutated request is never rejected as malformed; that each response matches its schema exactly and
//! has the right size and correlation id; that every request gets a response after its timeout; and that the node
//! restarts at the end.
//!
//! A node is reused for many inputs, so reproducing a failure may need the earlier inputs ([`crate::history`]).

pub mod counters;
mod known_values;
mod plausible;
mod world;

use std::cell::RefCell;

use crate::choices::Choices;
use crate::history;
pub(crate) use world::World;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

/// Runs an input.
pub fn run(input: &[u8]) {
    WORLD.with_borrow_mut(|world| {
        if world.as_ref().is_some_and(World::needs_replacement) {
            world.take().into_iter().for_each(World::end);
        }
        let world = world.get_or_insert_with(|| {
            history::begin();
            World::new(input)
        });
        history::push(input);
        world.run(&mut Choices::new(input));
    });
    counters::count_execution();
}

/// Stops this thread's node and checks that it restarts.
pub fn end() {
    WORLD.with_borrow_mut(|world| world.take().into_iter().for_each(World::end));
}
