"""Decide what a token gets. Every path, feed, task and download of the gateway asks this module.

A token gets something if the run *exists* for it (``knows``), and ``RIGHTS`` lists its bearer for that kind of thing.
Anything without a rule is for administrators only. A test compares these rules with ``docs/operate/tokens.md``.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from fedbus.agents.core.client_protocol.grants import OPEN, AccessRefusedError, Bearer, Grant
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.schemas import events
from fedbus.bus.schemas.buckets import UPDATES
from fedbus.bus.schemas.payload import BusMessage
from fedbus.bus.schemas.values import Ref

Kind = Literal[
    "list",
    "outline",
    "results",
    "report",
    "activity",
    "monitoring",
    "scores",
    "tasks",
    "inputs",
    "models",
    "examples",
    "states",
    "photos",
    "exports",
    "model files",
    "site figures",
    "plan results",
    "summaries",
    "site paths",
    "research paths",
    "helper paths",
    "administration",
]
"""The kinds of things. A path names its own in its route, an event in ``EVENT_KINDS``, and an object in
``object_kinds``."""

_WATCHERS: set[Bearer] = {"watch", "train", "run watch", "run train", "admin"}
_TRAINERS: set[Bearer] = {"train", "run train", "phone", "admin"}
_PARTIES: set[Bearer] = {"site", "research", "help"}
_PUBLIC: set[Bearer] = {"run watch", "run train"}
"""The tokens that a web page may publish."""
RIGHTS: dict[Kind, set[Bearer]] = {
    "list": {*_WATCHERS, "phone", "viewer"},
    "outline": {*_WATCHERS, *_PARTIES, "phone", "viewer"},
    "results": {*_WATCHERS, *_PARTIES, "viewer"},
    "scores": {*_WATCHERS, "site", "research", "viewer"},
    "activity": {*_WATCHERS, *_PARTIES},
    # These start a process or quote the server's errors, so they are not for tokens that may be public.
    "report": {"watch", "train", "viewer", "admin"},
    "monitoring": {"watch", "train", "admin"},
    "exports": {"train", "admin"},
    # The download itself admits a site only in a run whose sites label their own photos.
    "model files": {"train", "site", "admin"},
    "tasks": {*_TRAINERS, "site"},
    "inputs": _TRAINERS,
    "models": {*_TRAINERS, "site", "research"},
    "examples": _TRAINERS,
    "states": {*_TRAINERS, "site"},
    "photos": {"train", "run train", "admin"},
    # Helpers do not get these, because another site may run a helper.
    "site figures": {"site", "research", "admin"},
    "plan results": {"site", "research", "admin"},
    "summaries": {"research", "admin"},
    "site paths": {"site"},
    "research paths": {"research"},
    "helper paths": {"help"},
    "administration": {"admin"},
}
EVENT_KINDS: dict[type[BusMessage], Kind] = {
    events.RunStarted: "outline",
    events.RoundPlanned: "outline",
    events.ModelPublished: "outline",
    events.RunFinished: "outline",
    events.HelperJoined: "results",
    events.RoundStarted: "results",
    events.RoundExtended: "results",
    events.RoundClosed: "results",
    events.RoundFailed: "results",
    events.MasksSummed: "results",
    events.ModelEvaluated: "results",
    events.EvaluationFailed: "results",
    events.ImagesLabelled: "activity",
    events.TaskAssigned: "activity",
    events.TaskDropped: "activity",
    events.UpdateSubmitted: "activity",
    events.UpdateRejected: "activity",
    events.SealsChecked: "activity",
    events.SiteWithdrawn: "activity",
    events.Progress: "activity",
    events.UserJoined: "site figures",
    events.UserEvaluated: "site figures",
    # These two name other runs.
    events.RunDeleted: "administration",
    events.OpenRunsCheckpoint: "administration",
}
_SCORES = ("accuracy", "base_accuracy", "best_round", "best_accuracy", "best_is_independent")
_OPTIONAL_SCORES = ("further", "further_value", "result")
"""The fields of ``RunLine`` with scores."""
_NO_DIGEST = "0" * 64
_MEASURED: tuple[events.RejectionCode, ...] = ("digest", "magnitude", "norm")
"""The rejections whose reason can quote a digest or a figure of the update."""
FEWEST_POOLED = 2
"""Sites from which a figure counts as pooled."""


@dataclass(frozen=True)
class RunScope:
    """The facts about a run that decide for whom it exists. ``ended_at`` is None while it is open."""

    run: str
    sites: tuple[str, ...]
    helpers: tuple[str, ...]
    owner: str | None
    ended_at: datetime | None = None

    @classmethod
    def of(cls, started: events.RunStarted) -> RunScope:
        """Return the scope of a run at its start."""
        helpers = tuple(protection_of(started.config).helpers)
        return cls(started.run, started.config.sites, helpers, started.owner)


def allows(grant: Grant, kind: Kind) -> bool:
    """Return whether a token gets this kind of thing at all. A gateway that needs no tokens allows everything."""
    return grant.bearer in RIGHTS[kind] or grant.name == OPEN


def kinds_of(grant: Grant) -> list[Kind]:
    """Return all kinds that a token ``allows``. Pages decide from them what they offer."""
    return [kind for kind in RIGHTS if allows(grant, kind)]


def require(grant: Grant, kind: Kind) -> None:
    """Raise AccessRefusedError unless the token ``allows`` this kind of thing."""
    if allows(grant, kind):
        return
    if grant.role not in RIGHTS[kind]:
        lowest_first: tuple[Bearer, ...] = ("watch", "train", "admin", "site", "research", "help")
        wanted = next(role for role in lowest_first if role in RIGHTS[kind])
        raise AccessRefusedError("role", f"this token has the role {grant.role}, but {wanted} is required")
    if grant.only is not None:
        raise AccessRefusedError("role", f"this token is only for {grant.only}")
    raise AccessRefusedError("one_run", f"this needs a token for all runs, but this one is for {grant.run}")


def knows(grant: Grant, scope: RunScope | None) -> bool:
    """Return whether a run exists for a token. ``scope`` is None for a run that has not started or was deleted."""
    if grant.role == "admin":
        return True
    if scope is None or not grant.opens(scope.run):
        return False
    match grant.bearer:
        case "site":
            return grant.site in scope.sites
        case "research":
            return grant.researcher == scope.owner
        case "help":
            return grant.helper in scope.helpers
        case "viewer":
            return len(scope.sites) >= FEWEST_POOLED
        case "phone" if scope.ended_at and grant.created and scope.ended_at < grant.created:
            return False
    return not scope.sites


def gets(grant: Grant, kind: Kind, scope: RunScope | None, user: str | None = None) -> bool:
    """Return whether a token gets something of a run. A site gets nothing that is about another ``user``."""
    is_of_other_site = grant.site is not None and user not in (None, grant.site)
    return allows(grant, kind) and knows(grant, scope) and not is_of_other_site


def shown[M: BusMessage](grant: Grant, message: M, scope: RunScope | None) -> M | None:
    """Return an event or live message as a token gets it, or None if it does not."""
    kind = EVENT_KINDS.get(type(message), "administration")
    if not gets(grant, kind, scope, getattr(message, "user", None)):
        return None
    if grant.bearer in _PUBLIC:
        return _without_fingerprints(message)
    if grant.site is not None:
        return _without_other_sites(message, grant.site)
    if grant.bearer != "viewer":
        return message
    if is_unpooled(message):
        return None
    # The reason for a failure can quote what a site has said about its rows.
    has_reason = isinstance(message, events.RoundFailed | events.EvaluationFailed | events.RunFinished)
    return message.model_copy(update={"reason": ""}) if has_reason else message


def _without_other_sites[M: BusMessage](message: M, site: str) -> M | None:
    """Hide a single other site's scores and problems. Often only one owner has scored a model."""
    if isinstance(message, events.EvaluationFailed):
        # The reason has the problem of each site.
        return message.model_copy(update={"reason": ""})
    if isinstance(message, events.ModelEvaluated) and message.side_by_side:
        is_of_other = any(len(sites) < FEWEST_POOLED and site not in sites for sites in message.pools)
        return None if is_of_other else message
    return message


def _without_fingerprints[M: BusMessage](message: M) -> M:
    """Return an event without the digests, norms and losses with which anybody could confirm a guessed example."""
    changes: dict[str, object] = {}
    if isinstance(message, events.UpdateSubmitted):
        state = message.state and _without_digest(message.state)
        changes = {"update": _without_digest(message.update), "state": state, "norm": None}
        if message.update.bucket == UPDATES:
            # These are of a visitor's own examples.
            losses = {"loss_first": None, "loss_last": None, "losses": ()}
            changes["metrics"] = message.metrics.model_copy(update=losses)
    elif isinstance(message, events.ModelPublished):
        # The median of few norms is one of them.
        changes = {"inputs_digest": _NO_DIGEST, "clip_norm": None}
    elif isinstance(message, events.UpdateRejected) and message.code in _MEASURED:
        changes = {"reason": f"the update has failed the check of its {message.code}"}
    return message.model_copy(update=changes) if changes else message


def _without_digest(ref: Ref) -> Ref:
    return Ref(bucket=ref.bucket, name=f"sha256-{_NO_DIGEST}", size=ref.size, sha256=_NO_DIGEST)


def shown_line(grant: Grant, line: dict[str, Any]) -> dict[str, Any]:
    """Return a run's line in the list of runs. Its scores may be those of a single site, so a viewer gets none."""
    if allows(grant, "results") and grant.bearer != "viewer":
        return line
    return {name: value for name, value in line.items() if name not in _OPTIONAL_SCORES} | dict.fromkeys(_SCORES)


def is_unpooled(message: BusMessage) -> bool:
    """Return whether a model or its scores rest on a single user, so that they are that user's figures."""
    if isinstance(message, events.ModelEvaluated):
        return any(0 < len(sites) < FEWEST_POOLED for sites in message.pools)
    return isinstance(message, events.ModelPublished) and message.updates < FEWEST_POOLED
