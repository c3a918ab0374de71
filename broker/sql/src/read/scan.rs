//! Scans a topic along the chosen access path. Chunks are decoded in parallel and emitted in read order.

use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result as Planned;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures_util::{StreamExt, TryStreamExt, stream};
use model::Condition;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::TopicTable;
use super::decode::Decoder;
use super::prefilter::{ColumnTest, Prefilter};
use crate::pushdown::{AccessPath, JoinKeys, OrderedLimit, ScanBounds};
use crate::{At, Chunks, Fault, Record, Records, Result, Wanted};

/// The physical operator that reads a topic.
#[derive(Debug, Clone)]
pub(crate) struct Scan {
    decoder: Arc<Decoder>,
    prefilters: Vec<Arc<Prefilter>>,
    /// The joins that drop the rows without one of their keys.
    joins: Vec<Arc<JoinKeys>>,
    filters: Vec<Expr>,
    access: Arc<AccessPath>,
    properties: Arc<PlanProperties>,
}

impl Scan {
    pub(super) fn new(
        decoder: Arc<Decoder>,
        prefilters: Vec<Arc<Prefilter>>,
        filters: Vec<Expr>,
        limit: Option<usize>,
    ) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(decoder.schema.clone()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Scan {
            access: Arc::new(AccessPath::choose(&decoder.relation, &filters, limit)),
            decoder,
            prefilters,
            joins: Vec::new(),
            filters,
            properties: Arc::new(properties),
        }
    }

    pub(crate) fn table(&self) -> &TopicTable {
        &self.decoder.relation
    }

    /// A scan that may skip the rows that another join drops.
    pub(crate) fn with_join(&self, keys: Arc<JoinKeys>) -> Scan {
        let mut scan = self.clone();
        scan.joins.push(keys);
        scan
    }

    /// Starts reading. The join with the fewest keys may choose the access path, and all of them provide prefilters.
    fn start(mut self, context: &TaskContext) -> SendableRecordBatchStream {
        let joins: Vec<_> = self.joins.iter().filter_map(|it| it.take()).collect();
        if let Some(fewest) = joins
            .iter()
            .filter_map(|it| it.listed.as_ref())
            .min_by_key(|it| it.count())
        {
            self.filters.extend(fewest.to_filters(&self.decoder.relation));
            self.access = Arc::new(AccessPath::choose(self.table(), &self.filters, None));
        }
        for (column, keys) in joins.into_iter().flat_map(|it| it.hashed) {
            let prefilter = Prefilter::new(&self.decoder, column.in_table, ColumnTest::JoinKeys(keys));
            self.prefilters.extend(prefilter);
        }
        let mut stream = RecordBatchReceiverStreamBuilder::new(self.schema(), 1);
        let reader = Reader {
            decoder: self.decoder,
            prefilters: self.prefilters,
            decoding: VecDeque::new(),
            memory: MemoryConsumer::new("Read").register(context.memory_pool()),
            batches: stream.tx(),
        };
        stream.spawn(async move { Ok(reader.run(&self.access).await?) });
        stream.build()
    }
}

impl DisplayAs for Scan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Decoder { relation, columns, .. } = &*self.decoder;
        let names: Vec<_> = columns.iter().map(|at| relation.columns[*at].name.as_str()).collect();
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
        // The joins have their keys only when they poll the scan.
        let scan = self.clone();
        let batches = stream::once(async move { scan.start(&context) }).flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

struct Reader {
    decoder: Arc<Decoder>,
    prefilters: Vec<Arc<Prefilter>>,
    decoding: VecDeque<SpawnedTask<Result<RecordBatch>>>,
    memory: MemoryReservation,
    batches: mpsc::Sender<Planned<RecordBatch>>,
}

impl Reader {
    async fn run(mut self, access: &AccessPath) -> Result<()> {
        let table = self.decoder.relation.clone();
        match access {
            AccessPath::All(limit) => self.scan(table.read_matching(Condition::All, *limit).await?).await?,
            AccessPath::Keys(keys) => {
                self.scan(table.source.read_keys(&table.topic, keys.clone()).await?)
                    .await?
            }
            AccessPath::Index(indexed) => match (table.is_reliable(indexed).await?, &indexed.top_n) {
                (false, _) => self.scan(table.read_matching(Condition::All, None).await?).await?,
                (true, None) => {
                    self.scan(table.read_matching(indexed.condition.clone(), None).await?)
                        .await?
                }
                (true, Some(top_n)) => self.scan_top_n(&indexed.condition, top_n).await?,
            },
            AccessPath::Log(bounds) => self.scan_log(bounds).await?,
        }
        self.emit_decoded_batches(0).await
    }

    /// Reads the first rows in index order, plus the ties and NULLs that SQL may sort before some of them.
    async fn scan_top_n(&mut self, condition: &Condition, top_n: &OrderedLimit) -> Result<()> {
        let (mut keys, mut last) = (HashSet::<Option<Bytes>>::new(), None);
        let track = |row: &Record| {
            last = row.field(top_n.field.path.names()).map(str::to_owned);
            keys.insert(row.key.as_deref().map(Bytes::copy_from_slice))
        };
        let first = self
            .decoder
            .relation
            .read_rows(top_n.first_rows_lookup(condition))
            .await?;
        self.scan_filtered(first, track).await?;
        for find in top_n.tie_and_null_lookups(condition, keys.len(), last.as_deref()) {
            let rest = self.decoder.relation.read_rows(find).await?;
            self.scan_filtered(rest, |row| !keys.contains(&row.key)).await?;
        }
        Ok(())
    }

    async fn scan_log(&mut self, bounds: &ScanBounds) -> Result<()> {
        let TopicTable {
            source, topic, fields, ..
        } = &self.decoder.relation;
        let time_offsets = match bounds.min_timestamp() {
            Some(since) => source.offsets(topic, At::Time(since)).await?,
            None => Vec::new(),
        };
        let wanted = Wanted::Records(bounds.offset_ranges_to_read(&fields.offsets, &time_offsets));
        let chunks = source.read(topic, wanted).await?;
        self.scan_filtered(chunks, |record| bounds.contains_timestamp(record.timestamp))
            .await
    }

    async fn scan(&mut self, mut chunks: Chunks) -> Result<()> {
        while let Some(chunk) = chunks.try_next().await? {
            self.spawn_decode(chunk).await?;
        }
        Ok(())
    }

    /// Decodes the records for which `keep` returns true.
    async fn scan_filtered(&mut self, mut chunks: Chunks, mut keep: impl FnMut(&Record) -> bool) -> Result<()> {
        while let Some(mut chunk) = chunks.try_next().await?.map(Records::into_owned) {
            chunk.retain(&mut keep);
            self.spawn_decode(Records::Owned(chunk)).await?;
        }
        Ok(())
    }

    /// Decodes a chunk in a task of its own.
    async fn spawn_decode(&mut self, chunk: Records) -> Result<()> {
        let (decoder, prefilters, memory) = (self.decoder.clone(), self.prefilters.clone(), self.memory.new_empty());
        memory.try_grow(chunk.size())?;
        self.decoding.push_back(SpawnedTask::spawn(async move {
            let _memory = memory;
            decoder.decode(&chunk, &prefilters)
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
            if batch.num_rows() == 0 {
                continue;
            }
            let sent = self.batches.send(Ok(batch)).await;
            sent.map_err(|_| Fault::Cancelled.because("the scan was canceled"))?;
        }
        Ok(())
    }
}
