"""Runs whose view Python and the dashboard must both compute. ``view_case.py`` describes the format."""

from __future__ import annotations

import random
from typing import Any

from fedbus.agents.core.rounds.helper_rules import statement_for
from fedbus.agents.core.rounds.submissions import attempt_of
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.events import (
    ForkedFrom,
    HelperJoined,
    MasksSummed,
    ModelEvaluated,
    RoundFailed,
    RoundStarted,
    RunFinished,
    SealsChecked,
    Simulated,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.protection import ProtectionSpec, RoundPrivacy, RoundProtection, SignedStatement
from fedbus.agents.core.schemas.real_users import EXCUSED, PROBLEMS
from fedbus.agents.core.schemas.results import DroppedImage, Halves, Score, UnseenCounts, blank_metrics
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, LabellingSpec
from fedbus.agents.core.schemas.side_by_side import SideBySide, pooled_side_by_side
from fedbus.bus.recording.files import load_recording
from fedbus.runs.views.run import RunView
from tests.conftest import SMALL_RUN
from tests.support.asynchronous_run import World, simulate
from tests.support.builders import ANY_REF, BASE_REF, RUN, assigned, config, labelled, planned, run_started
from tests.vectors.fits import converging_fit
from tests.vectors.paced_views import paced_cases
from tests.vectors.view_case import (
    NATIVE,
    OTHER_REF,
    WEB,
    Case,
    begun,
    closed,
    evaluated,
    extended,
    plan_round,
    published,
    rejection,
    update,
)
from tests.vectors.visitor_views import KINDS, with_visitors


def whole_run() -> dict[str, Any]:
    """Build a complete run with missing labels, a late update, and a client that joins in the second round."""
    case = Case(RunView(RUN))
    case.look()
    case.add(run_started(config(rounds=2, users=3)))
    case.look()
    gap = {"labels": (1, None), "dropped": (DroppedImage(index=1, reason="unknown", answer="?"),), "prompt_tokens": 9}
    case.add(labelled("u0").model_copy(update=gap))
    case.add(RoundStarted(run=RUN, round=1))
    case.add(labelled("u1"))
    case.look()
    case.add(labelled("u2"))
    case.look()
    case.add(evaluated(0, 0.5))
    case.add(planned(3, 2))
    for user in ("u0", "u1", "u2"):
        case.add(assigned(user))
    case.note("u0", images_seen=2, phase="predict")
    case.note("u1", "cli", loss=0.75, mismatched_images=2)
    case.look()
    case.add(update("u0"))
    case.note("u0")
    last = case.add(update("u1", "cli", NATIVE))
    case.note("u2")
    case.look()
    case.add(closed(last.sequence, missing=1))
    case.look()
    late = case.add(update("u2"))
    case.add(rejection("u2", attempt_of(late.sequence), "stale"))
    case.look()
    case.add(published())
    plan_round(case, 2, 3)
    case.note("u0", "newcomer", round=2)
    case.add(evaluated(1, 0.625))
    case.look()
    case.add(update("u0", "newcomer", "abacus 2", round=2))
    last = case.add(update("u2", "tab-1", round=2))
    case.add(closed(last.sequence, round=2, missing=1))
    case.add(published(2))
    case.add(evaluated(2, 0.75))
    case.look()
    case.add(RunFinished(run=RUN, status="completed", rounds=2, final_model=OTHER_REF))
    case.add(update("u1", round=2))
    case.note("u1", round=2)
    return case.json("a whole run")


def twice() -> dict[str, Any]:
    """Build a run in which every event is delivered again, some immediately and all at the end."""
    case = begun(plan=False)
    case.look()
    plan_round(case, 1, 3)
    for stored in (update("u0"), update("u1")):
        case.put(case.add(stored))
    case.add(closed(case.view.sequence, missing=1))
    case.look()
    for stored in list(case.stream.events):
        case.put(stored)
    return case.json("every event twice")


def rejections() -> dict[str, Any]:
    """Build a run with rejections by gateway and aggregator, repeated updates, and rejections of unknown updates."""
    case = begun(users=4)
    case.add(rejection("u0", "lease-1", "nonfinite", reason="a NaN"))
    case.look()
    case.note("u0", "cli")
    case.look()
    case.add(update("u0", "cli", NATIVE))
    first = case.add(update("u1"))
    case.add(rejection("u1", "lease-2", "duplicate"))
    case.look()
    case.add(rejection("u1", attempt_of(first.sequence), "norm", reason="too large"))
    case.look()
    case.add(update("u1"))
    other = case.add(update("u2", base_model=OTHER_REF.sha256))
    case.add(rejection("u2", attempt_of(other.sequence), "stale"))
    case.add(update("u9"))
    case.look()
    case.add(rejection("u0", "seq-1", "norm"))
    case.add(rejection("u0", "lease-4", "refused"))
    case.add(assigned("u4"))
    case.add(rejection("u4", "lease-5", "refused", reason="nobody can"))
    case.add(update("u4"))
    case.look()
    case.add(closed(case.view.sequence, accepted=1))
    case.add(rejection("u3", "lease-3", "stale", reason="the task was over"))
    return case.json("rejections")


def outlier() -> dict[str, Any]:
    """Return a round that closes without an update that is absurdly larger than the others."""
    case = begun()
    last = [case.add(update(f"u{index}", norm=norm)) for index, norm in enumerate((1.0, 2.0, 1e4))][-1]
    case.add(closed(last.sequence).model_copy(update={"outliers": (last.sequence,), "rejected": 1}))
    case.add(case.view.rounds[1].rules.rejections.unpublished()[0].as_event())
    case.add(published())
    return case.json("an outlier")


def forged_outlier() -> dict[str, Any]:
    """Return a round whose model leaves out an accepted update, which a simulated attack has made too large."""
    case = begun()
    last = [case.add(update(f"u{index}")) for index in range(3)][-1]
    case.add(closed(last.sequence))
    case.add(published().model_copy(update={"outliers": (last.sequence,)}))
    return case.json("a forged outlier")


def between() -> dict[str, Any]:
    """Build a run with an update between the decision to close a round and the event that closes it."""
    case = begun()
    case.add(update("u0"))
    last = case.add(update("u1"))
    case.add(update("u2"))
    case.look()
    case.add(closed(last.sequence, missing=1))
    return case.json("an update between decision and close")


def ahead() -> dict[str, Any]:
    """Build a run whose second round is requested during the first. It starts with the first round's model."""
    case = begun()
    case.add(RoundStarted(run=RUN, round=2, quorum=0.5))
    case.add(update("u0"))
    case.add(closed(case.view.sequence, accepted=1, missing=2))
    case.look()
    case.add(published())
    case.look()
    case.add(planned(3, 2, round=2))
    case.add(published())
    return case.json("a round asked for ahead")


def failed() -> dict[str, Any]:
    """Build a run whose round fails after several extensions, one of them in the wrong order."""
    case = begun()
    case.add(extended(2))
    case.add(extended(1))
    case.note("u0")
    case.look()
    case.add(extended(2))
    case.add(update("u0"))
    case.add(RoundFailed(run=RUN, round=1, reason="1 of 3 updates was accepted, 2 are needed"))
    case.look()
    case.add(closed(case.view.sequence))
    case.add(extended(3))
    case.add(RunFinished(run=RUN, status="failed", reason="round 1: no quorum", rounds=0))
    return case.json("a failed round")


def broken(*, model_first: bool) -> dict[str, Any]:
    """Build a run whose strategy fails after the round was closed. Of model and failure, only the first counts."""
    case = begun()
    case.add(update("u0"))
    case.add(closed(case.view.sequence, missing=1))
    case.add(RoundFailed(run=RUN, round=1, reason="too late"))
    case.look()
    failure = RoundFailed(run=RUN, round=1, reason="strategy own:Own raised in step", code="strategy_failed")
    for data in (published(), failure) if model_first else (failure, published()):
        case.add(data)
        case.look()
    return case.json(f"a strategy that fails {'after' if model_first else 'without'} a model")


def out_of_range() -> dict[str, Any]:
    """Build a run with events of other runs and unknown rounds, and with events before its start, which are ignored."""
    case = Case(RunView(RUN))
    case.add(RoundStarted(run=RUN, round=1))
    case.add(update("u0"))
    case.look()
    case.add(run_started(config(rounds=1, users=1)))
    for data in (
        labelled("u0").model_copy(update={"run": "other"}),
        RoundStarted(run=RUN, round=0),
        RoundStarted(run=RUN, round=2),
        run_started(config(rounds=5, users=5)),
        RunFinished(run="other", status="cancelled", rounds=0),
    ):
        case.add(data)
    case.note("u0")
    case.note("u0", round=7)
    case.look()
    plan_round(case, 1, 1)
    case.note("u1")
    case.note("u0", run="other")
    case.add(closed(1))
    case.add(published())
    case.add(update("u0"))
    return case.json("out of range")


def asynchronous(seed: int, **spec: float) -> dict[str, Any]:
    """Build an asynchronous run with random delays, in which many updates are late."""
    world = World(AsynchronousSpec.model_validate(spec), users=5, rounds=4)
    simulate(world, seed)
    case = Case(RunView(RUN))
    for index, stored in enumerate(world.stream.events):
        case.put(stored)
        if index % 8 == 7:
            case.look()
    return case.json(f"an asynchronous run, {seed}")


def recorded() -> dict[str, Any]:
    """Build a case from the recorded run in tests/replay."""
    recording = load_recording(SMALL_RUN)
    case = Case(RunView(recording.run))
    for index, stored in enumerate(recording.events):
        case.put(stored)
        if index % 8 == 7:
            case.look()
    return case.json("the recorded run")


def storm(seed: int, entries: int) -> Case:
    """Build a run with random events in random order."""
    choose, case = random.Random(seed), begun(plan=False)
    for index in range(entries):
        user, number = f"u{choose.randrange(4)}", choose.randrange(1, 3)
        client = f"client-{choose.randrange(3)}"
        sequence = choose.randrange(1, case.stream.events[-1].sequence + 1)
        match choose.randrange(14):
            case 0:
                case.add(planned(3, 2, round=number))
            case 1 | 2:
                case.add(assigned(user, round=number))
            case 3 | 4 | 5:
                base = choose.choice([BASE_REF, BASE_REF, BASE_REF, OTHER_REF]).sha256
                case.add(update(user, client, choose.choice([WEB, NATIVE]), round=number, base_model=base))
            case 6:
                known = case.view.rounds[number].tasks.get(user) if number in case.view.rounds else None
                rejected = known.sequence if known and known.sequence else sequence
                case.add(rejection(user, attempt_of(rejected), choose.choice(["norm", "stale"]), round=number))
            case 7:
                case.add(rejection(user, "lease-1", choose.choice(["digest", "stale", "refused"]), round=number))
            case 8 if index > entries // 3:
                case.add(closed(choose.choice([sequence, case.stream.events[-1].sequence]), round=number))
            case 9:
                case.add(extended(choose.randrange(1, 4), round=number))
            case 10 if index > entries // 2:
                case.add(choose.choice([published(number), RoundFailed(run=RUN, round=number, reason="no quorum")]))
            case 11:
                case.add(evaluated(choose.randrange(3), choose.random()))
            case 12:
                case.put(choose.choice(case.stream.events))
            case _:
                case.note(user, client, round=number, loss=choose.random())
        if index % 25 == 24:
            case.look()
    return case


def worsening() -> dict[str, Any]:
    """Evaluate rounds that are worse than the base model, equal to it, better, equally good, and worse again."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=7, users=1)))
    scores = [(0.5, 1.5), (0.25, 1.0), (0.5, 1.5), (0.5, 1.25), (0.75, 1.0), (0.75, 0.5), (0.75, 0.5), (0.25, 0.25)]
    for number, (accuracy, loss) in enumerate(scores):
        case.add(evaluated(number, accuracy, loss))
        case.look()
    return case.json("a run that gets worse again")


def halves() -> dict[str, Any]:
    """Evaluate models on two halves of the held-out examples. The last evaluation has none, as with few examples."""
    case = begun(users=1, rounds=4, plan=False)
    base = Halves(selection=Score(accuracy=0.5, loss=1.0), report=Score(accuracy=0.375, loss=1.0))
    for number, (selection, report) in enumerate([(0.5, 0.375), (0.75, 0.5), (0.625, 0.875), (0.75, 0.25)]):
        both = Halves(selection=Score(accuracy=selection, loss=1.0), report=Score(accuracy=report, loss=1.0))
        event = evaluated(number, (selection + report) / 2)
        case.add(event.model_copy(update={"base_halves": base, "updated_halves": both}))
        case.look()
    case.add(evaluated(4, 0.625))
    return case.json("a run with scores on two halves")


def stopped(best_by: str) -> dict[str, Any]:
    """Stop a simulation without predictions early. Each criterion has another best round."""
    case = Case(RunView(RUN))
    settings = config(rounds=30, users=1).model_copy(update={"best_by": best_by, "stop_after": 1})
    case.add(run_started(settings).model_copy(update={"simulated": Simulated(has_predictions=False)}))

    def halves_in(number: int) -> Halves:
        values = {key: 0.75 if number == best else 0.5 for best, key in enumerate(("accuracy", "f1", "of_class"))}
        selection = Score(loss=1 - number / 8, **values)
        return Halves(selection=selection, report=selection.model_copy(update={"accuracy": number / 8}))

    for number in (1, 2, 3):
        plan_round(case, number, 1)
        case.add(closed(case.add(update("u0", round=number)).sequence, round=number, accepted=1))
        case.add(published(number))
        changes = {"best_by": best_by, "base_halves": halves_in(0), "updated_halves": halves_in(number)}
        case.add(evaluated(number, 0.5).model_copy(update=changes))
    case.add(RoundStarted(run=RUN, round=4))
    case.add(RunFinished(run=RUN, status="completed", reason="no gain", rounds=3, final_model=OTHER_REF))
    return case.json(f"a run that stops by {best_by}")


def costly(encoding: str, strategy: str = "fedavg", **training: Any) -> dict[str, Any]:
    """Publish two models of 2,500 parameters. From round 2 on, the server has a state."""
    case, plain = Case(RunView(RUN)), config(rounds=2)
    spec = plain.training.model_copy(update={"encoding": encoding, **training})
    case.add(run_started(plain.model_copy(update={"strategy": strategy, "training": spec})))
    for number, state in ((1, None), (2, ANY_REF)):
        changes = {"base_model": BASE_REF.model_copy(update={"size": 10_000}), "server_state": state}
        case.add(planned(3, 2, round=number).model_copy(update=changes))
        case.add(closed(case.view.sequence, round=number))
        case.add(published(number))
    return case.json(f"the cost of {strategy} in {encoding}")


def own_figures() -> dict[str, Any]:
    """Measure models on the users' own examples. One user is hostile, and one trained on examples of their own."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=3, users=4)).model_copy(update={"attackers": ("u3",)}))
    for number, mismatched in enumerate((3, 1), start=1):
        plan_round(case, number, 4)
        for user in ("u0", "u1", "u2", "u3"):
            data, own = update(user, f"tab-{user}", round=number), user == "u2"
            measured = {"examples": 4, "mismatched_images": 0 if own else mismatched, "own_examples": own}
            case.note(user, f"tab-{user}", round=number)
            case.add(data.model_copy(update={"metrics": data.metrics.model_copy(update=measured)}))
        case.look()
        case.add(closed(case.view.sequence, round=number, accepted=4))
        case.look()
        case.add(published(number))
        case.add(evaluated(number, 0.5 + number / 8))
        case.look()
    return case.json("a run measured on the users' own examples")


def with_labeller(*agreeing: int, has_things: bool = True, true_classes: bool = False, new_head: bool = False) -> Case:
    """Complete a run whose models agree with a labeller on this many of 8 held-out photos. Two show unseen things."""
    case = Case(RunView(RUN))
    settings = config(rounds=len(agreeing), users=1)
    started = run_started(settings.model_copy(update={"labelling": LabellingSpec(provider="openai")}))
    case.add(started.model_copy(update={"true_classes": true_classes, "new_head": new_head}))
    unseen = UnseenCounts(images=2, base=2, updated=1) if has_things else None
    for number, count in enumerate(agreeing, start=1):
        plan_round(case, number, 1)
        data = update("u0", round=number)
        metrics = data.metrics.model_copy(update={"examples": 4, "mismatched_images": 4 - number})
        case.add(data.model_copy(update={"metrics": metrics}))
        case.add(closed(case.view.sequence, round=number, accepted=1))
        case.add(published(number))
        case.add(evaluated(number, count / 8).model_copy(update={"images": 8, "unseen": unseen}))
    case.look()
    case.add(RunFinished(run=RUN, status="completed", rounds=len(agreeing), final_model=OTHER_REF))
    return case


def interrupted() -> Case:
    """Stand still for an hour in a first round that takes 20 s a user. In the second round, a user takes 1 s."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=10, users=4)))
    for number, gaps in enumerate([(20, 3620, 20, 20), (1,)], start=1):
        case.add(RoundStarted(run=RUN, round=number))
        case.add(planned(4, 4, round=number, deadline_s=7200.0))
        for index in range(4):
            case.add(assigned(f"u{index}", round=number))
        for index, gap in enumerate(gaps):
            data = update(f"u{index}", round=number)
            metrics = data.metrics.model_copy(update={"predict_s": 0.0, "train_s": float(gaps[0])})
            case.put(case.stream.add(data.model_copy(update={"metrics": metrics}), after_s=gap))
            case.look(after_s=3600 if (number, index) == (1, 2) else 2)
        if number == 1:
            case.add(closed(case.view.sequence, accepted=4))
            case.add(published(1))
    return case


def regression() -> dict[str, Any]:
    """Evaluate a model that estimates a number."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=2, users=1).model_copy(update={"kind": "regression"})))
    base = Score(accuracy=0.0, negative_r2=-0.067, loss=1.5, mean_absolute_error=40.0)
    still_negative = base.model_copy(update={"negative_r2": -0.01, "loss": 1.6})
    for number, score in enumerate([base, still_negative, Score(accuracy=0.967, loss=0.5, mean_absolute_error=22.5)]):
        case.add(evaluated(number, 0).model_copy(update={"base": base, "updated": score, "images": 90}))
        case.look()
    return case.json("a run that estimates a quantity")


def protected_start(*helpers: str, changes: dict[str, Any] | None = None, **protection: Any) -> Case:
    """Return a protected run of three users with labels. ``changes`` are fields of its ``run.started``."""
    spec = ProtectionSpec(enabled=True, helpers=helpers, min_users=2, **protection)
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=3).model_copy(update={"protection": spec})).model_copy(update=changes))
    for index in range(3):
        case.add(labelled(f"u{index}"))
    return case


def join(case: Case, helper: str) -> None:
    """Add a helper's statement. Views do not check its signature."""
    assert case.view.started is not None
    statement = statement_for(case.view.started, helper, "S" * 43).model_dump_json()
    signed = SignedStatement(key=helper.ljust(43, "K"), statement=statement, signature="A" * 86)
    case.add(HelperJoined(run=RUN, helper=helper, signed=signed))


def masked_round(case: Case, number: int) -> None:
    """Add a round of a protected run up to its close."""
    case.add(RoundStarted(run=RUN, round=number))
    protection = RoundProtection(clip_norm=1.0, participations=number)
    case.add(planned(3, 2, round=number).model_copy(update={"protection": protection}))
    for index in range(3):
        case.add(assigned(f"u{index}", round=number))
    for index in range(3):
        case.put(
            case.stream.add(update(f"u{index}", round=number, metrics=blank_metrics(None)), after_s=70 * (index == 0))
        )
    case.add(closed(case.view.sequence, round=number, accepted=3))


def summed(helper: str, number: int) -> MasksSummed:
    """Return a helper's sum of masks."""
    return MasksSummed(run=RUN, round=number, helper=helper, sum=ANY_REF, inputs=ANY_REF.sha256)


def protected() -> Case:
    """Leave a user out for a bad seal, ignore answers out of turn, and fail after one helper's sum."""
    case = protected_start("own", "north", epsilon=8)
    join(case, "north")
    case.look()
    join(case, "own")
    masked_round(case, 1)
    case.add(summed("own", 1))
    case.add(SealsChecked(run=RUN, round=1, helper="stranger", bad=("u0",)))
    case.add(SealsChecked(run=RUN, round=1, helper="north", bad=("u1", "nobody")))
    case.add(SealsChecked(run=RUN, round=1, helper="north", bad=("u2",)))
    case.look()
    case.add(rejection("u1", attempt_of(case.view.rounds[1].tasks["u1"].sequence or 0), "seal"))
    case.add(SealsChecked(run=RUN, round=1, helper="own", bad=("u1",)))
    case.add(summed("north", 1))
    case.look()
    case.add(summed("own", 1))
    privacy = RoundPrivacy(noise=1.04, clip_norm=1.0, epsilon=4.2, delta=1e-5, unclipped=0.5, accuracy=0.75, loss=1.5)
    case.add(published(1).model_copy(update={"privacy": privacy}))
    case.add(evaluated(1, 0.75))
    masked_round(case, 2)
    for helper in ("own", "north"):
        case.add(SealsChecked(run=RUN, round=2, helper=helper))
    case.add(summed("own", 2))
    case.add(RoundFailed(run=RUN, round=2, reason="north did not answer", code="helper_missing"))
    case.add(RunFinished(run=RUN, status="failed", reason="round 2", rounds=1, final_model=OTHER_REF))
    return case


def promises() -> dict[str, Case]:
    """Return runs that promise different things, by name."""
    plain = config(rounds=3)
    spec = ProtectionSpec(enabled=True, helpers=("north", "south"), min_users=2, epsilon=10)
    at_any_time = plain.model_copy(update={"protection": spec, "asynchronous": AsynchronousSpec(buffer=2)})
    fork = {"simulated": Simulated(), "forked_from": ForkedFrom(run="earlier", round=1)}
    cases = {
        "the operator's helper": protected_start("own", epsilon=3),
        "the default noise": protected_start("own", "north"),
        "no noise": protected_start("north", noise=0),
        "a simulated fork": protected_start("own", epsilon=3, changes=fork),
        "asynchronous rounds": protected_start("north", changes={"config": at_any_time}),
    }
    for case in cases.values():
        for helper in case.view.absent_helpers:
            join(case, helper)
    return cases


def at_sites() -> Case:
    """Excuse a site in round 2 of 3, whose loss is the lowest but not comparable."""
    case, sites = Case(RunView(RUN)), ("bern", "lyon", "oslo")
    case.add(run_started(config(rounds=3, users=3).model_copy(update={"sites": sites, "kind": "code"})))
    for site in sites:
        case.add(UserJoined(run=RUN, user=site, examples=100, held_out=20))
    for number, loss in enumerate((2.0, 1.0, 0.5, 1.5)):
        present, score = sites[1:] if number == 2 else sites, Score(loss=loss)
        model: dict[str, Any] = {"run": RUN, "round": number, "model": ANY_REF.sha256}
        if number:
            case.add(RoundStarted(run=RUN, round=number))
            case.add(planned(3, 2, round=number))
            for site in sites:
                case.add(assigned(site, round=number).model_copy(update={"shard": None, "labels": ()}))
            for site in present:
                case.add(update(site, site, round=number))
            if present != sites:
                case.add(rejection("bern", EXCUSED, "refused", round=number, reason=PROBLEMS["away"]))
            case.add(closed(case.view.sequence, round=number, accepted=len(present)))
            case.add(published(number))
        for site in sites:
            scores = {"examples": 20, "score": score, "alone": Score(loss=loss + 0.25) if number else None}
            case.add(UserEvaluated(**model, user=site, **(scores if site in present else {"problem": "away"})))
        case.add(
            ModelEvaluated(
                **model, images=20 * len(present), base=Score(loss=2), updated=score, best_by="loss", users=present
            )
        )
        case.look()
    return case


def side_by_side(*, is_cancelled: bool = True) -> Case:
    """Make two models on request, and cancel. Two sites measure accuracy, one agreement, and one has too few photos."""
    case, sites = Case(RunView(RUN)), ("bern", "lyon", "oslo", "porto")
    plain = config(rounds=100, users=4)
    labelling = LabellingSpec(provider="model", model="siglip")
    case.add(run_started(plain.model_copy(update={"sites": sites, "strategy": "class-sums", "labelling": labelling})))
    case.add(UserJoined(run=RUN, user="porto", problem="few_photos"))
    for number, shared in enumerate((20, 38, 36)):
        for site in sites[:3]:
            case.add(UserJoined(run=RUN, user=site, examples=100 + 10 * number, held_out=40))
        if number:
            case.add(RoundStarted(run=RUN, round=number))
            case.look()
            case.add(planned(3, 3, round=number).model_copy(update={"sums": 6}))
            for site in sites[:3]:
                case.add(assigned(site, round=number).model_copy(update={"shard": None, "labels": ()}))
                case.add(update(site, site, round=number))
            case.add(closed(case.view.sequence, round=number, accepted=3))
            head = HeadCounts(answers=300, trusted=0, doubted=0, first_removable=1, sites=sites[:3], unconfirmed=(2,))
            case.add(published(number).model_copy(update={"head": head}))
        counts = {
            "bern": SideBySide(measure="accuracy", photos=40, teacher=20, own=33, shared=shared),
            "lyon": SideBySide(measure="accuracy", photos=40, teacher=24, own=35, shared=shared - 2),
            "oslo": SideBySide(measure="agreement", photos=100, teacher=80, own=99, shared=90),
        }
        model: dict[str, Any] = {"run": RUN, "round": number, "model": ANY_REF.sha256}
        for site, of_site in counts.items():
            case.add(UserEvaluated(**model, user=site, side_by_side=of_site))
        case.add(UserEvaluated(**model, user="porto", problem="few_photos"))
        empty: dict[str, Any] = {"images": 180, "base": Score(), "updated": Score(), "users": sites[:3]}
        case.add(ModelEvaluated(**model, **empty, side_by_side=pooled_side_by_side(counts)))
        case.look()
    if is_cancelled:
        case.add(RunFinished(run=RUN, status="cancelled", rounds=2))
        case.look()
    return case


def with_class_sums() -> Case:
    """Start a run whose clients send sums instead of training."""
    case = Case(RunView(RUN))
    case.add(run_started(config().model_copy(update={"strategy": "class-sums"})))
    return case


def view_cases() -> list[dict[str, Any]]:
    """Return all cases."""
    cases = [whole_run(), twice(), rejections(), between(), ahead(), failed(), out_of_range(), recorded()]
    cases += [worsening(), halves(), own_figures(), regression(), interrupted().json("an interrupted run")]
    cases += [stopped(best_by) for best_by in ("loss", "f1", "recall:a:b")]
    cases += [costly("int8", "scaffold"), costly("float16", ditto=0.1), costly("topk:0.07", personal=("head",))]
    cases += [broken(model_first=False), broken(model_first=True), outlier(), forged_outlier()]
    cases += [asynchronous(0, buffer=2), asynchronous(1, period_s=4, max_staleness=1), asynchronous(2, buffer=1)]
    cases += [case.json(f"a protected run: {name}") for name, case in {"rounds": protected(), **promises()}.items()]
    return [
        *cases,
        *(storm(seed, 100).json(f"a storm, {seed}") for seed in range(4)),
        with_labeller(5, 6, 7).json("a labeller, and the last model is the best"),
        with_labeller(7, 6, 5, has_things=False).json("a labeller, and the first model is the best"),
        with_labeller(7, 6, true_classes=True).json("a labeller, and true classes"),
        with_labeller(5).json("a labeller, and a single round"),
        with_labeller(5, 7, new_head=True).json("a labeller, and a new head"),
        at_sites().json("a run at sites"),
        side_by_side().json("sites with a teacher"),
        converging_fit().json("a fit"),
        *paced_cases(),
        with_class_sums().json("a run with class sums"),
        *(with_visitors(kind).json(f"a run with visitors: {kind}") for kind in KINDS),
    ]
