//! Finds the series that a PromQL expression uses. Supports only the syntax of the dashboard and the alerts.
//! Anything else is an error, so that the tests detect invalid expressions.

use std::collections::BTreeSet;

const AGGREGATIONS: [&str; 5] = ["sum", "max", "min", "avg", "count"];
const FUNCTIONS: [&str; 5] = ["delta", "histogram_quantile", "increase", "max_over_time", "rate"];
const OPERATORS: [&str; 13] = ["==", "!=", "<=", ">=", "<", ">", "+", "-", "*", "/", "and", "or", "unless"];

/// A series selected by an expression: its name, and the labels used by the expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Selected {
    pub(crate) name: String,
    pub(crate) labels: BTreeSet<String>,
}

/// Returns all series selected by an expression.
pub(crate) fn selected(expression: &str) -> Result<Vec<Selected>, String> {
    let mut reader = Reader { tokens: tokens(expression)?, at: 0 };
    let found = reader.expression()?;
    match reader.peek() {
        None => Ok(found),
        Some(rest) => Err(format!("'{rest}' is too much in {expression}")),
    }
}

fn tokens(text: &str) -> Result<Vec<String>, String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = if first == '"' {
            rest[1..].find('"').map(|end| end + 2).ok_or("a text without an end")?
        } else if first.is_ascii_alphanumeric() || matches!(first, '_' | '$') {
            let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':' | '.' | '$');
            rest.find(|c| !is_part(c)).unwrap_or(rest.len())
        } else if ["==", "!=", "<=", ">=", "=~", "!~"].iter().any(|two| rest.starts_with(two)) {
            2
        } else if "(){}[],=<>+-*/".contains(first) {
            1
        } else {
            return Err(format!("'{first}' in {text}"));
        };
        tokens.push(rest[..length].to_owned());
        rest = rest[length..].trim_start();
    }
    Ok(tokens)
}

struct Reader {
    tokens: Vec<String>,
    at: usize,
}

impl Reader {
    fn peek(&self) -> Option<&str> {
        self.tokens.get(self.at).map(String::as_str)
    }

    fn next(&mut self) -> Result<String, String> {
        let token = self.peek().ok_or("it ends too early")?.to_owned();
        self.at += 1;
        Ok(token)
    }

    fn expect(&mut self, wanted: &str) -> Result<(), String> {
        let found = self.next()?;
        if found == wanted { Ok(()) } else { Err(format!("'{found}' where '{wanted}' belongs")) }
    }

    fn expression(&mut self) -> Result<Vec<Selected>, String> {
        let mut found = self.operand()?;
        while self.peek().is_some_and(|token| OPERATORS.contains(&token)) {
            self.at += 1;
            if self.peek() == Some("on") {
                self.at += 1;
                self.labels()?;
            }
            if self.peek() == Some("group_left") {
                self.at += 1;
                self.labels()?;
            }
            found.extend(self.operand()?);
        }
        Ok(found)
    }

    fn operand(&mut self) -> Result<Vec<Selected>, String> {
        let first = self.next()?;
        if first.parse::<f64>().is_ok() {
            return Ok(Vec::new());
        }
        if first == "(" {
            let found = self.expression()?;
            self.expect(")")?;
            return Ok(found);
        }
        if AGGREGATIONS.contains(&first.as_str()) {
            let by = if self.peek() == Some("by") { self.grouping()? } else { BTreeSet::new() };
            let mut found = self.arguments()?;
            found.iter_mut().for_each(|selected| selected.labels.extend(by.iter().cloned()));
            return Ok(found);
        }
        if first == "time" {
            self.expect("(")?;
            self.expect(")")?;
            return Ok(Vec::new());
        }
        if self.peek() == Some("(") {
            return if FUNCTIONS.contains(&first.as_str()) {
                self.arguments()
            } else {
                Err(format!("no function {first}"))
            };
        }
        let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == ':';
        if !first.chars().all(is_name) {
            return Err(format!("'{first}' where a metric belongs"));
        }
        let labels = if self.peek() == Some("{") { self.matchers()? } else { BTreeSet::new() };
        if self.peek() == Some("[") {
            self.at += 1;
            let range = self.next()?;
            if range != "$__rate_interval" && !range.ends_with(['s', 'm', 'h']) {
                return Err(format!("'{range}' is no time"));
            }
            self.expect("]")?;
        }
        Ok(vec![Selected { name: first, labels }])
    }

    fn grouping(&mut self) -> Result<BTreeSet<String>, String> {
        self.expect("by")?;
        self.labels()
    }

    fn labels(&mut self) -> Result<BTreeSet<String>, String> {
        self.expect("(")?;
        let mut labels = BTreeSet::new();
        while self.peek() != Some(")") {
            if !labels.is_empty() {
                self.expect(",")?;
            }
            labels.insert(self.next()?);
        }
        self.expect(")")?;
        Ok(labels)
    }

    fn arguments(&mut self) -> Result<Vec<Selected>, String> {
        self.expect("(")?;
        let mut found = self.expression()?;
        while self.peek() == Some(",") {
            self.at += 1;
            found.extend(self.expression()?);
        }
        self.expect(")")?;
        Ok(found)
    }

    fn matchers(&mut self) -> Result<BTreeSet<String>, String> {
        let mut labels = BTreeSet::new();
        self.expect("{")?;
        loop {
            labels.insert(self.next()?);
            let operator = self.next()?;
            let value = self.next()?;
            if !["=", "!=", "=~", "!~"].contains(&operator.as_str()) || !value.starts_with('"') {
                return Err(format!("'{operator}{value}' is no condition"));
            }
            match self.next()?.as_str() {
                "," => {}
                "}" => return Ok(labels),
                other => return Err(format!("'{other}' among the labels")),
            }
        }
    }
}
