//! Availability checks: after a restart and at the end of a run, all partitions except quarantined ones are online.

use node::FaultKind;

use super::super::report::{Broken, broken};
use super::super::start::RESTART;
use super::super::world::World;

const NO_FALSE_CORRUPTION: &str = "only corrupt data is reported as corrupt";
const NO_PANIC: &str = "a replica never breaks its own invariants";

impl World {
    /// Checks that every partition is open and writable, unless an injected fault explains why not.
    pub(crate) fn check_availability(&mut self, is_fault_free: bool) -> Result<(), Broken> {
        let Some(node) = self.node() else { return Ok(()) };
        self.check_no_panic()?;
        let image = node.image();
        for topic in image.topics() {
            for index in 0..topic.partitions.len() as i32 {
                let Some(partition) = node.topics().partition_by_id(topic.id, index) else {
                    if is_fault_free {
                        return broken(RESTART, format!("{}-{index} was not opened", topic.name));
                    }
                    continue;
                };
                self.report.checked(RESTART);
                self.report.checked(NO_FALSE_CORRUPTION);
                let is_flipped = self.may_be_quarantined(partition.id)
                    || self
                        .partitions
                        .get(&partition.id)
                        .is_some_and(|model| model.flipped.is_some());
                if let Some(fault) = partition.fault()
                    && fault.kind == FaultKind::Damaged
                    && !is_flipped
                    && !self.had_sync_failure()
                {
                    return broken(NO_FALSE_CORRUPTION, format!("{partition}: {}", fault.reason));
                }
                match partition.out_of_service() {
                    Some(reason) if is_flipped => {
                        self.report.outcome("quarantined for a flipped bit");
                        self.trace(format!("{partition} is quarantined: {reason}"));
                    }
                    Some(reason) if is_fault_free => {
                        return broken(RESTART, format!("{partition} is out of service: {reason}"));
                    }
                    Some(reason) => self.trace(format!("{partition} is out of service: {reason}")),
                    None if is_fault_free && !partition.is_writable() => {
                        return broken(RESTART, format!("{partition} is not writable"));
                    }
                    None => {}
                }
            }
        }
        Ok(())
    }

    /// A replica catches its own panics, but each of them is still a bug.
    pub(crate) fn check_no_panic(&mut self) -> Result<(), Broken> {
        let Some(node) = self.node() else { return Ok(()) };
        if self.is_stopped() {
            // Failures during a simulated crash are expected.
            return Ok(());
        }
        self.report.checked(NO_PANIC);
        match node
            .out_of_service()
            .into_iter()
            .find(|(_, reason)| reason.contains("replica failed"))
        {
            Some((partition, reason)) => broken(NO_PANIC, format!("{partition}: {reason}")),
            None => Ok(()),
        }
    }
}
