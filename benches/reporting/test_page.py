"""Tests how `report --write` rewrites its page. In benches, run `python3 -B -m unittest reporting.test_page`."""

import tempfile
import unittest
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

from .latency_chart import BOTTOM, LEFT, RIGHT, TOP, chart
from .page import Refusal, rewritten, tables_of
from .page_run import Conditions, PageRun, Table, clean_commit, output_of

CONDITIONS = Conditions(commit="0123abcd", machine="2 CPUs", rounds=3)
TABLE = Table(text="| a |\n| --- |\n| \\1 |", date="2026-01-31", ticks=1000, stolen_ticks=10)


def page_with(**parts: str) -> str:
    return "".join(f"On {name}:\n\n<!-- report: {name} -->\n\n{text}\n\n<!-- end -->\n\n" for name, text in parts.items())


class PageTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.file = self.folder / "target/run.json"

    def test_all_parts_are_replaced_and_the_prose_stays(self) -> None:
        page = rewritten(page_with(run="old", tls="old", nats="old"), "new", {"nats": TABLE.text, "tls": "fast"})
        self.assertEqual(page, page_with(run="new", tls="fast", nats=TABLE.text))

    def test_a_partial_run_is_refused(self) -> None:
        with self.assertRaisesRegex(Refusal, "lacks nats"):
            rewritten(page_with(run="old", tls="old", nats="old"), "new", {"tls": "fast"})

    def test_broken_markers_are_refused(self) -> None:
        page = page_with(run="old", tls="old")
        for broken in [page.replace("<!-- end -->", "", 1), page + page_with(tls="again"), page_with(tls="old")]:
            self.assertRaises(Refusal, tables_of, broken)

    def test_the_chart_has_a_line_for_each_column_on_a_logarithmic_axis(self) -> None:
        drawn = ElementTree.fromstring(chart("|\n|\n| 0 | 1 | 1 | 1 | 1 | 1 | 10 |\n| 1,000 | 10 | 1 | 1 | 1 | 1 | 1 |"))
        lines = [line.get("points") for line in drawn if line.get("stroke") in ["#0b6bcb", "#c2410c"]][::2]
        middle = round((TOP + BOTTOM) / 2)
        self.assertEqual(len(lines), 6)
        self.assertEqual((lines[0], lines[5]), (f"{LEFT},{BOTTOM} {RIGHT},{middle}", f"{LEFT},{middle} {RIGHT},{BOTTOM}"))

    def test_the_real_page_has_valid_markers(self) -> None:
        self.assertTrue(tables_of((Path(__file__).parents[2] / "docs/performance.md").read_text()))

    def test_a_run_continues_only_under_the_same_conditions(self) -> None:
        PageRun(self.file, CONDITIONS).add("tls", TABLE)
        self.assertEqual(PageRun(self.file, CONDITIONS).texts(), {"tls": TABLE.text})
        for other in [replace(CONDITIONS, commit="4567cdef"), replace(CONDITIONS, machine="4 CPUs"), replace(CONDITIONS, rounds=1)]:
            self.assertEqual(PageRun(self.file, other).texts(), {})

    def test_a_skipped_table_is_not_finished(self) -> None:
        run = PageRun(self.file, CONDITIONS)
        run.add("round-trip", replace(TABLE, text="Skipped: only root can mount loop devices."))
        self.assertEqual(run.texts(), {})

    def test_the_description_covers_the_tables_from_before_a_failure(self) -> None:
        PageRun(self.file, CONDITIONS).add("tls", TABLE)
        run = PageRun(self.file, CONDITIONS)
        run.add("nats", replace(TABLE, date="2026-02-01", stolen_ticks=50))
        self.assertRegex(run.description("NATS").replace("\n", " "), r"2026-01-31 and 2026-02-01.*0123abcd.*2 CPUs.* 3\.0% ")

    def test_a_dirty_checkout_is_refused(self) -> None:
        output_of("git", "init", "--quiet", self.folder)
        (self.folder / "new").touch()
        self.assertRaisesRegex(Refusal, "new", clean_commit, self.folder)
