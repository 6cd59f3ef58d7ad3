//! Filters over the headers of a record.
//!
//! ```text
//! filter     = term { "or" term }
//! term       = factor { "and" factor }
//! factor     = "not" factor | "(" filter ")" | NAME comparison
//! comparison = ("=" | "!=" | "<" | "<=" | ">" | ">=") VALUE | ["not"] "in" "(" VALUE { "," VALUE } ")" | "is" ["not"] "null"
//! ```
//! Names and values are words or are quoted with `'` or `"`; a doubled quote stands for itself. Keywords ignore case.

use std::cmp::Ordering;

use esker_wire::batch::Header;

const BYTES_MAX: usize = 4_096;
const DEPTH_MAX: usize = 32;
const KEYWORDS: [&str; 6] = ["and", "or", "not", "in", "is", "null"];

/// The last header of a name counts. If it is missing or null, `=`, `in` and the numeric comparisons are false, and `!=` and
/// `not in` are true.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    text: String,
    root: Node,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid filter at character {position}: {problem}")]
pub struct FilterError {
    /// From 1.
    pub position: usize,
    pub problem: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Node {
    Any(Vec<Node>),
    All(Vec<Node>),
    Not(Box<Node>),
    In(String, Vec<String>),
    Exists(String),
    /// The header is an integer that compares to this one in one of two ways.
    Compares(String, i64, [Ordering; 2]),
}

impl Filter {
    /// # Errors
    /// Where the text stops being a filter, and what was expected there.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        if text.len() > BYTES_MAX {
            return Err(FilterError { position: 1, problem: format!("it is longer than {BYTES_MAX} bytes") });
        }
        let mut parser = Parser { tokens: tokens(text)?, at: 0, end: text.chars().count() + 1 };
        let root = parser.any(0)?;
        match parser.at == parser.tokens.len() {
            true => Ok(Self { text: text.to_owned(), root }),
            false => Err(parser.expected("\"and\", \"or\" or the end")),
        }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn matches(&self, headers: &[Header]) -> bool {
        self.root.matches(headers)
    }
}

impl Node {
    fn matches(&self, headers: &[Header]) -> bool {
        let value = |name: &str| headers.iter().rev().find(|header| header.key == name.as_bytes())?.value.as_deref();
        match self {
            Self::Any(nodes) => nodes.iter().any(|node| node.matches(headers)),
            Self::All(nodes) => nodes.iter().all(|node| node.matches(headers)),
            Self::Not(node) => !node.matches(headers),
            Self::In(name, values) => {
                value(name).is_some_and(|found| values.iter().any(|value| value.as_bytes() == found))
            }
            Self::Exists(name) => value(name).is_some(),
            Self::Compares(name, bound, orders) => {
                let number = value(name).and_then(|bytes| std::str::from_utf8(bytes).ok()?.parse::<i64>().ok());
                number.is_some_and(|number| orders.contains(&number.cmp(bound)))
            }
        }
    }

    fn negated(self, is_negated: bool) -> Self {
        if is_negated { Self::Not(Box::new(self)) } else { self }
    }
}

struct Token {
    position: usize,
    text: String,
    /// A name or value. Otherwise a keyword, in lower case, or a sign.
    is_operand: bool,
}

fn tokens(text: &str) -> Result<Vec<Token>, FilterError> {
    let is_word = |c: char| c.is_alphanumeric() || "._-+:/@".contains(c);
    let (mut found, mut chars) = (Vec::new(), text.chars().zip(1..).peekable());
    while let Some((first, position)) = chars.next() {
        let (mut text, mut is_operand) = (String::from(first), false);
        match first {
            '(' | ')' | ',' | '=' => {}
            '<' | '>' | '!' => {
                text.extend(chars.next_if(|(c, _)| *c == '=' || (first, *c) == ('<', '>')).map(|(c, _)| c))
            }
            '\'' | '"' => {
                (text, is_operand) = (String::new(), true);
                loop {
                    let Some((c, _)) = chars.next() else {
                        return Err(FilterError { position, problem: "the quote is not closed".to_owned() });
                    };
                    if c == first && chars.next_if(|(next, _)| *next == first).is_none() {
                        break;
                    }
                    text.push(c);
                }
            }
            _ if first.is_whitespace() => continue,
            _ if is_word(first) => {
                text.extend(std::iter::from_fn(|| chars.next_if(|(c, _)| is_word(*c)).map(|(c, _)| c)));
                match KEYWORDS.iter().find(|keyword| keyword.eq_ignore_ascii_case(&text)) {
                    Some(keyword) => text = (*keyword).to_owned(),
                    None => is_operand = true,
                }
            }
            _ => {
                return Err(FilterError {
                    position,
                    problem: format!("unexpected {first:?}; quote a value that contains it"),
                });
            }
        }
        found.push(Token { position, text, is_operand });
    }
    Ok(found)
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
    /// The position after the last character.
    end: usize,
}

impl Parser {
    fn any(&mut self, depth: usize) -> Result<Node, FilterError> {
        let mut terms = Vec::new();
        loop {
            let mut factors = vec![self.factor(depth)?];
            while self.take("and") {
                factors.push(self.factor(depth)?);
            }
            terms.push(Node::All(factors));
            if !self.take("or") {
                return Ok(Node::Any(terms));
            }
        }
    }

    fn factor(&mut self, depth: usize) -> Result<Node, FilterError> {
        if depth > DEPTH_MAX {
            return Err(self.expected(&format!("at most {DEPTH_MAX} levels of nesting")));
        }
        if self.take("not") {
            return Ok(self.factor(depth + 1)?.negated(true));
        }
        if self.take("(") {
            let inner = self.any(depth + 1)?;
            return self.require(")").map(|()| inner);
        }
        let name = self.operand("a header name")?;
        self.comparison(name)
    }

    fn comparison(&mut self, name: String) -> Result<Node, FilterError> {
        use Ordering::{Equal, Greater, Less};
        for (sign, is_negated) in [("=", false), ("!=", true), ("<>", true)] {
            if self.take(sign) {
                return Ok(Node::In(name, vec![self.operand("a value")?]).negated(is_negated));
            }
        }
        for (sign, orders) in
            [("<", [Less, Less]), ("<=", [Less, Equal]), (">", [Greater, Greater]), (">=", [Greater, Equal])]
        {
            if self.take(sign) {
                let bound = self.tokens.get(self.at).and_then(|token| token.text.parse().ok());
                let bound = bound.ok_or_else(|| self.expected("an integer"))?;
                self.at += 1;
                return Ok(Node::Compares(name, bound, orders));
            }
        }
        if self.take("is") {
            let exists = self.take("not");
            return self.require("null").map(|()| Node::Exists(name).negated(!exists));
        }
        let is_negated = self.take("not");
        if !self.take("in") {
            return Err(self.expected(if is_negated { "\"in\"" } else { "=, !=, <, <=, >, >=, \"in\" or \"is\"" }));
        }
        self.require("(")?;
        let mut values = vec![self.operand("a value")?];
        while self.take(",") {
            values.push(self.operand("a value")?);
        }
        self.require(")").map(|()| Node::In(name, values).negated(is_negated))
    }

    fn take(&mut self, text: &str) -> bool {
        let is_next = self.tokens.get(self.at).is_some_and(|token| !token.is_operand && token.text == text);
        self.at += usize::from(is_next);
        is_next
    }

    fn require(&mut self, text: &str) -> Result<(), FilterError> {
        self.take(text).then_some(()).ok_or_else(|| self.expected(&format!("{text:?}")))
    }

    fn operand(&mut self, what: &str) -> Result<String, FilterError> {
        let token = self.tokens.get(self.at).filter(|token| token.is_operand).ok_or_else(|| self.expected(what))?;
        let text = token.text.clone();
        self.at += 1;
        Ok(text)
    }

    fn expected(&self, what: &str) -> FilterError {
        let (position, found) = match self.tokens.get(self.at) {
            Some(token) => (token.position, format!("{:?}", token.text.chars().take(32).collect::<String>())),
            None => (self.end, "the end".to_owned()),
        };
        FilterError { position, problem: format!("expected {what}, found {found}") }
    }
}
