"""The values that real users send.

A real user explains a problem only with a code from this module, because the text of an error can quote its data.
"""

from __future__ import annotations

from typing import Annotated, Literal, Self, get_args

from pydantic import AfterValidator, FailFast, Field, StringConstraints, model_validator

from fedbus.agents.core.schemas.fits import MAX_ROW_EPSILON, Calibration
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION, OtherVersion
from fedbus.agents.core.schemas.results import LEFT_OUT, MAX_METRICS, Count, LeftOut, Loss, MetricName
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.bus.schemas.values import Frozen, Name, Ref, Sha256, optional

MAX_WEIGHT = 1_000_000
"""Largest weight of a real user's update. A user with more examples trains on all, and counts as that many.

The limit bounds a round's integer sum before any user has declared its size."""
MAX_CELLS = 100_000
"""Most cells of a confusion matrix that are not 0."""
MAX_SITE_BYTES = 4 << 20
"""Largest summary of a site's data, and largest evaluation."""
EXCUSED = "excused"
"""The value of ``UpdateRejected.attempt``, which otherwise names an upload, when a round gives up a site's task."""
NO_NEW_SUMS = "no site has sent sums; the model stays as it is"
"""The reason for dropping a round on request from which all sites were excused. That is no fault."""
BINS = 256
"""Bins of the histograms from which the AUC is computed."""
MAX_HALVINGS = 16
"""Most times that a bin with many examples is halved into parts, which makes the AUC more exact. Smaller parts would be
below the precision of float32."""
Bin = tuple[Count, Count, Count, Count]
"""A class, a bin of its histogram, and the numbers of examples in that bin: those of the class, and the others."""
BinPart = tuple[Count, Count, Annotated[int, Field(ge=2, lt=2 << MAX_HALVINGS)], Count, Count]
"""A class, a bin, a part of it, and the same two counts. The bin is part 1, and part p splits into 2p and 2p + 1."""
POSITIONS = BINS << MAX_HALVINGS
"""The length of the histograms' axis, in the smallest parts of bins."""
SPAN_LIMITS = 9


def _ascending(limits: tuple[int, ...]) -> tuple[int, ...]:
    if list(limits) != sorted(limits):
        raise ValueError("the limits of a span must ascend")
    return limits


_Position = Annotated[int, Field(ge=0, lt=POSITIONS)]
_Limits = Annotated[
    tuple[_Position, ...], Field(min_length=SPAN_LIMITS, max_length=SPAN_LIMITS), AfterValidator(_ascending)
]
Span = tuple[Count, Count, Count, _Limits]
"""A class, the same two counts for a group of examples, and the positions that divide the group into eighths."""
Spans = Annotated[tuple[Span, ...], Field(max_length=MAX_CELLS), FailFast()]
Cells = Annotated[tuple[tuple[Count, Count, Count], ...], Field(max_length=MAX_CELLS), FailFast()]
TRAINING_PREFIX = "train_"
"""Marks a metric of the training whose name would otherwise stand for a score on held-out examples."""

# A site holds back data that have changed in so few rows that a comparison with its earlier results would reveal them.
Waiting = Literal["undecided", "declined", "held_back"]
RunWaiting = Literal[Waiting, "inexact", "few_photos"]
WAITING: tuple[RunWaiting, ...] = get_args(RunWaiting)
"""The problems that a site's operator can end at any moment. They never make a run fail."""
Problem = Literal[
    "missing_column",
    "unreadable_column",
    "other_unit",
    "unknown_class",
    "unfit_data",
    "no_labels",
    "other_code",
    "code_failed",
    "code_timeout",
    "wrong_shape",
    "not_finite",
    "too_large",
    "unprotected",
    "other_run",
    "failed",
    "away",
    "busy",
    "revoked",
    "kept",
    "too_few",
    "few_labels",
    "no_evaluate",
    "one_class",
    "no_events",
    "negative_time",
    "few_rows",
    "few_cases",
    "few_persons",
    "many_steps",
    "refused_step",
    "needs_noise",
    "no_budget",
    "own_noise",
    "small_cells",
    "last_only",
    "too_noisy",
    "unapproved",
    "outdated",
    RunWaiting,
]
PROBLEMS: dict[Problem, str] = {
    "missing_column": "it lacks or withholds a column",
    "unreadable_column": "a column of its table has another type, or cells with two readings",
    "other_unit": "a column of its table has another unit",
    "unknown_class": "it has a class that the run lacks",
    "unfit_data": "its data do not fit the model",
    "no_labels": "its photos have no labels, and need a run with --classes",
    "other_code": "it has other code than the run",
    "code_failed": "its code raised an error",
    "code_timeout": "its code exceeded the time limit",
    "wrong_shape": "its code returned a result of the wrong form",
    "not_finite": "its result has a NaN or an infinity",
    "too_large": "its update has values that are too large",
    "unprotected": "it demands more protection than the run has",
    "other_run": "it takes part only in another run",
    "failed": "it has an error, which only its own log shows",
    "away": "it is not connected",
    "busy": "it was still at work, and takes part in a later round",
    "revoked": "its invitation is revoked or has expired",
    "kept": "it keeps its scores to itself",
    "too_few": "it has too few held-out examples to share scores, or its own code reports too few",
    "few_labels": "it has fewer photos with a label or a guess than its --min-count",
    "no_evaluate": "its code has no function evaluate",
    # These concern a fit. An event is the observed outcome in a survival model. A site's rules are its limits on what
    # the sums may reveal, such as --min-count, the fewest rows that a figure may describe.
    "inexact": "it has small cells for its operator to approve, or doubtful values for the analyst to settle",
    # Only sites of the commit 9026a199 send the next three.
    "one_class": "all its rows have the same class",
    "no_events": "none of its rows has an event",
    "negative_time": "it has a negative time",
    "few_rows": "it has too few usable rows for so many coefficients",
    "few_cases": "it has fewer events, or rows of a class, than its --min-count",
    "few_persons": "its examples are those of too few persons for its --min-count",
    "many_steps": "it has answered as many steps as its rules allow",
    "refused_step": "its rules have refused a step that would rest on too few of its rows",
    # A site with a privacy budget adds noise to all that it sends. Under secure aggregation, several sites can share
    # the noise, so that each adds only a part of it.
    "needs_noise": "it has a privacy budget, and the run is not one that its noise can protect",
    "no_budget": "the run needs more of its privacy budget than is left",
    "own_noise": "it has not agreed to share its noise in this way",
    "small_cells": "it has small cells and no privacy budget; it can take part if it joins with --epsilon",
    "last_only": "it scores only the last model, to save its privacy budget",
    "too_noisy": "its scores would be mostly noise; its own log has the exact ones",
    "unapproved": "it was asked for something else than it has approved",
    # Only stored events have this one.
    "outdated": "it has to upgrade fedbus for this run",
    "few_photos": "it has too few photos for a group of its --min-count, so it only gets the models",
    "undecided": "it has yet to approve or refuse the study",
    "declined": "it has refused the study",
    "held_back": "it holds back data that have changed",
}
"""Why a real user does not train, or sends no scores. Each sentence follows the user's name and a colon."""
LEAVING: tuple[Problem, ...] = ("revoked", "declined", "few_photos")
"""If sites label their own photos, these take a site's earlier sums out of the next model. It may not take part any
more, does not want to, or no longer has the photos."""
WITHHELD: dict[Waiting, str] = {
    "undecided": "awaits the site's approval",
    "declined": "is refused by the site",
    "held_back": "is held back, because the data have changed",
}
"""Why a site does not send the summary of its present data. Each text follows "the summary"."""
REFUSED_VERSIONS: dict[OtherVersion, str] = {
    "older": "it is refused for its older version of fedbus; its own log has the command that upgrades it",
    "newer": "it is refused for its newer version of fedbus; upgrade the coordinator",
}
"""Why a gateway does not let a site connect, and what helps."""
# Unlike a problem, a doubt is only a warning that accompanies the results of a site that has joined a run.
Doubt = Literal[
    "changed_data",
    "no_full_class",
    "persons",
    "copies",
    "time",
    "leak",
    "other_finding",
    "few_rows",
    "few_cases",
    "few_persons",
]
DOUBTS: dict[Doubt, str] = {
    "changed_data": "its data have changed during the run, so the scores of its rounds may not be comparable",
    "no_full_class": "it has too few examples of each class for its --min-count, so its updates are empty",
    "persons": "the same persons are in its training data and its test data, so its scores may be too high",
    "copies": "its test data have copies of training examples, so its scores may be too high",
    "time": "its test examples lie between training examples in time, so its scores may be too high",
    "leak": "an input gives the label away in its data, so its scores may be too high; its own log names the input",
    "other_finding": "the check of its data has found a reason to doubt its scores, which its own log shows",
    "few_rows": f"{PROBLEMS['few_rows']}, so the fit leaves it out",
    "few_cases": f"{PROBLEMS['few_cases']}, so the fit leaves it out",
    "few_persons": f"{PROBLEMS['few_persons']}, so the model learns nothing from it",
}
"""Why a real user's scores may mean little. Each sentence follows the user's name and a colon."""
ColumnName = Annotated[str, StringConstraints(max_length=200)]


class GuardedTables(Frozen):
    """The tables of counts that a site's minimum allows."""

    cells: Cells = optional((), "the confusion matrix as in ScoreSums, unless it has a small cell")
    spans: Spans = optional(
        (),
        "groups of similar log-odds: class, examples of the class, other examples, and the positions of the limits of "
        "the group's eighths. A bin has 65,536 positions",
    )
    left_out: tuple[LeftOut, ...] = optional((), "the tables that are missing or incomplete", max_length=len(LEFT_OUT))


class ScoreSums(Frozen):
    """The results of a model on some test examples, in a form that can be added to those of other users."""

    examples: Count = Field(ge=1, description="number of the examples")
    means: dict[MetricName, Loss] = Field(max_length=MAX_METRICS, description="means over them, such as the loss")
    cells: Cells = optional((), "the confusion matrix without its zeros: true class, predicted class, count")
    bins: Annotated[tuple[Bin, ...], Field(max_length=MAX_CELLS), FailFast()] = optional(
        (), "histograms of each class's log-odds: class, bin, examples of the class, other examples"
    )
    parts_of_bins: Annotated[tuple[BinPart, ...], Field(max_length=MAX_CELLS), FailFast()] = optional(
        (),
        "the parts of crowded bins: class, bin, part, examples of the class, other examples. The whole bin is part 1, "
        "and part p has the halves 2p and 2p + 1",
    )
    guarded: GuardedTables | None = optional(None, "in place of the three tables, unless small cells are approved")

    @property
    def matrix(self) -> tuple[tuple[int, int, int], ...]:
        """The cells of the confusion matrix, or none if it is unknown."""
        return self.guarded.cells if self.guarded else self.cells

    @property
    def spans(self) -> tuple[Span, ...]:
        """The groups that take the place of the histograms."""
        return self.guarded.spans if self.guarded else ()

    @model_validator(mode="after")
    def _adds_up(self) -> Self:
        if self.guarded and (self.cells or self.bins or self.parts_of_bins):
            raise ValueError("guarded tables replace the others")
        if self.matrix and sum(count for _, _, count in self.matrix) != self.examples:
            raise ValueError("the confusion matrix has another number of examples")
        if any(bin_index >= BINS for _, bin_index, *_ in (*self.bins, *self.parts_of_bins)):
            raise ValueError(f"a histogram has {BINS} bins")
        return self


class UserSums(Frozen):
    """The results of a model on all test examples of a real user."""

    parts: tuple[ScoreSums, ...] = Field(
        min_length=1, max_length=2, description="the validation split and the test split, or all examples as one part"
    )
    training: ScoreSums | None = optional(None, "the metrics of its own code's training in the model's round")
    calibration: Calibration = optional((), "only for the last model of a fit: groups of its test rows")
    spans: Spans = optional((), "as in GuardedTables, for both splits together, if each has too few examples for them")

    @property
    def left_out(self) -> tuple[LeftOut, ...]:
        """The tables that any part withholds."""
        guarded = [part.guarded for part in self.parts if part.guarded]
        of_parts = {table for tables in guarded for table in tables.left_out}
        return tuple(table for table in LEFT_OUT if table in of_parts)


class SiteBudget(Frozen):
    """The privacy budget that a site has for each of its rows, as the site states it."""

    epsilon: float = Field(gt=0, allow_inf_nan=False, description="the site's whole budget")
    left: float = Field(ge=0, le=MAX_ROW_EPSILON, description="largest ε that a further study can have")
    rows: Count | None = Field(default=None, description="its number of rows, with noise")
    share_noise: int = Field(default=1, ge=1, le=MAX_SITES, description="most sites that may add its noise together")


class SiteStatus(Frozen):
    """What a site says about itself, apart from any run. It is the body of ``POST /site/status``."""

    withheld: Waiting | None = optional(None, "why it does not send the summary of its present data")
    budget: SiteBudget | None = optional(None, "only if it has a privacy budget")


class SiteState(Frozen):
    """What the gateways know about an invited site. ``GET /sites`` lists these."""

    site: Name = Field(description="name of the site")
    state: Literal["connected", "away", "revoked"] = Field(description="revoked: it has no valid token")
    summary: Ref | None = Field(default=None, description="JSON object: the counts and sums of its data")
    expired: bool = optional(False, "with the state revoked: its invitation has only expired")
    version: OtherVersion | None = optional(None, "only if a gateway has refused its version: how that compares")
    withheld: Waiting | None = optional(None, "why it does not send the summary of its present data")
    budget: SiteBudget | None = optional(None, "only if it has a privacy budget")
    undecided: int = optional(0, "number of open runs that it has yet to approve or refuse", ge=0)
    declined: int = optional(0, "number of open runs that it has refused", ge=0)
    joined: int = optional(0, "number of its other open runs", ge=0)

    @property
    def status(self) -> SiteStatus:
        """The part that the site has stated itself."""
        return SiteStatus(withheld=self.withheld, budget=self.budget)

    @property
    def state_in_words(self) -> str:
        """Its state, "expired", or why its version is refused."""
        if self.version and self.state == "away":
            return f"refused: {self.version} version"
        return "expired" if self.expired else self.state

    @property
    def summary_in_words(self) -> str:
        """Whether its summary has come, or why not."""
        if self.withheld is None:
            return "received" if self.summary else self._unstated
        # ``summary`` is then an older one, which the text mentions unless the site has refused.
        has_earlier = self.summary and self.withheld != "declined"
        return f"received; a new one {WITHHELD[self.withheld]}" if has_earlier else WITHHELD[self.withheld]

    @property
    def budget_in_words(self) -> str:
        """What is left of its privacy budget, if it has one."""
        return f"ε = {self.budget.left:g} of {self.budget.epsilon:g} left" if self.budget else self._unstated

    @property
    def _unstated(self) -> str:
        # A refused site cannot tell the gateway anything.
        return "unknown" if self.version else "none"

    @property
    def studies_in_words(self) -> str:
        """How many open runs it has joined, has yet to decide on, and has refused."""
        counts = {"open": self.joined, "to decide": self.undecided, "refused": self.declined}
        parts = [f"{count} {what}" for what, count in counts.items() if count]
        return ", ".join(parts) or "none"


class RoundWish(Frozen):
    """The body of ``POST /site/rounds``."""

    run: Name = Field(description="name of the run whose next round the site requests")


class SiteRuns(Frozen):
    """The response to ``GET /site/runs``."""

    site: Name = Field(description="name of the site, from its token")
    runs: tuple[Name, ...] = Field(max_length=400, description="the open runs that name the site, oldest first")
    summary: Sha256 | None = Field(default=None, description="SHA-256 of the site's summary that the gateway has")
    status: SiteStatus = Field(default=SiteStatus(), description="the site's status that the gateway has")
    protocol: int = Field(default=PROTOCOL_VERSION, description="protocol version of the gateway")
