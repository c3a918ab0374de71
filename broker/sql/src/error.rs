//! Query errors and their SQLSTATE codes.

use datafusion::arrow::error::ArrowError;
use datafusion::common::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use values::Type::{Int2, Int4, Int8};

/// Longer messages are truncated, because DataFusion's may quote a whole plan.
const MAX_MESSAGE_CHARS: usize = 2_000;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error that is reported to the SQL client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub fault: Fault,
    /// The SQLSTATE.
    pub code: &'static str,
    pub message: String,
}

/// The kinds of errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The statement cannot be parsed.
    Syntax,
    /// The statement parses but is semantically invalid.
    Invalid,
    /// There is no such topic.
    NoTopic,
    /// There is no such column.
    NoColumn,
    /// There is no such prepared statement or portal.
    NoStatement,
    /// The login has expired or was revoked.
    Unauthenticated,
    /// The ACLs deny access.
    Denied,
    /// The statement would write, but SQL is read-only.
    ReadOnly,
    /// A PostgreSQL feature that Weir does not support.
    Unsupported,
    /// A data exception, such as an overflow or a failed cast.
    Data,
    /// A column's inferred type has changed.
    Changed,
    /// The query or its result exceeds a size limit.
    TooLarge,
    /// The query memory budget is exhausted.
    Memory,
    /// The query timed out.
    Late,
    /// The client canceled the query.
    Cancelled,
    /// The data is temporarily unavailable.
    Unavailable,
    /// An earlier error aborted the transaction.
    Aborted,
    /// The client violated the protocol.
    Protocol,
    /// The connection is closed.
    Ended,
    /// A bug in the query engine.
    Internal,
}

impl Fault {
    /// Creates an error of this kind with its default SQLSTATE.
    pub fn because(self, message: impl Into<String>) -> Error {
        self.with_code(self.sqlstate(), message)
    }

    /// Creates an error of this kind with a specific SQLSTATE.
    pub(crate) fn with_code(self, code: &'static str, message: impl Into<String>) -> Error {
        let mut message = message.into();
        if let Some((end, _)) = message.char_indices().nth(MAX_MESSAGE_CHARS) {
            message.truncate(end);
            message.push('…');
        }
        Error {
            fault: self,
            code,
            message,
        }
    }

    fn sqlstate(self) -> &'static str {
        match self {
            Fault::Syntax => "42601",
            Fault::Invalid => "42000",
            Fault::NoTopic => "42P01",
            Fault::NoColumn => "42703",
            Fault::NoStatement => "26000",
            Fault::Unauthenticated => "28000",
            Fault::Denied => "42501",
            Fault::ReadOnly => "25006",
            Fault::Unsupported | Fault::Changed => "0A000",
            Fault::Data => "22000",
            Fault::TooLarge => "54000",
            Fault::Memory => "53200",
            Fault::Late | Fault::Cancelled => "57014",
            Fault::Unavailable => "58000",
            Fault::Aborted => "25P02",
            Fault::Protocol => "08P01",
            Fault::Ended => "08006",
            Fault::Internal => "XX000",
        }
    }
}

impl From<DataFusionError> for Error {
    fn from(error: DataFusionError) -> Self {
        let root = error.find_root();
        let fault = match root {
            DataFusionError::External(inner) => match inner.downcast_ref::<Error>() {
                Some(own) => return own.clone(),
                None => Fault::Data,
            },
            DataFusionError::IoError(inner) => match inner.get_ref().and_then(|it| it.downcast_ref::<Error>()) {
                Some(own) => return own.clone(),
                None => Fault::Unavailable,
            },
            DataFusionError::ResourcesExhausted(_) => {
                storage::memory::Budget::Sql.record_exhaustion();
                return Fault::Memory
                    .because("out of query memory (weir.sql.memory.bytes); select fewer rows, groups or columns");
            }
            DataFusionError::SQL(..) => Fault::Syntax,
            DataFusionError::NotImplemented(_) => Fault::Unsupported,
            DataFusionError::ArrowError(..) | DataFusionError::Execution(_) => Fault::Data,
            _ => Fault::Invalid,
        };
        fault.because(root.message())
    }
}

impl From<values::Error> for Error {
    fn from(error: values::Error) -> Self {
        let fault = match error.code {
            "0A000" => Fault::Unsupported,
            "42P01" => Fault::NoTopic,
            "53200" => Fault::Memory,
            "57014" => Fault::Cancelled,
            code if code.starts_with("54") => Fault::TooLarge,
            code if code.starts_with("42") => Fault::Invalid,
            _ => Fault::Data,
        };
        let advice = if [Int2, Int4, Int8].map(values::Error::out_of_range).contains(&error) {
            "; use numeric"
        } else {
            ""
        };
        fault.with_code(error.code, error.message + advice)
    }
}

impl From<Error> for DataFusionError {
    fn from(error: Error) -> Self {
        DataFusionError::External(Box::new(error))
    }
}

impl From<ArrowError> for Error {
    fn from(error: ArrowError) -> Self {
        Fault::Data.because(error.to_string())
    }
}

impl From<ParserError> for Error {
    fn from(error: ParserError) -> Self {
        match error {
            ParserError::RecursionLimitExceeded => Fault::TooLarge.because("the query is nested too deeply"),
            ParserError::ParserError(message) if message.contains("found: -") => Fault::Syntax.because(format!(
                "syntax error: {message}. Put names that contain a dash in double quotes"
            )),
            ParserError::ParserError(message) | ParserError::TokenizerError(message) => {
                Fault::Syntax.because(format!("syntax error: {message}"))
            }
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Fault::Ended.because(error.to_string())
    }
}
