"""Write the comparison of two models, ``a`` and ``b``, into the output folder of ``fedbus evaluate``."""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.process.outputs import Output
from fedbus.models.comparison import ModelComparison
from fedbus.reports.confusion_plot import confusion_matrices
from fedbus.reports.content import Confusion

_COMPARISONS = Output("comparison")
_JSON = "comparison.json"
_SVG = "comparison.svg"


def check_comparison_outputs(out: Path) -> None:
    """Raise OutputTakenError unless a comparison may replace the files in ``out``."""
    _COMPARISONS.check(out / _JSON, out / _SVG)


def write_comparison(result: ModelComparison, out: Path) -> None:
    """Write ``comparison.json`` and ``comparison.svg`` (both confusion matrices) into ``out``."""
    confusion = Confusion(base=result.a.by_class.confusion, final=result.b.by_class.confusion)
    names = Path(result.a.name).name, Path(result.b.name).name
    # The classes of a model that estimates a number are ranges of it.
    is_classifier = bool(result.a.measures)
    labels = ("true class", "predicted class") if is_classifier else ("true value", "estimate")
    svg = confusion_matrices(confusion, result.classes, names, labels)
    text = result.model_dump_json(indent=2) + "\n"
    _COMPARISONS.write_all(out, {_JSON: text.encode(), _SVG: svg.encode()})
