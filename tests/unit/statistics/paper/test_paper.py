"""The paper of a study, from made-up results."""

import csv
import re
from types import SimpleNamespace
from xml.etree import ElementTree

import pytest

from fedbus.bus.process.outputs import OutputTakenError
from fedbus.bus.process.receipts import RECEIPT
from fedbus.cli.results.report import print_study
from fedbus.reports.paper_files import paper_files, paper_of
from fedbus.reports.write import replace_report
from fedbus.statistics.estimate_text import Interval, interval_text
from fedbus.statistics.paper.document import Paper, methods_of
from fedbus.statistics.paper.figures.forest import Forest, ForestRow
from fedbus.statistics.paper.figures.panel import TALLEST, WIDE
from fedbus.statistics.paper.models import contrast_text
from tests.support.papers import awkward_study

STUDY = awkward_study()
PAPER = Paper(STUDY, "trial")


def text_of(file):
    return " ".join(ElementTree.parse(file).getroot().itertext())


def test_blocks_are_numbered_in_the_order_of_a_paper():
    beginnings = ["Figure 1. Selection", "Table 1. Characteristics", "Figure 2. Survival", "Table 2. died"]
    assert PAPER.blocks[3].title.endswith("died: logistic regression (model adjusted), not adjusted for the site")
    for block, beginning in zip(PAPER.blocks, beginnings, strict=False):
        assert block.title.startswith(beginning)
    assert re.search("Rows repeat.*models.rare: hospital-3.*Methods.*Figure 1.*missing if 999", PAPER.page())
    assert methods_of(STUDY) == ["Sites sent sums.", "Models were logistic."]


@pytest.mark.parametrize("is_rehearsal", [False, True])
def test_only_the_paper_of_a_simulated_run_is_headed_as_a_rehearsal(is_rehearsal):
    started = SimpleNamespace(simulated=object() if is_rehearsal else None)
    view = SimpleNamespace(run="trial", started=started, study_result=STUDY)
    page = paper_of(view).page()
    assert ("Rehearsal “trial”" in page, "Run “trial”" in page) == (is_rehearsal, not is_rehearsal)
    view.study_result = None
    assert paper_of(view) is None


def test_the_table_of_patients_adds_nothing_to_hidden_counts():
    assert PAPER.blocks[1].grids[0].rows[-1].cells == ["< 10", "hidden (12%)", "60 (6.7%)"]


def test_models_are_compared_for_the_same_step_and_name_their_interactions(tmp_path):
    replace_report(tmp_path, paper_files(PAPER))
    figure = text_of(tmp_path / "figure-3.svg")
    assert "age: per 10" in figure
    assert figure.count("1.49 (1.23 to 1.81)") == 2
    assert "interacting (at arm = placebo)" in figure


def test_an_interaction_is_not_worded_as_a_comparison_of_two_groups():
    _, arm = STUDY.results[0].coefficients
    both = arm.model_copy(update={"term": "arm:sex", "level": "low, male", "reference": "placebo, female"})
    assert contrast_text(both) == "low, male"


def test_files_keep_all_digits_and_notes_and_no_formula(tmp_path):
    replace_report(tmp_path, paper_files(PAPER))
    _, arm, *_ = csv.DictReader((tmp_path / "coefficients.csv").read_text().splitlines())
    assert (arm["model"], float(arm["estimate"]), arm["ratio_high"]) == ("adjusted", 1 / 3, "inf")
    assert arm["level"].startswith("'=<b>")
    assert arm["notes"] == "Rows repeat. Events are few."
    assert "=<b>&" in text_of(tmp_path / "figure-1.svg")


def test_a_later_report_removes_only_files_of_earlier_ones(tmp_path):
    replace_report(tmp_path, paper_files(PAPER))
    assert (tmp_path / "site_effects.csv").exists()
    own = tmp_path / "validation.csv"
    own.write_text("id,age")
    paths = replace_report(tmp_path, paper_files(Paper(awkward_study(is_masked=True), "masked")))
    assert set(tmp_path.iterdir()) == {*paths, own, tmp_path / RECEIPT}
    assert tmp_path / "site_effects.csv" not in paths
    assert re.search("Secure aggregation hides.*Random effects.*I² = 42%", text_of(tmp_path / "figure-4.svg"))


def test_somebodys_own_file_stops_the_report_before_it_writes(tmp_path):
    own = tmp_path / "baseline.csv"
    own.write_text("id,age")
    with pytest.raises(OutputTakenError):
        replace_report(tmp_path, paper_files(PAPER))
    assert list(tmp_path.iterdir()) == [own]


def test_the_terminal_ends_with_refusals_and_obeys_no_label(capsys):
    print_study(STUDY)
    printed = capsys.readouterr().out
    assert printed.endswith("refused models.rare: hospital-3 has small cells\nwarning: Rows repeat.\n")
    assert "\x1b[/" not in printed


@pytest.mark.parametrize(
    ("interval", "is_ratio", "text"),
    [
        ((-0.1, -0.3, 0.1), True, "0.90 (0.74 to 1.11)"),
        ((0.003, 0.001, 0.005), True, "1.0030 (1.0010 to 1.0050)"),
        ((-2.9, -3.1, -2.7), True, "0.055 (0.045 to 0.067)"),
        ((1.37, 0.864, 1.88), False, "1.37 (0.86 to 1.88)"),
        ((0, -800, 800), True, "1.00 (0 to ∞)"),
        ((120.02, 120.0, 120.04), False, "120.02 (120.00 to 120.04)"),
        ((0, 0, 0), False, "0 (0 to 0)"),
    ],
)
def test_any_interval_has_readable_digits_and_a_plot_that_fits_on_pages(interval, is_ratio, text):
    interval = Interval(*interval)
    assert interval_text(interval, is_ratio=is_ratio) == text
    panels = Forest("Site", [], "Effect", is_ratio, [ForestRow("bern", interval)] * 60).draw(WIDE)
    assert max(panel.height for panel in panels) <= TALLEST
