//! Orders adjacent inner joins, semi joins and filters. It repeatedly joins the two connected parts with the smallest result.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::logical_expr::JoinType;

use super::{Plan, conditions};
use crate::tree::{ColumnId, Comparison, Kind, Op, Relation, Scalar};

#[derive(Default)]
pub(super) struct JoinGraph {
    /// The inputs and the joins so far, by the position of their first input in the query.
    parts: BTreeMap<usize, Plan>,
    /// The part that has each column.
    owners: BTreeMap<ColumnId, usize>,
    /// The conditions that are not applied yet, in the order of the query.
    conditions: Vec<Scalar>,
    semi_joins: Vec<SemiJoin>,
}

/// A semi or anti join, which filters its left side.
struct SemiJoin {
    kind: JoinType,
    right: Plan,
    on: Scalar,
}

impl JoinGraph {
    pub(super) fn includes(relation: &Relation) -> bool {
        match relation.op {
            Op::Join(JoinType::Inner | JoinType::LeftSemi | JoinType::LeftAnti) => !relation.scalars[0].is_volatile(),
            Op::Filter => true,
            _ => false,
        }
    }

    pub(super) fn plan(relation: Relation, filters: Vec<Scalar>) -> Plan {
        let (mut graph, mut inputs) = (JoinGraph::default(), Vec::new());
        graph.collect(relation, &mut inputs);
        graph.conditions.extend(filters);
        let is_single = inputs.len() == 1;
        for (at, input) in inputs.into_iter().enumerate() {
            let mut filters = match is_single {
                true => std::mem::take(&mut graph.conditions),
                false => graph.take_conditions(at),
            };
            filters.extend(
                graph
                    .conditions
                    .iter()
                    .filter_map(|it| conditions::implied_for(&input, it)),
            );
            let expensive = conditions::take_expensive(&mut filters);
            graph.add_part(at, Plan::new(input, filters), expensive);
        }
        graph.share_domains();
        while let Some((left, right)) = graph.next_pair() {
            let moved = graph.owners.values_mut().filter(|owner| **owner == right);
            moved.for_each(|owner| *owner = left);
            let [one, other] = [left, right].map(|at| graph.parts.remove(&at).expect("a pair consists of parts"));
            let mut on = graph.take_conditions(left);
            let is_key = |it: &Scalar| it.cannot_fail() && one.estimate.join_key(&other.estimate, it).is_some();
            let expensive = match on.iter().any(is_key) {
                true => conditions::take_expensive(&mut on),
                false => Vec::new(),
            };
            graph.add_part(left, one.join(other, JoinType::Inner, on), expensive);
        }
        let (_, plan) = graph.parts.pop_first().expect("a join has inputs");
        (graph.semi_joins.into_iter()).fold(plan.filter(graph.conditions), |plan, join| join.apply(plan))
    }

    fn collect(&mut self, mut relation: Relation, inputs: &mut Vec<Relation>) {
        if !JoinGraph::includes(&relation) {
            self.owners
                .extend(relation.columns.iter().map(|it| (it.id, inputs.len())));
            return inputs.push(relation);
        }
        let conditions = conditions::split(relation.scalars.remove(0));
        self.collect(relation.inputs.remove(0), inputs);
        match (relation.op, relation.inputs.pop()) {
            (Op::Join(kind @ (JoinType::LeftSemi | JoinType::LeftAnti)), Some(right)) => {
                let (right, on) = (Plan::new(right, Vec::new()), Scalar::conjunction(conditions));
                self.semi_joins.push(SemiJoin { kind, right, on });
            }
            (_, right) => {
                right.into_iter().for_each(|right| self.collect(right, inputs));
                self.conditions.extend(conditions);
            }
        }
    }

    /// Removes the conditions that need only this part.
    fn take_conditions(&mut self, part: usize) -> Vec<Scalar> {
        let is_ready = |it: &mut Scalar| parts_used(&self.owners, it) == [part] && !it.is_volatile();
        self.conditions.extract_if(.., is_ready).collect()
    }

    /// Also applies the semi joins with a smaller relation, and then `filters`. Other semi joins wait for joins to remove rows.
    fn add_part(&mut self, at: usize, plan: Plan, filters: Vec<Scalar>) {
        let (rows, is_informed) = (plan.estimate.rows, plan.estimate.is_informed);
        let is_ready = |join: &mut SemiJoin| {
            is_informed
                && join.right.estimate.rows < rows
                && join.on.cannot_fail()
                && parts_used(&self.owners, &join.on) == [at]
        };
        let ready = self.semi_joins.extract_if(.., is_ready);
        let plan = ready.fold(plan, |plan, join| join.apply(plan));
        self.parts.insert(at, plan.filter(filters));
    }

    /// Gives columns that must be equal the smallest of their domains. This reveals joins of two foreign keys, which multiply rows.
    fn share_domains(&mut self) {
        let equalities = self
            .conditions
            .iter()
            .filter(|it| it.kind == Kind::Compare(Comparison::Equal));
        let mut pairs: Vec<_> = equalities.map(Scalar::columns).collect();
        pairs.retain(|pair| pair.len() == 2 && pair.iter().all(|id| self.owners.contains_key(id)));
        let domains = self.parts.values_mut().flat_map(|part| &mut part.estimate.domains);
        let mut distinct: BTreeMap<_, _> = domains.map(|(id, domain)| (*id, &mut domain.distinct)).collect();
        for pair in pairs.iter().chain(pairs.iter().rev()) {
            let least = pair.iter().map(|id| *distinct[id]).fold(f64::INFINITY, f64::min);
            for id in pair {
                distinct.entry(*id).and_modify(|count| **count = least);
            }
        }
    }

    /// Prefers hash joins to nested loops, and those to cross products. Without statistics, it follows the order of the query.
    fn next_pair(&self) -> Option<(usize, usize)> {
        let mut connected = BTreeMap::<_, Vec<_>>::new();
        for condition in &self.conditions {
            if let [left, right] = parts_used(&self.owners, condition)[..] {
                connected.entry((left, right)).or_default().push(condition);
            }
        }
        let is_informed = self.parts.values().any(|part| part.estimate.is_informed);
        let best = connected.iter().min_by_key(|((left, right), on)| {
            let (left, right) = (&self.parts[left].estimate, &self.parts[right].estimate);
            let is_nested_loop = on.iter().all(|it| left.join_key(right, it).is_none());
            (
                is_nested_loop,
                is_informed.then(|| left.join_rows(right, on.iter().copied()) as u64),
            )
        });
        let mut parts = self.parts.keys().copied();
        best.map(|(pair, _)| *pair).or(parts.next().zip(parts.next()))
    }
}

impl SemiJoin {
    fn apply(self, left: Plan) -> Plan {
        left.join(self.right, self.kind, self.on.conjuncts())
    }
}

/// The parts whose columns an expression uses, in ascending order.
fn parts_used(owners: &BTreeMap<ColumnId, usize>, scalar: &Scalar) -> Vec<usize> {
    let parts = scalar.columns().into_iter().filter_map(|id| owners.get(&id).copied());
    parts.collect::<BTreeSet<_>>().into_iter().collect()
}
