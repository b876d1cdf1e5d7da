"""A protected run in memory with real keys, seals and masks, whose events a test can choose as an operator could."""

import hashlib
import os

import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import uploads_for
from fedbus.agents.core.privacy.seals import public_key_of
from fedbus.agents.core.privacy.signed_statements import sign
from fedbus.agents.core.rounds.aggregation import RunAggregation
from fedbus.agents.core.rounds.helper_rules import HelperRun, NewSum, ReadSpec, opened_with, statement_for
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import HelperJoined, RoundStarted, SealsChecked, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import blank_metrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.driver import Driver, without_waiting
from fedbus.bus.interface import DEFAULT_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from tests.support.builders import BASE, PARAMETERS, RUN, Stream, config, labelled, run_started

HELPERS = ("own", "north")
ASYNCHRONOUS = {"asynchronous": {"buffer": 3, "staleness_exponent": 0}}


def protected_config(users=4, rounds=2, more=None, **protection):
    settings = config(users=users, rounds=rounds).model_dump() | {"max_update_norm": 1.0} | (more or {})
    return RunConfig.model_validate(settings | {"protection": {"helpers": HELPERS, "min_users": 3, **protection}})


def delta_of(user):
    """Return an update of a norm below 1 that differs from user to user."""
    return np.frombuffer(hashlib.sha256(user.encode()).digest()[:PARAMETERS], np.uint8).astype(np.float32) / 512


class ProtectedRun(Driver):
    def __init__(self, run_config, *, joins=True):
        self.memory = MemoryObjects()
        super().__init__(self.memory)
        self.memory.add(BASE.tobytes(), DEFAULT_TYPE)
        self.started, self.stream = run_started(run_config), Stream()
        self.dispatcher, self.aggregator = RunState(self.started), RunAggregation(self.started)
        self.users = self.dispatcher.users = tuple(f"user-{index}" for index in range(run_config.users))
        self.keys = {name: X25519PrivateKey.generate() for name in HELPERS}
        self.statements = {name: statement_for(self.started, name, public_key_of(self.keys[name])) for name in HELPERS}
        self.journals = {name: [] for name in HELPERS}
        self.helpers = {name: self.restarted(name) for name in HELPERS}
        for user in self.users:
            self.add(labelled(user))
        for name in HELPERS if joins else ():
            self.join(name)
        self.add(RoundStarted(run=RUN, round=1))
        self.settle()

    def restarted(self, name, events=None, started=None):
        """Return a helper that has its key and its journal, and has read these events."""
        started = started or self.started
        seed_of = opened_with(self.keys[name], started)
        helper = HelperRun(started, self.statements[name], seed_of, lambda _: os.urandom, self.journals[name])
        for stored in self.stream.events if events is None else events:
            helper.fold(stored)
        return helper

    def join(self, name):
        self.add(HelperJoined(run=RUN, helper=name, signed=sign(self.statements[name], Ed25519PrivateKey.generate())))

    def add(self, data):
        stored = self.stream.add(data)
        for reader in (self.dispatcher, self.aggregator, *self.helpers.values()):
            reader.fold(stored)

    def now(self):
        return self.stream.now

    async def publish(self, data, cause):
        self.add(data)

    def events(self, kind):
        return [stored.event.data for stored in self.stream.events if isinstance(stored.event.data, kind)]

    def tasks(self, number):
        return [task for task in self.events(TaskAssigned) if task.round == number]

    def settle(self):
        """Let the dispatcher and the aggregator act until they wait."""
        while without_waiting(self.dispatch(self.dispatcher)) or any(
            without_waiting(self.aggregate(one)) for one in list(self.aggregator.rounds.values())
        ):
            pass

    def spec_of(self, task):
        return TaskSpec.model_validate_json(self.memory.read(task.spec))

    def trained(self, task, delta=None):
        """Return the event with the masked update of a task."""
        spec = self.spec_of(task)
        delta = delta_of(task.user) if delta is None else delta
        uploads = uploads_for(spec, check_task(task, spec, ClientPolicy()))
        upload = uploads.encode(task, TaskResult(delta, blank_metrics("native")))
        return UpdateSubmitted(
            run=RUN,
            round=task.round,
            user=task.user,
            base_model=spec.base_model.sha256,
            update=self.memory.add(upload.data, DEFAULT_TYPE),
            encoding=spec.encoding,
            metrics=upload.metrics,
            seals=upload.seals,
            client="client",
            engine="test",
        )

    def submit(self, updates):
        for update in updates:
            self.add(update)
        self.settle()

    def action_of(self, helper):
        while isinstance(action := helper.decide(), ReadSpec):
            helper.read_spec(action.spec, self.memory.read(action.spec))
        return action

    def answer(self, names=HELPERS):
        """Let these helpers answer until they wait, and then the agents."""
        while any([self._answer(name) for name in names]):  # noqa: C419 - every helper has its turn
            pass
        self.settle()

    def _answer(self, name):
        action = self.action_of(self.helpers[name])
        if isinstance(action, SealsChecked):
            self.add(action)
        elif isinstance(action, NewSum):
            self.journals[name].append(action.record)
            self.add(action.record.event(self.statements[name], self.memory.add(action.sum, DEFAULT_TYPE)))
        return action is not None

    def play(self, number):
        self.submit(map(self.trained, self.tasks(number)))
        self.answer()

    def model(self, published):
        return np.frombuffer(self.memory.read(published.model), "<f4")
