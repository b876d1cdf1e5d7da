"""Write the message for each obstacle, with its problem and its solution."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.agents.runtime.heartbeats import DELAY, OWN, reasons_in
from fedbus.bus.escapes import escaped
from fedbus.bus.stream.dead_letters import DeadLetter
from fedbus.status.needs import REPLACEABLE
from fedbus.system import AGENTS

START_CLIENT = "fedbus client --native 1"
NO_BROKER = Obstacle(
    kind="broker",
    problem="the broker does not answer",
    advice="restart either fedbus up or the broker alone",
    command="fedbus broker",
)
NO_GATEWAY = Obstacle(
    kind="agent",
    who="gateway",
    problem="the gateway does not answer",
    advice="check your network, or have its operator start or restart it",
    command="fedbus agent gateway",
)
NO_AGENT = Obstacle(
    kind="agent",
    problem="no agent is running",
    advice=f"start each in its own terminal ({', '.join(AGENTS)})",
    command="fedbus agent ROLE",
)
NO_CLIENT = Obstacle(
    kind="client",
    problem="no client is connected",
    advice="let a tab of the dashboard train, continue a paused one, or start a client",
    command=START_CLIENT,
)
NO_RESPONDING_CLIENT = Obstacle(
    kind="client",
    problem="no connected client answers",
    advice="wake or restart a client, or start another",
    command=START_CLIENT,
)
NO_MASKING_CLIENT = Obstacle(
    kind="client",
    problem="every connected client has refused this run, or lacks secure aggregation, or has a token for another run",
    advice="read why in the clients' logs or tabs, or start another client",
    command=START_CLIENT,
)
NO_WILLING_CLIENT = Obstacle(
    kind="client",
    problem="every connected client refuses this run, which has no secure aggregation, or has a token for another run",
    advice="start a run with --protect, or another client",
    command=START_CLIENT,
)


def missing_agent(role: str, last: Heartbeat | None = None) -> Obstacle:
    """Describe an agent without heartbeats. ``last`` is the last one that it has sent, if that is known."""
    problem = f"the {role} is not running, or hangs"
    advice = "start or restart it"
    if last is not None and OWN in last.state:
        advice = f"restart your {_name_of(last)}, or start that of fedbus"
    elif last is None and role in REPLACEABLE:
        advice = f"start or restart your own {role}, or that of fedbus"
    return Obstacle(kind="agent", who=role, problem=problem, advice=advice, command=f"fedbus agent {role}")


def missing_own_agent(role: str, agent: str) -> Obstacle:
    """Describe the absence of the own agent that a run depends on. The built-in one cannot continue its work."""
    problem = f"your {escaped(agent)} is not running, or hangs"
    return Obstacle(kind="agent", who=role, problem=problem, advice="start or restart its program")


def supervised_agent(role: str, log: Path, *, was_heard: bool) -> Obstacle:
    """Describe an agent without heartbeats to the command that starts it, and restarts it when it ends."""
    state = "has stopped sending heartbeats" if was_heard else "has not sent a heartbeat yet"
    advice = f"its log is {log}"
    if was_heard:
        advice += "; if it hangs, kill it, and it is restarted"
    return Obstacle(kind="agent", who=role, problem=f"waiting for the {role}, which {state}", advice=advice)


def silent_replacement(role: str) -> Obstacle:
    """Describe a program without heartbeats whose next result is overdue."""
    return Obstacle(
        kind="agent",
        who=role,
        problem=f"your own {role} is overdue, and sends no heartbeats",
        advice="restart it, or start that of fedbus",
        command=f"fedbus agent {role}",
    )


def failing_agent(beat: Heartbeat, what: str, reason: str) -> Obstacle:
    """Describe an agent that has reported an error. ``what`` completes the clause, as in "has crashed"."""
    return Obstacle(
        kind="agent",
        who=beat.role,
        problem=f"the {_name_of(beat)} {what}",
        reason=escaped(reason),
        advice="remove the cause, and restart it",
        # Only its author knows how an own agent is started.
        command="" if OWN in beat.state else f"fedbus agent {beat.role}",
    )


def _name_of(beat: Heartbeat) -> str:
    return escaped(f"{beat.role} {beat.state[OWN]}") if OWN in beat.state else beat.role


def given_up(letter: DeadLetter) -> Obstacle:
    """Describe an event that an agent no longer tries."""
    return Obstacle(
        kind="agent",
        who=letter.consumer,
        problem=f"the {letter.consumer} has given up",
        reason=escaped(letter.reason),
        advice="remove the cause, and let it try again",
        command=f"fedbus dlq retry {letter.sequence}",
    )


def refused_event(letter: DeadLetter, event_type: str, sender: str) -> Obstacle:
    """Describe an invalid event, whose correction the run waits for."""
    return Obstacle(
        kind="event",
        who=sender,
        problem=f"the {sender}'s event {event_type} was refused",
        reason=escaped(letter.reason),
        advice="see its dead letter",
        command=f"fedbus dlq show {letter.sequence}",
    )


def no_storage(problem: str) -> Obstacle:
    """Describe a full disk, which an agent has reported."""
    advice = "the run goes on once there is free space (restart your own nats-server then, if you use one)"
    return Obstacle(kind="storage", problem=escaped(problem), advice=advice)


def delays_of(beats: Iterable[Heartbeat], run: str | None = None) -> list[Obstacle]:
    """Describe why labellers wait: for one run, or for all. Then each text begins with the name of its run."""
    delays = {delay for beat in beats for delay in reasons_in(beat.state, DELAY).items()}
    obstacles = []
    for name, reason in sorted(delays):
        if run in (None, name):
            prefix = f"{name}: " if run is None else ""
            problem = f"{prefix}labelling does not advance"
            obstacles.append(Obstacle(kind="labelling", who="labeller", problem=problem, reason=escaped(reason)))
    return obstacles


def no_round(run: str) -> Obstacle:
    """Describe a run that waits for its operator."""
    command = f"fedbus round start {run}"
    return Obstacle(kind="start", problem="no round was started", advice="start the first", command=command)


def no_owner(run: str) -> Obstacle:
    """Describe a run whose rounds come on request, before the first."""
    problem = "it waits for an owner to send from a browser"
    return Obstacle(kind="start", problem=problem, advice="or ask all sites", command=f"fedbus round start {run}")


def no_next_round(run: str, why_no_model: str) -> Obstacle:
    """Describe a run whose rounds come on request, between two of them."""
    problem = why_no_model or "it waits for the next round, which an owner in a browser can start too"
    advice = "try again" if why_no_model else "once the owners have corrected labels, make the next model"
    return Obstacle(kind="start", problem=problem, advice=advice, command=f"fedbus round start {run}")


def awaited_helper(name: str, problem: str) -> Obstacle:
    """Describe a helper that owes a message. The operator runs ``OWN_HELPER``, and others run the rest."""
    advice = "start it"
    command = f"fedbus helper --name {name}"
    if name != OWN_HELPER:
        advice = "its owner starts it"
        command += " --gateway URL --token TOKEN"
    return Obstacle(kind="helper", who=name, problem=problem, advice=advice, command=command)


def failing_client(reason: str) -> Obstacle:
    """Describe the error of a client at a task that nobody has done since."""
    return Obstacle(
        kind="client",
        problem="a client has failed at a task that is still open",
        reason=escaped(reason),
        advice="remove the cause, or start another client",
        command=START_CLIENT,
    )
