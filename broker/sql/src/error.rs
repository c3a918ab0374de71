//! Why a query is not answered.

use datafusion::arrow::error::ArrowError;
use datafusion::common::DataFusionError;
use datafusion::sql::sqlparser::parser::ParserError;
use values::Type::{Int2, Int4, Int8};

/// So many characters of a message are kept: the engine's may quote a whole plan.
const LONGEST_MESSAGE: usize = 2_000;

/// What is done here, or why not.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a query is not answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// For programs.
    pub fault: Fault,
    /// The SQLSTATE.
    pub code: &'static str,
    /// For people.
    pub message: String,
}

/// The kinds of errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It is no SQL.
    Syntax,
    /// It is SQL, and means nothing.
    Invalid,
    /// There is no such topic.
    NoTopic,
    /// There is no such column.
    NoColumn,
    /// There is no such prepared statement or portal.
    NoStatement,
    /// No rule allows it.
    Denied,
    /// It would write.
    ReadOnly,
    /// PostgreSQL has it, and this has not.
    Unsupported,
    /// A value cannot be computed.
    Data,
    /// A column has another type by now.
    Changed,
    /// The query or its answer is beyond a limit.
    TooLarge,
    /// Queries have all the memory that they may.
    Memory,
    /// Its time is over.
    Late,
    /// Its client has called it off.
    Cancelled,
    /// The rows cannot be had for now.
    Unavailable,
    /// The transaction has failed before.
    Aborted,
    /// The client does not keep to the protocol.
    Protocol,
    /// The connection is over.
    Ended,
    /// A mistake of the engine.
    Internal,
}

impl Fault {
    /// An error of this kind.
    pub fn because(self, message: impl Into<String>) -> Error {
        self.with_code(self.code(), message)
    }

    /// The same, with a more specific SQLSTATE.
    pub(crate) fn with_code(self, code: &'static str, message: impl Into<String>) -> Error {
        let mut message = message.into();
        if let Some((end, _)) = message.char_indices().nth(LONGEST_MESSAGE) {
            message.truncate(end);
            message.push('…');
        }
        Error {
            fault: self,
            code,
            message,
        }
    }

    /// Its SQLSTATE.
    fn code(self) -> &'static str {
        match self {
            Fault::Syntax => "42601",
            Fault::Invalid => "42000",
            Fault::NoTopic => "42P01",
            Fault::NoColumn => "42703",
            Fault::NoStatement => "26000",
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
            DataFusionError::ResourcesExhausted(_) => {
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
            ParserError::ParserError(said) if said.contains("found: -") => Fault::Syntax.because(format!(
                "syntax error: {said}. Put names that contain a dash in double quotes"
            )),
            ParserError::ParserError(said) | ParserError::TokenizerError(said) => {
                Fault::Syntax.because(format!("syntax error: {said}"))
            }
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Fault::Ended.because(error.to_string())
    }
}
