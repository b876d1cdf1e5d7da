"""Weigh the noise of a run (``--row-epsilon``) against a site's privacy budget (``--epsilon``)."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.privacy.accounting import LARGEST_USEFUL_EPSILON
from fedbus.agents.core.privacy.row_budget import cost_of, epsilon_spent
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.statistics.private.releases import key_of, too_costly
from fedbus.statistics.fits.families import family_named
from fedbus.statistics.fits.formula import formula_of
from fedbus.statistics.fits.noisy.fit import NoisyFit, noisy_fit_of
from fedbus.statistics.fits.noisy.forecast import cost_in_words


def admitted_fit(setup: SiteSetup, run: SiteRun) -> NoisyFit:
    """Return the run's fit. Raise SiteProblemError if its noise is too weak for the site. This reads no data."""
    if run.started.config.is_study:
        hint = "ask the coordinator for a run with --model linear or --model additive, and --row-epsilon"
        raise SiteProblemError(
            "needs_noise", "an analysis plan has no differential privacy, so the site spends nothing on it", hint=hint
        )
    fit = noisy_fit_of(run.started.config)
    table = run.dataset.table
    if fit is None or table is None or family_named(table.family).against_noise:
        message = "differential privacy needs --row-epsilon, and a linear or additive model of classes or numbers"
        raise SiteProblemError("needs_noise", message, hint="ask the coordinator for such a run")
    budget = setup.budget
    if budget is None:
        # This site relies on `--min-count`, which refuses sums that single out a few rows. A fit with noise skips these
        # checks, so a coordinator could evade them by asking for a run with a huge ε and hardly any noise.
        if fit.epsilon > LARGEST_USEFUL_EPSILON and setup.min_count > 1:
            message = f"the run has ε = {fit.epsilon:g}, and a site without --epsilon takes {LARGEST_USEFUL_EPSILON:g}"
            raise SiteProblemError("unprotected", message, hint="ask the coordinator for a smaller --row-epsilon")
    elif fit.sharing > budget.share_noise:
        message = f"the run shares the noise among {fit.sharing} sites, and this site has not agreed to so many"
        raise SiteProblemError("own_noise", message, hint=f"if you trust them, join with --share-noise {fit.sharing}")
    elif cost_of(fit.epsilon) > budget.available(key_of(run)):
        raise too_costly(budget, run)
    return fit


def noisy_lines(setup: SiteSetup, run: SiteRun) -> Iterator[str]:
    """Yield lines for the site's operator: what the run makes the site send, with which noise, and at what cost."""
    fit = noisy_fit_of(run.started.config)
    table = run.dataset.table
    if fit is None or table is None:
        yield "sends: nothing, because the run has no differential privacy, and this site has a privacy budget"
        return
    yield f"sends {len(fit.stages)} times: histograms of these columns, or a gradient or a Hessian, each with noise"
    yield "scores: stay at the site" if setup.keeps_scores else "sends once: the last model's scores, with noise"
    cost = cost_of(fit.epsilon)
    if fit.sharing > 1:
        # The site's own part has 1 / sharing of the noise's variance, so alone it would cost ``sharing`` times as much.
        yield (
            f"differential privacy: {fit.sharing} sites add the noise together, for ε = {fit.epsilon:g}; if the "
            f"others are made up, or they or the helper cheat, this site's part gives "
            f"ε = {epsilon_spent(cost * fit.sharing):.1f}"
        )
    else:
        yield f"differential privacy: this site adds all the noise, for ε = {fit.epsilon:g}"
    budget = setup.budget
    if budget is None:
        yield "budget: none; without --epsilon, this site also answers without noise, so its rows have no promise"
        return
    whole = cost_of(budget.epsilon)
    left = max(0.0, budget.available(key_of(run)))
    yield f"budget: it takes {cost / whole:.0%} of your ε = {budget.epsilon:g}, of which {left / whole:.0%} was left"
    # Unlike the privacy cost above, this estimates how much the noise will worsen the model.
    forecast = cost_in_words(fit, formula_of(table, run.dataset.scaling), budget.rows * fit.sites)
    yield f"cost of the noise: if each site has as many rows as this one, {forecast}"
