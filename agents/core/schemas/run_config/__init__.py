"""Declare the settings of a run: ``RunConfig``, and the tables in it. The event ``run.started`` stores them.

A run is identified by the digest of its settings as JSON. So never set ``always_stored`` for a new setting, and never
reorder the fields.
"""

# ruff: noqa: F403
from fedbus.agents.core.schemas.run_config.closing import *
from fedbus.agents.core.schemas.run_config.labelling import *
from fedbus.agents.core.schemas.run_config.run import *
from fedbus.agents.core.schemas.run_config.training import *
