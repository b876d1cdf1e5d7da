"""A site keeps its privacy budget across studies and restarts, and refuses what its noise cannot protect."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pandas as pd
import pytest

from benchmarks.fits.epsilon import costs_of
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.privacy.row_budget import WORDS_DELTA, cost_of, epsilon_spent
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.errors import FedbusError
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.sites.noisy_summary import noisy_summary
from fedbus.data.tables.data_frames import table_of_frame
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import ContinuousLabel, SchemaFile
from fedbus.data.tables.single_cells import cells_of, numbers_of
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.learners.opening import first_summary
from fedbus.sites.records.audit import write_note
from fedbus.sites.records.budget import Account, Ledger, RowBudget
from fedbus.sites.statistics.private.releases import Releases
from fedbus.sites.statistics.private.summary import pay_for_summary
from fedbus.statistics.fits.noisy_schedule import ROUNDS, SHARES
from tests.support.builders import config, run_started
from tests.support.fits import by_statsmodels, cohort
from tests.support.private_site import Asked, site_with
from tests.unit.sites.statistics.fits.test_fits import SITES, command, events, fit, own_folder

__all__ = ["own_folder"]
SHARED = {"share_noise": 3, "protection": ProtectionSpec(noise=0, min_users=3)}


def restarted(site: SiteSetup, share_noise: int = 1) -> SiteSetup:
    return replace(site, budget=RowBudget(site.budget.folder, site.budget.epsilon, share_noise))


@pytest.mark.parametrize(("epsilon", "by_dp_accounting"), [(1, 0.9972), (3, 2.9949), (8, 7.9851)])
def test_the_ledger_states_a_little_more_than_dp_accounting(epsilon, by_dp_accounting):
    """The numbers are those that ``python -m benchmarks.fits.epsilon`` prints."""
    assert by_dp_accounting <= epsilon_spent(sum(costs_of(epsilon))) <= min(epsilon, 1.003 * by_dp_accounting)


def test_a_repeated_question_gets_the_same_noise_and_the_budget_outlasts_a_restart():
    site = site_with(cohort(0))
    study = Asked(site, row_epsilon=2.5)
    first = study.sums(study.state())
    paid = site.budget.ledger.cost

    site = restarted(site)
    again = Asked(site, row_epsilon=2.5)
    np.testing.assert_array_equal(again.sums(again.state()), first)
    np.testing.assert_array_equal(again.site.learner.rows.held_out.columns, study.site.learner.rows.held_out.columns)
    assert site.budget.ledger.cost == paid > 0
    again.scores(again.state(ROUNDS))
    with pytest.raises(SiteProblemError, match=r"has ε = 1\.4\d left"):
        Asked(restarted(site), name="second", row_epsilon=2.5)


@pytest.mark.parametrize("writer", ["records.budget", "statistics.private.releases"])
def test_a_crash_before_either_write_costs_one_answer_in_all(writer, monkeypatch):
    site = site_with(cohort(0))
    study = Asked(site)
    with monkeypatch.context() as patch:
        patch.setattr(f"fedbus.sites.{writer}.write_atomically", Mock(side_effect=SystemExit))
        with pytest.raises(SystemExit):
            study.sums(study.state())
    site = restarted(site)
    Asked(site).sums(study.state())
    assert site.budget.ledger.share_of("heart") == pytest.approx(SHARES["linear"].stages[-1].share)


def test_an_open_study_reserves_its_cost_and_a_cancelled_one_frees_the_rest():
    site = site_with(cohort(0))
    study = Asked(site)
    study.sums(study.state(0))
    with pytest.raises(SiteProblemError, match="ε = 0 left"):
        Asked(site, name="second", row_epsilon=1)
    study.site.learner.close()
    assert 2.9 < site.budget.status().left < 3


def test_a_study_whose_file_has_changed_gets_no_scores():
    site = site_with(cohort(0))
    study = Asked(site)
    study.sums(study.state())
    cohort(0)[1:].to_csv(site.data, index=False)
    assert Asked(restarted(site)).scores(study.state(ROUNDS)).problem == "kept"


@pytest.mark.parametrize(
    ("study", "problem"),
    [
        ({"row_epsilon": None}, "needs_noise"),
        ({"fit": None}, "needs_noise"),
        ({"code_digest": "0" * 64}, "other_code"),
        ({"label": ContinuousLabel(name="dose", low=0, high=9, event="ill", levels=(0, 9))}, "needs_noise"),
        ({"row_epsilon": 3.1}, "no_budget"),
        (SHARED, "own_noise"),
    ],
)
def test_a_site_refuses_what_it_cannot_protect_before_it_reads_its_file(study, problem):
    site = site_with(cohort(0))
    site.data.unlink()
    with pytest.raises(SiteProblemError) as refusal:
        Asked(site, **study)
    assert refusal.value.problem == problem


def test_a_share_of_the_noise_never_leaves_without_masks():
    study = Asked(restarted(site_with(cohort(0)), share_noise=3), **SHARED)
    with pytest.raises(SiteProblemError, match="do not promise"):
        study.sums(study.state(), protection=None)


def test_a_site_adds_its_whole_share_of_the_noise():
    site = site_with(cohort(0))
    run = Asked(site).site.run
    noise = Releases(site.budget, run, 3, sharing=5).of_training("", 1, "", np.zeros(20_000)) / UNIT

    assert epsilon_spent(1 / (5 * noise.var())) == pytest.approx(3, rel=0.02)
    assert epsilon_spent(1 / noise.var()) == pytest.approx(7.7, rel=0.02)
    assert "ε = 7.6" in site.budget.ledger.in_words()[-1]


def test_weak_noise_does_not_switch_off_the_rules_of_a_site_without_a_budget():
    with pytest.raises(SiteProblemError, match="takes 10"):
        Asked(replace(site_with(cohort(0)), budget=None), row_epsilon=100)


def test_a_summary_is_drawn_once_and_paid_for_only_when_it_leaves():
    site = site_with(cohort(0))
    summary = first_summary(site)
    assert (site.budget.status().left, site.budget.status().rows) == (3, None)
    assert pay_for_summary(summary, site.budget)

    cohort(0)[1:].to_csv(site.data, index=False)
    site = restarted(site)
    assert first_summary(site) == summary
    assert pay_for_summary(summary, site.budget)
    assert site.budget.status().left == 2.82
    Asked(site, row_epsilon=2.82)
    assert not pay_for_summary(first_summary(replace(site, without=("ward",))), site.budget)


@pytest.mark.parametrize("seed", range(4))
def test_a_paid_summary_goes_before_the_unpaid_draft_of_a_preview(seed):
    site = site_with(cohort(0))

    def with_epsilon(epsilon):
        return replace(site, budget=RowBudget(site.budget.folder, epsilon, 1, np.random.default_rng(seed).bytes))

    first_summary(with_epsilon(3))
    joined = with_epsilon(2)
    assert pay_for_summary(paid := first_summary(joined), joined.budget)
    assert first_summary(with_epsilon(3)) == paid


def test_each_further_summary_names_words_with_a_smaller_chance_and_has_the_noise_that_it_pays_for(monkeypatch):
    noises = []

    def summarise(table, notation, noise, withheld):
        noises.append(noise)
        return noisy_summary(table, notation, noise, withheld)

    monkeypatch.setattr("fedbus.sites.statistics.private.summary.noisy_summary", summarise)
    site = site_with(cohort(0))
    # Another ε or other columns each need a new draft.
    first_summary(site)
    site = replace(site, budget=RowBudget(site.budget.folder, 2, 1, site.budget.random_bytes))
    assert pay_for_summary(first_summary(site), site.budget)
    assert site.budget.ledger.cost == pytest.approx(cost_of(2) / 10)
    assert np.var(noises[-1].add(np.zeros(5_000))) == pytest.approx(1 / site.budget.ledger.cost, rel=0.06)
    first_summary(replace(site, without=("ward",)))
    assert [WORDS_DELTA / noise.delta for noise in noises] == pytest.approx([2, 6, 12])
    assert not pay_for_summary(b"{}", site.budget)


def test_the_coordinator_names_classes_that_the_noise_hides():
    summaries = {"lyon": first_summary(site_with(cohort(0, "grade", 90), 2))}
    with pytest.raises(FedbusError) as error:
        merged_schema(summaries, "grade")
    assert "--classes" in error.value.hint
    schema, _ = merged_schema(summaries, "grade", classes=["low", "medium", "high"])
    assert SchemaFile.model_validate_json(schema).label.classes == ("low", "medium", "high")


@pytest.mark.parametrize(("label", "settings"), [("ill", {"masked": True, "share_noise": 3}), ("cost", {})])
def test_a_rehearsal_is_near_the_pooled_rows_and_replays(label, settings):
    tables = [cohort(seed, label, 1500) for seed in range(3)]
    for rows, file in zip(tables, SITES.values(), strict=True):
        rows.to_csv(file, index=False)
    budgets = {name: RowBudget(Path(name), 3, 1, np.random.default_rng(seed).bytes) for seed, name in enumerate(SITES)}
    summaries = {name: first_summary(SiteSetup(file, budget=budgets[name])) for name, file in SITES.items()}
    schema, conflicts = merged_schema(summaries, label)
    Path("schema.json").write_bytes(schema)
    run = fit(row_epsilon=2.82, **settings)
    run.record("run.jsonl.gz")
    command("replay run.jsonl.gz")
    command("model export run.jsonl.gz -o model")

    ours, pooled = pd.read_csv("model/coefficients.csv"), by_statsmodels(tables, label, by_site=False)
    assert not conflicts
    assert ((ours.estimate - pooled.estimate).abs() < 2.5 * ours.standard_error).all()
    assert (ours.standard_error / pooled.standard_error).between(1, 3).all()
    ((noisy,), exact) = events(run, ModelEvaluated), events(fit(), ModelEvaluated)[-1]
    assert noisy.updated.value == pytest.approx(exact.updated.value, abs=0.08)


def test_kept_scores_cost_nothing():
    site = site_with(cohort(0), keeps_scores=True)
    study = Asked(site)
    study.sums(study.state())
    assert study.scores(study.state(ROUNDS)).problem == "kept"
    assert site.budget.ledger.share_of("heart") < 0.1


def test_typed_dates_and_truth_values_are_read_like_written_ones():
    table = table_of_frame(pd.DataFrame({"day": pd.to_datetime(["1970-01-03", None]), "flag": [True, False]}))
    np.testing.assert_array_equal(numbers_of("date", cells_of(table, "day"), Notation()), [2, np.nan])
    np.testing.assert_array_equal(numbers_of("yes-no", cells_of(table, "flag"), Notation()), [1, 0])


def test_what_a_study_spends_comes_out_of_its_reservation():
    site = site_with(cohort(0))
    study = Asked(site, row_epsilon=2)
    study.sums(study.state(0))
    left = site.budget.available()
    study.sums(study.state(1))
    assert site.budget.available() == left > 0


def test_each_account_claims_the_larger_of_its_payment_and_its_reservation():
    budget, whole = RowBudget(Path(), 3), cost_of(3)

    def pays(key: str, share: float) -> bool:
        return budget.pay(key, Account(name="lung" if key == "b" else "heart", cost=share * whole))

    assert budget.reserve("a", 0.5 * whole)
    assert pays("a", 0.2)
    assert budget.reserve("b", 0.1 * whole)
    assert pays("b", 0.3)
    assert [budget.available(key) / whole for key in ("a", "b", "c")] == pytest.approx([0.7, 0.5, 0.2])
    assert not pays("c", 0.201)
    assert not budget.reserve("c", 0.201 * whole)
    assert budget.available() / whole == pytest.approx(0.2)
    assert pays("c", 0.2)
    budget.free("a")
    for each in (budget, RowBudget(Path(), 3)):
        assert each.available() / whole == pytest.approx(0.3)
        assert each.ledger.share_of("heart") == pytest.approx(0.4)
    assert RowBudget(Path(), 1).status().left == 0


@pytest.mark.parametrize(
    "later",
    [Account(name="b"), Account(name="a", cost=0.2), Account(name="a", cost=0.1, answers={"x"})],
    ids=["account", "cost", "answer"],
)
def test_a_ledger_may_be_ahead_of_its_copy_but_not_behind_it(later):
    ledger, copy = Path(".budget/ledger.json"), Path(".studies/ledger-copy.json")
    budget = RowBudget(Path(), 3)
    budget.pay("a", Account(name="a", cost=0.1))
    earlier = ledger.read_bytes()
    budget.pay(later.name, later)
    newest = copy.read_bytes()

    copy.write_bytes(earlier)
    assert Ledger.of_site(Path()) == budget.ledger
    copy.write_bytes(newest)
    ledger.write_bytes(earlier)
    with pytest.raises(WrongUsageError):
        Ledger.of_site(Path())


@pytest.mark.parametrize("trace", [".budget/ledger.json", ".studies/ledger-copy.json", "audit trail"])
def test_any_one_trace_of_a_budget_prevents_a_fresh_one(trace):
    assert Ledger.of_site(Path()) is None
    if trace == "audit trail":
        write_note(Path(), "budget")
    else:
        Path(trace).parent.mkdir()
        Path(trace).write_text("{")
    with pytest.raises(WrongUsageError):
        RowBudget(Path(), 3)


def releases_of(budget: RowBudget, name: str = "heart", sharing: int = 1, **settings: object) -> Releases:
    """Return the releases of a study with ε = 2."""
    started = run_started(config().model_copy(update={"row_epsilon": 2, **settings}))
    Path(name).mkdir(exist_ok=True)
    return Releases(budget, SiteRun("lyon", started, None, None, Path(name), None), 2, sharing)


def test_a_study_gets_no_more_than_its_own_epsilon_although_the_site_has_more():
    budget, sums = RowBudget(Path(), 8), np.zeros(3)
    study = releases_of(budget, sharing=3)
    answers = [study.of_training(question, share, "v1", sums) for question, share in (("a", 0.25), ("b", 0.75))]
    assert not np.array_equal(*answers)
    with pytest.raises(SiteProblemError) as refusal:
        study.of_training("c", 0.001, "v1", sums)
    assert refusal.value.problem == "many_steps"
    assert study.of_held_out("scores", "v1", sums) is not None
    (account,) = RowBudget(Path(), 8).ledger.accounts.values()
    assert (account.cost, account.unshared) == pytest.approx((cost_of(2), 3 * cost_of(2)))


def test_scores_have_the_whole_noise_cost_the_whole_study_and_end_it():
    budget, sums = RowBudget(Path(), 8, random_bytes=np.random.default_rng(0).bytes), np.full(5_000, 7.0)
    study = releases_of(budget, sharing=3)
    assert study.of_held_out("scores", "v1", sums) is None
    trained = study.of_training("a", 0.25, "v1", sums)
    assert [study.has_trained_on(version) for version in ("v1", "v2")] == [True, False]
    assert study.of_held_out("scores", "v2", sums) is None
    scores = study.of_held_out("scores", "v1", sums)
    for release, cost in ((trained / UNIT, 3 * 0.25 * cost_of(2)), (scores / UNIT, cost_of(2))):
        assert (release.mean(), 1 / release.var()) == pytest.approx((7, cost), rel=0.06)
    (account,) = budget.ledger.accounts.values()
    assert account.cost == account.unshared == cost_of(2)

    study = releases_of(RowBudget(Path(), 8), sharing=3)
    np.testing.assert_array_equal(study.of_held_out("scores", "v1", sums + 1), scores)
    np.testing.assert_array_equal(study.of_training("a", 0.25, "v1", sums + 1), trained)
    assert study.of_held_out("other scores", "v1", sums) is None
    with pytest.raises(SiteProblemError):
        study.of_training("b", 0, "v1", sums)


def test_a_study_that_has_trained_on_two_versions_gets_scores_on_neither():
    study, sums = releases_of(RowBudget(Path(), 8)), np.zeros(3)
    for version in ("v1", "v2"):
        study.of_training(version, 0.25, version, sums)
    assert study.of_held_out("scores", "v1", sums) is study.of_held_out("scores", "v2", sums) is None


def test_a_stored_release_is_repeated_only_for_the_same_settings_and_only_if_it_is_paid():
    budget, sums = RowBudget(Path(), 2), np.zeros(3)
    shared = releases_of(budget, sharing=3, **SHARED).of_training("a", 0.25, "v1", sums)
    assert not np.array_equal(releases_of(budget).of_training("a", 0.25, "v1", sums), shared)
    for _ in range(2):
        with pytest.raises(SiteProblemError) as refusal:
            releases_of(budget, "second").of_training("a", 0.51, "v1", sums)
        assert refusal.value.problem == "no_budget"
    assert budget.ledger.cost == pytest.approx(cost_of(2) / 2)
