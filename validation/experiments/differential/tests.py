"""Tests of the rule of agreement, of the limits on lag, and of the stored format. They need no other program."""

import tempfile
import unittest
from pathlib import Path

from .agreement import Comparison, find_end_of_outage, run_agrees
from .draw import draw_scenario
from .experiment import is_lagging
from .scenario import Clients, Fleet, Nginx, Run, Scenario
from .storage import read_scenarios, write_scenarios


def make_run(errors=100, p99_ms=500, end_s=20) -> Run:
    return Run(requests=1000, errors=errors, p99_ms=p99_ms, end_s=end_s)


def compare(real: list[Run], simulated: list[Run], **marks) -> Comparison:
    fleet, clients = Fleet(servers=1, workers=1, service_s=0.1, tail=2), Clients(rate=1)
    scenario = Scenario(duration_s=45, fleet=fleet, clients=clients, nginx=Nginx(), faults=[], runs=real, **marks)
    return Comparison(scenario, simulated)


GOOD, BAD = make_run(errors=0), make_run(errors=100)


class Agreement(unittest.TestCase):
    def test_each_value_must_lie_in_the_widened_range(self):
        simulated = [make_run(100, 500, 20), make_run(200, 1000, 30)]
        for key, lowest, highest in [("errors", 78, 242), ("p99_ms", 400, 1220), ("end_s", 18, 32)]:
            for value, agrees in [(lowest - 1, False), (lowest, True), (highest, True), (highest + 1, False)]:
                self.assertEqual(run_agrees(make_run(**{key: value}), simulated), agrees, (key, value))

    def test_the_end_counts_only_if_both_sides_have_an_outage(self):
        self.assertFalse(run_agrees(make_run(20, end_s=40), [make_run(20), make_run(19)]))
        self.assertTrue(run_agrees(make_run(19, end_s=40), [make_run(20), make_run(19)]))
        self.assertTrue(run_agrees(make_run(20, end_s=40), [make_run(20), make_run(19), make_run(19)]))

    def test_the_end_ignores_errors_after_the_duration(self):
        self.assertEqual(find_end_of_outage(list(range(200)), 100), 95)

    def test_the_majority_of_the_real_runs_decides(self):
        self.assertTrue(compare([GOOD, BAD], [GOOD]).is_tied())
        self.assertFalse(compare([GOOD, BAD], [GOOD]).agrees())
        self.assertTrue(compare([GOOD, BAD, GOOD], [GOOD]).agrees())

    def test_a_scenario_is_close_if_both_medians_are_near_the_real_range(self):
        real = [make_run(100, 500), make_run(200, 1000)]
        for key, lowest, highest in [("errors", 78, 252), ("p99_ms", 400, 1250)]:
            for median, is_close in [(lowest - 1, False), (lowest, True), (highest, True), (highest + 1, False)]:
                simulated = [make_run(**{key: value}) for value in (0, median, 9999)]
                self.assertEqual(compare(real, simulated).is_close(), is_close, (key, median))

    def test_a_verdict_is_unsafe_if_only_lbsim_meets_the_slo(self):
        self.assertTrue(compare([make_run(11, 600), make_run(10, 601)], [GOOD] * 16 + [BAD] * 4).is_unsafe())
        self.assertFalse(compare([BAD], [GOOD] * 15 + [BAD] * 5).is_unsafe())
        self.assertFalse(compare([BAD, make_run(10, 600)], [GOOD]).is_unsafe())
        self.assertTrue(compare([GOOD], [BAD]).is_cautious())

    def test_missing_and_stale_marks_are_problems(self):
        marks = {"otherwise": "a cause", "unsafe": "a cause"}
        for real, marked, problems in [(GOOD, {}, 0), (GOOD, marks, 2), (BAD, {}, 2), (BAD, marks, 0)]:
            self.assertEqual(len(compare([real], [GOOD], **marked).find_wrong_marks()), problems)


class Recording(unittest.TestCase):
    def test_each_kind_of_lag_discards_a_run(self):
        self.assertFalse(is_lagging([0.025] * 200 + [0.25], 0.25, 0.25))
        for lags in [([0.026], 0, 0), ([0] * 200 + [0.251], 0, 0), ([0], 0.251, 0), ([0], 0, 0.251)]:
            self.assertTrue(is_lagging(*lags))

    def test_a_file_keeps_every_setting_and_rejects_unknown_keys(self):
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "drawn.toml")
        scenarios = {f"seed-{seed}": draw_scenario(seed) for seed in range(100)}
        write_scenarios(path, scenarios)
        self.assertEqual(read_scenarios(path), scenarios)

        path.write_text(path.read_text().replace("workers", "wokers"))
        with self.assertRaisesRegex(SystemExit, "drawn.toml: unknown key `seed-0.fleet.wokers`"):
            read_scenarios(path)
