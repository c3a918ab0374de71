//! Scans a topic along the chosen access path. Chunks are decoded in parallel and emitted in read order.

use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::TableProvider;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result as Planned;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures_util::TryStreamExt;
use model::{Condition, Find};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::TopicTable;
use super::decode::Decoder;
use crate::pushdown::{AccessPath, IndexScan, OrderedLimit, ScanBounds};
use crate::{At, Chunks, Fault, Record, Records, Result, Wanted, json};

/// The physical operator that reads a topic.
#[derive(Debug)]
pub(super) struct Scan {
    decoder: Arc<Decoder>,
    access: Arc<AccessPath>,
    properties: Arc<PlanProperties>,
}

impl Scan {
    pub(super) fn new(relation: TopicTable, projection: &[usize], access: AccessPath) -> Result<Self> {
        let schema = Arc::new(relation.schema().project(projection)?);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema.clone()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(Scan {
            decoder: Arc::new(Decoder::new(relation, projection, schema)),
            access: Arc::new(access),
            properties: Arc::new(properties),
        })
    }
}

impl DisplayAs for Scan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Decoder { relation, schema, .. } = &*self.decoder;
        let names: Vec<_> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(
            f,
            "Read {} ({}): {}",
            relation.topic.name,
            names.join(", "),
            self.access
        )
    }
}

impl ExecutionPlan for Scan {
    fn name(&self) -> &str {
        "Read"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Planned<TreeNodeRecursion>,
    ) -> Planned<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Planned<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Planned<SendableRecordBatchStream> {
        let mut stream = RecordBatchReceiverStreamBuilder::new(self.decoder.schema.clone(), 1);
        let reader = Reader {
            decoder: self.decoder.clone(),
            decoding: VecDeque::new(),
            memory: MemoryConsumer::new("Read").register(context.memory_pool()),
            batches: stream.tx(),
        };
        let access = self.access.clone();
        stream.spawn(async move { Ok(reader.run(&access).await?) });
        Ok(stream.build())
    }
}

struct Reader {
    decoder: Arc<Decoder>,
    decoding: VecDeque<SpawnedTask<Result<RecordBatch>>>,
    memory: MemoryReservation,
    batches: mpsc::Sender<Planned<RecordBatch>>,
}

impl Reader {
    async fn run(mut self, access: &AccessPath) -> Result<()> {
        match access {
            AccessPath::All(limit) => {
                let mut find = Find::all(Condition::All);
                find.limit = *limit;
                let mut chunks = self.read(scan_request(find)).await?;
                while let Some(chunk) = chunks.try_next().await? {
                    self.spawn_decode(chunk).await?;
                }
            }
            AccessPath::Keys(keys) => {
                for key in keys {
                    let mut find = Find::all(Condition::All);
                    find.key = Some(key.clone().into_bytes());
                    // Compare the key again: with numeric keys, looking up `07` returns the row with key `7`.
                    self.scan_filtered(scan_request(find), |row| row.key.as_deref() == Some(key.as_bytes()))
                        .await?;
                }
            }
            AccessPath::Index(indexed) => self.scan_index(indexed).await?,
            AccessPath::Log(bounds) => self.scan_log(bounds).await?,
        }
        self.emit_decoded_batches(0).await
    }

    async fn scan_index(&mut self, indexed: &IndexScan) -> Result<()> {
        for probe in &indexed.probes {
            let chunks = self.read(scan_request(probe.find.clone())).await?;
            let found: Vec<Record> = chunks.map_ok(Records::into_owned).try_concat().await?;
            for value in found.iter().filter_map(|row| json_field_at(row, &probe.path)) {
                self.decoder.check_type(&probe.path, probe.kind, value)?;
            }
        }
        match &indexed.top_n {
            Some(top_n) => self.scan_top_n(&indexed.condition, top_n).await,
            None => {
                self.scan_filtered(scan_request(Find::all(indexed.condition.clone())), |_| true)
                    .await
            }
        }
    }

    /// Reads the first rows in index order, plus the ties and NULLs that SQL may sort before some of them.
    async fn scan_top_n(&mut self, condition: &Condition, top_n: &OrderedLimit) -> Result<()> {
        let (mut keys, mut last) = (HashSet::<Option<Bytes>>::new(), None);
        let track = |row: &Record| {
            last = json_field_at(row, &top_n.path).map(str::to_owned);
            keys.insert(row.key.as_deref().map(Bytes::copy_from_slice))
        };
        self.scan_filtered(scan_request(top_n.first_rows_lookup(condition)), track)
            .await?;
        for find in top_n.tie_and_null_lookups(condition, keys.len(), last.as_deref()) {
            self.scan_filtered(scan_request(find), |row| !keys.contains(&row.key))
                .await?;
        }
        Ok(())
    }

    async fn scan_log(&mut self, bounds: &ScanBounds) -> Result<()> {
        let TopicTable {
            source, topic, offsets, ..
        } = &self.decoder.relation;
        let time_offsets = match bounds.min_timestamp() {
            Some(since) => source.offsets(topic, At::Time(since)).await?,
            None => Vec::new(),
        };
        let wanted = Wanted::Records(bounds.offset_ranges_to_read(offsets, &time_offsets));
        self.scan_filtered(wanted, |record| bounds.contains_timestamp(record.timestamp))
            .await
    }

    async fn read(&self, wanted: Wanted) -> Result<Chunks> {
        let TopicTable { source, topic, .. } = &self.decoder.relation;
        source.read(topic, wanted).await
    }

    /// Reads `wanted`, and decodes the records for which `keep` returns true.
    async fn scan_filtered(&mut self, wanted: Wanted, mut keep: impl FnMut(&Record) -> bool) -> Result<()> {
        let mut chunks = self.read(wanted).await?;
        while let Some(mut chunk) = chunks.try_next().await?.map(Records::into_owned) {
            chunk.retain(&mut keep);
            self.spawn_decode(Records::Owned(chunk)).await?;
        }
        Ok(())
    }

    /// Decodes a chunk in a task of its own.
    async fn spawn_decode(&mut self, chunk: Records) -> Result<()> {
        let (decoder, memory) = (self.decoder.clone(), self.memory.new_empty());
        memory.try_grow(chunk.size())?;
        self.decoding.push_back(SpawnedTask::spawn(async move {
            let _memory = memory;
            decoder.decode(&chunk)
        }));
        self.emit_decoded_batches(Handle::current().metrics().num_workers())
            .await
    }

    /// Emits decoded batches in order until at most `max_pending` decode tasks remain.
    async fn emit_decoded_batches(&mut self, max_pending: usize) -> Result<()> {
        while self.decoding.len() > max_pending
            && let Some(decoding) = self.decoding.pop_front()
        {
            let batch = decoding
                .await
                .map_err(|error| Fault::Internal.because(error.to_string()))??;
            let sent = self.batches.send(Ok(batch)).await;
            sent.map_err(|_| Fault::Cancelled.because("the scan was canceled"))?;
        }
        Ok(())
    }
}

fn scan_request(find: Find) -> Wanted {
    Wanted::Rows(Box::new(Find { scan: true, ..find }))
}

fn json_field_at<'r>(row: &'r Record, path: &[String]) -> Option<&'r str> {
    path.iter()
        .try_fold(row.json()?, |value, name| json::get_field(value, name))
}
