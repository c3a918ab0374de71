//! Reads of materialized views. A view that is not running returns an error rather than missing or stale keys.

use model::Result;
use tables::{Freshness, is_view};

use super::commands::Command;
use super::runner::Runner;
use weir_redis::parse::Commands;

impl Runner {
    /// Whether the selected table is a view whose state this node must check. For a forwarded command, the sender has
    /// checked it.
    pub(super) fn reads_view(&self) -> bool {
        !self.session.is_forwarded && is_view(&self.inner.node.image(), self.session.topic.name())
    }

    /// Checks the partitions of the commands from `first` on, which may run as one batch.
    pub(super) async fn check_view(&mut self, commands: &Commands, first: usize) -> Result<()> {
        let Some(views) = self.inner.tables.views() else {
            return Ok(());
        };
        let mut keys = Some(Vec::new());
        for words in (first..commands.len()).map(|index| commands.get(index)) {
            match (Command::of(words), &mut keys) {
                (Ok(command), _) if command.is_script() || command.lists_keys() => keys = None,
                (Ok(command), Some(keys)) => keys.extend(command.keys(words).cloned()),
                _ => {}
            }
        }
        let name = self.session.topic.name().to_owned();
        views.await_readable(name, keys, Freshness::default()).await
    }
}
