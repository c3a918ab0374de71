//! The syntax tree of a `.proto`, without comments. Nothing is resolved or checked here: Confluent's registry compares and stores
//! files at this level, and accepts some that `protoc` does not.

use super::compile::MAX_NESTING;

/// Kinds of statements, in the order in which a block prints them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Kind {
    #[default]
    File,
    Syntax,
    Package,
    Import,
    Reserved,
    Option,
    Field,
    Constant,
    Oneof,
    Group,
    Extensions,
    Extend,
    Message,
    Enum,
    Service,
    Rpc,
}

/// A statement or a block.
#[derive(Clone, Default)]
pub(super) struct Element {
    pub(super) kind: Kind,
    /// `optional`, `repeated`, `required`, `public` or `weak`.
    pub(super) label: String,
    pub(super) name: String,
    /// The type of a field, the key and value of a map, the extended message, or the request and response of an RPC.
    pub(super) types: Vec<String>,
    /// Whether the request and the response are streams.
    pub(super) streams: [bool; 2],
    pub(super) number: i64,
    pub(super) ranges: Vec<Range>,
    pub(super) options: Vec<OptionAssignment>,
    pub(super) children: Vec<Element>,
}

/// An item of `reserved` or `extensions`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Range {
    /// `max` is `i64::MAX`.
    Numbers(i64, Option<i64>),
    Name(Vec<u8>),
}

/// An option: `name = value`, or `(name).path = value` if it is custom.
#[derive(Clone)]
pub(super) struct OptionAssignment {
    pub(super) name: String,
    pub(super) is_custom: bool,
    pub(super) path: Vec<String>,
    pub(super) value: Value,
}

#[derive(Clone)]
pub(super) enum Value {
    Word(String),
    Text(Vec<u8>),
    List(Vec<Value>),
    Map(Vec<(String, Value)>),
}

/// Returns `None` on a syntax error, which the compiler then reports.
pub(super) fn parse(text: &str) -> Option<Element> {
    let mut file = Element::default();
    Parser(text).parse_body(&mut file, 0)?;
    Some(file)
}

impl Element {
    /// Calls `visit` on this element and its descendants, in pre-order.
    pub(super) fn walk(&mut self, visit: &mut impl FnMut(&mut Element)) {
        visit(self);
        self.children.iter_mut().for_each(|child| child.walk(visit));
    }
}

/// Holds the remaining input.
struct Parser<'p>(&'p str);

impl<'p> Parser<'p> {
    fn parse_body(&mut self, block: &mut Element, depth: usize) -> Option<()> {
        (depth <= MAX_NESTING).then_some(())?;
        loop {
            if self.eat(";") {
                continue;
            }
            if depth == 0 && self.0.is_empty() || depth > 0 && self.eat("}") {
                return Some(());
            }
            match self.parse_word()? {
                "option" => block.options.push(self.parse_option()?),
                word => block.children.push(self.parse_element(word, block.kind, depth)?),
            }
        }
    }

    fn parse_element(&mut self, word: &'p str, parent: Kind, depth: usize) -> Option<Element> {
        let kind = match (parent, word) {
            (Kind::File, "syntax") => Kind::Syntax,
            (Kind::File, "package") => Kind::Package,
            (Kind::File, "import") => Kind::Import,
            (Kind::File, "service") => Kind::Service,
            (Kind::File | Kind::Message | Kind::Group, "message") => Kind::Message,
            (Kind::File | Kind::Message | Kind::Group, "enum") => Kind::Enum,
            (Kind::File | Kind::Message | Kind::Group, "extend") => Kind::Extend,
            (Kind::Message | Kind::Group, "oneof") => Kind::Oneof,
            (Kind::Message | Kind::Group, "extensions") => Kind::Extensions,
            (Kind::Message | Kind::Group | Kind::Enum, "reserved") => Kind::Reserved,
            (Kind::Service, "rpc") => Kind::Rpc,
            (Kind::File | Kind::Service | Kind::Rpc, _) => return None,
            (Kind::Enum, _) => Kind::Constant,
            _ => Kind::Field,
        };
        let mut element = Element {
            kind,
            ..Element::default()
        };
        match element.kind {
            Kind::Syntax | Kind::Import => {
                self.eat("=");
                element.label = self.parse_word().unwrap_or_default().to_owned();
                element.name = String::from_utf8(self.parse_string()?).ok()?;
            }
            Kind::Reserved | Kind::Extensions => element.ranges = self.parse_comma_separated(Self::parse_range)?,
            Kind::Constant => element.name = word.to_owned(),
            Kind::Field => self.parse_field(word, &mut element)?,
            Kind::Extend => element.types.push(self.parse_word()?.to_owned()),
            _ => element.name = self.parse_word()?.to_owned(),
        }
        if element.kind == Kind::Rpc {
            for (side, before) in ["", "returns"].into_iter().enumerate() {
                (self.eat(before) && self.eat("(")).then_some(())?;
                let (first, second) = (self.parse_word()?, self.parse_word());
                (self.eat(")") && (second.is_none() || first == "stream")).then_some(())?;
                element.streams[side] = second.is_some();
                element.types.push(second.unwrap_or(first).to_owned());
            }
        }
        if matches!(element.kind, Kind::Field | Kind::Group | Kind::Constant) {
            self.expect("=")?;
            element.number = parse_integer(self.parse_word()?)?;
        }
        if matches!(element.kind, Kind::Field | Kind::Constant | Kind::Extensions) && self.eat("[") {
            element.options = self.parse_comma_separated(Self::parse_option)?;
            self.expect("]")?;
        }
        match element.kind >= Kind::Oneof && element.kind != Kind::Extensions && self.eat("{") {
            true => self.parse_body(&mut element, depth + 1)?,
            false => self.expect(";")?,
        }
        Some(element)
    }

    fn parse_field(&mut self, mut word: &'p str, element: &mut Element) -> Option<()> {
        if ["optional", "repeated", "required"].contains(&word) {
            element.label = std::mem::replace(&mut word, self.parse_word()?).to_owned();
        }
        if word == "map" && self.eat("<") {
            element.types = self.parse_comma_separated(|this| this.parse_word().map(str::to_owned))?;
            (element.types.len() == 2 && self.eat(">")).then_some(())?;
        } else if word == "group" {
            element.kind = Kind::Group;
        } else {
            element.types.push(word.to_owned());
        }
        element.name = self.parse_word()?.to_owned();
        Some(())
    }

    fn parse_range(&mut self) -> Option<Range> {
        let Some(start) = self.parse_word() else {
            return self.parse_string().map(Range::Name);
        };
        let end = match self.eat("to") {
            true if self.eat("max") => Some(i64::MAX),
            true => Some(parse_integer(self.parse_word()?)?),
            false => None,
        };
        Some(Range::Numbers(parse_integer(start)?, end))
    }

    fn parse_option(&mut self) -> Option<OptionAssignment> {
        let (is_custom, name) = (self.eat("("), self.parse_word()?.to_owned());
        let mut path = Vec::new();
        (!is_custom || self.eat(")")).then_some(())?;
        while !self.eat("=") {
            match self.eat("(") {
                true => path.push(format!("({})", self.parse_word().filter(|_| self.eat(")"))?)),
                false => path.extend(
                    self.parse_word()?
                        .split('.')
                        .filter(|it| !it.is_empty())
                        .map(str::to_owned),
                ),
            }
        }
        let value = self.parse_value(path.len())?;
        Some(OptionAssignment {
            name,
            is_custom,
            path,
            value,
        })
    }

    fn parse_value(&mut self, depth: usize) -> Option<Value> {
        (depth <= MAX_NESTING).then_some(())?;
        if self.eat("[") {
            let mut elements = Vec::new();
            while !self.eat("]") {
                elements.push(self.parse_value(depth + 1)?);
                self.eat(",");
            }
            return Some(Value::List(elements));
        }
        if !self.eat("{") {
            let word = self.parse_word().map(|word| Value::Word(word.to_owned()));
            return word.or_else(|| self.parse_string().map(Value::Text));
        }
        let mut entries = Vec::new();
        while !self.eat("}") {
            let key = match self.eat("[") {
                true => format!("[{}]", self.parse_word().filter(|_| self.eat("]"))?),
                false => self.parse_word()?.to_owned(),
            };
            self.eat(":");
            entries.push((key, self.parse_value(depth + 1)?));
            _ = self.eat(",") || self.eat(";");
        }
        Some(Value::Map(entries))
    }

    fn parse_comma_separated<T>(&mut self, one: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut all = vec![one(self)?];
        while self.eat(",") {
            all.push(one(self)?);
        }
        Some(all)
    }

    /// Parses a string, concatenating adjacent literals.
    fn parse_string(&mut self) -> Option<Vec<u8>> {
        let mut bytes = None;
        while let Some(quote) = ["\"", "'"].into_iter().find(|quote| self.eat(quote)) {
            let bytes: &mut Vec<u8> = bytes.get_or_insert_default();
            loop {
                let end = self.0.find(|it| it == '\\' || quote.starts_with(it))?;
                bytes.extend(&self.0.as_bytes()[..end]);
                let is_escape = self.0[end..].starts_with('\\');
                self.0 = &self.0[end + 1..];
                match is_escape {
                    true => self.parse_escape(bytes)?,
                    false => break,
                }
            }
        }
        bytes
    }

    fn parse_escape(&mut self, bytes: &mut Vec<u8>) -> Option<()> {
        let first = self.0.chars().next().filter(char::is_ascii)?;
        let (skipped, radix, max) = match first {
            '0'..='7' => (0, 8, 3),
            'x' | 'X' => (1, 16, 2),
            'u' => (1, 16, 4),
            'U' => (1, 16, 8),
            _ => {
                bytes.push(
                    "abfnrtv"
                        .find(first)
                        .map_or(first as u8, |index| b"\x07\x08\x0c\n\r\t\x0b"[index]),
                );
                self.0 = &self.0[1..];
                return Some(());
            }
        };
        let rest = &self.0[skipped..];
        let digits;
        (digits, self.0) = rest.split_at(rest.chars().take(max).take_while(|it| it.is_digit(radix)).count());
        match u32::from_str_radix(digits, radix).ok()? {
            code if max > 3 => bytes.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes()),
            code => bytes.push(code.try_into().ok()?),
        }
        Some(())
    }

    /// A name or a number. Debezium puts topic prefixes, which may have hyphens, into package names.
    fn parse_word(&mut self) -> Option<&'p str> {
        self.skip_trivia();
        let end = self
            .0
            .find(|it: char| !it.is_ascii_alphanumeric() && !"_.-+".contains(it));
        let word;
        (word, self.0) = self.0.split_at(end.unwrap_or(self.0.len()));
        Some(word).filter(|word| !word.is_empty())
    }

    fn expect(&mut self, token: &str) -> Option<()> {
        self.eat(token).then_some(())
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_trivia();
        self.0.strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn skip_trivia(&mut self) {
        loop {
            self.0 = self.0.trim_start();
            self.0 = match self.0.as_bytes() {
                [b'/', b'/', ..] => self.0.split_once('\n').unwrap_or_default().1,
                // An unclosed comment is left as a token that nothing accepts.
                [b'/', b'*', ..] => self.0[2..].split_once("*/").map_or("?", |it| it.1),
                _ => return,
            };
        }
    }
}

pub(super) fn parse_integer(word: &str) -> Option<i64> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let size = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => i64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => i64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    size.ok()?.checked_mul(sign)
}
