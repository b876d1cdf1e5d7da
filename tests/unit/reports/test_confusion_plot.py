"""The SVG of two confusion matrices has the right classes. matplotlib writes each text that it draws into a comment."""

from __future__ import annotations

import re
from xml.etree import ElementTree

from fedbus.reports.confusion_plot import confusion_matrices
from fedbus.reports.content import Confusion
from fedbus.reports.text.classes import MAX_CLASSES


def texts(svg: str) -> list[str]:
    """Return all texts of an SVG in drawing order."""
    return re.findall(r"<!-- (.*?) -->", svg)


def test_with_many_classes_the_most_frequent_are_shown_and_the_others_summed_up() -> None:
    """Class 0 never occurs, class 1 is the rarest of one too many, and every example is predicted as class 0."""
    counts = [0, *range(1, MAX_CLASSES + 2)]
    matrix = tuple((count, *[0] * (len(counts) - 1)) for count in counts)
    names = [f"c{index}" for index in range(len(counts))]
    drawn = texts(confusion_matrices(Confusion(base=matrix, final=matrix), names))
    assert {text for text in drawn if re.fullmatch(r"c\d+", text)} == set(names[2:])
    assert drawn.count("others") == 2
    assert drawn.count("100") == 2 * MAX_CLASSES


def test_a_matrix_with_all_classes_has_no_column_for_others() -> None:
    counts = ((3, 1), (0, 2))
    assert "others" not in texts(confusion_matrices(Confusion(base=counts, final=counts), ["a", "b"]))


def test_class_names_without_glyphs_give_a_valid_svg_and_no_warning() -> None:
    """Pytest turns warnings into errors."""
    names = ("a\x00b\x1b[31m\x07\r\nnew", "\u202eRTL", "\uffff漢字 $x^{$", "\u0300" * 200)
    counts = tuple(tuple(int(row == column) for column in range(4)) for row in range(4))
    svg = confusion_matrices(Confusion(base=counts, final=counts), names)
    assert ElementTree.fromstring(svg).tag == "{http://www.w3.org/2000/svg}svg"
