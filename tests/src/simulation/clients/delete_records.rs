//! A DeleteRecords client. Records must stay deleted after the deletion is acknowledged.

use node::DeleteRecordsError;

use super::super::report::Broken;
use super::super::world::World;

impl World {
    /// Deletes a random partition's records up to a batch boundary or the high watermark.
    pub(crate) fn delete_records(&mut self) -> Result<(), Broken> {
        let partitions = self.user_partitions();
        let Some(partition) = self.random.pick(&partitions).cloned() else {
            return Ok(());
        };
        let bases: Vec<i64> = self.model(&partition).log.keys().copied().collect();
        let offset = match self.random.percent(20) {
            true => partition.reader().high_watermark().offset,
            false => self.random.pick(&bases).copied().unwrap_or(0),
        };
        let Some(node) = self.node() else { return Ok(()) };
        self.trace(format!("records of {partition} below {offset} are deleted"));
        let model = self.model(&partition);
        model.requested_start = model.requested_start.max(offset);
        let answer = node.delete_records(&[(partition.clone(), offset)]).pop();
        match answer {
            Some(Ok(start)) => {
                let model = self.model(&partition);
                model.acked_start = model.acked_start.max(start);
                self.report.outcome("records deleted");
            }
            Some(Err(DeleteRecordsError::NotSynced)) => self.report.outcome("deletions that wait for a flush"),
            Some(Err(_)) | None => self.report.outcome("deletions refused"),
        }
        self.check_log_start(&partition, None)
    }
}
