"""Put the blocks of a study in a paper's order, and write its page."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from fedbus.data.wording import number_of
from fedbus.statistics.paper.appendix import plan_table
from fedbus.statistics.paper.blocks import Block, block_html
from fedbus.statistics.paper.comparisons import exposure_figures, site_figures, validation_blocks
from fedbus.statistics.paper.descriptions import description_blocks
from fedbus.statistics.paper.entries import finished, sentences, tally
from fedbus.statistics.paper.markup import Markup, element
from fedbus.statistics.paper.models import model_table
from fedbus.statistics.paper.names import with_readable_names
from fedbus.statistics.studies.method import without_false_claim
from fedbus.statistics.studies.plan import ModelEntry
from fedbus.statistics.studies.results import StudyResult
from fedbus.statistics.studies.results.inference import Described
from fedbus.statistics.studies.results.models import ModelResult

_TOPICS = (("flow", "baseline", "curves"), ("model",), ("site_effects",), ("validation", "calibration"))
"""The kinds of results in each paragraph of the methods. The first begins with the run itself."""
_STYLE = Path(__file__).with_name("style.css")
_PAGE = """<!doctype html>
<html lang="en" class="fedbus-page">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'">
{title}
{style}
</head>
<body><main>{article}</main></body>
</html>
"""
"""The dashboard's study/paper.tsx cuts the elements ``style`` and ``main`` out of this."""


class Paper:
    """The page of a study. The titles of its ``blocks`` begin with their numbers."""

    def __init__(self, study: StudyResult, run: str, *, is_rehearsal: bool = False) -> None:
        self.study = study
        self.blocks = list(_numbered(_blocks(with_readable_names(study))))
        self._title = study.plan.title or run
        sites = number_of(len(study.plan.sites), "sites")
        self._source = f"Rehearsal “{run}” on the local files of {sites}" if is_rehearsal else f"Run “{run}” at {sites}"

    def page(self) -> str:
        """Return report.html."""
        title = element("title", f"{self._title} – fedbus")
        return _PAGE.format(title=title, style=_style(), article=self._article())

    def fragment(self) -> str:
        """Return the paper for a notebook. Its styles apply to nothing else there."""
        return _style() + self._article()

    def _article(self) -> Markup:
        study = self.study
        front = [element("h1", self._title), element("p", f"{self._source}: {tally(study)}.", class_="lead")]
        front += [_banner("Warning:", warning) for warning in study.warnings]
        front += [_banner("Refused", line) for line in study.refusals]
        if methods := methods_of(study):
            front += [element("h2", "Methods"), *(element("p", paragraph) for paragraph in methods)]
        cards = map(block_html, [*self.blocks, plan_table(study)])
        return element("article", element("section", *front), *cards, class_="fedbus-paper")


def methods_of(study: StudyResult) -> list[str]:
    """Return the paragraphs of methods. There are none if no analysis has a result."""
    results = [result for result in study.results if isinstance(result, Described)]
    if not results:
        return []
    topics = []
    for kinds in _TOPICS:
        in_order = [result for kind in kinds for result in results if result.kind == kind]
        topics.append([sentence for result in in_order for sentence in result.method])
    topics[0] = [*without_false_claim(study.method, study.minimum), *topics[0]]
    return [sentences(*topic) for topic in topics if topic]


def _blocks(study: StudyResult) -> Iterator[Block]:
    yield from description_blocks(study)
    for model in finished(study, ModelEntry, ModelResult):
        yield model_table(*model, study)
    yield from exposure_figures(study)
    yield from site_figures(study)
    yield from validation_blocks(study)


def _numbered(blocks: Iterator[Block]) -> Iterator[Block]:
    counts: Counter[str] = Counter()
    for block in blocks:
        counts[block.noun] += 1
        yield replace(block, title=f"{block.noun} {counts[block.noun]}. {block.title}")


def _banner(kind: str, text: str) -> Markup:
    return element("p", element("b", kind), " ", text, class_="banner")


def _style() -> Markup:
    return element("style", Markup(_STYLE.read_text("utf-8")))
