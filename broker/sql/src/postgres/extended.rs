//! The extended query protocol: `Parse`, `Bind`, `Describe`, `Execute` and `Close`.
//!
//! Each execution is replanned with its parameter values, so it can use indexes and sees current ACLs and columns. A
//! [lookup](crate::lookup) is only revalidated.

use std::sync::Arc;

use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
};
use pgwire::messages::response::EmptyQueryResponse;
use tokio::io::{AsyncRead, AsyncWrite};
use values::Type;

use super::session::{ResultCursor, Session};
use crate::encode::{RowFormat, is_binary};
use crate::job::ResultHeader;
use crate::statement::{Parameter, Statement};
use crate::{Error, Fault, Result};

/// Per-session limits. `MAX_RETAINED_BYTES` applies to prepared statements and portals separately.
const MAX_PREPARED: usize = 2_000;
const MAX_PORTALS: usize = 64;
const MAX_RETAINED_BYTES: usize = 16 << 20;

pub(super) struct Prepared {
    text: Arc<str>,
    /// `None` for an empty query string.
    statement: Option<Statement>,
    /// The type OID of each parameter, or 0 if unspecified.
    oids: Vec<u32>,
    /// The column types last described to the client.
    described: Option<Vec<Type>>,
    bytes: usize,
}

pub(super) struct Portal {
    text: Arc<str>,
    statement: Option<Statement>,
    /// The name of the prepared statement that this portal was bound from.
    prepared: String,
    formats: Vec<bool>,
    described: Option<Vec<Type>>,
    result: Option<ResultCursor>,
    bytes: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Session<'_, S> {
    pub(super) fn parse(&mut self, message: Parse) -> Result<()> {
        let (name, text, mut oids) = (message.name.unwrap_or_default(), message.query, message.type_oids);
        if name.is_empty() {
            self.prepared.remove(&name);
        } else if self.prepared.contains_key(&name) {
            return Err(Fault::Invalid.with_code("42P05", format!("prepared statement \"{name}\" already exists")));
        }
        for oid in oids.iter_mut().filter(|oid| **oid == Type::Unknown.oid()) {
            *oid = 0;
        }
        let mut statements = Statement::split(&text)?;
        if statements.len() > 1 {
            return Err(Fault::Syntax.because("cannot insert multiple commands into a prepared statement"));
        }
        let statement = statements.pop();
        if let Some(Statement::Query(query)) = &statement {
            oids.resize(oids.len().max(query.parameter_count()), 0);
        }
        let bytes = name.len() + text.len() + 4 * oids.len() + statement_bytes(statement.as_ref());
        check_limits(
            "prepared statements",
            MAX_PREPARED,
            bytes,
            self.prepared.values().map(|it| it.bytes),
        )?;
        let prepared = Prepared {
            text: text.into(),
            statement,
            oids,
            described: None,
            bytes,
        };
        self.prepared.insert(name, prepared);
        self.conn.write(ParseComplete::new());
        Ok(())
    }

    pub(super) fn bind(&mut self, message: Bind) -> Result<()> {
        let (name, statement_name) = (
            message.portal_name.unwrap_or_default(),
            message.statement_name.unwrap_or_default(),
        );
        let (given, values) = (binary_flags(&message.parameter_format_codes)?, message.parameters);
        let formats = binary_flags(&message.result_column_format_codes)?;
        if name.is_empty() {
            self.portals.remove(&name);
        } else if self.portals.contains_key(&name) {
            return Err(Fault::Invalid.with_code("42P03", format!("portal \"{name}\" already exists")));
        }
        let prepared = self
            .prepared
            .get(&statement_name)
            .ok_or_else(|| missing_statement(&statement_name))?;
        if prepared.oids.len() != values.len() {
            let (required, supplied) = (prepared.oids.len(), values.len());
            let problem = format!("the statement requires {required} parameters, but {supplied} were supplied");
            return Err(Fault::Invalid.with_code("08P01", problem));
        }
        check_formats(&given, values.len(), "parameters")?;
        // In text format, a parameter of an unsupported type is treated as an untyped literal.
        for (at, oid) in prepared.oids.iter().enumerate() {
            if *oid != 0 && type_of(*oid) == Type::Unknown && is_binary(&given, at) && values[at].is_some() {
                return Err(Fault::Unsupported.because(format!("send parameters of the type with OID {oid} as text")));
            }
        }
        let statement = match &prepared.statement {
            Some(Statement::Query(query)) => {
                let values = prepared.oids.iter().zip(values).enumerate();
                let values = values.map(|(at, (oid, bytes))| Parameter {
                    of: type_of(*oid),
                    bytes,
                    is_binary: is_binary(&given, at),
                    is_unbound: false,
                });
                Some(Statement::Query(query.with_parameters(values.collect())?))
            }
            other => other.clone(),
        };
        let bytes = name.len() + prepared.bytes + formats.len() + statement_bytes(statement.as_ref());
        check_limits("portals", MAX_PORTALS, bytes, self.portals.values().map(|it| it.bytes))?;
        let portal = Portal {
            text: prepared.text.clone(),
            statement,
            prepared: statement_name,
            formats,
            described: prepared.described.clone(),
            result: None,
            bytes,
        };
        self.portals.insert(name, Box::new(portal));
        self.conn.write(BindComplete::new());
        Ok(())
    }

    pub(super) async fn describe(&mut self, message: Describe) -> Result<()> {
        let name = message.name.unwrap_or_default();
        if is_statement_target(message.target_type)? {
            let header = self.infer_types(&name).await?;
            let prepared = self.prepared.get_mut(&name).ok_or_else(|| missing_statement(&name))?;
            prepared.described = header.as_ref().map(|header| header.types.clone());
            self.conn.write(ParameterDescription::new(prepared.oids.clone()));
            self.describe_rows(header.as_deref(), &[]);
            return Ok(());
        }
        let mut portal = self.take_portal(&name).await?;
        let header = portal.result.as_ref().map(|result| &*result.header);
        self.describe_rows(header, &portal.formats);
        portal.described = header.map(|header| header.types.clone());
        if let Some(prepared) = self.prepared.get_mut(&portal.prepared) {
            prepared.described.clone_from(&portal.described);
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    pub(super) async fn execute(&mut self, message: Execute) -> Result<()> {
        let name = message.name.unwrap_or_default();
        let max_rows = usize::try_from(message.max_rows).ok().filter(|max_rows| *max_rows > 0);
        let mut portal = self.take_portal(&name).await?;
        match (&mut portal.result, &portal.statement) {
            (Some(result), _)
                if portal
                    .described
                    .as_ref()
                    .is_some_and(|described| *described != result.header.types) =>
            {
                let problem =
                    "cached plan must not change result type: the columns have changed; prepare the statement again";
                return Err(Fault::Changed.because(problem));
            }
            (Some(result), _) => self.send_rows(result, max_rows.unwrap_or(usize::MAX)).await?,
            (None, Some(Statement::Command(command))) => self.run_command(command)?,
            (None, _) => self.conn.write(EmptyQueryResponse::new()),
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    pub(super) fn close(&mut self, message: Close) -> Result<()> {
        let name = message.name.unwrap_or_default();
        match is_statement_target(message.target_type)? {
            true => drop(self.prepared.remove(&name)),
            false => drop(self.portals.remove(&name)),
        }
        self.conn.write(CloseComplete::new());
        Ok(())
    }

    /// Removes a portal from the session and starts its query. The caller reinserts the portal unless it fails.
    async fn take_portal(&mut self, name: &str) -> Result<Box<Portal>> {
        let mut portal = self.portals.remove(name).ok_or_else(|| missing_portal(name))?;
        if let (Some(Statement::Query(query)), None) = (&portal.statement, &portal.result) {
            let format = RowFormat::Postgres(portal.formats.clone());
            let slot = self.lookups.slot(&portal.text, &query.parameters);
            let result = self.start_query(query, Some(format), slot).await?;
            check_formats(&portal.formats, result.header.types.len(), "columns")?;
            portal.result = Some(result);
        }
        Ok(portal)
    }

    /// Infers a statement's unspecified parameter types, and returns its result header.
    async fn infer_types(&mut self, name: &str) -> Result<Option<Arc<ResultHeader>>> {
        let prepared = self.prepared.get(name).ok_or_else(|| missing_statement(name))?;
        let Some(Statement::Query(query)) = &prepared.statement else {
            return Ok(None);
        };
        let unbound = |oid: &u32| Parameter {
            of: type_of(*oid),
            bytes: None,
            is_binary: false,
            is_unbound: true,
        };
        let query = query.with_parameters(prepared.oids.iter().map(unbound).collect())?;
        let header = self.start_query(&query, None, None).await?.header;
        let oids = self.prepared.get_mut(name).into_iter().flat_map(|it| &mut it.oids);
        for (index, oid) in oids.enumerate().filter(|(_, oid)| **oid == 0) {
            *oid = header.parameters.get(index).unwrap_or(&Type::Text).oid();
        }
        Ok(Some(header))
    }

    fn describe_rows(&mut self, header: Option<&ResultHeader>, formats: &[bool]) {
        match header {
            Some(header) => self.conn.write_row_description(header, formats),
            None => self.conn.write(NoData::new()),
        }
    }
}

fn type_of(oid: u32) -> Type {
    match oid {
        0 => Type::Unknown,
        _ => Type::by_oid(oid).unwrap_or(Type::Unknown),
    }
}

fn statement_bytes(statement: Option<&Statement>) -> usize {
    match statement {
        Some(Statement::Query(query)) => query.size(),
        _ => 0,
    }
}

fn check_limits(what: &str, max: usize, bytes: usize, sizes: impl ExactSizeIterator<Item = usize>) -> Result<()> {
    match sizes.len() < max && bytes + sizes.sum::<usize>() <= MAX_RETAINED_BYTES {
        true => Ok(()),
        false => Err(Fault::TooLarge.because(format!(
            "too many {what}: a session can keep {max}, totaling {MAX_RETAINED_BYTES} bytes; close some"
        ))),
    }
}

/// Whether `Describe` or `Close` means a statement rather than a portal.
fn is_statement_target(target: u8) -> Result<bool> {
    match target {
        b'S' | b'P' => Ok(target == b'S'),
        _ => Err(Fault::Invalid.with_code("08P01", format!("invalid message subtype {target}"))),
    }
}

fn binary_flags(codes: &[i16]) -> Result<Vec<bool>> {
    let flags = codes.iter().map(|code| match code {
        0 | 1 => Ok(*code == 1),
        _ => Err(Fault::Data.with_code("22023", format!("unsupported format code: {code}"))),
    });
    flags.collect()
}

fn check_formats(formats: &[bool], count: usize, what: &str) -> Result<()> {
    match formats.len() {
        given if given <= 1 || given == count => Ok(()),
        given => Err(Fault::Invalid.with_code("08P01", format!("bind message has {given} formats for {count} {what}"))),
    }
}

pub(super) fn missing_statement(name: &str) -> Error {
    Fault::NoStatement.because(format!("prepared statement \"{name}\" does not exist"))
}

pub(super) fn missing_portal(name: &str) -> Error {
    Fault::NoStatement.with_code("34000", format!("portal \"{name}\" does not exist"))
}
