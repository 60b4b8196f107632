//! A policy that a scenario writes itself: the server with the lowest value of an expression.
//!
//! O(log servers): a value is worked out again only when there are news of its server. `age_ms` changes without any:
//! O(servers). With `choices` O(choices).

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use nanoexpr::{Context, Error, ErrorKind, Instruction, Number, Program, Variables};

use super::prelude::*;
use super::ranking::{Ranking, Watch, Winner};
use super::two_choices::Least;
use super::view::sets::Zones;
use crate::base::text::lasting;
use crate::document::prelude::{Item, SettingsReader, Special, Written, nearest, text};

const VARIABLES: [&str; 7] = [
    "active",
    "load",
    "latency_ms",
    "age_ms",
    "weight",
    "capacity",
    "same_zone",
];
/// Those that only heartbeats tell.
const REPORTED: [&str; 3] = ["load", "latency_ms", "age_ms"];
const FUNCTIONS: [&str; 7] = ["min", "max", "abs", "floor", "sqrt", "ln", "exp"];

settings! {
    pub struct ExpressionConfig {
        /// The server with the lowest value gets the request. Of a server: active (own open requests), load (all, as
        /// reported), latency_ms (as reported), age_ms (of the report), weight, capacity, same_zone (1 or 0). With this
        /// key [policy.NAME] may have any name.
        "lowest" => lowest: Expression = Expression::new("(active + 1) / weight").expect("it is valid"),
            Special {
                unit: "",
                range_text: "an expression",
                read: Expression::read,
                write: |own| Written::text(own.text),
            };
        /// So many servers are drawn at random and compared. Fewer: less of a herd where reports are old.
        "choices" => choices: Option<u32> = None, Or("all", count(1..=1_000).of("servers"));
        "capacity_gate" => capacity_gate: bool = false, Gate;
    }
}

impl Parameters for ExpressionConfig {
    fn needs(&self) -> Needs {
        Needs {
            heartbeats: self.lowest.is_reported,
            ..Needs::default()
        }
    }

    fn growth(&self) -> Growth {
        if self.lowest.ages && self.choices.is_none() {
            Growth::Linear
        } else {
            Growth::Small
        }
    }

    fn build(&self, fleet: &Fleet, node: NodeId, stream: &mut Stream) -> SelectionIndex {
        let is_ranked = self.choices.is_none() && !self.lowest.ages;
        let zones = |zones: &Zones| (zones.of_servers.clone(), zones.of_nodes[node.0 as usize]);
        let (weights, quantum_ns) = (Arc::clone(&fleet.weights), fleet.ticks.quantum_ns);
        boxed(Lowest {
            config: self.clone(),
            known: Known {
                weights,
                zones: fleet.zones.as_ref().map(zones),
                quantum_ns,
            },
            ranking: is_ranked.then(|| Ranking::new(fleet, Winner::First)),
            // Each load balancer begins in an order of its own.
            turns: (0..fleet.servers)
                .map(|_| stream.next_u32().into())
                .collect(),
            turn: u32::MAX.into(),
            drawn: Vec::new(),
            values: vec![
                [None; 2];
                if self.lowest.ages {
                    0
                } else {
                    fleet.servers as usize
                }
            ],
        })
    }
}

#[derive(Debug)]
struct Lowest {
    config: ExpressionConfig,
    known: Known,
    ranking: Option<Ranking>,
    /// The number of the last request to each server: of equal ones the one that has waited longest wins.
    turns: Vec<u64>,
    turn: u64,
    drawn: Vec<ServerId>,
    /// Of each server the last value for an even and an odd number of own requests: most servers go back and forth between two.
    values: Vec<[Option<(ServerState, f64)>; 2]>,
}

/// What views do not hold.
#[derive(Debug)]
struct Known {
    weights: Arc<[f64]>,
    /// Of each server, and of the load balancer.
    zones: Option<(Arc<[u8]>, u8)>,
    quantum_ns: Nanos,
}

impl Known {
    #[inline]
    fn variable(&self, name: &str, candidates: &Candidates<'_>, server: u32) -> Option<f64> {
        let state = candidates.state(server);
        Some(match name {
            "active" => state.own.into(),
            "load" => candidates.load_by(state).into(),
            "latency_ms" => f64::from(state.latency_ns) / 1e6,
            "age_ms" => {
                let sent_ns = Nanos::from(state.sent_quantum) * self.quantum_ns;
                candidates.at_ns().saturating_sub(sent_ns) as f64 / 1e6
            }
            "weight" => self.weights[server as usize],
            "capacity" => state.capacity.into(),
            "same_zone" => self
                .zones
                .as_ref()
                .is_none_or(|(of, home)| of[server as usize] == *home)
                .into(),
            _ => return None,
        })
    }
}

impl Policy for Lowest {
    fn choose(&mut self, candidates: &Candidates<'_>, stream: &mut Stream) -> Option<ServerId> {
        let Self {
            config,
            known,
            ranking,
            turns,
            drawn,
            values,
            ..
        } = self;
        let gate = config.capacity_gate;
        let mut key = |server: u32| {
            let value = || {
                config
                    .lowest
                    .value(|name| known.variable(name, candidates, server))
            };
            let state = *candidates.state(server);
            let value = match values
                .get_mut(server as usize)
                .map(|own| &mut own[state.own as usize % 2])
            {
                Some(Some((before, value))) if *before == state => *value,
                Some(last) => last.insert((state, value())).1,
                None => value(),
            };
            (value, turns[server as usize])
        };
        if let Some(ranking) = ranking {
            return ranking.choose(candidates, gate, stream, |server, _| key(server));
        }
        drawn.clear();
        match config.choices {
            None => drawn.extend(candidates.eligible(gate).map(ServerId)),
            Some(choices) => {
                while drawn.len() < choices as usize
                    && let Some(server) = candidates.draw_other(gate, drawn, stream)
                {
                    drawn.push(ServerId(server));
                }
            }
        }
        let mut least = Least::default();
        for &ServerId(server) in &*drawn {
            least.offer(key(server), server, None);
        }
        least.server()
    }

    fn watch(&mut self) -> Option<&mut Watch> {
        self.ranking.as_mut().map(|ranking| &mut ranking.watch)
    }

    fn on_send(&mut self, server: ServerId, _: &ServerState, _: Nanos) {
        self.turn += 1;
        self.turns[server.index()] = self.turn;
        if let Some(watch) = self.watch() {
            watch.note(server);
        }
    }
}

/// An expression, compiled.
#[derive(Clone, Copy)]
pub struct Expression {
    text: &'static str,
    /// Each evaluation clears the stack, so it is small.
    program: Program<'static, 'static, Real, 12>,
    is_reported: bool,
    ages: bool,
}

impl Expression {
    fn new(text: &str) -> Result<Self, Error> {
        // A program borrows its code. Drills and the page read one text many times: it takes room once.
        static COMPILED: Mutex<BTreeMap<&str, Expression>> = Mutex::new(BTreeMap::new());
        let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = compiled.get(text) {
            return Ok(*known);
        }
        let code = || vec![Instruction::default(); text.len() + 1];
        nanoexpr::compile::<Real, 12>(text, &mut code())?;
        // Names are looked up when they are reached. With sums in place of conditions all are, at the same places.
        let sums = text
            .replace(['?', ':'], "+")
            .replace("&&", "+ ")
            .replace("||", "+ ");
        let used = RefCell::new(Vec::new());
        let variable = |name: &str| {
            used.borrow_mut()
                .push(*VARIABLES.iter().find(|known| **known == name)?);
            Some(Real(1.0))
        };
        nanoexpr::evaluate_with(&sums, &(Variables(variable), Mathematics))?;
        let (text, used) = (lasting(text), used.take());
        let program = nanoexpr::compile(text, code().leak())?;
        let is_reported = used.iter().any(|name| REPORTED.contains(name));
        let new = Self {
            text,
            program,
            is_reported,
            ages: used.contains(&"age_ms"),
        };
        compiled.insert(text, new);
        Ok(new)
    }

    fn read(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Self> {
        let text = text(reader, item)?;
        let Error { kind, span } = match Self::new(&text) {
            Ok(expression) => return Some(expression),
            Err(error) => error,
        };
        let mut place = item.node.place.clone();
        // Without escapes the text stands there as it is, in quotes or not.
        if let Some(quotes @ (0 | 2)) = place.span.len().checked_sub(text.len())
            && span.start < span.end
        {
            let start = place.span.start + quotes / 2;
            place.span = start + span.start..start + span.end;
        }
        let word = text.get(span.start..span.end).unwrap_or_default();
        let names = |known: &[&str]| (known.join(", "), nearest(word, known).map(str::to_owned));
        let (allowed, meant) = match kind {
            ErrorKind::UnknownVariable => names(&VARIABLES),
            ErrorKind::UnknownFunction => names(&FUNCTIONS),
            ErrorKind::ArgumentCount | ErrorKind::TooManyArguments => {
                ("2 to 8 for min and max, 1 for the others".to_owned(), None)
            }
            ErrorKind::TooDeep | ErrorKind::TooLong => ("12 open operations".to_owned(), None),
            _ => (
                "numbers, names, ( ) + - * / % ^ < <= > >= == != && || ! a ? b : c".into(),
                None,
            ),
        };
        let error = reader.refuse_at(&item.path, Some(&place), kind.description());
        error.allowed = Some(allowed);
        error.fix = meant.map(|meant| format!("did you mean `{meant}`?"));
        None
    }

    #[inline]
    fn value(&self, variable: impl Fn(&str) -> Option<f64>) -> f64 {
        let variables = Variables(|name: &str| variable(name).map(Real));
        self.program
            .evaluate(&(variables, Mathematics))
            .map_or(f64::INFINITY, Real::ordered)
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl std::fmt::Debug for Expression {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.text.fmt(formatter)
    }
}

/// Numbers with which no operation fails, and each gives the same on every platform.
#[derive(Clone, Copy, Default)]
struct Real(f64);

impl Real {
    /// What is no number counts as infinity. Its sign differs between platforms.
    const fn ordered(self) -> f64 {
        if self.0.is_nan() {
            f64::INFINITY
        } else {
            self.0
        }
    }
}

macro_rules! operations {
    ($($name:ident: $operation:expr),*) => {$(
        #[inline]
        fn $name(self, other: Self) -> Result<Self, ErrorKind> {
            Ok(Self($operation(self.0, other.0)))
        }
    )*};
}

impl Number for Real {
    operations!(add: std::ops::Add::add, subtract: std::ops::Sub::sub, multiply: std::ops::Mul::mul);
    operations!(divide: std::ops::Div::div, remainder: libm::fmod, power: libm::pow);

    fn parse(literal: &str) -> Option<Self> {
        literal.parse().ok().map(Self)
    }

    fn negate(self) -> Result<Self, ErrorKind> {
        Ok(Self(-self.0))
    }

    fn compare(self, other: Self) -> Result<Ordering, ErrorKind> {
        self.ordered()
            .partial_cmp(&other.ordered())
            .ok_or(ErrorKind::Domain)
    }

    fn from_bool(value: bool) -> Result<Self, ErrorKind> {
        Ok(Self(value.into()))
    }

    fn factorial(self) -> Result<Self, ErrorKind> {
        Err(ErrorKind::Unsupported)
    }
}

/// The [`FUNCTIONS`].
struct Mathematics;

impl Context<Real> for Mathematics {
    fn call(&self, name: &str, arguments: &[Real]) -> Option<Result<Real, ErrorKind>> {
        // Of 0 and -0 `min` may give either.
        let all = arguments.iter().map(|argument| argument.ordered() + 0.0);
        Some(Ok(Real(match (name, arguments) {
            ("min", [_, _, ..]) => all.fold(f64::INFINITY, f64::min),
            ("max", [_, _, ..]) => all.fold(f64::NEG_INFINITY, f64::max),
            ("abs", [Real(x)]) => x.abs(),
            ("floor", [Real(x)]) => x.floor(),
            ("sqrt", [Real(x)]) => x.sqrt(),
            ("ln", [Real(x)]) => libm::log(*x),
            ("exp", [Real(x)]) => libm::exp(*x),
            _ => {
                return FUNCTIONS
                    .contains(&name)
                    .then_some(Err(ErrorKind::ArgumentCount));
            }
        })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::Report;
    use crate::policy::tests::{candidates, view};

    #[test]
    fn values_are_those_of_the_server_and_no_number_is_infinity() {
        let mut view = view(2, 4);
        view.states[ServerId(1)].own = 2;
        let report = Report {
            server: 1,
            version: 1,
            sent_quantum: 3,
            ..Report::default()
        };
        view.merge(&Report {
            load: 5,
            capacity: 9,
            latency_ns: 8e6,
            ..report
        });
        let zones = Some((Arc::from([0, 1]), 0));
        let known = Known {
            weights: Arc::from([1.0, 4.0]),
            zones,
            quantum_ns: MILLISECOND,
        };
        let candidates = candidates(&view, 10 * MILLISECOND, None);
        let variables = VARIABLES
            .into_iter()
            .zip([2.0, 5.0, 8.0, 7.0, 4.0, 9.0, 0.0]);
        for (text, expected) in variables.chain([
            ("(active + 1) * latency_ms / weight", 6.0),
            ("same_zone || load < 5 ? 1 : -active ^ 3 % 5", -3.0),
            (
                "min(load, 7, 6) + max(abs(-1), floor(2.5)) + sqrt(capacity) + ln(exp(0))",
                10.0,
            ),
            ("1 / same_zone", f64::INFINITY),
            ("-1 / same_zone", f64::NEG_INFINITY),
            ("-(0 / same_zone)", f64::INFINITY),
            ("min(sqrt(-1), 3) + (max(ln(-1), 3) > 1e300)", 4.0),
        ]) {
            let expression = Expression::new(text).expect(text);
            let found = expression.value(|name| known.variable(name, &candidates, 1));
            assert_eq!(found.to_bits(), expected.to_bits(), "{text}: {found}");
        }
    }
}
