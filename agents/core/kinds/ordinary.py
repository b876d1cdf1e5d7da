"""Name the two kinds of an ordinary run, which keep all defaults."""

from fedbus.agents.core.rounds.kinds import Learning, Population


class SimulatedUsers(Population):
    """Users whose examples are on the server, so that any client can do their tasks."""

    NAME = "simulated"


class EngineLearning(Learning):
    """Clients train the model's graph with an engine, and the strategy combines their changes of weights."""

    NAME = "engine"
