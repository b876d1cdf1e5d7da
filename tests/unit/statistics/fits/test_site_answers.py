"""What the coordinator concludes from the answers of all sites together."""

import re

import pytest

from fedbus.agents.core.schemas.fits import CodedLabels, FitAnswer, Remark
from fedbus.data.tables.label_meanings import digest_of
from fedbus.statistics.fits.results.site_notes import remarked_columns
from fedbus.statistics.fits.site_answers import label_conflicts, missing_ids, on_other_labels


@pytest.mark.parametrize(
    ("with_repeats", "at_lyon", "is_refused"),
    [
        (None, "guessed", True),
        (None, "none", False),
        (None, "plain", False),
        ("named", "named", False),
        ("named", "none", True),
        ("named", "plain", True),
        ("plain", "plain", False),
        ("guessed", None, False),
    ],
)
def test_a_site_without_repeats_stops_a_fit_only_if_its_ids_could_hide_them(with_repeats, at_lyon, is_refused):
    answers = {
        "bern": FitAnswer(min_count=10, ids=with_repeats, counts_persons=bool(with_repeats)),
        "lyon": FitAnswer(min_count=10, ids=at_lyon),
    }
    refusal = missing_ids(answers, "ill", is_clustered=bool(with_repeats), in_plan=False)
    assert re.findall("bern|lyon", refusal) == ["lyon"] * is_refused


def labelled(column="sex", **values):
    labels = CodedLabels(column=column, values={digest_of(label): value for label, value in values.items()})
    return FitAnswer(min_count=10, labels=[labels])


@pytest.mark.parametrize(
    ("at_lyon", "names", "stops", "warns"),
    [
        (labelled(male=1), {}, False, False),
        (labelled(male=1), {"sex": {1: "male"}, "arm": {1: "drug"}}, False, False),
        (labelled(male=1), {"sex": {2: "male"}}, False, True),
        (labelled(unknown=1), {}, False, True),
        (labelled(male=2, female=1), {}, True, False),
        (labelled("partner", male=2), {}, False, False),
        (None, {}, False, False),
    ],
)
def test_one_label_with_two_codes_stops_and_one_code_with_two_labels_warns(at_lyon, names, stops, warns):
    answers = {"bern": labelled(male=1, female=2), "lyon": at_lyon}
    assert ([*label_conflicts(answers, in_plan=True)], len(on_other_labels(answers, names))) == (["sex"] * stops, warns)


@pytest.mark.parametrize(
    ("counts", "words"),
    [((12, 30), "42 rows at 2 sites"), ((12, None), "over 12 rows at 2 sites"), ((None,), "at 1 site")],
)
def test_the_invalid_rows_of_a_column_add_up_as_far_as_the_sites_may_count_them(counts, words):
    remarks = [Remark(kind="missing_misfits", column="age", rows=rows) for rows in counts]
    assert remarked_columns(remarks) == f"'age' ({words})"
