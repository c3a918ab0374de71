//! A row is taken apart into the columns of a file.

use super::Row;
use super::infer::MAX_DEPTH;
use super::json::{self, Members};
use super::schema::{self, Kind, Schema, Struct};
use super::statistics::{Leaf, Level};

/// The lists of one row take no more cells. Each element takes one in each column within it, however little it has.
const MAX_ROW_CELLS: usize = 4 << 20;

/// The rows that are not written yet.
pub(super) struct Shredder {
    /// By their ids.
    pub(super) leaves: Vec<Leaf>,
    /// Values and blanks so far, and before the row that is being taken.
    pub(super) cells: usize,
    cells_before: usize,
    pub(super) misfits: u64,
    pub(super) opaque: u64,
}

impl Level {
    /// Within a group that is there, or of a value that is.
    fn deeper(self, groups: i16) -> Self {
        Level {
            definition: self.definition + groups,
            ..self
        }
    }
}

impl Shredder {
    pub(super) fn new(schema: &Schema) -> Self {
        Shredder {
            leaves: (0..=schema.last_id).map(|_| Leaf::new()).collect(),
            cells: 0,
            cells_before: 0,
            misfits: 0,
            opaque: 0,
        }
    }

    pub(super) fn take(&mut self, schema: &Schema, row: &Row) {
        let (record, top) = (&row.record, Level::default());
        self.cells_before = self.cells;
        self.int(schema::PARTITION, top, Some(row.partition.into()));
        self.int(schema::OFFSET, top, Some(record.offset));
        let time = json::micros(record.timestamp).filter(|time| *time >= 0);
        self.int(schema::TIMESTAMP, top, time);
        self.bytes(schema::KEY, top, record.key.as_deref());
        self.bytes(schema::VALUE, top, record.value.as_deref());
        if record.headers.is_empty() {
            self.bytes(schema::HEADER_KEY, top.deeper(1), None);
            self.bytes(schema::HEADER_VALUE, top.deeper(1), None);
        }
        for (place, header) in record.headers.iter().enumerate() {
            let repetition = (place > 0).into();
            let level = Level {
                repetition,
                ..top.deeper(3)
            };
            let key = String::from_utf8_lossy(&header.key);
            self.bytes(schema::HEADER_KEY, level, Some(key.as_bytes()));
            self.bytes(schema::HEADER_VALUE, level, header.value.as_deref());
        }
        let members = row.object();
        self.opaque += u64::from(members.is_none() && record.value.is_some());
        let members = members.unwrap_or_default();
        let misfits = self.fields(&schema.root, &members, top, 0);
        let member = |place: &usize| format!("{}:{}", serde_json::json!(members[*place].0), members[*place].1);
        let rest = (!misfits.is_empty()).then(|| misfits.iter().map(member).collect::<Vec<_>>().join(","));
        let rest = rest.map(|rest| format!("{{{rest}}}"));
        self.misfits += u64::from(rest.is_some());
        self.bytes(schema::REST, top, rest.as_deref().map(str::as_bytes));
    }

    /// Gives the places of the members that are not wholly in columns. `lists`: how many it lies within.
    fn fields(&mut self, fields: &Struct, members: &Members<'_>, level: Level, lists: i16) -> Vec<usize> {
        let (mut taken, mut misfits) = (vec![None; fields.columns.len()], Vec::new());
        for (place, (name, value)) in members.iter().enumerate() {
            match fields.taker(name, value) {
                // Of two with one name the last counts.
                Some(column) => taken[column] = Some(place),
                None if json::is_hollow(value, MAX_DEPTH) => {}
                None => misfits.push(place),
            }
        }
        let columns = fields.columns.iter().zip(taken);
        for (column, place) in columns.filter(|(column, _)| column.id > Schema::FIRST_IDS) {
            let value = place.map_or("null", |place| members[place].1);
            if !self.value(column.id, &column.kind, value, level, lists) {
                misfits.extend(place);
            }
        }
        misfits.sort_unstable();
        misfits
    }

    /// Takes a value of this type, or `null`, and says whether all of it is in columns.
    fn value(&mut self, id: i32, kind: &Kind, value: &str, level: Level, lists: i16) -> bool {
        if value == "null" {
            self.blank(id, kind, level);
            return true;
        }
        match kind {
            Kind::Boolean => self.int(id, level, Some((value == "true").into())),
            Kind::Int | Kind::Long => self.int(id, level, value.parse().ok()),
            Kind::Time => {
                self.int(id, level, json::time(value));
                return !json::has_nanoseconds(value);
            }
            Kind::Double => match json::double(value) {
                Some(float) => {
                    self.leaf(id, level.deeper(1)).push_float(float);
                    return json::is_exact(value, float);
                }
                None => self.blank(id, kind, level),
            },
            Kind::Text => self.bytes(id, level, json::text(value).as_deref().map(str::as_bytes)),
            Kind::Json | Kind::Binary => self.bytes(id, level, Some(value.as_bytes())),
            Kind::Struct(fields) => {
                let members = json::members(value);
                let misfits = self.fields(fields, members.as_ref().unwrap_or(&Vec::new()), level.deeper(1), lists);
                return members.is_some() && misfits.is_empty();
            }
            Kind::List(id, element) => return self.list(*id, element, value, level, lists + 1),
            Kind::Foreign(_) => return false,
        }
        true
    }

    fn list(&mut self, id: i32, element: &Kind, value: &str, mut level: Level, lists: i16) -> bool {
        let elements = json::elements(value).unwrap_or_default();
        if self.cells - self.cells_before + elements.len() * element.leaves() > MAX_ROW_CELLS {
            self.blank(id, element, level);
            return false;
        }
        if elements.is_empty() {
            self.blank(id, element, level.deeper(1));
        }
        let mut is_whole = true;
        for value in elements {
            is_whole &= self.value(id, element, value, level.deeper(2), lists);
            level.repetition = lists;
        }
        is_whole
    }

    fn blank(&mut self, id: i32, kind: &Kind, level: Level) {
        match kind {
            Kind::Struct(fields) => fields.columns.iter().for_each(|it| self.blank(it.id, &it.kind, level)),
            Kind::List(id, element) => self.blank(*id, element, level),
            Kind::Foreign(_) => {}
            _ => _ = self.leaf(id, level),
        }
    }

    fn int(&mut self, id: i32, level: Level, int: Option<i64>) {
        let leaf = self.leaf(id, level.deeper(int.is_some().into()));
        int.into_iter().for_each(|int| leaf.push_int(int));
    }

    fn bytes(&mut self, id: i32, level: Level, bytes: Option<&[u8]>) {
        let leaf = self.leaf(id, level.deeper(bytes.is_some().into()));
        bytes.into_iter().for_each(|bytes| leaf.push_bytes(bytes));
    }

    fn leaf(&mut self, id: i32, level: Level) -> &mut Leaf {
        self.cells += 1;
        self.leaves[id as usize].at(level)
    }
}
