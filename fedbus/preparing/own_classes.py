"""Complete and check a request to learn the operator's own classes from unlabelled photos."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.class_names import as_given, lookup_key
from fedbus.data.errors import ClassNamesError, PreparationError
from fedbus.data.wording import quoted
from fedbus.preparing.raw_sources import is_raw, may_have_photos
from fedbus.preparing.statistics.fit_run import names_fit
from fedbus.requests.given_classes import given_classes
from fedbus.requests.request import RunRequest

_HEADINGS = ("name", "names", "class", "classes", "label", "labels", "category", "categories")
"""Words that head a column of names, and are hardly a class."""
_DESCRIBED = re.compile(r"(.+?)(?::| [-–=]) \S+ \S")
"""A name, a separator, and at least two further words."""


def own_classes(request: RunRequest) -> DescribedClasses | None:
    """Return the classes that a request names, if any. Raise FedbusError if a labeller cannot choose among them."""
    entries = request.draft.get(fields.CLASSES)
    if entries is None:
        return None
    return checked_for_labeller(given_classes(entries, request.folder))


def checked_for_labeller(classes: DescribedClasses) -> DescribedClasses:
    """Return the classes with plain blanks. Raise ClassNamesError for slips that a labeller would take for classes."""
    first = classes.names[0]
    if lookup_key(first).removesuffix(":") in _HEADINGS and not classes.descriptions:
        raise ClassNamesError(
            f"the first class, {quoted(first)}, looks like a heading",
            hint="remove it, or move it down if it is a class",
        )
    if not classes.descriptions and _have_descriptions(classes.names):
        raise ClassNamesError(
            f"the class {quoted(first)} looks like a name with its description",
            hint="write a CSV file with the header name,description",
        )
    name, count = Counter(map(lookup_key, as_given(classes.names))).most_common(1)[0]
    if count > 1:
        raise ClassNamesError(f"the class {quoted(name)} is listed {count} times", hint="list each class once")
    descriptions = {_with_plain_blanks(name): text for name, text in classes.descriptions.items()}
    return DescribedClasses(tuple(map(_with_plain_blanks, classes.names)), descriptions)


def _have_descriptions(names: Sequence[str]) -> bool:
    """Return whether all names are like "glass: a bottle or jar". "apple: red" beside "apple: green" is a name."""
    starts = {match[1] for match in map(_DESCRIBED.match, names) if match}
    return len(starts) == len(names)


def _with_plain_blanks(name: str) -> str:
    """Replace non-breaking and repeated blanks, which a model would read as other tokens."""
    return " ".join(name.split())


def with_teacher_and_student(request: RunRequest) -> RunRequest:
    """Make SigLIP 2 the default labeller and the default model of a request that names classes."""
    if fields.CLASSES not in request.draft:
        return request
    if request.draft.written(fields.LABELLER) is None:
        request = request.changed(fields.LABELLER.to("model")).with_defaults(fields.LABEL_MODEL.to(SIGLIP))
    if request.draft.written(fields.MODEL) is None and not names_fit(request):
        request = request.changed(fields.MODEL.to(SIGLIP))
    return request


def check_own_classes(request: RunRequest) -> None:
    """Raise FedbusError if a request with classes lacks photos, or rules out a pretrained model or a labeller."""
    _check_photos(request.source(fields.DATA))
    for field in (fields.ARTIFACTS, fields.CODE):
        if request.source(field):
            raise WrongUsageError(
                f"`sources.classes` gives a pretrained model a new head, and `{field.key}` has its classes already",
                hint="leave out one of them",
            )
    held_out = request.source(fields.HELD_OUT)
    if held_out:
        _check_photos(held_out, fields.HELD_OUT.key)
    if names_fit(request):
        raise WrongUsageError("`sources.classes` needs a pretrained model", hint="leave `sources.model` out")
    if request.draft.written(fields.LABELLER) == "truth":
        raise WrongUsageError(
            "`sources.classes` needs a labeller",
            hint="leave `labelling.provider` out; to learn the names of the photos' folders, leave the classes out",
        )


def _check_photos(source: Path | None, key: str = fields.DATA.key) -> None:
    if source is None:
        raise WrongUsageError(
            "`sources.classes` needs `sites`, `visitors.places`, or photos to label", hint=f"add `{key}=FOLDER`"
        )
    if not source.exists():
        raise PreparationError(f"{source} does not exist", hint="name a folder of photos")
    if not is_raw(source):
        raise WrongUsageError(
            f"{source} is a prepared dataset, whose classes are fixed",
            hint=f"name the original photos with `{key}=FOLDER`, or leave `sources.classes` out",
        )
    if not may_have_photos(source):
        raise WrongUsageError(
            f"`sources.classes` is for a folder of photos, and {source} is none",
            hint="leave it out: the labels of a table or of texts name their classes",
        )
