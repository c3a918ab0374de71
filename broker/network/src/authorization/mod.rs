//! Authorization: the ACLs in effect on this node, for every protocol.
//!
//! Invariant: each check uses the ACLs in this node's current metadata image, so changes need no notification and ACLs
//! are never missing after startup. Everything is allowed without an authorizer, and for peer nodes. A node with stale
//! metadata may have missed a revocation, so it denies all client requests.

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

/// The error message for clients if [`Access::is_stale_for`] is true.
pub const STALE_ACLS: &str = "this node cannot reach the controller, so its ACLs may be out of date: use another node";

/// Authorizes operations against the ACLs.
pub struct Access {
    /// `None` without an authorizer.
    loaded: Option<Arc<ShardedAcls>>,
    /// False if the caller checks [`Self::is_stale_for`] itself.
    denies_if_stale: bool,
    node: Arc<Node>,
    audit: Arc<Audit>,
}

/// One read lock per thread over the same ACLs, so that readers share no cache line. An update takes every lock in
/// order and empties the shards while it runs.
type ShardedAcls = Sharded<RwLock<Option<Arc<LoadedAcls>>>>;

struct LoadedAcls {
    authorizer: Authorizer,
    /// The ACL records loaded into `authorizer`.
    source: Arc<Acls>,
}

impl Access {
    /// Authorization is disabled if `policy` is `None`.
    pub fn new(node: Arc<Node>, policy: Option<Policy>, audit: Arc<Audit>) -> Self {
        let loaded = policy.map(|policy| {
            let mut loaded = LoadedAcls {
                authorizer: Authorizer::new(policy),
                source: Arc::default(),
            };
            loaded.update(node.image().acls());
            let loaded = Arc::new(loaded);
            Arc::new(Sharded::per_thread(|| RwLock::new(Some(loaded.clone()))))
        });
        Access {
            loaded,
            denies_if_stale: true,
            node,
            audit,
        }
    }

    /// The same ACLs, for requests that have passed [`Self::is_stale_for`]. If the node becomes stale during such a
    /// request, it is not denied, because its client would treat that as final.
    pub fn for_admitted_requests(&self) -> Self {
        Access {
            loaded: self.loaded.clone(),
            denies_if_stale: false,
            node: self.node.clone(),
            audit: self.audit.clone(),
        }
    }

    /// Whether there is an authorizer.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.loaded.is_some()
    }

    /// Whether this node's metadata is too stale to authorize this client. Callers should report that as a retriable
    /// error, not as a denial.
    #[inline]
    pub fn is_stale_for(&self, connection: &ConnectionInfo) -> bool {
        // A stored password may have been changed or deleted, too.
        let has_rules = || self.is_on() || !self.node.image().credentials().is_empty();
        self.node.is_metadata_stale() && has_rules() && !connection.identity().is_node()
    }

    /// Authorizes an operation. A denial is recorded in the audit log.
    pub fn allows(
        &self,
        connection: &ConnectionInfo,
        operation: Operation,
        resource: ResourceType,
        name: &str,
    ) -> bool {
        self.allows_in(None, connection, (operation, resource), name)
    }

    /// Like [`Self::allows`], and names the API in the audit log.
    pub fn allows_in(
        &self,
        api: Option<&str>,
        connection: &ConnectionInfo,
        (operation, resource): (Operation, ResourceType),
        name: &str,
    ) -> bool {
        self.authorize(connection, |authorizer, caller| {
            let verdict = authorizer.decide(caller, operation, resource, name);
            if !verdict.allows() {
                self.audit
                    .refused(connection, api, (operation, resource), name, verdict);
            }
            verdict.allows()
        })
    }

    /// Like [`Self::allows`] without auditing, for filtering resources that the client did not request by name.
    pub fn may(&self, connection: &ConnectionInfo, operation: Operation, resource: ResourceType, name: &str) -> bool {
        self.authorize(connection, |authorizer, caller| {
            authorizer.decide(caller, operation, resource, name).allows()
        })
    }

    /// Whether a stored principal and address may read a topic. With an authorizer, values that cannot be parsed are
    /// denied. The caller checks for stale metadata.
    pub fn may_read_as(&self, principal: &str, host: &str, topic: &str) -> bool {
        let Some(loaded) = &self.loaded else {
            return true;
        };
        let (Some(principal), Ok(address)) = (&security::Principal::parse(principal), host.parse()) else {
            return false;
        };
        let (loaded, caller) = (self.current_acls(loaded), Caller { principal, address });
        loaded
            .authorizer
            .decide(caller, Operation::Read, ResourceType::Topic, topic)
            .allows()
    }

    /// Whether the operation is allowed on at least one resource of this type.
    pub fn may_some(&self, connection: &ConnectionInfo, operation: Operation, resource: ResourceType) -> bool {
        self.authorize(connection, |authorizer, caller| {
            authorizer.allows_some(caller, operation, resource)
        })
    }

    /// The authorized operations on a resource, as a bit field indexed by operation code.
    pub fn operations(&self, connection: &ConnectionInfo, resource: ResourceType, name: &str) -> i32 {
        let allowed = resource
            .operations()
            .iter()
            .filter(|it| self.may(connection, **it, resource, name));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    #[inline]
    fn authorize(&self, connection: &ConnectionInfo, check: impl FnOnce(&Authorizer, Caller<'_>) -> bool) -> bool {
        let Some(loaded) = &self.loaded else {
            return true;
        };
        let identity = connection.identity();
        let caller = Caller {
            principal: &identity.principal,
            address: connection.peer.ip(),
        };
        let is_stale = self.denies_if_stale && self.node.is_metadata_stale();
        identity.is_node() || (!is_stale && check(&self.current_acls(loaded).authorizer, caller))
    }

    fn current_acls<'a>(&self, shards: &'a ShardedAcls) -> MappedRwLockReadGuard<'a, LoadedAcls> {
        let read = || {
            RwLockReadGuard::map(shards.local().read(), |it| {
                it.as_deref().expect("refresh_acls refills every shard")
            })
        };
        let loaded = read();
        if Arc::ptr_eq(&loaded.source, self.node.image().acls()) {
            return loaded;
        }
        drop(loaded);
        self.refresh_acls(shards);
        read()
    }

    #[cold]
    fn refresh_acls(&self, shards: &ShardedAcls) {
        let mut locked: Vec<_> = shards.iter().map(RwLock::write).collect();
        let taken = locked.iter_mut().filter_map(|shard| shard.take());
        let mut loaded = taken.reduce(|first, _| first).expect("there is a shard");
        let unshared = Arc::get_mut(&mut loaded).expect("only the shards refer to the rules");
        // Read under the locks, so that older rules never replace newer ones.
        unshared.update(self.node.image().acls());
        locked.iter_mut().for_each(|shard| **shard = Some(loaded.clone()));
    }
}

impl LoadedAcls {
    /// Applies only the difference: rebuilding the index for every new ACL would stall all clients.
    fn update(&mut self, acls: &Arc<Acls>) {
        if Arc::ptr_eq(&self.source, acls) {
            return;
        }
        let source = std::mem::replace(&mut self.source, acls.clone());
        // Both ACL lists are sorted by id.
        let mut before = source.iter().peekable();
        for record in acls.iter() {
            while let Some(removed) = before.next_if(|it| it.id <= record.id && !is_same(*it, record)) {
                rule_of(removed).inspect(|rule| self.authorizer.remove(rule));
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

/// Compares pointers first, because metadata images share unchanged records.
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
