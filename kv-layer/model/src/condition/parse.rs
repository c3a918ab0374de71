//! The parser for conditions.
//!
//! ```text
//! disjunction = conjunction { "or" conjunction }
//! conjunction = unary { "and" unary }
//! unary = "not" unary | "(" disjunction ")" | "true" | "false" | field test
//!       | ( "and" | "or" ) "(" [ disjunction ] ")"                 zero or one operands
//! test  = ( "=" | "!=" | "<>" | "<" | "<=" | ">" | ">=" ) value | "is" [ "not" ] "null"
//!       | [ "not" ] ( "in" "(" [ value { "," value } ] ")" | "in" "$1" | "has" value
//!                   | "starts with" text | "contains" text | "matches" text
//!                   | "like" text | "between" value "and" value )
//! value = 'text' | number | "true" | "false" | "null" | "$1"
//! ```
//!
//! Arguments are bound as values and never tokenized, so they cannot change the structure of the condition.

use std::str::FromStr;

use super::{Condition, Lexer, Pattern, Test, Value};
use crate::full_text::{MAX_MATCH_CLAUSES, MAX_SEARCH_BYTES};
use crate::{Error, Result, Words, json};

/// Maximum nesting of parentheses and `not`. Also bounds stack use.
const MAX_DEPTH: usize = 100;
/// Maximum number of values in a condition.
const MAX_VALUES: usize = 10_000;
/// Maximum total size of the arguments, counted once per reference.
const MAX_ARGUMENT_BYTES: usize = 32 << 20;
/// Maximum total size of `like` patterns. Matching can take pattern × text steps.
const MAX_PATTERN_BYTES: usize = 8 << 10;

const EXPECTED_VALUE: &str = "a value, such as 18, 'Oslo', true, null or $1,";

impl Condition {
    /// Parses a condition. `$1` refers to the first argument, and `city in $1` takes an array. Blank input matches all
    /// rows.
    ///
    /// The limits are 64 KiB of text, 10,000 values and 100 nesting levels.
    pub fn parse(text: &str, arguments: &[serde_json::Value]) -> Result<Self> {
        Self::parse_with_json(text, &Vec::from_iter(arguments.iter().map(ToString::to_string)))
    }

    /// Like [`Condition::parse`], with each argument as the text of a valid JSON value, so that numbers keep all digits.
    pub fn parse_with_json(text: &str, arguments: &[String]) -> Result<Self> {
        let mut parser = Parser {
            lexer: Lexer::new(text, "condition")?,
            arguments,
            depth: 0,
            values: 0,
            matches: 0,
            search_bytes: 0,
            argument_bytes: 0,
            pattern_bytes: 0,
        };
        if parser.lexer.at_end() {
            return Ok(Condition::All);
        }
        let condition = parser.parse_disjunction()?;
        parser.lexer.expect_end("'and', 'or' or the end")?;
        Ok(condition)
    }
}

impl FromStr for Condition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Self::parse(text, &[])
    }
}

struct Parser<'t> {
    lexer: Lexer<'t>,
    arguments: &'t [String],
    /// Open brackets and `not`s.
    depth: usize,
    values: usize,
    matches: usize,
    /// Total size of the `matches` operands.
    search_bytes: usize,
    argument_bytes: usize,
    pattern_bytes: usize,
}

impl<'t> Parser<'t> {
    fn parse_disjunction(&mut self) -> Result<Condition> {
        self.parse_operator_chain("or", Condition::Or, Self::parse_conjunction)
    }

    fn parse_conjunction(&mut self) -> Result<Condition> {
        self.parse_operator_chain("and", Condition::And, Self::parse_unary)
    }

    fn parse_operator_chain(
        &mut self,
        word: &str,
        join: fn(Vec<Condition>) -> Condition,
        part: fn(&mut Self) -> Result<Condition>,
    ) -> Result<Condition> {
        let first = part(self)?;
        if !self.lexer.consume_keyword(word) {
            return Ok(first);
        }
        let mut parts = vec![first, part(self)?];
        while self.lexer.consume_keyword(word) {
            parts.push(part(self)?);
        }
        Ok(join(parts))
    }

    fn parse_unary(&mut self) -> Result<Condition> {
        if self.lexer.consume_keyword("not") {
            return Ok(Condition::Not(Box::new(self.parse_nested(Self::parse_unary)?)));
        }
        if self.lexer.consume_symbol("(") {
            return self.parse_parenthesized();
        }
        if self.lexer.consume_keyword("true") {
            return Ok(Condition::All);
        }
        if self.lexer.consume_keyword("false") {
            return Ok(Condition::Not(Box::new(Condition::All)));
        }
        if self.lexer.consume_keyword("and") {
            return Ok(Condition::And(self.parse_prefix_operands()?));
        }
        if self.lexer.consume_keyword("or") {
            return Ok(Condition::Or(self.parse_prefix_operands()?));
        }
        let field = self.lexer.parse_field_with_lists()?;
        let (test, negated) = self.parse_predicate()?;
        let condition = Condition::Test { field, test };
        Ok(if negated { !condition } else { condition })
    }

    /// Parses the zero or one operands of the prefix forms `and(…)` and `or(…)`.
    fn parse_prefix_operands(&mut self) -> Result<Vec<Condition>> {
        self.lexer.expect_symbol("(", "a condition")?;
        if self.lexer.consume_symbol(")") {
            return Ok(Vec::new());
        }
        Ok(vec![self.parse_parenthesized()?])
    }

    fn parse_nested(&mut self, part: fn(&mut Self) -> Result<Condition>) -> Result<Condition> {
        if self.depth == MAX_DEPTH {
            return Err(self
                .lexer
                .syntax_error(&format!("at most {MAX_DEPTH} nested parentheses or 'not'")));
        }
        self.depth += 1;
        let inner = part(self)?;
        self.depth -= 1;
        Ok(inner)
    }

    /// Parses a condition and the `)` after it.
    fn parse_parenthesized(&mut self) -> Result<Condition> {
        let inner = self.parse_nested(Self::parse_disjunction)?;
        self.lexer.expect_symbol(")", "'and', 'or' or ')'")?;
        Ok(inner)
    }

    /// Parses a test. The flag is set if it is negated.
    fn parse_predicate(&mut self) -> Result<(Test, bool)> {
        // Try longer symbols first, because `<` is a prefix of `<=`.
        for (symbol, test, negated) in [
            ("=", Test::Eq as fn(Value) -> Test, false),
            ("!=", Test::Eq, true),
            ("<>", Test::Eq, true),
            ("<=", Test::Lte, false),
            ("<", Test::Lt, false),
            (">=", Test::Gte, false),
            (">", Test::Gt, false),
        ] {
            if self.lexer.consume_symbol(symbol) {
                return Ok((test(self.parse_value()?), negated));
            }
        }
        if self.lexer.consume_keyword("is") {
            let negated = self.lexer.consume_keyword("not");
            self.lexer.expect_keyword("null", "'null'")?;
            return Ok((Test::IsNull, negated));
        }
        let negated = self.lexer.consume_keyword("not");
        if self.lexer.consume_keyword("in") {
            return Ok((Test::OneOf(self.parse_value_list()?), negated));
        }
        if self.lexer.consume_keyword("has") {
            return Ok((Test::Has(self.parse_value()?), negated));
        }
        if self.lexer.consume_keyword("contains") {
            return Ok((Test::Contains(self.parse_string()?), negated));
        }
        if self.lexer.consume_keyword("matches") {
            return Ok((Test::Matches(self.parse_search_words()?), negated));
        }
        if self.lexer.consume_keyword("like") {
            return Ok((Test::Like(self.parse_like_pattern()?), negated));
        }
        if self.lexer.consume_keyword("between") {
            let low = self.parse_value()?;
            self.lexer.expect_keyword("and", "'and' and an upper bound")?;
            return Ok((Test::Between(low, self.parse_value()?), negated));
        }
        if self.lexer.consume_keyword("starts") {
            self.lexer.expect_keyword("with", "'with'")?;
            return Ok((Test::StartsWith(self.parse_string()?), negated));
        }
        Err(self
            .lexer
            .syntax_error("one of = != < <= > >= in between like has contains matches 'starts with' 'is null'"))
    }

    fn parse_value_list(&mut self) -> Result<Vec<Value>> {
        if let Some(number) = self.lexer.parse_placeholder()? {
            let Some(list) = json::elements(self.argument(number)?) else {
                bail!("argument ${number} must be an array, because it follows 'in'");
            };
            return list.iter().map(|value| self.bind_argument(number, value)).collect();
        }
        self.lexer
            .expect_symbol("(", "values in parentheses, such as ('Oslo', 'Bergen'),")?;
        let mut values = Vec::new();
        if self.lexer.consume_symbol(")") {
            return Ok(values);
        }
        loop {
            values.push(self.parse_value()?);
            if self.lexer.consume_symbol(")") {
                return Ok(values);
            }
            self.lexer.expect_symbol(",", "',' or ')'")?;
        }
    }

    fn parse_value(&mut self) -> Result<Value> {
        if let Some(number) = self.lexer.parse_placeholder()? {
            let value = self.argument(number)?;
            return self.bind_argument(number, value);
        }
        let value = match self.lexer.parse_literal()? {
            Some(value) => value,
            None if self.lexer.consume_keyword("null") => Value::Null,
            None => return Err(self.lexer.syntax_error(EXPECTED_VALUE)),
        };
        self.count_value()?;
        Ok(value)
    }

    fn parse_string(&mut self) -> Result<String> {
        if let Some(number) = self.lexer.parse_placeholder()? {
            let value = self.argument(number)?;
            return match self.bind_argument(number, value)? {
                Value::Text(text) => Ok(text),
                _ => bail!("argument ${number} must be a string"),
            };
        }
        match self.lexer.parse_quoted('\'')? {
            Some(text) => self.count_value().map(|()| text),
            None => Err(self.lexer.syntax_error("a string in single quotes")),
        }
    }

    fn parse_like_pattern(&mut self) -> Result<Pattern> {
        let text = self.parse_string()?;
        self.pattern_bytes += text.len();
        if self.pattern_bytes > MAX_PATTERN_BYTES {
            bail!("the patterns after 'like' exceed {MAX_PATTERN_BYTES} bytes in total");
        }
        Pattern::new(&text)
    }

    /// Parses the operand of `matches`.
    fn parse_search_words(&mut self) -> Result<Words> {
        let text = self.parse_string()?;
        self.matches += 1;
        self.search_bytes += text.len();
        if self.matches > MAX_MATCH_CLAUSES {
            bail!("the condition has more than {MAX_MATCH_CLAUSES} 'matches'");
        }
        if self.search_bytes > MAX_SEARCH_BYTES {
            bail!("the strings after 'matches' exceed {MAX_SEARCH_BYTES} bytes in total: search for fewer words");
        }
        Ok(Words::new(&text))
    }

    fn argument(&self, number: usize) -> Result<&'t str> {
        self.arguments.get(number - 1).map(|json| json.trim()).ok_or_else(|| {
            let given = self.arguments.len();
            Error::invalid(format!(
                "the condition refers to ${number}, but the argument count is {given}"
            ))
        })
    }

    /// Converts an argument, or an element of an array argument, and counts it against the limits.
    fn bind_argument(&mut self, number: usize, json: &str) -> Result<Value> {
        self.count_value()?;
        self.argument_bytes += json.trim_matches('"').len();
        if self.argument_bytes > MAX_ARGUMENT_BYTES {
            bail!("the arguments exceed {MAX_ARGUMENT_BYTES} bytes, counting each once per reference in the condition");
        }
        Value::from_json(json).map_err(|error| Error::invalid(format!("argument ${number}: {error}")))
    }

    fn count_value(&mut self) -> Result<()> {
        self.values += 1;
        if self.values > MAX_VALUES {
            bail!("the condition has more than {MAX_VALUES} values");
        }
        Ok(())
    }
}
