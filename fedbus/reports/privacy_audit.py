"""Read what a privacy audit needs from a bus or a recording, and keep real people's examples out of it.

The audit tries to rebuild a user's images from three *targets*: the user's upload, the sum of the round, and that sum
with noise. This module collects them as ``Evidence``, and ``audit_of`` does the attack.

The audit attacks only simulated users, whose images are on the bus anyway. A sum can also contain updates from private
images: those of an earlier version's edge sites, and *own examples*, which a client trains in place of its task's. In a
plain run, the audit adds up the updates itself, and leaves those out. In a protected run, only the whole sum is
unmasked. The audit may then have to withhold its pictures.
"""

from __future__ import annotations

import asyncio
import hashlib
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import REPORT_LENGTH, clipped_parts, encoded_size
from fedbus.agents.core.learning.limits import FRACTION_BITS
from fedbus.agents.core.privacy.accounting import noise_share
from fedbus.agents.core.privacy.audit import Audit, AuditTarget, Evidence, audit_of
from fedbus.agents.core.privacy.masks import deviation, key_stream, to_integers
from fedbus.agents.core.privacy.noise import discrete_gaussian
from fedbus.agents.core.privacy.reconstruction import first_layer
from fedbus.agents.core.rounds.protection_notices import MAX_NOISE_SHARE
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.unmasking import MaskedSum
from fedbus.agents.core.schemas.events import ModelPublished, RoundPlanned, RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.protection import (
    DEFAULT_CLIP_NORM,
    DEFAULT_NOISE,
    MASKED,
    MAX_CLIP_NORM,
    MIN_CLIP_NORM,
    OWN_HELPER,
    ProtectionSpec,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.documents import read_document
from fedbus.bus.recording.migration import edge_of
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, filter_of
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import decode_examples
from fedbus.data.wording import number_of
from fedbus.runs.views.run import RunView

MAX_EVENTS = 50_000
"""Most events that an audit reads."""
MAX_PARAMETERS = 4_000_000
"""Most trained parameters of an audited model."""
MAX_IMAGE_BYTES = 128 << 20
"""Largest object with images that an audit reads."""
MAX_SUM_BYTES = 512 << 20
"""Most bytes of updates that an audit adds up, as 64-bit integers. It has one update in memory at a time."""
MAX_SCORED_IMAGES = 1_000
"""Most images of the user that are scored, and most images of strangers."""
MAX_SCORED_VALUES = 8_000_000
"""Most pixel values in either set of images."""
_ONLY_SIMULATED_HINT = "the audit attacks only simulated users"
_SUM_TITLE = "From the sum of the round"
_NOISY_SUM_TITLE = "From the sum with noise"


class AuditRefusedError(FedbusError):
    """`fedbus audit-privacy` does not attack this update, and the message says why.

    It takes only runs with images, and only simulated users, whose images the run has anyway. A refusal does not mean
    that the update is safe.
    """

    code = "audit_refused"


class UpdateUnknownError(FedbusError):
    """No model of the run contains an update of this user, or the chosen round's model does not.

    The round's page on the dashboard lists its users. A round can be audited when its model is published.
    """

    code = "update_unknown"


async def audit_user(
    bus: EventBus, started: RunStarted, user: str | None, number: int | None, noise: float | None = None
) -> Audit:
    """Attack a user's update and the sums of its round. The computation runs in other threads.

    Args:
        user: None for the first simulated user of the round.
        number: the round whose model contains the update; None for the first such round.
        noise: only for plain runs, the noise multiplier of the computed sum; None for the default of protected runs.

    Raises:
        AuditRefusedError: the run has no images, the user is not simulated, or a limit is exceeded.
        UpdateUnknownError: the round has no model, or no update of the user.
        ObjectMissingError: updates or examples were not recorded, or have been deleted.
    """
    _check_run(started, noise)
    manifest = await read_document(bus, started.artifacts, ArtifactManifest)
    _check_model(manifest)
    dataset = await asyncio.to_thread(RunDataset.model_validate_json, await bus.objects.get(started.dataset))
    at_edges = {member.user for member in dataset.users if edge_of(member.examples)}
    if user in at_edges:
        raise AuditRefusedError(
            f"{user} is a user of an edge site, whose examples stay there", hint=_ONLY_SIMULATED_HINT
        )
    if user is not None and all(member.user != user for member in dataset.users):
        names = f"{dataset.users[0].user} to {dataset.users[-1].user}"
        raise UpdateUnknownError(f"{started.run} has no user {user!r}", hint=f"its users are {names}")
    state = await _published_round(bus, started, user, number)
    simulated = {}
    for name, pending in state.accepted().items():
        if name not in at_edges and not pending.update.metrics.own_examples:
            simulated[name] = pending.update
    user = user or next(iter(simulated), None)
    if user is None or user not in simulated:
        message = f"{user or 'every user'} trained on own examples or with an own function in round {state.round}"
        raise AuditRefusedError(message, hint=_ONLY_SIMULATED_HINT)
    reader = _Reader(bus, started, manifest, state, simulated[user], list(simulated.values()))
    evidence = await reader.evidence(on_server(dataset.held_out), DEFAULT_NOISE if noise is None else noise)
    return await asyncio.to_thread(audit_of, evidence)


def _check_run(started: RunStarted, noise: float | None) -> None:
    """Refuse a run whose examples are not on the bus, or whose updates do not come from training a network."""
    server_has_examples = contents_of(started).labels
    if not server_has_examples:
        raise AuditRefusedError(f"the users of {started.run} keep their examples", hint=_ONLY_SIMULATED_HINT)
    if noise is not None and started.config.protection is not None:
        raise AuditRefusedError(f"{started.run} has secure aggregation, and its own noise", hint="omit --noise")
    if started.config.has_class_sums:
        raise AuditRefusedError(
            f"the audit attacks only trained updates, and {started.run} has class sums",
            hint="that proves nothing: they show each label, and the sum of one example is its embedding",
        )
    if not started.config.has_graph:
        raise AuditRefusedError(
            f"the audit rebuilds only images from a model's graph, and {started.run} has none",
            hint="that proves nothing: sums and updates can reveal the rows of a table too",
        )


def _check_model(manifest: ArtifactManifest) -> None:
    if not isinstance(manifest.model, ImageSpec):
        raise AuditRefusedError(
            f"the audit rebuilds only images, and this run's task type is {manifest.kind}",
            hint="that proves nothing: updates can reveal the rows of a table and the words of a text too",
        )
    if manifest.trainable_count > MAX_PARAMETERS:
        raise AuditRefusedError(
            f"the audit reads at most {MAX_PARAMETERS:,} trained parameters, not {manifest.trainable_count:,}",
            hint="try a smaller model, such as --artifacts perceptron",
        )


async def _published_round(bus: EventBus, started: RunStarted, user: str | None, number: int | None) -> RoundState:
    """Return round ``number``, or else the first round whose model contains an update of the user."""
    run = started.run
    view = RunView(started.run)
    after = 0
    if number is not None:
        if await bus.find(filter_of(ModelPublished, run=run, round=str(number))) is None:
            raise UpdateUnknownError(f"{run} has no model of round {number}", hint="choose a finished round, from 1")
        planned = await bus.find(filter_of(RoundPlanned, run=run, round=str(number)))
        start = await bus.find(filter_of(RunStarted, run=run))
        # Only in an asynchronous run does a round depend on earlier events.
        if planned is not None and start is not None and started.config.asynchronous is None:
            view.fold(start)
            after = planned.sequence - 1
    read = 0
    async with bus.follow(events_of(run), after=after, live=False) as items:
        async for stored in items:
            if not isinstance(stored, Stored) or not view.fold(stored):
                continue
            read += 1
            if read > MAX_EVENTS:
                raise AuditRefusedError(
                    f"the audit reads at most {MAX_EVENTS:,} events", hint="name a round, or use a run with fewer users"
                )
            data = stored.event.data
            if isinstance(data, ModelPublished) and number in (None, data.round):
                state = view.rounds[data.round].rules
                if user is None or user in state.counted:
                    return state
                if number is not None:
                    break
    where = f"no model of {run} contains an update" if number is None else f"round {number} has no update"
    hint = "choose another user, or wait for a model" if number is None else "omit --round for the user's first round"
    raise UpdateUnknownError(f"{where} of {user or 'any user'}", hint=hint)


class _Sums(NamedTuple):
    """The round's sum without and with noise, the run's protection in words, and notes for the reader."""

    total: AuditTarget
    noisy: AuditTarget
    protection: str
    notes: list[str]


@dataclass(frozen=True)
class _Reader:
    """Reads the objects of a round that has its model.

    Attributes:
        state: the round, with its ``round.planned``, its published model, and by user the updates in that model
            (``counted``).
        update: the audited update.
        simulated: the round's updates, without those from private examples.
    """

    bus: EventBus
    started: RunStarted
    manifest: ArtifactManifest
    state: RoundState
    update: UpdateSubmitted
    simulated: Sequence[UpdateSubmitted]

    async def evidence(self, held_out: Ref, noise: float) -> Evidence:
        """Return the user's images, the values to attack, and held-out images as *strangers*.

        The strangers show how similar a rebuilt picture can be by chance.
        """
        started = self.started
        update = self.update
        stored = await self.bus.find(filter_of(TaskAssigned, run=update.run, round=str(update.round), user=update.user))
        assert stored is not None, "an update counts only after its task"
        task = stored.event.data
        assert isinstance(task, TaskAssigned)
        spec = await read_document(self.bus, task.spec, TaskSpec)
        images = await self._images(on_server(task.shard))
        most_images = max(2, min(MAX_SCORED_IMAGES, MAX_SCORED_VALUES // images[0].size))
        labels = {index: label for index, label in enumerate(task.labels) if label is not None}
        scored = list(labels)[:most_images]
        if not scored:
            raise AuditRefusedError(f"{update.user} has no labelled images", hint="choose another user")
        upload = await asyncio.to_thread(self._decoded, update, await self._object(update.update))
        is_protected = started.config.protection is not None
        if is_protected:
            single = AuditTarget("From the masked upload", "recorded", upload)
            total, noisy, protection, notes = await self._recorded_sums()
        else:
            single = AuditTarget("From the plain update", "recorded", upload)
            total, noisy, protection, notes = await self._computed_sums(noise)
        if noisy.values is not None and self._noise_share(noise) > MAX_NOISE_SHARE:
            notes.append("With so few users, this noise also hinders the model's learning. More users would help.")
        if len(scored) < len(labels):
            notes.append(f"Only the first {len(scored)} of the user's {len(labels)} labelled images are scored.")
        # Without a batch size, a step is one image with its augmented copies.
        per_step = spec.batch_size or 1 + spec.augmentations
        steps = math.ceil(update.metrics.trained_images / per_step)
        # The attack infers labels from raised biases. ``summed_rates`` bounds how far label smoothing can raise one.
        summed_rates = spec.learning_rate * steps
        batches = f"batches of {spec.batch_size}" if spec.batch_size else f"{spec.augmentations} augmented copies"
        image_count = number_of(len(labels), "images", commas=False)
        training = (
            f"{image_count}{'' if spec.select == 'all' else ' (trains on misclassified ones)'}, "
            f"{number_of(task.epochs or spec.epochs, 'epochs')}, {batches}, "
            f"{self.manifest.optimizer.kind} at the rate {spec.learning_rate:.3g}"
        )
        return Evidence(
            run=started.run,
            round=self.state.round,
            user=update.user,
            is_protected=is_protected,
            manifest=self.manifest,
            sources=(single, total, noisy),
            images=images[scored],
            labels=[labels[index] for index in scored],
            strangers=(await self._images(held_out))[:most_images].copy(),
            rates=summed_rates,
            settings=[("user", training), ("protection", protection)],
            notes=notes,
        )

    async def _computed_sums(self, noise: float) -> _Sums:
        """Return the sums that a protected run with one helper would reveal."""
        clip_norm = min(max(self.started.config.clip_norm or DEFAULT_CLIP_NORM, MIN_CLIP_NORM), MAX_CLIP_NORM)
        if (skipped := self._skipped_sums()) is not None:
            return _Sums(*skipped, protection="off", notes=[])
        # The sum is in fixed point, with ``FRACTION_BITS`` binary places.
        total = np.zeros(self.manifest.trainable_count, np.int64)

        def add(update: UpdateSubmitted, data: bytes) -> None:
            # Clip and round as a protected client does, but cut off the report of accuracy and loss that it appends.
            integers = to_integers(self._decoded(update, data), clip_norm, accuracy=0, loss=0)
            total[:] += integers.view(np.int64)[:-REPORT_LENGTH]

        for update in self.simulated:
            await asyncio.to_thread(add, update, await self._object(update.update))
        # The noise is the same in every audit of this round. It protects nothing, because the updates are recorded.
        stream = key_stream(hashlib.sha256(self.state.inputs_digest().encode()).digest())
        drawn = await asyncio.to_thread(discrete_gaussian, stream, deviation(noise, clip_norm), len(total))
        updates = number_of(len(self.simulated), "updates")
        notes = [
            "The two sums are computed from the plain updates. They show what protection with one helper would reveal: "
            f"each update is clipped to the norm {clip_norm:g} and has the weight 1."
        ]
        if others := len(self.state.counted) - len(self.simulated):
            notes.append(f"The sums leave out {number_of(others, 'updates')} from private examples.")
        sums = (
            AuditTarget(_SUM_TITLE, f"computed: {updates}, no noise", total / 2.0**FRACTION_BITS),
            AuditTarget(
                _NOISY_SUM_TITLE, f"computed: {updates}, noise {noise:g}", (total + drawn) / 2.0**FRACTION_BITS
            ),
        )
        return _Sums(*sums, "off", notes)

    async def _recorded_sums(self) -> _Sums:
        """Unmask the round's sum as the aggregator did, with the helpers' sums of masks in ``state.helper_replies``."""
        state = self.state
        assert state.planned is not None
        assert state.helper_replies is not None
        assert state.published is not None
        assert state.published.privacy is not None
        privacy = state.published.privacy
        helpers = state.helper_replies.spec.helpers
        protection = f"on: masks, noise {privacy.noise:.3g}, norm {privacy.clip_norm:.3g}, helper {', '.join(helpers)}"
        notes = []
        if self.started.simulated is not None:
            notes.append("This simulation only shows the method. Its masks and noise follow from the run's seed.")
        elif helpers == (OWN_HELPER,):
            notes.append("The only helper is the operator's, so the operator can unmask updates. This attack does not.")
        if (skipped := self._skipped_sums()) is not None:
            return _Sums(*skipped, protection, notes)
        updates = [pending.update for pending in state.counted.values()]
        masked = MaskedSum(self.started, state.planned)
        for update in updates:
            await asyncio.to_thread(masked.add, await self._object(update.update))
        masks = [await self._object(reply.sum) for reply in state.helper_replies.sums.values()]
        total = await asyncio.to_thread(masked.unmask, masks) / 2.0**FRACTION_BITS
        # A masked update does not say whether its client used own examples. Only the native clients of fedbus are
        # known not to take any.
        is_withheld = len(self.simulated) < len(updates) or not all(map(_is_from_native_engine, updates))
        if is_withheld:
            notes.append("Pictures from the sum are withheld, because it may contain updates from own examples.")
        origin = f"recorded: {number_of(len(updates), 'updates')}, "
        if privacy.noise:
            absent = AuditTarget(_SUM_TITLE, "the server never gets it without noise")
            sums = absent, AuditTarget(_NOISY_SUM_TITLE, f"{origin}noise {privacy.noise:.3g}", total, is_withheld)
        else:
            sums = (
                AuditTarget(_SUM_TITLE, f"{origin}no noise", total, is_withheld),
                AuditTarget(_NOISY_SUM_TITLE, "this run adds no noise"),
            )
        return _Sums(*sums, protection, notes)

    def _noise_share(self, noise: float) -> float:
        """Return the size of the run's noise relative to how far its users can move the model.

        A plain run is treated as if it were protected with the multiplier ``noise``.
        """
        config = self.started.config
        protection = config.protection or ProtectionSpec(enabled=True).model_copy(update={"noise": noise})
        return noise_share(config.model_copy(update={"protection": protection}), self.manifest.trainable_count)

    def _skipped_sums(self) -> tuple[AuditTarget, AuditTarget] | None:
        """Return placeholders for both sums if they are not attacked, or else None.

        The attack needs a trained linear layer that takes the image, and updates within ``MAX_SUM_BYTES``.
        """
        size = len(self.state.counted) * encoded_size(MASKED, self.manifest.trainable_count)
        if first_layer(self.manifest) is not None and size <= MAX_SUM_BYTES:
            return None
        reason = f"not attacked: the audit adds at most {MAX_SUM_BYTES >> 20} MiB of updates"
        return AuditTarget(_SUM_TITLE, reason), AuditTarget(_NOISY_SUM_TITLE, reason)

    def _decoded(self, update: UpdateSubmitted, data: bytes) -> NDArray[np.float32]:
        """Return an upload as float32 [parameters]. A masked one is read as if it had no masks."""
        values = np.zeros(self.manifest.trainable_count, np.float32)
        if update.encoding == MASKED:
            values[:] = np.frombuffer(data, "<i8", len(values)) / 2.0**FRACTION_BITS
            return values
        # Without a norm to clip to, this only decodes the update.
        for coordinates, part in clipped_parts(data, update.encoding, len(values)):
            values[coordinates] = part
        return values

    async def _images(self, ref: Ref) -> NDArray[np.uint8]:
        if not 0 < ref.size <= MAX_IMAGE_BYTES:
            message = f"the audit reads up to {MAX_IMAGE_BYTES >> 20} MiB of images at once, not {ref.size:,} bytes"
            raise AuditRefusedError(message if ref.size else "the run does not have the user's examples")
        images: NDArray[np.uint8] = (await asyncio.to_thread(decode_examples, await self._object(ref)))[0]
        return images

    async def _object(self, ref: Ref) -> bytes:
        try:
            return await self.bus.objects.get(ref)
        except ObjectMissingError:
            raise ObjectMissingError(
                f"the audit needs the updates and examples of {self.started.run}, and some are missing",
                hint="fedbus simulate and fedbus record keep them with --include all",
            ) from None


def _is_from_native_engine(update: UpdateSubmitted) -> bool:
    """Return whether a Python client of fedbus trained the update, judging by the engine's name that it reports."""
    return update.client_kind == "native" and update.engine.startswith("onnxruntime")
