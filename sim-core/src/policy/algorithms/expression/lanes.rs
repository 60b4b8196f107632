//! Evaluates an expression for several servers in one pass, each in a *lane* of its own.
//!
//! Interpreting an operation and looking up a name cost far more than the arithmetic, and the lanes share
//! that cost. Each lane computes with [`Real`], so its value is exactly that of a single evaluation.

use nanoexpr::{Context, ErrorKind, Number};

use super::language::{MathFunctions, Real};

/// The number of servers per pass. More lanes would make small fleets pay for the unused lanes.
pub(super) const LANES: usize = 16;
/// The most arguments that `nanoexpr` allows in a call.
const MAX_ARGUMENTS: usize = 8;

/// One number for each lane.
///
/// Lanes cannot be compared, because they could take different branches. An expression with a comparison or
/// a condition therefore fails with [`ErrorKind::Unsupported`], whatever the values are.
#[derive(Clone, Copy, Default)]
// The interpreter copies each result. Without the alignment, those loads straddle the preceding stores and stall.
#[repr(align(16))]
pub(super) struct Lanes(pub(super) [Real; LANES]);

macro_rules! in_each_lane {
    ($($name:ident),*) => {$(
        #[inline]
        fn $name(mut self, other: Self) -> Result<Self, ErrorKind> {
            for lane in 0..LANES {
                self.0[lane] = self.0[lane].$name(other.0[lane])?;
            }
            Ok(self)
        }
    )*};
}

impl Number for Lanes {
    in_each_lane!(add, subtract, multiply, divide, remainder, power);

    fn parse(literal: &str) -> Option<Self> {
        Some(Self([Real::parse(literal)?; LANES]))
    }

    #[inline]
    fn negate(mut self) -> Result<Self, ErrorKind> {
        for value in &mut self.0 {
            *value = value.negate()?;
        }
        Ok(self)
    }

    fn factorial(self) -> Result<Self, ErrorKind> {
        Err(ErrorKind::Unsupported)
    }
}

impl Context<Lanes> for MathFunctions {
    fn call(&self, name: &str, arguments: &[Lanes]) -> Option<Result<Lanes, ErrorKind>> {
        let mut results = Lanes::default();
        let mut in_lane = [Real::default(); MAX_ARGUMENTS];
        for (lane, result) in results.0.iter_mut().enumerate() {
            for (value, argument) in in_lane.iter_mut().zip(arguments) {
                *value = argument.0[lane];
            }
            match self.call(name, &in_lane[..arguments.len()])? {
                Ok(value) => *result = value,
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(results))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::algorithms::expression::Expression;

    #[test]
    fn each_lane_has_the_value_of_a_single_evaluation() {
        // These loads include 0 and negative numbers, so some values are infinite or undefined.
        let loads: [f64; LANES] = std::array::from_fn(|lane| (lane as f64 - 3.0) * 0.7);
        for text in [
            "(load + 1) / 3 * (1 + 0.1 * load) - load",
            "-load ^ 3 % 5 + 2 ^ load",
            "1 / load + 0 / load",
            "min(load, 7, 6, 5, 4, 3, 2, 1) + max(abs(load), floor(load * 2))",
            "sqrt(load) + ln(load) * exp(-load)",
        ] {
            let expression = Expression::new(text, &[]).expect(text);
            let values = expression.values(|_| Some(loads)).expect(text);
            let expected = loads.map(|load| expression.value(|_| Some(load)));
            assert_eq!(values.map(f64::to_bits), expected.map(f64::to_bits));
        }
    }

    #[test]
    fn an_expression_that_can_branch_has_no_lanes() {
        for text in [
            "load < 1",
            "load ? 1 : 2",
            "load && 1",
            "0 || load",
            "!load",
        ] {
            let expression = Expression::new(text, &[]).expect(text);
            assert!(
                expression.values(|_| Some([1.0; LANES])).is_none(),
                "{text}"
            );
        }
    }
}
