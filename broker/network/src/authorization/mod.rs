//! Authorization: the ACLs in effect on this node, for every protocol.
//!
//! Invariant: a question is decided by the rules of the metadata as this node has them at that moment: nobody has to be told of a
//! change, and there is no time after a start in which they are not loaded. Without an authorizer, and for nodes, all is allowed.
//! A node with stale metadata may have missed a revocation, and allows clients nothing.

mod records;

use std::sync::Arc;

use node::Node;
use node::metadata::image::Acls;
use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use security::acl::{Authorizer, Caller, Policy};
use weir_metrics::Sharded;

use crate::audit::Audit;
use crate::connection::ConnectionInfo;

pub use records::{record_of, rule_of};
pub use security::acl::{CLUSTER, Operation, ResourceType};

/// Why a client is refused if [`Access::is_stale_for`] it.
pub const STALE_ACLS: &str = "this node cannot reach the controller, so its ACLs may be out of date: use another node";

/// Says who may do what.
pub struct Access {
    /// `None` without an authorizer.
    in_force: Option<Shards>,
    node: Arc<Node>,
    audit: Arc<Audit>,
}

/// A read lock for each thread, all over the same rules, so that readers write no common cache line. A change takes every lock, in
/// order, and empties them meanwhile.
type Shards = Sharded<RwLock<Option<Arc<InForce>>>>;

struct InForce {
    authorizer: Authorizer,
    /// The rules that it has.
    source: Arc<Acls>,
}

impl Access {
    /// With this policy, or without an authorizer.
    pub fn new(node: Arc<Node>, policy: Option<Policy>, audit: Arc<Audit>) -> Self {
        let in_force = policy.map(|policy| {
            let mut in_force = InForce {
                authorizer: Authorizer::new(policy),
                source: Arc::default(),
            };
            in_force.follow(node.image().acls());
            let in_force = Arc::new(in_force);
            Sharded::per_thread(|| RwLock::new(Some(in_force.clone())))
        });
        Access { in_force, node, audit }
    }

    /// Whether there is an authorizer.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.in_force.is_some()
    }

    /// Whether this client cannot be authorized here for now. Callers should report that as a retriable error, not as a denial.
    #[inline]
    pub fn is_stale_for(&self, connection: &ConnectionInfo) -> bool {
        // A stored password may have been changed or deleted, too.
        let has_rules = || self.is_on() || !self.node.image().credentials().is_empty();
        self.node.is_metadata_stale() && has_rules() && !connection.identity().is_node()
    }

    /// Whether the client of a connection may do what it has asked for. A refusal goes into the audit log.
    pub fn allows(
        &self,
        connection: &ConnectionInfo,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> bool {
        self.allows_in(None, connection, (operation, resource), name)
    }

    /// The same, where the audit log is to name the API.
    pub fn allows_in(
        &self,
        api: Option<&str>,
        connection: &ConnectionInfo,
        (operation, resource): (Operation, ResourceType),
        name: &str,
    ) -> bool {
        self.ask(connection, |authorizer, caller| {
            let verdict = authorizer.decide(caller, operation, resource, name);
            if !verdict.allows() {
                self.audit
                    .refused(connection, api, (operation, resource), name, verdict);
            }
            verdict.allows()
        })
    }

    /// The same without the audit log: for what a client has not named, and is just not shown.
    pub fn may(&self, connection: &ConnectionInfo, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.ask(connection, |authorizer, caller| {
            authorizer.decide(caller, operation, resource, name).allows()
        })
    }

    /// Whether a stored principal and address may read a topic. Invalid ones may not. The caller checks for stale metadata.
    #[doc(hidden)]
    pub fn may_read_as(&self, principal: &str, host: &str, topic: &str) -> bool {
        let Some(in_force) = &self.in_force else {
            return true;
        };
        let (Some(principal), Ok(address)) = (&security::Principal::parse(principal), host.parse()) else {
            return false;
        };
        let (in_force, caller) = (self.newest(in_force), Caller { principal, address });
        in_force
            .authorizer
            .decide(caller, Operation::Read, ResourceType::Topic, topic)
            .allows()
    }

    /// Whether it may do this with any resource of that type.
    pub fn may_some(&self, connection: &ConnectionInfo, operation: Operation, resource: ResourceType) -> bool {
        self.ask(connection, |authorizer, caller| {
            authorizer.allows_some(caller, operation, resource)
        })
    }

    /// All that it may do with a resource, each operation a bit at its number.
    pub fn operations(&self, connection: &ConnectionInfo, resource: ResourceType, name: &str) -> i32 {
        let allowed = resource
            .operations()
            .iter()
            .filter(|it| self.may(connection, **it, resource, name));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    #[inline]
    fn ask(&self, connection: &ConnectionInfo, question: impl FnOnce(&Authorizer, Caller<'_>) -> bool) -> bool {
        let Some(in_force) = &self.in_force else {
            return true;
        };
        let identity = connection.identity();
        let caller = Caller {
            principal: &identity.principal,
            address: connection.peer.ip(),
        };
        identity.is_node() || (!self.node.is_metadata_stale() && question(&self.newest(in_force).authorizer, caller))
    }

    fn newest<'a>(&self, shards: &'a Shards) -> MappedRwLockReadGuard<'a, InForce> {
        let read = || {
            RwLockReadGuard::map(shards.local().read(), |it| {
                it.as_deref().expect("a change refills each shard")
            })
        };
        let in_force = read();
        if Arc::ptr_eq(&in_force.source, self.node.image().acls()) {
            return in_force;
        }
        drop(in_force);
        self.follow(shards);
        read()
    }

    #[cold]
    fn follow(&self, shards: &Shards) {
        let mut locked: Vec<_> = shards.iter().map(RwLock::write).collect();
        let taken = locked.iter_mut().filter_map(|shard| shard.take());
        let mut in_force = taken.reduce(|first, _| first).expect("there is a shard");
        let unshared = Arc::get_mut(&mut in_force).expect("only the shards refer to the rules");
        // Read under the locks, so that older rules never replace newer ones.
        unshared.follow(self.node.image().acls());
        locked.iter_mut().for_each(|shard| **shard = Some(in_force.clone()));
    }
}

impl InForce {
    /// Takes what differs: to index all anew would hold up every client for each rule that is made.
    fn follow(&mut self, acls: &Arc<Acls>) {
        if Arc::ptr_eq(&self.source, acls) {
            return;
        }
        let source = std::mem::replace(&mut self.source, acls.clone());
        // Both are ordered by id.
        let mut before = source.iter().peekable();
        for record in acls.iter() {
            while let Some(gone) = before.next_if(|it| it.id <= record.id && !is_same(*it, record)) {
                rule_of(gone).inspect(|rule| self.authorizer.remove(rule));
            }
            if before.next_if(|it| it.id == record.id).is_none()
                && let Some(rule) = rule_of(record)
            {
                self.authorizer.insert(rule);
            }
        }
        before
            .filter_map(rule_of)
            .for_each(|rule| self.authorizer.remove(&rule));
    }
}

/// Images share the records that have not changed.
fn is_same<T: PartialEq>(one: &T, other: &T) -> bool {
    std::ptr::eq(one, other) || one == other
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access")
            .field("is_on", &self.is_on())
            .finish_non_exhaustive()
    }
}
