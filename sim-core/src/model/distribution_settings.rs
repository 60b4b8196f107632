//! Parsing and validation of distributions that a scenario specifies indirectly: by percentiles, by
//! median and standard deviation, or by a file of quantiles.

use super::distribution::{DelayDistribution, ServiceDistribution};
use super::piecewise_lognormal::PiecewiseLognormal;
use crate::settings::prelude::*;
use crate::settings::units::MAX_DURATION_NS;
use crate::util::table::{Header, NumberStyle, Splitter};
use crate::util::time::Nanos;

/// The suffixes that the value column of a quantile file may have, and each unit in nanoseconds.
const VALUE_UNITS: [(&str, f64); 4] = [("_ns", 1.0), ("_us", 1e3), ("_ms", 1e6), ("_s", 1e9)];

impl DelayDistribution {
    /// Validates that the minimum delay is positive and consistent with the other parameters.
    pub(super) fn check(&self, checker: &mut Checker) {
        checker.within(self.word(), |checker| match *self {
            Self::Constant { mean_ns } => check_smallest_delay("mean", mean_ns, checker),
            Self::Uniform { min_ns, max_ns } => {
                check_smallest_delay("min", min_ns, checker);
                let message = ErrorMessage::new("must be at least `min`")
                    .allowed(format!("at least {}", format_duration(min_ns)));
                checker.check(max_ns >= min_ns, "max", &["min"], message);
            }
            Self::Exponential { mean_ns, min_ns }
            | Self::Lognormal {
                mean_ns, min_ns, ..
            } => {
                check_smallest_delay("min", min_ns, checker);
                let message = ErrorMessage::new("must be above `min`")
                    .allowed(format!("above {}", format_duration(min_ns)));
                checker.check(mean_ns > min_ns, "mean", &["min"], message);
            }
        });
    }
}

/// Validates that the delay at `key` is positive, because a tick is no longer than the smallest delay.
/// Call it before the checks that depend on `key`, which are then skipped if it fails.
fn check_smallest_delay(key: &str, delay_ns: Nanos, checker: &mut Checker) {
    let message = ErrorMessage::new("the smallest network delay must be above 0")
        .allowed("1ns or more; longer delays simulate faster")
        .help(format!("for example, {key} = \"10us\""));
    checker.check(delay_ns > 0, key, &[], message);
}

impl ServiceDistribution {
    /// Validates that `min` and `max` are in order.
    pub(super) fn check(&self, checker: &mut Checker) {
        let (is_ordered, word) = match *self {
            Self::Uniform { low_ns, high_ns } => (low_ns <= high_ns, "uniform"),
            Self::BoundedPareto {
                low_ns, high_ns, ..
            } => (low_ns < high_ns, "bounded_pareto"),
            _ => return,
        };
        checker.within(word, |checker| {
            checker.check(
                is_ordered,
                "max",
                &["min"],
                ErrorMessage::new("must be above `min`"),
            );
        });
    }
}

settings! {
    /// The parameters of a log-normal distribution.
    #[derive(Copy)]
    pub struct Moments {
        /// Mean service time on a server of speed 1. Use it with `cv`.
        "mean" => mean_ns: f64 = 10e6, POSITIVE_TIME, "required";
        /// Coefficient of variation (standard deviation / mean). A higher value gives a longer
        /// tail.
        "cv" => cv: f64 = 1.0, above(0.0).to(1000.0), "required";
    }
}

/// Reads, writes or lists the keys of a log-normal distribution: either `mean` and `cv`, or
/// `median` and `sd`.
pub(super) fn mean_and_cv(moments: &mut Moments, keys: &mut KeyVisitor<'_, '_, '_>) {
    if let KeyVisitor::Read(reader, section) = keys
        && (section.get(reader, "median").is_some() || section.get(reader, "sd").is_some())
    {
        let conflicting = [section.get(reader, "mean"), section.get(reader, "cv")];
        for item in conflicting.iter().flatten() {
            let problem = "conflicts with the other parameters of the distribution";
            let error = reader.reject(item, problem);
            error.allowed = Some("either `mean` and `cv`, or `median` and `sd`".into());
        }

        let example = "\"5ms\"";
        let median_ns = section.require(reader, "median", example, positive_ns);
        let sd_ns = section.require(reader, "sd", example, positive_ns);
        if let (Some(median_ns), Some(sd_ns)) = (median_ns, sd_ns) {
            *moments = from_median(median_ns, sd_ns);
        }
        return;
    }

    // Only a median gives a mean with a fraction of a nanosecond, which a written mean would lose.
    let is_written_as_median =
        matches!(keys, KeyVisitor::Write(_)) && moments.mean_ns.fract() != 0.0;
    if !is_written_as_median {
        moments.keys(keys);
    }

    if is_written_as_median || matches!(keys, KeyVisitor::List(..)) {
        let Moments { mean_ns, cv } = *moments;
        let median_ns = &mut (mean_ns / libm::hypot(cv, 1.0));
        let sd_ns = &mut (mean_ns * cv);
        rows! { keys;
            /// Median service time. Use `median` and `sd` as an alternative to `mean` and `cv`.
            "median" => median_ns = 0.0, POSITIVE_TIME, "unset";
            /// Standard deviation of the service time. Use it with `median`; a higher value also
            /// raises the mean.
            "sd" => sd_ns = 0.0, POSITIVE_TIME, "unset";
        }
    }
}

fn positive_ns(reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<f64> {
    let ns: f64 = POSITIVE_TIME.read(reader, item)?;
    if ns == 0.0 {
        reader.reject(item, "must be above 0");
    }
    (ns > 0.0).then_some(ns)
}

settings! {
    /// The statistics of a distribution: two or more percentiles, or one and the mean.
    #[derive(Copy)]
    pub struct Percentiles {
        /// The mean.
        "mean" => mean_ns: Option<f64> = None, optional(POSITIVE_TIME);
        /// The median.
        "p50" => p50_ns: Option<f64> = None, optional(POSITIVE_TIME);
        /// The 90th percentile.
        "p90" => p90_ns: Option<f64> = None, optional(POSITIVE_TIME);
        /// The 95th percentile.
        "p95" => p95_ns: Option<f64> = None, optional(POSITIVE_TIME);
        /// The 99th percentile.
        "p99" => p99_ns: Option<f64> = None, optional(POSITIVE_TIME);
        /// The 99.9th percentile.
        "p999" => p999_ns: Option<f64> = None, optional(POSITIVE_TIME);
        => Self::check;
    }
}

impl Percentiles {
    /// Returns the z-score and the value in nanoseconds of each percentile that is given.
    pub(super) fn points(&self) -> Vec<(f64, f64)> {
        let all = [
            (0.0, self.p50_ns),
            (1.281_551_565_544_600_4, self.p90_ns),
            (1.644_853_626_951_472_2, self.p95_ns),
            (2.326_347_874_040_841, self.p99_ns),
            (3.090_232_306_167_813_5, self.p999_ns),
        ];
        all.into_iter()
            .filter_map(|(normal, ns)| Some((normal, ns?)))
            .collect()
    }

    /// Returns whether more percentiles are given than one log-normal distribution can match.
    #[doc(hidden)]
    pub fn is_piecewise(&self) -> bool {
        self.points().len() > 2
    }

    /// Returns the moments of the fitted distribution, which are NaN if the values define none.
    pub(super) fn moments(&self) -> Moments {
        if self.is_piecewise() {
            let pieces = PiecewiseLognormal::new(&self.points());
            let mean_ns = pieces.moment(1.0);
            let cv = (pieces.moment(2.0) / (mean_ns * mean_ns) - 1.0).sqrt();
            return Moments { mean_ns, cv };
        }

        let (mean_ns, sigma) = match (self.mean_ns, &self.points()[..]) {
            // Solve `ln(p / mean) = sigma z - sigma^2 / 2`, taking the root with the shorter tail.
            (Some(mean_ns), [(normal, ns)]) => {
                let above = libm::log(ns / mean_ns);
                let root = (normal * normal - 2.0 * above).sqrt();
                (
                    mean_ns,
                    if above < 0.0 {
                        normal + root
                    } else {
                        normal - root
                    },
                )
            }
            (None, [(low, low_ns), (high, high_ns)]) => {
                let sigma = libm::log(high_ns / low_ns) / (high - low);
                (low_ns * libm::exp(sigma * (0.5 * sigma - low)), sigma)
            }
            _ => (f64::NAN, f64::NAN),
        };
        Moments {
            mean_ns,
            cv: libm::expm1(sigma * sigma).sqrt(),
        }
    }

    fn check(&self, checker: &mut Checker) {
        let points = self.points();
        let (has_valid_count, message) = if self.mean_ns.is_some() && points.len() > 1 {
            let message = ErrorMessage::new(
                "has a mean beside several percentiles, which already determine the mean",
            );
            (
                false,
                message.help("remove the mean, or keep only one percentile beside it"),
            )
        } else {
            let message = ErrorMessage::new("needs two values to define a distribution")
                .allowed("two or more of p50, p90, p95, p99, p999, or one and the mean");
            (
                points.len() + usize::from(self.mean_ns.is_some()) > 1,
                message,
            )
        };
        checker.check(has_valid_count, "", &[], message);

        let message = ErrorMessage::new("no log-normal distribution matches these values");
        let message = if points.len() > 2 {
            message
                .allowed("values that increase with the percentile, and less steeply between the last two")
                .help("the last two continue into the tail, so add a higher one, such as p999, or use service_time.empirical")
        } else {
            message
                .allowed("values that increase with the percentile, with a p99 of at most 15 times the mean")
                .help("for a tail that is this steep, use service_time.empirical")
        };
        // A dashboard rounds, so some neighbors may be equal.
        let is_rising = points.is_sorted_by(|low, high| low.1 <= high.1)
            && (points.len() < 2 || points[0].1 < points[points.len() - 1].1);
        checker.check(is_rising && self.moments().cv <= 1000.0, "", &[], message);
    }
}

/// Converts a median and standard deviation to moments. With `w = exp(sigma^2)`, `mean = median
/// sqrt(w)` and `sd^2 = median^2 w (w - 1)`, which is a quadratic in `w`.
fn from_median(median_ns: f64, sd_ns: f64) -> Moments {
    let r2 = (sd_ns / median_ns) * (sd_ns / median_ns);
    // This form avoids cancellation if the spread is small.
    let w_minus_1 = 2.0 * r2 / (1.0 + (1.0 + 4.0 * r2).sqrt());
    Moments {
        mean_ns: median_ns * (1.0 + w_minus_1).sqrt(),
        cv: w_minus_1.sqrt(),
    }
}

/// The value kind for measured quantiles, as pairs of probability and nanoseconds. The value is the
/// name of a CSV file or, if it has several lines, the CSV text itself.
pub(crate) struct Quantiles;

impl ValueType<Vec<(f64, f64)>> for Quantiles {
    fn read(&self, reader: &mut SettingsReader<'_>, item: &Item<'_>) -> Option<Vec<(f64, f64)>> {
        let file = text(reader, item)?;
        let csv = if file.contains('\n') {
            Ok(file)
        } else if let Some(read_file) = reader.read_file {
            read_file(&file)
        } else {
            Err("files cannot be read here".to_owned())
        };

        match csv.and_then(|csv| parse_quantiles(&csv)) {
            Ok(quantiles) => Some(quantiles),
            Err(problem) => {
                reader.reject(item, problem).allowed = Some(
                    "a CSV file with two increasing columns: `probability` (0 to 1) \
                     and `value_ms` (or _ns, _us, _s)"
                        .into(),
                );
                None
            }
        }
    }

    fn write(&self, quantiles: &mut Vec<(f64, f64)>) -> Option<Value> {
        let rows = quantiles
            .iter()
            .map(|(probability, ns)| format!("{probability:?},{ns:?}\n"));
        Some(format!("probability,value_ns\n{}", rows.collect::<String>()).into())
    }

    /// Checks that the `(probability, time)` rows form a distribution with a positive mean.
    fn check(&self, quantiles: &mut Vec<(f64, f64)>, checker: &mut Checker) {
        /// The rounding error that the first and the last probability may have.
        const TOLERANCE: f64 = 1e-12;

        let has_probability = |row: Option<&(f64, f64)>, expected: f64| {
            row.is_some_and(|(probability, _)| (probability - expected).abs() < TOLERANCE)
        };
        let spans_0_to_1 =
            has_probability(quantiles.first(), 0.0) && has_probability(quantiles.last(), 1.0);
        checker.check(
            spans_0_to_1,
            "",
            &[],
            ErrorMessage::new("the probabilities must run from 0 to 1"),
        );

        // HdrHistogram rounds its probabilities, so several rows can have the same probability.
        let falling = quantiles.windows(2).position(|pair| {
            let (probability, time_ns) = pair[0];
            let (next_probability, next_time_ns) = pair[1];
            !(probability <= next_probability && time_ns <= next_time_ns)
        });
        if let Some(pair_index) = falling {
            // Rows count from 1, and the second row of the pair is at fault.
            let row = pair_index + 2;
            let message = ErrorMessage::new(format!(
                "probabilities and values must not decrease, but they do in row {row}"
            ));
            checker.check(false, "", &[], message);
        }

        let possible = |ns: f64| (0.0..=MAX_DURATION_NS as f64).contains(&ns);
        let mean_ns = ServiceDistribution::Empirical {
            quantiles: quantiles.clone(),
        }
        .mean_ns();
        let is_valid = quantiles.iter().all(|&(_, time_ns)| possible(time_ns))
            && possible(mean_ns)
            && mean_ns > 0.0;
        let message = ErrorMessage::new("the service times must not be negative or all 0");
        checker.check(is_valid, "", &[], message);
    }

    fn allowed(&self) -> (&'static str, String) {
        ("", "a CSV file".into())
    }
}

/// Parses a table with a `probability` column and a value column. Monotonicity is validated
/// separately.
fn parse_quantiles(text: &str) -> Result<Vec<(f64, f64)>, String> {
    let text = &text.replace("\r\n", "\n").replace('\r', "\n");
    let is_probability = |name: &str| name.eq_ignore_ascii_case("probability");
    let header =
        Header::find(text, is_probability).ok_or("the header has no column `probability`")?;
    let probability_column = header.names.iter().position(|name| is_probability(name));
    let probability_column = probability_column.expect("it was required");
    let (value_column, unit_ns) = find_value_column(&header.names)?;

    let mut splitter = Splitter::new(header.separator);
    let mut rows = Vec::new();
    for (line, row) in header.list_rows(text) {
        let row = splitter.split(row);
        if row.width() != header.names.len() {
            return Err(format!(
                "line {line} must have as many columns as the header"
            ));
        }
        let cell = |column| row.get(column).unwrap_or_default().to_owned();
        rows.push((line, [cell(probability_column), cell(value_column)]));
    }

    let styles = [0, 1].map(|column| {
        let cells = rows.iter().map(|(_, cells)| cells[column].as_str());
        NumberStyle::of(cells, header.separator)
    });
    let mut quantiles = Vec::new();
    for (line, cells) in &rows {
        let parse = |column: usize| {
            let Some(text) = styles[column].normalize(&cells[column]) else {
                return Err(format!(
                    "line {line} has a comma or a point that could separate thousands or decimals"
                ));
            };
            let number = text.parse().ok().filter(|number: &f64| number.is_finite());
            number.ok_or_else(|| format!("line {line} must contain two numbers"))
        };
        quantiles.push((parse(0)?, parse(1)? * unit_ns));
    }
    Ok(quantiles)
}

/// Returns the index of the column of the values, and its unit in nanoseconds. That is `value_ms`, or else the only
/// column whose name ends in a unit.
fn find_value_column(names: &[String]) -> Result<(usize, f64), String> {
    let mut columns = Vec::new();
    for (index, name) in names.iter().enumerate() {
        for (suffix, unit_ns) in VALUE_UNITS {
            match name.to_lowercase().strip_suffix(suffix) {
                Some("value") => return Ok((index, unit_ns)),
                Some(_) => columns.push((index, unit_ns)),
                None => {}
            }
        }
    }

    match columns[..] {
        [column] => Ok(column),
        [] => Err("the header has no column whose name ends in a unit".to_owned()),
        [(first, _), (second, _), ..] => {
            let [first, second] = [first, second].map(|index| names[index].escape_debug());
            Err(format!(
                "either `{first}` or `{second}` could hold the values"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_median_and_a_standard_deviation_give_the_moments_of_a_log_normal() {
        let Moments { mean_ns, cv } = from_median(167e6, 5e6);
        assert!((mean_ns - 167_074_767.0).abs() < 1.0, "{mean_ns}");
        assert!((cv - 0.029_926_7).abs() < 1e-7, "{cv}");
    }

    #[test]
    fn quantiles_are_read_as_spreadsheets_and_r_write_them() {
        for text in [
            "probability,samples,value_ms\n0,\"1,200,000\",10\n1,\"1,300,000\",30\n",
            "\"\",\"probability\",\"value_ms\"\n\"1\",0,10\n\"2\",1,30\n",
            "\u{feff}probability, value_ms\r\n0, 10\r\n  \r\n1, 30\r\n,\r\n",
            "note,probability,value_ms\n\"two\nlines, \"\"quoted\"\"\",0,10\n,1,30",
            "Latency;\n\nProbability;Value_MS\n0,0;10,0\n1;30",
            "probability\twindow_s\tvalue_ms\r0\t60\t10\r1\t60\t30",
        ] {
            assert_eq!(
                parse_quantiles(text),
                Ok(vec![(0.0, 10e6), (1.0, 30e6)]),
                "{text}"
            );
        }
    }

    #[test]
    fn a_malformed_row_of_quantiles_is_named_by_its_line() {
        for (row, problem) in [
            ("1,1,200", "must have as many columns as the header"),
            ("1", "must have as many columns as the header"),
            ("1,x", "must contain two numbers"),
            (
                "1,\"1,200\"",
                "has a comma or a point that could separate thousands or decimals",
            ),
        ] {
            let text = format!("probability,value_ms\r\n0,10\r\n\r\n{row}\r\n");
            assert_eq!(parse_quantiles(&text), Err(format!("line 4 {problem}")));
        }
    }

    #[test]
    fn two_columns_that_could_hold_the_values_are_refused() {
        let error = parse_quantiles("probability,window_s,latency_ms\n0,60,10\n1,60,30");
        assert!(error.is_err_and(|error| error.contains("`window_s` or `latency_ms`")));
    }

    #[test]
    fn a_median_and_its_sd_are_written_as_they_were_stated() {
        for (median_ns, sd_ns) in [(50_000_000, 70_000_000), (167_000_000, 5_000_000), (1, 999)] {
            let mut moments = from_median(median_ns as f64, sd_ns as f64);
            let written = KeyVisitor::serialize(|keys| mean_and_cv(&mut moments, keys));
            let expected = [("median", median_ns), ("sd", sd_ns)]
                .map(|(key, ns)| (key.to_owned(), format_duration(ns).into()));
            assert_eq!(written, expected);
        }
    }

    #[test]
    fn two_percentiles_become_mean_and_cv() {
        let percentiles = Percentiles {
            p50_ns: Some(42e6),
            p99_ns: Some(300e6),
            ..Default::default()
        };
        let Moments { mean_ns, cv } = percentiles.moments();

        let sigma = libm::log1p(cv * cv).sqrt();
        let median_ns = mean_ns * libm::exp(-0.5 * sigma * sigma);
        assert!((median_ns / 42e6 - 1.0).abs() < 1e-12, "{median_ns}");
        // 2.326 is the z-score of the 99th percentile.
        let p99_ns = median_ns * libm::exp(2.326_347_874 * sigma);
        assert!((p99_ns / 300e6 - 1.0).abs() < 1e-9, "{p99_ns}");

        // The mean and either percentile must give the same distribution.
        let stated = Percentiles {
            mean_ns: Some(mean_ns),
            ..percentiles
        };
        for stated in [
            Percentiles {
                p50_ns: None,
                ..stated
            },
            Percentiles {
                p99_ns: None,
                ..stated
            },
        ] {
            assert!((stated.moments().cv / cv - 1.0).abs() < 1e-9, "{stated:?}");
        }
    }

    #[test]
    fn the_smallest_delay_is_positive_and_may_equal_the_maximum_but_not_the_mean() {
        let constant = |mean_ns| DelayDistribution::Constant { mean_ns };
        let uniform = |min_ns, max_ns| DelayDistribution::Uniform { min_ns, max_ns };
        let exponential = |min_ns, mean_ns| DelayDistribution::Exponential { mean_ns, min_ns };
        for (delay, rejected) in [
            (constant(1), None),
            (constant(0), Some("constant.mean")),
            (uniform(2, 2), None),
            (uniform(2, 1), Some("uniform.max")),
            (uniform(0, 1), Some("uniform.min")),
            (exponential(2, 3), None),
            (exponential(2, 2), Some("exponential.mean")),
            (exponential(0, 0), Some("exponential.min")),
        ] {
            let mut checker = Checker::default();
            delay.check(&mut checker);
            let keys: Vec<&str> = checker.errors.iter().map(|error| &*error.key).collect();
            assert_eq!(keys, rejected.as_slice(), "{delay:?}");
        }
    }
}
