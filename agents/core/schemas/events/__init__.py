"""All events of federated learning. Each class declares one type of message, with its fields and its publishers.

The files follow the life of a run. The operator starts it, and the labeller labels each user's examples. In each
round, the dispatcher assigns tasks, the gateway passes them to clients and submits their updates, the aggregator
publishes a model, and the evaluator scores it.

Start with ``run_start``, and go on to ``tasks``, ``aggregation``, ``evaluation`` and ``run_end``.
"""

# The order of these imports is that of the registry, and so that of the roles and of the reference.
# ruff: noqa: F403, I001
from fedbus.agents.core.schemas.events.base import *
from fedbus.agents.core.schemas.events.run_start import *
from fedbus.agents.core.schemas.events.tasks import *
from fedbus.agents.core.schemas.events.aggregation import *
from fedbus.agents.core.schemas.events.evaluation import *
from fedbus.agents.core.schemas.events.run_end import *
from fedbus.agents.core.schemas.events.live import *
from fedbus.bus.schemas.payload import roles

ROLES = roles()
"""All roles that can log in to the broker."""
