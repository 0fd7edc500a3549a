//! Regular expressions whose search counts its steps.
//!
//! A search of the `regex` crate can take the size of the pattern times the length of the text, and keeps a cache for
//! each pattern and thread. So this takes only the automaton from that library, and runs it itself.

mod syntax;

use std::error::Error;
use std::mem;

use regex_automata::nfa::thompson::{NFA, State, WhichCaptures};
use regex_automata::util::primitives::StateID;

use self::syntax::Outcome;
use crate::budget::{Budget, Footprint};
use crate::error::SchemaError;
use crate::fault::{Fault, excerpt};
use crate::json::Json;

/// The parser takes several hundred bytes for each byte. Patterns for URIs have about 2,000.
const SOURCE_BYTES_MAX: usize = 8 << 10;
/// Enough for `^.{1,4096}$`.
const AUTOMATON_BYTES_MAX: usize = 8 << 20;
/// What an automaton, and each Unicode table in it, counts at least. This bounds the time to compile a schema.
const TABLE_BYTES: usize = 8 << 10;
/// What the text counts, for the same reason. In `(…){0}`, it takes time and leaves no states.
const BYTES_PER_SOURCE_BYTE: usize = 16;
/// Levels of groups, repetitions and alternatives. The library's compiler recurses with large frames.
const NESTING_MAX: u32 = 50;

pub(super) struct Pattern {
    pub(super) source: Box<str>,
    /// A text matches if each search has its outcome. `None` if the pattern needs backtracking. Such a schema can
    /// still be registered and compared, because its clients may well be able to use it.
    searches: Option<Box<[(NFA, Outcome)]>>,
}

/// The memory for searches.
#[derive(Default)]
pub(super) struct Matcher {
    current: Vec<StateID>,
    next: Vec<StateID>,
    /// For each state, the last round that reached it. There is one round for each byte of each text.
    reached: Vec<usize>,
    round: usize,
}

impl Pattern {
    pub(super) fn compile(
        source: &str,
        place: Json<'_>,
        footprint: &mut Footprint,
    ) -> Result<Self, SchemaError> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(SchemaError::TooLarge { what: "bytes in a pattern", max: SOURCE_BYTES_MAX });
        }
        let source = footprint.keep(source)?;
        let Some(parts) = syntax::translate(&source) else { return Ok(Self { source, searches: None }) };
        let mut compiler = NFA::compiler();
        compiler.configure(
            NFA::config().which_captures(WhichCaptures::None).nfa_size_limit(Some(AUTOMATON_BYTES_MAX)),
        );
        compiler.syntax(regex_automata::util::syntax::Config::new().nest_limit(NESTING_MAX));
        let mut searches = Vec::new();
        for (part, outcome) in parts {
            footprint.add(TABLE_BYTES * (1 + part.matches("\\p").count() + part.matches("\\P").count()))?;
            footprint.add(BYTES_PER_SOURCE_BYTE * part.len())?;
            let automaton = compiler.build(&part).map_err(|error| {
                // The last line of a syntax error is its reason. The others quote the translated pattern.
                let details = error.source().map(ToString::to_string).unwrap_or_default();
                let reason =
                    details.rsplit_once("error: ").map_or("it repeats too much: use maxLength", |it| it.1);
                place.invalid(format!("the pattern /{}/ is invalid: {reason}", excerpt(&source)))
            })?;
            // The library does not count the spare capacity of its list of states.
            footprint.add(automaton.memory_usage() + size_of_val(automaton.states()))?;
            searches.push((automaton, outcome));
        }
        Ok(Self { source, searches: Some(searches.into()) })
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Matcher {
    pub(super) fn finds(&mut self, pattern: &Pattern, text: &str, budget: &mut Budget) -> Result<bool, Fault> {
        let Some(searches) = &pattern.searches else {
            return Err(Fault::limit(format!(
                "the pattern /{}/ cannot be checked: write it without flags, backreferences and inner lookarounds",
                excerpt(&pattern.source)
            )));
        };
        for (automaton, wanted) in searches {
            if self.search(automaton, text, budget)? != *wanted {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn search(&mut self, automaton: &NFA, text: &str, budget: &mut Budget) -> Result<Outcome, Fault> {
        let bytes = text.as_bytes();
        budget.spend_on_bytes(bytes.len() + automaton.states().len().saturating_sub(self.reached.len()))?;
        self.reached.resize(self.reached.len().max(automaton.states().len()), 0);
        self.current.clear();
        self.next.clear();
        self.next.push(automaton.start_unanchored());
        let mut at = 0;
        while !self.next.is_empty() {
            mem::swap(&mut self.current, &mut self.next);
            self.round += 1;
            while let Some(id) = self.current.pop() {
                budget.spend(1)?;
                if mem::replace(&mut self.reached[id.as_usize()], self.round) == self.round {
                    continue;
                }
                match automaton.state(id) {
                    State::ByteRange { trans } if trans.matches(bytes, at) => self.next.push(trans.next),
                    State::Sparse(transitions) => self.next.extend(transitions.matches(bytes, at)),
                    State::Dense(transitions) => self.next.extend(transitions.matches(bytes, at)),
                    State::Look { look, next } if automaton.look_matcher().matches(*look, bytes, at) => {
                        self.current.push(*next);
                    }
                    State::Union { alternates } => self.current.extend(alternates),
                    State::BinaryUnion { alt1, alt2 } => self.current.extend([alt1, alt2]),
                    State::Capture { next, .. } => self.current.push(*next),
                    State::Match { .. } if text.is_char_boundary(at) => return Ok(Outcome::Match),
                    State::ByteRange { .. } | State::Look { .. } | State::Match { .. } | State::Fail => {}
                }
            }
            at += 1;
        }
        Ok(Outcome::NoMatch)
    }
}
