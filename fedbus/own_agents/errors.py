"""Errors of own agents."""

from __future__ import annotations

from fedbus.bus.errors import FedbusError


class AgentFunctionError(FedbusError):
    """The function of [your agent](../use/agents.md#if-something-fails) raised an error. Its log has the traceback.

    Correct the program, start it again, and retry its dead letters with `fedbus dlq retry`.
    """

    code = "agent_function_failed"


class AgentResultError(FedbusError):
    """The function of [your agent](../use/agents.md#if-something-fails) returned something impossible.

    Nothing was published. Correct the program, start it again, and retry its dead letters with `fedbus dlq retry`.
    """

    code = "agent_result_impossible"


class RoleTakenError(FedbusError):
    """Your labeller or evaluator found another kind of agent in its role, with which it would share each run.

    Stop that agent. `fedbus up --without labeller` and `--without evaluator` leave out the built-in ones.
    """

    code = "role_taken"
