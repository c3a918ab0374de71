//! Statements that are prepared, bound to values, and carried out in steps.
//!
//! Each run is planned anew, with its values in place: so they reach the indexes, and rules and columns are those of now.

use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
};
use pgwire::messages::response::EmptyQueryResponse;
use tokio::io::{AsyncRead, AsyncWrite};
use values::Type;

use super::session::{OpenResult, Session};
use crate::encode::{RowFormat, is_binary};
use crate::job::ResultHeader;
use crate::statement::{Parameter, Statement};
use crate::{Error, Fault, Result};

/// Of a session: its prepared statements, its portals, and the bytes of either.
const MAX_PREPARED: usize = 2_000;
const MAX_PORTALS: usize = 64;
const MAX_BYTES: usize = 16 << 20;

pub(super) struct Prepared {
    /// Nothing where its text was empty.
    statement: Option<Statement>,
    /// The types of its parameters; 0 where that is not known.
    oids: Vec<u32>,
    /// The types of the columns, as the client was last told them.
    told: Option<Vec<Type>>,
    bytes: usize,
}

pub(super) struct Portal {
    statement: Option<Statement>,
    /// The name of what it was made of.
    prepared: String,
    formats: Vec<bool>,
    told: Option<Vec<Type>>,
    answer: Option<OpenResult>,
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
        let mut statements = Statement::read(&text)?;
        if statements.len() > 1 {
            return Err(Fault::Syntax.because("cannot insert multiple commands into a prepared statement"));
        }
        let statement = statements.pop();
        if let Some(Statement::Query(query)) = &statement {
            oids.resize(oids.len().max(query.parameters()), 0);
        }
        let bytes = name.len() + text.len() + 4 * oids.len() + size(statement.as_ref());
        check_room(
            "prepared statements",
            MAX_PREPARED,
            bytes,
            self.prepared.values().map(|it| it.bytes),
        )?;
        let prepared = Prepared {
            statement,
            oids,
            told: None,
            bytes,
        };
        self.prepared.insert(name, prepared);
        self.line.write(ParseComplete::new());
        Ok(())
    }

    pub(super) fn bind(&mut self, message: Bind) -> Result<()> {
        let (name, of) = (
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
        let prepared = self.prepared.get(&of).ok_or_else(|| missing_statement(&of))?;
        if prepared.oids.len() != values.len() {
            let (required, supplied) = (prepared.oids.len(), values.len());
            let problem = format!("the statement requires {required} parameters, but {supplied} were supplied");
            return Err(Fault::Invalid.with_code("08P01", problem));
        }
        check_formats(&given, values.len(), "parameters")?;
        // As text, a value of an unsupported type is an untyped literal.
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
                Some(Statement::Query(query.bound(values.collect())?))
            }
            other => other.clone(),
        };
        let bytes = name.len() + prepared.bytes + formats.len() + size(statement.as_ref());
        check_room("portals", MAX_PORTALS, bytes, self.portals.values().map(|it| it.bytes))?;
        let portal = Portal {
            statement,
            prepared: of,
            formats,
            told: prepared.told.clone(),
            answer: None,
            bytes,
        };
        self.portals.insert(name, portal);
        self.line.write(BindComplete::new());
        Ok(())
    }

    pub(super) async fn describe(&mut self, message: Describe) -> Result<()> {
        let name = message.name.unwrap_or_default();
        if is_statement(message.target_type)? {
            let head = self.find_types(&name).await?;
            let prepared = self.prepared.get_mut(&name).ok_or_else(|| missing_statement(&name))?;
            prepared.told = head.as_ref().map(|head| head.types.clone());
            self.line.write(ParameterDescription::new(prepared.oids.clone()));
            self.tell(head.as_ref(), &[]);
            return Ok(());
        }
        let mut portal = self.open(&name).await?;
        let head = portal.answer.as_ref().map(|answer| &answer.head);
        self.tell(head, &portal.formats);
        portal.told = head.map(|head| head.types.clone());
        if let Some(prepared) = self.prepared.get_mut(&portal.prepared) {
            prepared.told.clone_from(&portal.told);
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    pub(super) async fn execute(&mut self, message: Execute) -> Result<()> {
        let name = message.name.unwrap_or_default();
        let most = usize::try_from(message.max_rows).ok().filter(|most| *most > 0);
        let mut portal = self.open(&name).await?;
        match (&mut portal.answer, &portal.statement) {
            (Some(answer), _) if portal.told.as_ref().is_some_and(|told| *told != answer.head.types) => {
                let problem =
                    "cached plan must not change result type: the columns have changed; prepare the statement again";
                return Err(Fault::Changed.because(problem));
            }
            (Some(answer), _) => self.send(answer, most.unwrap_or(usize::MAX)).await?,
            (None, Some(Statement::Command(command))) => self.command(command)?,
            (None, _) => self.line.write(EmptyQueryResponse::new()),
        }
        self.portals.insert(name, portal);
        Ok(())
    }

    pub(super) fn close(&mut self, message: Close) -> Result<()> {
        let name = message.name.unwrap_or_default();
        match is_statement(message.target_type)? {
            true => drop(self.prepared.remove(&name)),
            false => drop(self.portals.remove(&name)),
        }
        self.line.write(CloseComplete::new());
        Ok(())
    }

    /// Takes a portal out, with its query begun. One that fails is not put back.
    async fn open(&mut self, name: &str) -> Result<Portal> {
        let mut portal = self.portals.remove(name).ok_or_else(|| missing_portal(name))?;
        if let (Some(Statement::Query(query)), None) = (&portal.statement, &portal.answer) {
            let form = RowFormat::Postgres(portal.formats.clone());
            let answer = self.begin(query.clone(), Some(form)).await?;
            check_formats(&portal.formats, answer.head.types.len(), "columns")?;
            portal.answer = Some(answer);
        }
        Ok(portal)
    }

    /// Gives the parameters of a statement the types that the client has left open, and says what its columns are.
    async fn find_types(&mut self, name: &str) -> Result<Option<ResultHeader>> {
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
        let query = query.bound(prepared.oids.iter().map(unbound).collect())?;
        let head = self.begin(query, None).await?.head;
        let oids = self.prepared.get_mut(name).into_iter().flat_map(|it| &mut it.oids);
        for (place, oid) in oids.enumerate().filter(|(_, oid)| **oid == 0) {
            *oid = head.parameters.get(place).unwrap_or(&Type::Text).oid();
        }
        Ok(Some(head))
    }

    fn tell(&mut self, head: Option<&ResultHeader>, formats: &[bool]) {
        match head {
            Some(head) => self.line.describe(head, formats),
            None => self.line.write(NoData::new()),
        }
    }
}

fn type_of(oid: u32) -> Type {
    Type::by_oid(oid).unwrap_or(Type::Unknown)
}

fn size(statement: Option<&Statement>) -> usize {
    match statement {
        Some(Statement::Query(query)) => query.size(),
        _ => 0,
    }
}

fn check_room(what: &str, most: usize, bytes: usize, kept: impl ExactSizeIterator<Item = usize>) -> Result<()> {
    match kept.len() < most && bytes + kept.sum::<usize>() <= MAX_BYTES {
        true => Ok(()),
        false => Err(Fault::TooLarge.because(format!(
            "too many {what}: a session can keep {most}, totaling {MAX_BYTES} bytes; close some"
        ))),
    }
}

/// Whether `Describe` or `Close` means a statement rather than a portal.
fn is_statement(target: u8) -> Result<bool> {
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
