"""Explain why the sites for which a run is waiting do not answer, with the commands that help."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fedbus.agents.core.rounds.protected_settings import fewest_users
from fedbus.agents.core.rounds.run_state import quorum_of
from fedbus.agents.core.rounds.task_specs import learning_rate_of
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.agents.core.schemas.real_users import LEAVING, PROBLEMS, REFUSED_VERSIONS, SiteState
from fedbus.agents.core.schemas.run_config import default_decay
from fedbus.bus.client import Bus
from fedbus.coordinator.site_lookup import SiteDirectory, site_states
from fedbus.data.wording import number_of, some_of
from fedbus.runs.views.refusals import refusal_of
from fedbus.runs.views.run import RunView

_NAMED_OWNERS = 10


async def absent_users(bus: Bus | SiteDirectory, view: RunView) -> list[str]:
    """Return why awaited sites cannot answer, and how to go on. A connected site without a problem is only slow."""
    if view.started is None or not view.awaited_users:
        return []
    invited = await site_states(bus)
    states = {site.site: site for site in invited}
    reasons = {name: _why_absent(view, name, states.get(name)) for name in view.awaited_users}
    absent = [name for name, reason in reasons.items() if reason]
    lines = [f"waiting for {name}: {reasons[name]}" for name in absent]
    if view.has.rounds_on_request:
        lines = _lines_on_owners(view, {name: reasons[name] for name in absent}, states)
    if refusal := refusal_of(view):
        return [*lines, *refusal]
    if not absent:
        return []
    able = [name for name, user in view.real_users.items() if not user.has_few_photos]
    others = [name for name in able if name not in absent]
    config = view.started.config
    needed = max(quorum_of(config.quorum.fraction, view.users), fewest_users(config))
    # If enough sites remain for a round, the run continues by itself. Otherwise, only a new run can do without them.
    if config.teaches_sites and len(others) < needed:
        lines.append(f"a round waits until it has the sums of {number_of(needed, 'sites')}")
    elif missed := _missed_in_masked_total(view, absent, states):
        lines.append(
            "with secure aggregation, a round needs each site of the newest model; "
            f"to make the next one without {missed[0]}: fedbus site revoke {missed[0]}"
        )
    elif config.teaches_sites and not config.protection:
        lines.append("a round goes on without the sites that are away, and their earlier sums stay in the model")
    elif len(others) >= needed:
        lines.append(f"the others go on without a site that has been away for {config.quorum.deadline_s:g} s")
    elif others and not config.share_min_count:
        budgets = [site for site in invited if site.site in others and site.budget]
        lines += _way_without(view, absent, others, budgets)
    return lines


def _lines_on_owners(view: RunView, reasons: Mapping[str, str], states: Mapping[str, SiteState]) -> list[str]:
    """Return one line for all owners who are away, and one for those who have not approved. Neither is a fault."""
    away = []
    undecided = []
    lines = []
    for name, reason in reasons.items():
        site = states.get(name)
        joined = view.real_users[name].joined
        problem = joined.problem if joined else None
        is_welcome = site is not None and site.state != "revoked" and not site.version
        if not (is_welcome and problem in (None, "undecided")):
            lines.append(f"waiting for {name}: {reason}")
        elif states[name].state == "away":
            away.append(name)
        else:
            undecided.append(name)
    if away:
        how = "open their links, or run fedbus site join"
        lines.append(f"waiting for owners to {how}: {some_of(away, _NAMED_OWNERS)}")
    if undecided:
        how = f"on their pages or with fedbus site approve {view.run}"
        lines.append(f"waiting for owners to approve, {how}: {some_of(undecided, _NAMED_OWNERS)}")
    return lines


def _missed_in_masked_total(view: RunView, absent: Sequence[str], states: Mapping[str, SiteState]) -> list[str]:
    """Return the absent sites that the open round cannot excuse, because masks hide their sums in the newest model."""
    newest = view.rounds.get(view.newest_model_round)
    model = newest.rules.published if newest else None
    has_open_round = any(round_.phase == "open" for round_ in view.rounds.values())
    if not (view.has.masks and has_open_round and model and model.head):
        return []

    def has_left(name: str) -> bool:
        joined = view.real_users[name].joined
        is_revoked = name in states and states[name].state == "revoked"
        return is_revoked or (joined is not None and joined.problem in LEAVING)

    in_total = set(model.head.sites).intersection(absent)
    return sorted(name for name in in_total if not has_left(name))


def _way_without(
    view: RunView, absent: Sequence[str], others: Sequence[str], budgets: Sequence[SiteState]
) -> list[str]:
    """Say how to replace the run by one of the other sites. ``budgets`` are those of them with a privacy budget."""
    without = f"to go on without {', '.join(absent)}"
    line = f"{without}: fedbus run cancel {view.run} && {_command_to_continue(view, others)}"
    if not budgets:
        return [line]
    # Imported here, because other runs need no accounting of privacy.
    from fedbus.coordinator.budget_advice import suggested_epsilon, unspent_cost

    assert view.started is not None
    config = view.started.config
    sites = ", ".join(site.site for site in budgets)
    epsilon = suggested_epsilon(budgets, freed=unspent_cost(config, len(view.rounds)))
    if epsilon is None or config.row_epsilon is None:
        return [f"{without}, a new run would need more of the privacy budget than can be spared at {sites}"]
    return [
        f"{line} --row-epsilon {min(epsilon, config.row_epsilon):g}",
        f"that --row-epsilon spends at most half of the privacy budget that is then left at {sites}",
    ]


def _why_absent(view: RunView, name: str, site: SiteState | None) -> str:
    """Return why a site cannot answer and what helps, or "" if it can. ``site`` is None if it is not invited."""
    joined = view.real_users[name].joined
    if site is None or site.state == "revoked":
        return f"{PROBLEMS['revoked']}; for a new one: fedbus site invite {name}"
    if site.version:
        return REFUSED_VERSIONS[site.version]
    state = site.state
    if joined and joined.problem == "inexact" and state != "away":
        # The causes of all such sites are listed together.
        return ""
    if joined and joined.problem in ("undecided", "declined"):
        # The site's operator has not approved the run. The site may be disconnected as well.
        away = f", and {PROBLEMS['away']}" if state == "away" else ""
        return f"{joined.reason}{away}; it takes part after its own fedbus site approve {view.run}"
    if joined and joined.problem == "unprotected" and {*view.has.helpers} <= {OWN_HELPER}:
        return f"{joined.reason}; if its own log names a helper, start a run with --masked --helper NAME"
    if joined and joined.problem and joined.problem != "inexact":
        # The site cannot take part, for example because of its data. The details never leave the site.
        return f"{joined.reason}; its own log says what to correct"
    if state == "away":
        return f"{PROBLEMS['away']}; it must run fedbus site join; if it has lost its token: fedbus site invite {name}"
    return ""


def _command_to_continue(view: RunView, sites: Sequence[str]) -> str:
    """Return the command that trains the run's remaining rounds with only these sites."""
    assert view.started is not None
    config = view.started.config
    command = f"fedbus run start --from {view.run} --sites {','.join(sites)} --start-round"
    done = sum(round_.published_at is not None for round_ in view.rounds.values())
    if 0 < done < (config.planned_rounds or 0):
        # The learning rate can decay over the rounds, and a new run would begin again with the first, higher one.
        remaining = config.rounds - done
        command += f" --rounds {remaining} --learning-rate {learning_rate_of(config, done + 1):.3g}"
        if (decay := config.training.learning_rate_decay) != default_decay(remaining):
            command += f" --learning-rate-decay {decay:g}"
    return command
