//! Client errors and Kafka error codes.

use std::fmt;
use std::ops::Deref;

use kafka_protocol::ResponseError;
use thiserror::Error;
use weir_metadata::fault::{FaultKind, PartitionFault};

/// One of Kafka's error codes; never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorCode(pub i16);

impl ErrorCode {
    pub const COORDINATOR_LOAD_IN_PROGRESS: Self = Self(ResponseError::CoordinatorLoadInProgress.code());
    pub const COORDINATOR_NOT_AVAILABLE: Self = Self(ResponseError::CoordinatorNotAvailable.code());
    pub const UNKNOWN_TOPIC_OR_PARTITION: Self = Self(ResponseError::UnknownTopicOrPartition.code());
    pub const LEADER_NOT_AVAILABLE: Self = Self(ResponseError::LeaderNotAvailable.code());
    pub const NOT_LEADER_OR_FOLLOWER: Self = Self(ResponseError::NotLeaderOrFollower.code());
    pub const OFFSET_OUT_OF_RANGE: Self = Self(ResponseError::OffsetOutOfRange.code());
    pub const NOT_COORDINATOR: Self = Self(ResponseError::NotCoordinator.code());
    pub const UNKNOWN_MEMBER_ID: Self = Self(ResponseError::UnknownMemberId.code());
    /// The API or feature is unsupported or disabled.
    pub const UNSUPPORTED_VERSION: Self = Self(ResponseError::UnsupportedVersion.code());
    pub const TOPIC_ALREADY_EXISTS: Self = Self(ResponseError::TopicAlreadyExists.code());
    /// The broker cannot read or write the partition's log.
    pub const KAFKA_STORAGE_ERROR: Self = Self(ResponseError::KafkaStorageError.code());
    /// A new member must rejoin with the member id from the response.
    pub const MEMBER_ID_REQUIRED: Self = Self(ResponseError::MemberIdRequired.code());
    pub const ILLEGAL_GENERATION: Self = Self(ResponseError::IllegalGeneration.code());
    pub const REBALANCE_IN_PROGRESS: Self = Self(ResponseError::RebalanceInProgress.code());
    pub const INVALID_CONFIG: Self = Self(ResponseError::InvalidConfig.code());
    /// For example, an attempt to change a setting that the broker does not have.
    pub const INVALID_REQUEST: Self = Self(ResponseError::InvalidRequest.code());
    pub const NOT_CONTROLLER: Self = Self(ResponseError::NotController.code());
    pub const DUPLICATE_SEQUENCE_NUMBER: Self = Self(ResponseError::DuplicateSequenceNumber.code());
    pub const NON_EMPTY_GROUP: Self = Self(ResponseError::NonEmptyGroup.code());
    pub const GROUP_ID_NOT_FOUND: Self = Self(ResponseError::GroupIdNotFound.code());
    /// The client's leader epoch is behind.
    pub const FENCED_LEADER_EPOCH: Self = Self(ResponseError::FencedLeaderEpoch.code());
    /// The broker's leader epoch is behind.
    pub const UNKNOWN_LEADER_EPOCH: Self = Self(ResponseError::UnknownLeaderEpoch.code());
    /// The previous transaction with this id is still completing.
    pub const CONCURRENT_TRANSACTIONS: Self = Self(ResponseError::ConcurrentTransactions.code());
    pub const TRANSACTIONAL_ID_NOT_FOUND: Self = Self(ResponseError::TransactionalIdNotFound.code());
    /// The brokers have no authorizer.
    pub const SECURITY_DISABLED: Self = Self(ResponseError::SecurityDisabled.code());
    /// The request exceeded a quota and had no effect.
    pub const THROTTLING_QUOTA_EXCEEDED: Self = Self(ResponseError::ThrottlingQuotaExceeded.code());

    /// Whether Kafka defines the error as retriable.
    pub fn is_retriable(self) -> bool {
        self == Self::CONCURRENT_TRANSACTIONS
            || ResponseError::try_from_code(self.0).is_some_and(|error| error.is_retriable())
    }

    /// Whether the request had no effect and can be retried later or at another broker.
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

/// Kafka's name for the code, such as `UNKNOWN_TOPIC_OR_PARTITION`.
impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ResponseError::try_from_code(self.0) {
            None | Some(ResponseError::Unknown(_)) => write!(f, "error {}", self.0),
            Some(error) => {
                for (index, letter) in format!("{error:?}").char_indices() {
                    if index > 0 && letter.is_ascii_uppercase() {
                        f.write_str("_")?;
                    }
                    write!(f, "{}", letter.to_ascii_uppercase())?;
                }
                Ok(())
            }
        }
    }
}

/// Why a request to a cluster failed.
#[derive(Debug, Clone, Error)]
pub enum ClientError {
    /// No bootstrap address is reachable.
    #[error("cannot connect to a broker at {addresses}: {reason}")]
    NoBroker {
        addresses: String,
        /// The connection error of each address.
        reason: String,
    },
    /// A broker is unreachable at its advertised address. Nothing was sent.
    #[error("cannot connect to broker {broker}: {reason}")]
    Connect {
        /// The broker's id and address.
        broker: String,
        reason: String,
        /// The address of the broker that supplied the metadata.
        told_by: String,
        /// Whether the advertised address appears to be wrong for this client, so that retries cannot help.
        is_wrong: bool,
    },
    /// The connection closed before the response arrived. The request may have taken effect.
    #[error("lost the connection to {broker}: {reason}")]
    Lost { broker: String, reason: String },
    /// The broker closes every connection at the first request, which suggests that the listener requires SASL.
    #[error("{broker} speaks the Kafka protocol, but closes every connection at the first request")]
    AuthenticationRequired { broker: String },
    /// Authentication failed.
    #[error("authentication failed at {broker}: {reason}")]
    Login { broker: String, reason: String },
    /// The request timed out, but may have taken effect.
    #[error("{broker} did not respond to {api} within {seconds} s")]
    TimedOut { broker: String, api: String, seconds: u64 },
    /// A response is malformed, or a request cannot be encoded.
    #[error("{broker}: {reason}")]
    Protocol { broker: String, reason: String },
    /// Fetched batches are corrupt or have invalid offsets.
    #[error("{subject}: cannot read the records from offset {offset}: {reason}")]
    Unreadable {
        /// Topic and partition.
        subject: String,
        /// The first offset that cannot be read.
        offset: i64,
        reason: String,
    },
    /// The broker and this client have no common version of an API.
    #[error("{broker} does not support {api} (broker versions: {theirs}, client versions: {ours})")]
    Unsupported {
        broker: String,
        api: String,
        /// The broker's version range.
        theirs: String,
        /// The client's version range.
        ours: String,
    },
    /// The broker returned an error code.
    #[error("{subject}: {code}{}", .message.as_ref().map(|message| format!(": {message}")).unwrap_or_default())]
    Refused {
        /// The affected resource, such as "topic orders".
        subject: String,
        code: ErrorCode,
        message: Option<String>,
    },
    /// The partition is fully or partly offline on the broker.
    #[error("{subject} is out of service ({}): {}", .trouble.kind, .trouble.reason)]
    OutOfService {
        /// Topic and partition.
        subject: String,
        /// The broker's description of the fault.
        trouble: PartitionFault,
    },
    /// The cluster has no broker of that id.
    #[error("broker {id} does not exist; the cluster has brokers {known}")]
    UnknownBroker {
        id: i32,
        /// The existing broker ids.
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
    /// Whether the error is transient, so that a retry may succeed.
    pub fn may_pass(&self) -> bool {
        match self {
            // Unlike Kafka clients, tools do not wait for a missing topic to appear.
            ClientError::Refused { code, .. } => code.is_retriable() && *code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            ClientError::OutOfService { trouble, .. } => trouble.kind == FaultKind::Unavailable,
            ClientError::Connect { is_wrong, .. } => !is_wrong,
            ClientError::Protocol { .. }
            | ClientError::Unreadable { .. }
            | ClientError::Unsupported { .. }
            | ClientError::AuthenticationRequired { .. }
            | ClientError::Login { .. }
            | ClientError::UnknownBroker { .. } => false,
            ClientError::NoBroker { .. }
            | ClientError::Lost { .. }
            | ClientError::TimedOut { .. }
            | ClientError::NoLeader { .. } => true,
        }
    }

    /// The Kafka error code, if the broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Refused { code, .. } => Some(*code),
            ClientError::OutOfService { .. } => Some(ErrorCode::KAFKA_STORAGE_ERROR),
            _ => None,
        }
    }
}

/// Converts a non-zero error code into an error.
pub(super) fn check_error_code(
    code: i16,
    message: &Option<impl Deref<Target = str>>,
    subject: impl fmt::Display,
) -> Result<(), ClientError> {
    if code == 0 {
        return Ok(());
    }
    Err(ClientError::Refused {
        subject: subject.to_string(),
        code: ErrorCode(code),
        message: message.as_deref().filter(|text| !text.is_empty()).map(str::to_owned),
    })
}

/// The error for a response that omits a requested item.
pub(super) fn missing_entry(broker: &str, subject: &str) -> ClientError {
    ClientError::Protocol {
        broker: broker.to_owned(),
        reason: format!("the response does not include {subject}"),
    }
}

/// Like [`check_error_code`], for a response without an error message.
pub(super) fn check_code(code: i16, subject: impl fmt::Display) -> Result<(), ClientError> {
    check_error_code(code, &None::<String>, subject)
}

/// Returns the single entry of a response to a request for one `subject`, or an error if the entry is missing.
pub(super) fn only_entry<T>(entries: Vec<T>, broker: &str, subject: impl fmt::Display) -> Result<T, ClientError> {
    let entry = entries.into_iter().next();
    entry.ok_or_else(|| missing_entry(broker, &subject.to_string()))
}

pub(super) fn no_leader((topic, index): &(String, i32)) -> ClientError {
    ClientError::NoLeader {
        subject: format!("{topic}-{index}"),
    }
}
