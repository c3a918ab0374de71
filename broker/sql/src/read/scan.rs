//! Reads a topic in the way that was chosen. Chunks are decoded side by side, and come in the order in which they were read.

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

use super::Relation;
use super::decode::Decoder;
use crate::pushdown::{AccessPath, Bounds, IndexScan, OrderedLimit};
use crate::{At, Chunks, Fault, Record, Records, Result, Wanted, json};

/// The step of a plan that reads a topic.
#[derive(Debug)]
pub(super) struct Scan {
    decoder: Arc<Decoder>,
    way: Arc<AccessPath>,
    properties: Arc<PlanProperties>,
}

impl Scan {
    /// Of the columns at these places.
    pub(super) fn new(relation: Relation, places: &[usize], way: AccessPath) -> Result<Self> {
        let schema = Arc::new(relation.schema().project(places)?);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema.clone()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Ok(Scan {
            decoder: Arc::new(Decoder::new(relation, places, schema)),
            way: Arc::new(way),
            properties: Arc::new(properties),
        })
    }
}

impl DisplayAs for Scan {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Decoder { relation, schema, .. } = &*self.decoder;
        let names: Vec<_> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(f, "Read {} ({}): {}", relation.topic.name, names.join(", "), self.way)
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
        let way = self.way.clone();
        stream.spawn(async move { Ok(reader.run(&way).await?) });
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
    async fn run(mut self, way: &AccessPath) -> Result<()> {
        match way {
            AccessPath::All(limit) => {
                let mut find = Find::all(Condition::All);
                find.limit = *limit;
                let mut chunks = self.read(rows(find)).await?;
                while let Some(chunk) = chunks.try_next().await? {
                    self.decode(chunk).await?;
                }
            }
            AccessPath::Keys(keys) => {
                for key in keys {
                    let mut find = Find::all(Condition::All);
                    find.key = Some(key.clone().into_bytes());
                    // Where keys are numbers, `07` finds the row of `7`.
                    self.pass(rows(find), |row| row.key.as_deref() == Some(key.as_bytes()))
                        .await?;
                }
            }
            AccessPath::Index(indexed) => self.by_index(indexed).await?,
            AccessPath::Log(bounds) => self.of_log(bounds).await?,
        }
        self.hand_on(0).await
    }

    async fn by_index(&mut self, indexed: &IndexScan) -> Result<()> {
        for probe in &indexed.probes {
            let chunks = self.read(rows(probe.find.clone())).await?;
            let found: Vec<Record> = chunks.map_ok(Records::into_owned).try_concat().await?;
            for value in found.iter().filter_map(|row| field(row, &probe.path)) {
                self.decoder.check(&probe.path, probe.kind, value)?;
            }
        }
        match &indexed.first {
            Some(first) => self.in_order(&indexed.condition, first).await,
            None => self.pass(rows(Find::all(indexed.condition.clone())), |_| true).await,
        }
    }

    /// The first rows of an order, and those that SQL may put before some of them.
    async fn in_order(&mut self, condition: &Condition, first: &OrderedLimit) -> Result<()> {
        let (mut keys, mut last) = (HashSet::<Option<Bytes>>::new(), None);
        let noted = |row: &Record| {
            last = field(row, &first.path).map(str::to_owned);
            keys.insert(row.key.as_deref().map(Bytes::copy_from_slice))
        };
        self.pass(rows(first.find(condition)), noted).await?;
        for find in first.rest(condition, keys.len(), last.as_deref()) {
            self.pass(rows(find), |row| !keys.contains(&row.key)).await?;
        }
        Ok(())
    }

    async fn of_log(&mut self, bounds: &Bounds) -> Result<()> {
        let Relation {
            source, topic, held, ..
        } = &self.decoder.relation;
        let in_time = match bounds.since() {
            Some(since) => source.offsets(topic, At::Time(since)).await?,
            None => Vec::new(),
        };
        let wanted = Wanted::Records(bounds.offsets(held, &in_time));
        self.pass(wanted, |record| bounds.has_time(record.timestamp)).await
    }

    async fn read(&self, wanted: Wanted) -> Result<Chunks> {
        let Relation { source, topic, .. } = &self.decoder.relation;
        source.read(topic, wanted).await
    }

    /// Reads, and has decoded what is to be kept.
    async fn pass(&mut self, wanted: Wanted, mut keep: impl FnMut(&Record) -> bool) -> Result<()> {
        let mut chunks = self.read(wanted).await?;
        while let Some(mut chunk) = chunks.try_next().await?.map(Records::into_owned) {
            chunk.retain(&mut keep);
            self.decode(Records::Owned(chunk)).await?;
        }
        Ok(())
    }

    /// Decodes a chunk in a task of its own.
    async fn decode(&mut self, chunk: Records) -> Result<()> {
        let (decoder, memory) = (self.decoder.clone(), self.memory.new_empty());
        memory.try_grow(chunk.size())?;
        self.decoding.push_back(SpawnedTask::spawn(async move {
            let _memory = memory;
            decoder.decode(&chunk)
        }));
        self.hand_on(Handle::current().metrics().num_workers()).await
    }

    /// Hands on batches until so many are left in the works.
    async fn hand_on(&mut self, left: usize) -> Result<()> {
        while self.decoding.len() > left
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

fn rows(find: Find) -> Wanted {
    Wanted::Rows(Box::new(Find { scan: true, ..find }))
}

fn field<'r>(row: &'r Record, path: &[String]) -> Option<&'r str> {
    path.iter()
        .try_fold(row.json()?, |value, name| json::child(value, name))
}
