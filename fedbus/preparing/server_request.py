"""Check the request for a run whose examples are on the server. This is quick, and needs neither torch nor a model."""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.agents.core.schemas import fields
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.errors import PreparationError
from fedbus.own_code.simulated import OwnCode
from fedbus.preparing.code_run import read_code
from fedbus.preparing.own_classes import check_own_classes, own_classes, with_teacher_and_student
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.statistics.fit_run import names_fit
from fedbus.requests.request import RunRequest


@dataclass(frozen=True)
class CheckedRequest:
    """A request whose sources fit together, with the own code and the own classes that it names.

    If it ``has_usable_labeller``, the requester has made sure that this machine has the labeller's key, file or model.
    """

    request: RunRequest
    code: OwnCode | None
    classes: DescribedClasses | None
    has_usable_labeller: bool = False


def checked_request(request: RunRequest) -> CheckedRequest:
    """Add the settings that own code and own classes imply, and check the result. Raise as ``check_sources`` does."""
    request, code = read_code(request)
    request = with_teacher_and_student(request)
    return CheckedRequest(request, code, check_sources(request))


def check_sources(request: RunRequest) -> DescribedClasses | None:
    """Return the request's own classes. Raise FedbusError for users or sources that a run on the server cannot have."""
    if request.draft.is_on(fields.SITES):
        raise WrongUsageError(
            "only a live run can have `sites`", hint="use fedbus run start, or fedbus.simulate(sites={NAME: FILE})"
        )
    if request.draft.is_on(fields.VISITORS):
        raise WrongUsageError("only a live run can have visitors", hint="use fedbus run start")
    # These are the description of the data, own training code, its first model and its interpreter. They belong to
    # runs at sites. A simulation with own code may use the last three too.
    for field in (fields.SCHEMA, fields.CODE, fields.INITIAL, fields.PYTHON):
        if request.source(field) is None:
            continue
        if request.is_live or field == fields.SCHEMA:
            raise WrongUsageError(f"`{field.key}` is only for runs at sites", hint="name them with `sites`")
        if request.source(fields.CODE) is None:
            raise WrongUsageError(f"`{field.key}` is for own code", hint="add `sources.code`")
    classes = own_classes(request)
    if classes is not None:
        check_own_classes(request)
    if request.source(fields.MODEL) and not names_fit(request):
        _check_pretrained(request)
    return classes


def _check_pretrained(request: RunRequest) -> None:
    """Check that a pretrained model comes with raw data, and without artifacts."""
    if request.source(fields.ARTIFACTS):
        raise WrongUsageError(
            "`sources.model` builds a model, and `sources.artifacts` names one; leave out one of them"
        )
    data = request.source(fields.DATA)
    if data is not None and not data.exists():
        raise PreparationError(f"{data} does not exist", hint="name a folder of photos, or a file with texts")
    if not is_raw(data):
        raise WrongUsageError(
            "`sources.model` needs photos or texts (`sources.data=PATH`); for a prepared dataset, build the model "
            "with fedbus artifacts build",
            hint="for a table, the model is linear or additive",
        )
