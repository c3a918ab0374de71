//! What a question to a cluster can end in, besides an answer.

use std::fmt;

use kafka_protocol::ResponseError;
use thiserror::Error;

use node::trouble::{Trouble, TroubleKind};

/// One of Kafka's error codes; never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorCode(pub i16);

impl ErrorCode {
    /// A group whose coordinator is still reading.
    pub const COORDINATOR_LOAD_IN_PROGRESS: Self = Self(14);
    /// Nobody coordinates the group yet.
    pub const COORDINATOR_NOT_AVAILABLE: Self = Self(15);
    /// A name that there is not.
    pub const UNKNOWN_TOPIC_OR_PARTITION: Self = Self(3);
    /// A partition without a leader.
    pub const LEADER_NOT_AVAILABLE: Self = Self(5);
    /// Another broker leads.
    pub const NOT_LEADER_OR_FOLLOWER: Self = Self(6);
    /// The broker ran out of time; it may have been done.
    pub const REQUEST_TIMED_OUT: Self = Self(7);
    /// An offset that the log does not have.
    pub const OFFSET_OUT_OF_RANGE: Self = Self(1);
    /// Another broker coordinates.
    pub const NOT_COORDINATOR: Self = Self(16);
    /// A member that the group does not have.
    pub const UNKNOWN_MEMBER_ID: Self = Self(25);
    /// What was asked for is not served, or is switched off.
    pub const UNSUPPORTED_VERSION: Self = Self(35);
    /// A name that is taken.
    pub const TOPIC_ALREADY_EXISTS: Self = Self(36);
    /// The broker cannot read or write the partition's log.
    pub const KAFKA_STORAGE_ERROR: Self = Self(56);
    /// A member that joins for the first time is to join again, with the id that came with this.
    pub const MEMBER_ID_REQUIRED: Self = Self(79);
    /// A member of a generation that has passed.
    pub const ILLEGAL_GENERATION: Self = Self(22);
    /// The group gives out its partitions anew.
    pub const REBALANCE_IN_PROGRESS: Self = Self(27);
    /// A setting or value that the broker refuses.
    pub const INVALID_CONFIG: Self = Self(40);
    /// A request that cannot be meant so, as the change of a setting that a broker does not have.
    pub const INVALID_REQUEST: Self = Self(42);
    /// Another broker is the controller.
    pub const NOT_CONTROLLER: Self = Self(41);
    /// A batch that was written before.
    pub const DUPLICATE_SEQUENCE_NUMBER: Self = Self(46);
    /// A group that still has members.
    pub const NON_EMPTY_GROUP: Self = Self(68);
    /// A group that there is not.
    pub const GROUP_ID_NOT_FOUND: Self = Self(69);
    /// The client's leader epoch is behind.
    pub const FENCED_LEADER_EPOCH: Self = Self(74);
    /// The broker's leader epoch is behind.
    pub const UNKNOWN_LEADER_EPOCH: Self = Self(75);
    /// The last transaction of that id is still being ended.
    pub const CONCURRENT_TRANSACTIONS: Self = Self(51);
    /// A transactional id that there is not.
    pub const TRANSACTIONAL_ID_NOT_FOUND: Self = Self(105);
    /// The brokers have no authorizer.
    pub const SECURITY_DISABLED: Self = Self(54);
    /// The request broke a quota; nothing was done.
    pub const THROTTLING_QUOTA_EXCEEDED: Self = Self(89);

    /// Whether Kafka says that the same may be asked again.
    pub fn is_retriable(self) -> bool {
        self == Self::CONCURRENT_TRANSACTIONS
            || ResponseError::try_from_code(self.0).is_some_and(|error| error.is_retriable())
    }

    /// Whether nothing was done because another broker has to be asked, or this one a little later.
    pub fn is_refused_for_now(self) -> bool {
        [
            Self::LEADER_NOT_AVAILABLE,
            Self::NOT_LEADER_OR_FOLLOWER,
            Self::COORDINATOR_LOAD_IN_PROGRESS,
            Self::COORDINATOR_NOT_AVAILABLE,
            Self::NOT_COORDINATOR,
            Self::NOT_CONTROLLER,
            Self::CONCURRENT_TRANSACTIONS,
            Self::FENCED_LEADER_EPOCH,
            Self::UNKNOWN_LEADER_EPOCH,
            Self::THROTTLING_QUOTA_EXCEEDED,
        ]
        .contains(&self)
    }
}

/// Kafka's name for it, as `UNKNOWN_TOPIC_OR_PARTITION`.
impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ResponseError::try_from_code(self.0) {
            None | Some(ResponseError::Unknown(_)) => write!(f, "error {}", self.0),
            Some(error) => {
                for (place, letter) in format!("{error:?}").char_indices() {
                    if place > 0 && letter.is_ascii_uppercase() {
                        f.write_str("_")?;
                    }
                    write!(f, "{}", letter.to_ascii_uppercase())?;
                }
                Ok(())
            }
        }
    }
}

/// Why a question to a cluster has no good answer.
#[derive(Debug, Clone, Error)]
pub enum ClientError {
    /// None of the addresses answers.
    #[error("cannot connect to a broker at {addresses}: {reason}")]
    NoBroker {
        /// Where was tried.
        addresses: String,
        /// What the last try ended in.
        reason: String,
    },
    /// A broker of the cluster could not be reached at the address that clients are told; nothing was sent.
    #[error("cannot connect to broker {broker}: {reason}")]
    Connect {
        /// Its id and address.
        broker: String,
        /// What came of it.
        reason: String,
        /// The address of the broker that says so, which did answer.
        told_by: String,
        /// Whether that cannot become better by itself: the address is wrong, as seen from here.
        is_wrong: bool,
    },
    /// The connection went while an answer was awaited. What was asked may have been done.
    #[error("lost the connection to {broker}: {reason}")]
    Lost {
        /// Its address.
        broker: String,
        /// Why.
        reason: String,
    },
    /// A broker ends each connection at the first question: its listener wants a login before.
    #[error("{broker} speaks the Kafka protocol, but closes every connection at the first request")]
    WantsLogin {
        /// Its address.
        broker: String,
    },
    /// A login has failed.
    #[error("authentication failed at {broker}: {reason}")]
    Login {
        /// Its address.
        broker: String,
        /// Why.
        reason: String,
    },
    /// No answer came in time. What was asked may have been done.
    #[error("{broker} did not respond to {api} within {seconds} s")]
    TimedOut {
        /// Its address.
        broker: String,
        /// What was asked.
        api: String,
        /// How long was waited.
        seconds: u64,
    },
    /// The bytes that came are no answer, or what should be sent is no request.
    #[error("{broker}: {reason}")]
    Protocol {
        /// Its address.
        broker: String,
        /// What is wrong.
        reason: String,
    },
    /// What came of a partition is no log: records would be missing, or wrong.
    #[error("{subject}: cannot read the records from offset {offset}: {reason}")]
    Unreadable {
        /// Topic and partition.
        subject: String,
        /// The first offset that cannot be read.
        offset: i64,
        /// What is wrong.
        reason: String,
    },
    /// The broker does not serve an API, or not at a version that is known here.
    #[error("{broker} does not support {api} (broker versions: {theirs}, client versions: {ours})")]
    Unsupported {
        /// Its address.
        broker: String,
        /// The API.
        api: String,
        /// Versions that the broker serves.
        theirs: String,
        /// Versions that are known here.
        ours: String,
    },
    /// The broker answered with an error.
    #[error("{subject}: {code}{}", .message.as_ref().map(|message| format!(": {message}")).unwrap_or_default())]
    Refused {
        /// What it was about.
        subject: String,
        /// Kafka's error.
        code: ErrorCode,
        /// What the broker said.
        message: Option<String>,
    },
    /// The broker has the partition and does not serve it, or not all of it.
    #[error("{subject} is out of service ({}): {}", .trouble.kind, .trouble.reason)]
    OutOfService {
        /// Topic and partition.
        subject: String,
        /// What the broker says of it.
        trouble: Trouble,
    },
    /// The cluster has no broker of that id.
    #[error("broker {id} does not exist; the cluster has brokers {known}")]
    UnknownBroker {
        /// The id.
        id: i32,
        /// Those that there are.
        known: String,
    },
    /// The partition has no leader now.
    #[error("{subject} currently has no leader")]
    NoLeader {
        /// Topic and partition.
        subject: String,
    },
}

impl ClientError {
    /// Whether it may go better a little later, or with another broker, without anybody's help.
    pub fn may_pass(&self) -> bool {
        match self {
            // A name that is not there will not be there the next time either, as far as a tool is concerned.
            ClientError::Refused { code, .. } => code.is_retriable() && *code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ClientError::OutOfService { trouble, .. } => trouble.kind == TroubleKind::Unavailable,
            ClientError::Connect { is_wrong, .. } => !is_wrong,
            ClientError::Protocol { .. }
            | ClientError::Unreadable { .. }
            | ClientError::Unsupported { .. }
            | ClientError::WantsLogin { .. }
            | ClientError::Login { .. }
            | ClientError::UnknownBroker { .. } => false,
            ClientError::NoBroker { .. }
            | ClientError::Lost { .. }
            | ClientError::TimedOut { .. }
            | ClientError::NoLeader { .. } => true,
        }
    }

    /// Kafka's error, where the broker answered with one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { code, .. } => Some(*code),
            ClientError::OutOfService { .. } => Some(ErrorCode::KAFKA_STORAGE_ERROR),
            _ => None,
        }
    }
}

/// An error unless the code is 0.
pub(super) fn check(code: i16, message: Option<&str>, subject: impl FnOnce() -> String) -> Result<(), ClientError> {
    if code == 0 {
        return Ok(());
    }
    Err(ClientError::Refused {
        subject: subject(),
        code: ErrorCode(code),
        message: message.filter(|message| !message.is_empty()).map(str::to_owned),
    })
}

/// An answer without the part that was asked for.
pub(super) fn lacks(broker: &str, subject: &str) -> ClientError {
    ClientError::Protocol {
        broker: broker.to_owned(),
        reason: format!("the response does not include {subject}"),
    }
}
