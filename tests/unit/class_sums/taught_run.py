"""A run whose sites label their own photos, in memory: the rules of dispatcher, aggregator, gateway and helpers."""

import numpy as np
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedbus.agents.core.client_protocol.owner_attendance import OwnerAttendance
from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import uploads_for
from fedbus.agents.core.privacy.seals import public_key_of
from fedbus.agents.core.rounds.aggregation import RunAggregation
from fedbus.agents.core.rounds.helper_rules import statement_for
from fedbus.agents.core.rounds.kinds import learning_of
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.class_sums import FirstHead
from fedbus.agents.core.schemas.events import ModelPublished, RoundStarted, UpdateSubmitted, UserJoined
from fedbus.agents.core.schemas.fits import FitProgress
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.runtime.driver import Driver
from fedbus.bus.interface import DEFAULT_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.class_sums.memory import as_parameters
from fedbus.class_sums.taught import TaughtSums, taught_head
from fedbus.class_sums.taught_sum import TaughtState
from tests.support.builders import RUN, Stream, config, run_started
from tests.unit.agents.core.privacy.protected_run import HELPERS, ProtectedRun

SITES = ("bern", "graz", "lyon", "oslo")
CLASSES = ("dent", "fine", "scratch")
PHOTOS = 30
_ROWS = np.eye(6, dtype=np.float32)
STATE = TaughtState(CLASSES, CaptionTeacher(CLASSES, _ROWS[:3], _ROWS[3:], 100.0, -10.0))


def taught_config(*, masked=False, **settings):
    usual = {"sites": SITES, "users": len(SITES), "strategy": "class-sums", "labelling": {"provider": "model:siglip"}}
    if masked:
        usual |= {"max_update_norm": MAX_CLIP_NORM, "protection": {"helpers": HELPERS, "min_users": 3, "noise": 0}}
    chosen = RunConfig.model_validate({"training": config().training} | usual | settings)
    return learning_of(chosen).with_defaults(chosen)


def sums_of(seed, confirmed=()):
    """Return the update of a site with random photos."""
    labels = np.arange(PHOTOS) % len(CLASSES)
    features = 3 * _ROWS[labels] + np.random.default_rng(seed).normal(size=(PHOTOS, len(_ROWS)))
    sums = ClassSums.of(features, labels, len(CLASSES), with_gram=True)
    return TaughtSums(sums, np.isin(range(len(CLASSES)), confirmed).astype(float), PHOTOS, PHOTOS / 2)


def head_of(*updates):
    """Return the bytes of the model that these updates give."""
    total = TaughtSums.read(sum(update.integers() for update in updates), STATE.shape) if updates else None
    head = taught_head(total, STATE.teacher, CLASSES)
    return as_parameters(head, head.size).tobytes()


class TaughtRun(ProtectedRun):
    """``absent`` has the problem of each site that is revoked, or long away. Only ``wait`` lets time pass."""

    def __init__(self, **settings):
        self.memory = MemoryObjects()
        Driver.__init__(self, self.memory)
        self.stream = Stream()
        self.absent = {}
        self.clock = 0.0
        self.started = self._start(taught_config(**settings))
        names = HELPERS if self.started.config.protection else ()
        self.keys = {name: X25519PrivateKey.generate() for name in names}
        self.statements = {name: statement_for(self.started, name, public_key_of(self.keys[name])) for name in names}
        self.journals = {name: [] for name in names}
        self.restart()
        self.add(self.started)
        for name in names:
            self.join(name)

    def _start(self, run_config):
        users = tuple(UserShard(user=site, shard=None, holder=f"site-{site}") for site in SITES)
        dataset = RunDataset(classes=CLASSES, users=users, held_out=None)
        objects = {
            "dataset": dataset.model_dump_json().encode(),
            "base_model": head_of(),
            "server_state": STATE.to_bytes(),
        }
        fields = {name: self.memory.add(data, DEFAULT_TYPE) for name, data in objects.items()}
        fields["fit"] = FitProgress(sums=TaughtSums.size(STATE.shape))
        fields["head"] = FirstHead(answers=0, trusted=0, doubted=0, first_removable=1, **STATE.shape._asdict())
        return run_started(run_config).model_copy(update=fields)

    def restart(self):
        """Replace all agents by ones that have only read the events."""
        self.dispatcher = RunState(self.started)
        self.aggregator = RunAggregation(self.started)
        self.attendance = OwnerAttendance(self.started)
        for stored in self.stream.events:
            self.dispatcher.fold(stored)
            self.aggregator.fold(stored)
            self.attendance.fold(stored.event.data)
        self.helpers = {name: self.restarted(name) for name in self.keys}

    def add(self, data):
        super().add(data)
        self.attendance.fold(data)

    def settle(self):
        """Let all agents act until they wait. The gateway is the quickest."""
        while True:
            before = len(self.stream.events)
            for excuse in [*self.attendance.excuses(lambda site, _: self.absent.get(site), self.clock)]:
                self.add(excuse)
            super().settle()
            answers = [self._answer(name) for name in self.helpers]
            if len(self.stream.events) == before and not any(answers):
                return

    def wait(self, seconds):
        self.clock += seconds
        self.settle()

    def asks(self, site):
        """Request a round as the gateway does for a site, and return its number."""
        invited = {name: self.absent.get(name) != "revoked" for name in SITES}
        started = self.attendance.request(site, invited)
        self.add(started)
        self.settle()
        return started.round

    def says(self, site, problem):
        self.add(UserJoined(run=RUN, user=site, attempt=len(self.stream.events), problem=problem))
        self.settle()

    def send(self, number, engine="test", **updates):
        """Submit the updates of some sites in a round, and return its model if it has one then."""
        tasks = [task for task in self.tasks(number) if task.user in updates]
        self.submit([self._submitted(task, updates[task.user], engine) for task in tasks])
        return next((model for model in self.events(ModelPublished) if model.round == number), None)

    def round(self, number, **updates):
        """Request a round, and then do as ``send`` does."""
        self.add(RoundStarted(run=RUN, round=number))
        self.settle()
        return self.send(number, **updates)

    def _submitted(self, task, sums, engine):
        spec = self.spec_of(task)
        metrics = UpdateMetrics(
            predictions=(), examples=PHOTOS, mismatched_images=0, trained_images=0, own_examples=True
        )
        result = TaskResult(np.zeros(0, np.float32), metrics, sums=sums.integers())
        upload = uploads_for(spec, check_task(task, spec, ClientPolicy())).encode(task, result)
        return UpdateSubmitted(
            run=RUN,
            round=task.round,
            user=task.user,
            base_model=spec.base_model.sha256,
            update=self.memory.add(upload.data, DEFAULT_TYPE),
            encoding=spec.encoding,
            metrics=upload.metrics,
            seals=upload.seals,
            client=task.user,
            engine=engine,
        )

    def bytes_of(self, published):
        return self.memory.read(published.model)
