"""Rounds of protected runs: honest ones, those with faults, and those of an operator who lies to a helper."""

from collections import Counter
from datetime import timedelta
from itertools import takewhile

import numpy as np
import pytest

from fedbus.agents.core.privacy.client_rules import ClientPolicy, ProtectionRefusedError, check_task
from fedbus.agents.core.privacy.client_uploads import masked_bytes
from fedbus.agents.core.privacy.masks import SENSITIVITY
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.rounds.helper_rules import HelperRun, NewSum, Refusal, SendAgain, check_joined
from fedbus.agents.core.rounds.privacy_budget import PrivacyBudget
from fedbus.agents.core.rounds.unmasking import MaskedSum, UnusableSumError
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunFinished,
    SealsChecked,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import RoundProtection
from fedbus.agents.core.schemas.results import Score, UpdateMetrics, blank_metrics
from fedbus.bus.interface import DEFAULT_TYPE
from tests.support.builders import ANY_REF, PARAMETERS, RUN, Stream, assigned, config, planned, rounds_of, run_started
from tests.unit.agents.core.privacy.protected_run import ASYNCHRONOUS, HELPERS, ProtectedRun, delta_of, protected_config


def mean_of(users):
    return np.mean([delta_of(user) for user in users], axis=0, dtype=np.float64).astype(np.float32)


def evaluate(run, number):
    score = Score(accuracy=0.5, loss=1)
    run.submit(
        [
            ModelEvaluated(
                run=RUN, round=number, model=ANY_REF.sha256, images=1, base=score, updated=score, details=ANY_REF
            )
        ]
    )


def test_masks_cancel_in_the_sum_and_hide_each_update():
    run = ProtectedRun(protected_config(noise=0))
    run.play(1)
    (published,) = run.events(ModelPublished)
    assert np.array_equal(run.model(published), mean_of(run.users))
    assert (published.privacy.epsilon, published.privacy.unclipped) == (None, 1)
    for update in run.events(UpdateSubmitted):
        assert np.abs(np.frombuffer(run.memory.read(update.update), "<i8")).min() > 2**34
        assert update.metrics == blank_metrics("native")


def test_a_sum_that_is_finished_twice_counts_each_user_once():
    run = ProtectedRun(protected_config(noise=0))
    run.play(1)
    unpublished = takewhile(lambda stored: not isinstance(stored.event.data, ModelPublished), run.stream.events)
    closed = rounds_of(run.started, list(unpublished))[1]
    for pending in closed.wanted():
        for _ in range(2):
            closed.sum.add(pending, run.memory.read(pending.update.update))
    for _ in range(2):
        total = closed.sum.finish([run.memory.read(ref) for ref in closed.sum.helper_sums])
        mean = np.empty(PARAMETERS, np.float32)
        total.write(mean)
        assert (total.weight, mean.tolist()) == (4, mean_of(run.users).tolist())


def test_no_round_is_planned_before_all_helpers_have_joined():
    run = ProtectedRun(protected_config(), joins=False)
    run.join("own")
    run.settle()
    assert (run.events(RoundPlanned), run.dispatcher.budget.awaited) == ([], ("north",))
    run.join("north")
    run.settle()
    assert len(run.tasks(1)) == 4


@pytest.mark.parametrize("weaker", [{"epsilon": 8.1}, {"epsilon": 8, "delta": 0.01}, {"noise": 0.5}, {"noise": 0}])
def test_a_client_can_demand_a_budget(weaker):
    def check(**protection):
        run = ProtectedRun(protected_config(**protection))
        return check_task(run.tasks(1)[0], run.spec_of(run.tasks(1)[0]), ClientPolicy(max_epsilon=8))

    assert len(check(epsilon=8)) == 2
    with pytest.raises(ProtectionRefusedError, match=r"ε = 8 .* its ε is .*updates of zeros"):
        check(**weaker)


def test_an_update_that_diverged_counts_as_zeros():
    run = ProtectedRun(protected_config(noise=0))
    first, *others = run.tasks(1)
    run.submit([run.trained(first, np.full(PARAMETERS, np.nan, np.float32)), *map(run.trained, others)])
    run.answer()
    (published,) = run.events(ModelPublished)
    assert np.allclose(run.model(published), mean_of(run.users[1:]) * 3 / 4)
    assert (published.privacy.unclipped, published.privacy.loss) == (0.75, 2.5)


def test_a_seal_that_only_one_helper_cannot_open_leaves_its_user_out():
    run = ProtectedRun(protected_config(noise=0))
    first, *others = map(run.trained, run.tasks(1))
    run.submit([first.model_copy(update={"seals": (first.seals[0], first.seals[0])}), *others])
    run.answer()
    assert [check.bad for check in run.events(SealsChecked)] == [(), ("user-0",)]
    assert [(each.user, each.code) for each in run.events(UpdateRejected)] == [("user-0", "seal")]
    assert np.array_equal(run.model(*run.events(ModelPublished)), mean_of(run.users[1:]))


def test_one_update_under_several_names_gets_no_sum():
    run = ProtectedRun(protected_config())
    victim = run.trained(run.tasks(1)[0])
    run.submit(victim.model_copy(update={"user": user}) for user in run.users)
    run.answer()
    assert [failed.code for failed in run.events(RoundFailed)] == ["too_few"]
    assert run.events(MasksSummed) == []


def test_random_bytes_of_one_client_fail_the_round():
    run = ProtectedRun(protected_config())
    first, *others = map(run.trained, run.tasks(1))
    garbage = run.memory.add(np.random.default_rng(0).bytes(first.update.size), DEFAULT_TYPE)
    run.submit([first.model_copy(update={"update": garbage}), *others])
    run.answer()
    assert [failed.code for failed in run.events(RoundFailed)] == ["unusable_sum"]


def test_a_round_waits_for_a_helper_as_long_as_the_run_says():
    run = ProtectedRun(protected_config(helper_wait_s=100))
    run.submit(map(run.trained, run.tasks(1)))
    run.answer(["own"])
    assert run.aggregator.rounds[1].state.next_decision_at() == run.stream.now + timedelta(seconds=100)
    run.stream.now += timedelta(seconds=99)
    run.settle()
    assert run.events(RoundFailed) == []
    run.stream.now += timedelta(seconds=1)
    run.settle()
    (failed,) = run.events(RoundFailed)
    assert (failed.code, "missing: north" in failed.reason) == ("helper_missing", True)


def test_a_restarted_helper_sends_its_answer_again_and_draws_no_new_noise():
    run = ProtectedRun(protected_config())
    run.play(1)
    before_sums = [stored for stored in run.stream.events if stored.event.data not in run.events(MasksSummed)]
    before_sums = before_sums[
        : next(at for at, s in enumerate(before_sums) if isinstance(s.event.data, ModelPublished))
    ]
    assert run.action_of(run.restarted("north", before_sums)) == SendAgain(run.journals["north"][0])
    assert run.action_of(run.restarted("north")) is None


def forged_round(run, updates, number=1, *, plans=None, started=None, is_restarted=True):
    """Return what north does if an operator shows it a closed round with these updates, and checks without faults."""
    stream = Stream()
    for plan in plans or [run.events(RoundPlanned)[0].model_copy(update={"round": number})]:
        stream.add(plan.model_copy(update={"quorum": len(updates), "users": len(updates)}))
        for update in updates:
            if update.round == plan.round:
                stream.add(assigned(update.user, round=update.round))
        if plan.round < number:
            stream.add(
                RoundClosed(run=RUN, round=plan.round, reason="all", accepted=0, missing=0, rejected=0, through=1)
            )
    for update in updates:
        stream.add(update)
    counts = {"accepted": len(updates), "missing": 0, "rejected": 0}
    stream.add(RoundClosed(run=RUN, round=number, reason="all", through=len(stream.events), **counts))
    for name in HELPERS:
        stream.add(SealsChecked(run=RUN, round=number, helper=name))
    helper = run.restarted("north", [], started) if is_restarted else run.helpers["north"]
    for stored in stream.events:
        helper.fold(stored)
    while (action := run.action_of(helper)) is not None and getattr(action, "record", action).round != number:
        pass
    return action


def test_a_helper_refuses_one_user_too_few_whatever_the_settings_now_say():
    run = ProtectedRun(protected_config(users=10, min_users=10))
    updates = [run.trained(task) for task in run.tasks(1)]
    weaker = run_started(protected_config(users=10, min_users=2, noise=0))
    assert forged_round(run, updates[:9], started=weaker) == Refusal(1, "the round has 9 of 10 users")
    answer = forged_round(run, updates, started=weaker)
    assert isinstance(answer, NewSum)
    # Without noise, the same masks would give the same sum.
    assert answer.sum != forged_round(run, updates, started=weaker).sum


def test_a_helper_refuses_a_second_set_for_a_round():
    run = ProtectedRun(protected_config())
    run.play(1)
    assert "answered for the round before" in forged_round(run, run.events(UpdateSubmitted)[:3]).reason


def test_a_helper_refuses_seals_of_another_round():
    run = ProtectedRun(protected_config())
    moved = [run.trained(task).model_copy(update={"round": 2}) for task in run.tasks(1)]
    assert forged_round(run, moved, 2) == Refusal(2, "the update of user-0 may not count")


def test_a_helper_refuses_a_smaller_norm_than_the_clients_saw():
    run = ProtectedRun(protected_config())
    spec = run.spec_of(run.tasks(1)[0])
    quieter = spec.model_copy(update={"protection": spec.protection.model_copy(update={"clip_norm": 0.1})})
    content, (plan,) = quieter.model_dump_json().encode(), run.events(RoundPlanned)
    updates = [run.trained(task) for task in run.tasks(1)]
    other_plan = plan.model_copy(update={"spec": run.memory.add(content, DEFAULT_TYPE)})
    assert isinstance(forged_round(run, updates, plans=[other_plan]), Refusal)
    assert isinstance(forged_round(run, updates), NewSum)
    run.memory.contents[plan.spec.sha256] = content
    assert isinstance(forged_round(run, updates), Refusal)


def test_a_helper_refuses_a_user_beyond_the_promised_participations():
    run = ProtectedRun(protected_config(max_participations=1))
    run.play(1)
    spec = run.spec_of(run.tasks(1)[0]).model_copy(update={"round": 2})
    ref = run.memory.add(spec.model_dump_json().encode(), DEFAULT_TYPE)
    updates = [run.trained(task.model_copy(update={"round": 2, "spec": ref})) for task in run.tasks(1)]
    plan = run.events(RoundPlanned)[0].model_copy(update={"round": 2, "spec": ref})
    for is_restarted in (False, True):
        assert isinstance(forged_round(run, updates, 2, plans=[plan], is_restarted=is_restarted), Refusal)
    run.journals["north"].clear()
    assert isinstance(forged_round(run, updates, 2, plans=[plan]), NewSum)


@pytest.mark.parametrize("more", [{}, ASYNCHRONOUS], ids=["promised fresh updates", "has counted them"])
def test_a_helper_refuses_old_updates_in_a_later_round(more):
    run = ProtectedRun(protected_config(rounds=4, more=more))
    updates = [run.trained(task) for task in run.tasks(1)][:3]
    plans = [run.events(RoundPlanned)[0].model_copy(update={"round": number}) for number in (1, 2)]
    lie = run_started(protected_config(rounds=4, more=ASYNCHRONOUS))
    if more:
        assert isinstance(forged_round(run, updates, 2, plans=plans, started=lie), NewSum)
        run.submit(updates)
        run.answer()
    assert forged_round(run, updates, 2, plans=plans, started=lie) == Refusal(2, "the update of user-0 may not count")


@pytest.mark.parametrize(("norm", "action"), [(1.0, NewSum), (0.5, Refusal)])
def test_a_helper_adds_updates_of_two_rounds_only_if_they_have_the_same_norm(norm, action):
    run = ProtectedRun(protected_config(rounds=4, more=ASYNCHRONOUS))
    (plan,), (*tasks, last) = run.events(RoundPlanned), run.tasks(1)
    spec = run.spec_of(last)
    spec = spec.model_copy(update={"round": 2, "protection": spec.protection.model_copy(update={"clip_norm": norm})})
    later = {"round": 2, "spec": run.memory.add(spec.model_dump_json().encode(), DEFAULT_TYPE)}
    updates = [*map(run.trained, (*tasks, last.model_copy(update=later)))]
    assert isinstance(forged_round(run, updates, 2, plans=[plan, plan.model_copy(update=later)]), action)


def test_a_helper_joins_only_a_run_that_names_it_and_only_with_its_terms():
    run = ProtectedRun(protected_config(noise=2))
    _, north = run.events(HelperJoined)
    check_joined(run.started, north)
    for other in (config(), protected_config(noise=2, helpers=("own",)), protected_config(noise=3)):
        with pytest.raises(StatementError):
            check_joined(run_started(other), north)
    with pytest.raises(StatementError):
        check_joined(run.started, north.model_copy(update={"helper": "own"}))


def test_a_stale_update_counts_in_a_later_asynchronous_round():
    run = ProtectedRun(protected_config(noise=0, more=ASYNCHRONOUS))
    *first, late = map(run.trained, run.tasks(1))
    run.submit(first)
    run.answer()
    run.submit([late, *map(run.trained, run.tasks(2)[:2])])
    run.answer()
    one, two = map(run.model, run.events(ModelPublished))
    assert np.allclose(two - one, mean_of(["user-3", "user-0", "user-1"]))


def test_an_asynchronous_round_without_free_users_waits_for_open_tasks():
    run = ProtectedRun(protected_config(users=6, rounds=3, max_participations=1, more=ASYNCHRONOUS))
    updates = [run.trained(task) for task in run.tasks(1)]
    for some in (updates[:3], updates[3:]):
        run.submit(some)
        run.answer()
    evaluate(run, 2)
    assert [(plan.users, plan.carried) for plan in run.events(RoundPlanned)] == [(6, 0), (0, 3)]
    assert [(end.status, end.rounds) for end in run.events(RunFinished)] == [("completed", 2)]


def test_a_run_stops_when_its_budget_is_spent():
    run = ProtectedRun(protected_config(rounds=10, epsilon=8, noise=1))
    for number in (1, 2):
        run.play(number)
    evaluate(run, 2)
    assert [published.privacy.epsilon for published in run.events(ModelPublished)] == [4.378, 6.573]
    (finished,) = run.events(RunFinished)
    assert (finished.status, finished.rounds) == ("completed", 2)
    assert finished.reason.startswith("the privacy budget is spent (ε = 6.573")


def test_sampled_users_take_part_equally_often():
    run = ProtectedRun(protected_config(users=12, rounds=8, epsilon=8, more={"fraction": 0.25}))
    for number in range(1, 9):
        run.play(number)
    assert set(Counter(task.user for task in run.events(TaskAssigned)).values()) == {2}
    assert 7.98 < run.events(ModelPublished)[-1].privacy.epsilon <= 8


@pytest.mark.parametrize(("norm", "adapted"), [(1, 0.9052734375), (0.0625, 0.069091796875)])
def test_adaptive_clipping_moves_the_norm_towards_the_updates(norm, adapted):
    run = ProtectedRun(protected_config(noise=0, adaptive_clipping=True, more={"max_update_norm": norm}))
    run.play(1)
    assert run.spec_of(run.tasks(2)[0]).protection.clip_norm == adapted
    assert adapted == pytest.approx(norm * np.exp(-0.1 if norm == 1 else 0.1), rel=1e-3)


def test_the_noise_of_a_helper_is_the_promised_multiple_of_the_norm():
    run = ProtectedRun(protected_config(noise=3, more={"max_update_norm": 0.25}))
    run.submit(map(run.trained, run.tasks(1)))
    run.add(SealsChecked(run=RUN, round=1, helper="own"))
    run.add(SealsChecked(run=RUN, round=1, helper="north"))
    random = np.random.default_rng(0)

    def noise():
        # Empty seeds leave the masks out.
        helper = HelperRun(run.started, run.statements["north"], lambda *_: b"", lambda _: random.bytes)
        for stored in run.stream.events:
            helper.fold(stored)
        return np.frombuffer(run.action_of(helper).sum, "<i8") / 2**32

    deviations = np.std([noise() for _ in range(60)], axis=0)
    assert deviations == pytest.approx([3 * 0.25 * SENSITIVITY] * (PARAMETERS + 3), rel=0.3)
    assert deviations.mean() == pytest.approx(3 * 0.25 * SENSITIVITY, rel=0.1)


def masked_sum(noise):
    """Return an empty sum for two helpers and the norm 0.5."""
    terms = RoundProtection(clip_norm=0.5, participations=1)
    return MaskedSum(run_started(protected_config(noise=noise)), planned(4, 4).model_copy(update={"protection": terms}))


@pytest.mark.parametrize(("noise", "has_reports"), [(0.069, True), (0.07, False)])
def test_a_sum_has_the_clipped_updates_and_their_mean_report_unless_that_is_mostly_noise(noise, has_reports):
    total = masked_sum(noise)
    for first, mismatched, loss in ((0.25, 1, 1), (0.125, 2, 3), (-0.5, 0, 2), (4, 2, 30)):
        metrics = UpdateMetrics(
            predictions=(), examples=4, mismatched_images=mismatched, trained_images=4, loss_last=loss
        )
        total.add(masked_bytes(np.float32([first, 0, 0, 0]), metrics, 0.5, ()))
    assert total.unmask([bytes(8 * (PARAMETERS + 3))] * 2) / 2**32 == pytest.approx([0.375, 0, 0, 0], abs=1e-6)
    report = total.privacy.unclipped, total.privacy.accuracy, total.privacy.loss
    assert report == ((0.75, 11 / 16, 4) if has_reports else (None, None, None))


@pytest.mark.parametrize("values", [1, PARAMETERS + 3])
def test_a_sum_may_be_as_large_as_its_users_and_ten_deviations_of_the_noise(values):
    total = masked_sum(noise=0.125)
    for _ in range(3):
        total.add(bytes(8 * (PARAMETERS + 3)))
    deviations = 10 + (np.sqrt(values) if values > 1 else 0)
    largest = 0.5 * SENSITIVITY * 2**32 * (3 + 0.125 * np.sqrt(2) * deviations) / np.sqrt(values)

    def unmask(size):
        of_helper = np.where(np.arange(PARAMETERS + 3) < values, size / 2, 0).astype("<i8")
        return total.unmask([of_helper.tobytes()] * 2)

    unmask(0.999 * largest)
    with pytest.raises(UnusableSumError):
        unmask(1.001 * largest)


@pytest.mark.parametrize("sizes", [(56,), (56, 56, 56), (56, 48)])
def test_a_sum_needs_one_answer_of_the_right_size_from_each_helper(sizes):
    with pytest.raises(UnusableSumError):
        masked_sum(noise=0).unmask([bytes(size) for size in sizes])


def test_a_round_fails_if_a_helper_has_summed_other_updates():
    run = ProtectedRun(protected_config())
    run.submit(map(run.trained, run.tasks(1)))
    run.add(run.action_of(run.helpers["north"]))
    run.answer(["own"])
    answer = run.action_of(run.helpers["north"])
    summed = answer.record.event(run.statements["north"], run.memory.add(answer.sum, DEFAULT_TYPE))
    run.submit([summed.model_copy(update={"inputs": ANY_REF.sha256})])
    assert ([failed.code for failed in run.events(RoundFailed)], run.events(ModelPublished)) == (["unusable_sum"], [])


def test_the_budget_counts_the_tasks_of_each_user_in_whatever_order_it_is_asked():
    run = ProtectedRun(protected_config(rounds=9, noise=2, max_participations=2))
    had_tasks = {1: "abc", 2: "abd", 3: "cde"}
    budget = PrivacyBudget(run.started, had_tasks.get)
    for joined in run.events(HelperJoined):
        budget.join(joined)
    random = np.random.default_rng(0)
    for number, count, selected in ((4, 6, "ef"), (3, 6, "cdef"), (3, 2, "ef"), (2, 3, "def"), (4, 1, "f")):
        assert "".join(budget.select("abcdef", count, random, number)) == selected
    for number, users, participations in ((2, "def", 1), (2, "cde", 2), (3, "ef", 2), (1, "abc", 1)):
        assert budget.terms_for(number, users, 3, None).planned.participations == participations
    (plan,), spec = run.events(RoundPlanned), run.spec_of(run.tasks(1)[0])
    other_norm = spec.model_copy(update={"protection": spec.protection.model_copy(update={"clip_norm": 0.5})})
    assert [budget.contradicts(plan, each) for each in (spec, other_norm)] == [False, True]
    assert budget.terms_for(2, "de", 2, None).code == "too_few"
    assert [bool(budget.reason_to_end(4, "abcdef", {4: busy}.get)) for busy in ("", "e", "a")] == [True, True, False]
