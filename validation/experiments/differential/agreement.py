"""The rule that decides whether lbsim agrees with a real proxy."""

import dataclasses
import statistics

import rig

from .scenario import Run, Scenario

REPLICATIONS = 20
# The range of the simulated runs is widened by this share. The other margins allow for small counts, for the
# overhead of the real programs, and for the phase of a health check.
MARGIN, MARGIN_ERRORS, MARGIN_P99_MS, MARGIN_END_S = 0.2, 2, 20, 2
# With fewer errors, the last error alone would determine the end of the outage.
MIN_OUTAGE_ERRORS = 20
# The SLO allows this share of errors, and a p99 of this multiple of the p99 of the service time.
SLO_ERROR_RATE, SLO_SLOWDOWN = 0.01, 3
EXPONENTIAL_TAIL = 4.6
# lbsim gives a verdict if at least this share of its runs do.
VERDICT_SHARE = 0.8
# A scenario is close if the simulated medians are within this factor of the range of the real runs. This measure
# is stricter, because the rule of agreement gives credit for a wide simulated range.
CLOSE_FACTOR = 1.25


def find_end_of_outage(error_times_s: list[float], duration_s: float) -> float:
    """Returns the time by which 95% of the errors within the duration had happened, or 0 without such errors."""
    times_s = [time_s for time_s in error_times_s if time_s < duration_s]
    return rig.quantile(times_s, 0.95) if times_s else 0


def run_agrees(real: Run, simulated: list[Run]) -> bool:
    errors = [run.errors for run in simulated]
    if not (1 - MARGIN) * min(errors) - MARGIN_ERRORS <= real.errors <= (1 + MARGIN) * max(errors) + MARGIN_ERRORS:
        return False

    p99s_ms = [run.p99_ms for run in simulated]
    if not (1 - MARGIN) * min(p99s_ms) <= real.p99_ms <= (1 + MARGIN) * max(p99s_ms) + MARGIN_P99_MS:
        return False

    ends_s = [run.end_s for run in simulated if run.errors >= MIN_OUTAGE_ERRORS]
    if real.errors < MIN_OUTAGE_ERRORS or real.end_s is None or 2 * len(ends_s) < len(simulated):
        return True
    return min(ends_s) - MARGIN_END_S <= real.end_s <= max(ends_s) + MARGIN_END_S


def is_median_close(real: list[float], simulated: list[float], margin: float = 0) -> bool:
    lowest = min(real) / CLOSE_FACTOR - margin
    highest = max(real) * CLOSE_FACTOR + margin
    return lowest <= statistics.median(simulated) <= highest


@dataclasses.dataclass
class Comparison:
    scenario: Scenario
    simulated: list[Run]

    def count_agreeing_runs(self) -> int:
        return sum(run_agrees(real, self.simulated) for real in self.scenario.runs)

    def agrees(self) -> bool:
        return 2 * self.count_agreeing_runs() > len(self.scenario.runs)

    def is_tied(self) -> bool:
        return 2 * self.count_agreeing_runs() == len(self.scenario.runs)

    def is_close(self) -> bool:
        real, simulated = self.scenario.runs, self.simulated
        if not is_median_close([run.errors for run in real], [run.errors for run in simulated], MARGIN_ERRORS):
            return False
        return is_median_close([run.p99_ms for run in real], [run.p99_ms for run in simulated])

    def meets_slo(self, run: Run) -> bool:
        fleet = self.scenario.fleet
        service_p99_ms = 1000 * fleet.service_s * (fleet.tail or EXPONENTIAL_TAIL)
        return run.errors <= SLO_ERROR_RATE * run.requests and run.p99_ms <= SLO_SLOWDOWN * service_p99_ms

    def has_wrong_verdict(self, meets_slo: bool) -> bool:
        """Returns whether lbsim gives this verdict, although no real run does."""
        if any(self.meets_slo(run) == meets_slo for run in self.scenario.runs):
            return False
        count = sum(self.meets_slo(run) == meets_slo for run in self.simulated)
        return count >= VERDICT_SHARE * len(self.simulated)

    def is_unsafe(self) -> bool:
        return self.has_wrong_verdict(meets_slo=True)

    def is_cautious(self) -> bool:
        return self.has_wrong_verdict(meets_slo=False)

    def find_wrong_marks(self) -> list[str]:
        problems = []
        if self.agrees() and self.scenario.otherwise:
            problems.append("agrees now. Remove its `otherwise`")
        if not self.agrees() and not self.scenario.otherwise:
            problems.append("disagrees. Repair the model, or state the cause in `otherwise`")
        if self.is_unsafe() and not self.scenario.unsafe:
            problems.append("meets the SLO only in lbsim. Repair the model, or state the cause in `unsafe`")
        if not self.is_unsafe() and self.scenario.unsafe:
            problems.append("has a safe verdict now. Remove its `unsafe`")
        return problems
