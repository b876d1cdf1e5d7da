"""The label provider ``openai``, which asks a vision model behind the OpenAI API.

Raw labels cost money, so they are cached, and a server that is known to see all images gets several in one request.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from itertools import batched
from typing import Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import CostLimitError, UnreadableRepliesError
from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.sources import Images, image_digest
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.api import LabelApi, label_api
from fedbus.agents.labeller.api_messages import THINK_LESS
from fedbus.agents.labeller.cache import RawLabelCache
from fedbus.agents.labeller.cache_keys import open_raw_labels, prompt_version
from fedbus.agents.labeller.command_context import FOR_DATA_LABELS, FOR_RUNS, CommandContext
from fedbus.agents.labeller.completions import Reply
from fedbus.agents.labeller.costs import NO_COST, Estimate, dollars, estimate, read_models
from fedbus.agents.labeller.prompt import UNKNOWN, Prompt
from fedbus.agents.labeller.providers import LoadImages, Provider, labels_from
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import gather_or_cancel

Batch = dict[str, NDArray[np.uint8]]
"""Images by digest."""
_CHECK_EVERY_S = 0.1
"""Seconds between two checks, while closing, whether requests are still in flight."""
_FIRST_REPLIES = 4
"""Minimum number of unreadable replies before a model without a readable one counts as unsuitable. A few replies can be
bad by chance, and each costs money."""
MAX_STRAY_REPLIES = 20
"""Replies in plain text that may name no class before the first label. Some photos show none of the classes, but a
model that only ever describes them costs money for nothing."""
log = logging.getLogger(__name__)


class Tokens(NamedTuple):
    """The tokens that requests have used."""

    prompt: int
    completion: int


_NO_TOKENS = Tokens(0, 0)


class BatchLabeller:
    """Ask about ``images_per_request`` images in one request, or fewer if the API refuses that many.

    A batch that is refused, or whose reply cannot be read, is split into smaller ones. So one image does not cost the
    others their labels. If no reply is readable from the beginning, and no single image explains it, labelling ends
    with an error.
    """

    def __init__(
        self,
        api: LabelApi,
        cache: RawLabelCache,
        prompt: Prompt,
        spec: LabellingSpec,
        settings: LabellerSettings,
        command: CommandContext,
    ) -> None:
        self._prompt = prompt
        self.prompt_version = prompt_version(prompt, settings)
        self._api = api
        self._cache = cache
        self._spec = spec
        self._settings = settings
        self._command = command
        self._raw_labels: dict[str, asyncio.Future[RawLabel]] = {}
        """The raw label of each image by digest, finished or not. Callers with equal images share it."""
        self._running: set[asyncio.Task[None]] = set()
        self._readable = False
        """Whether any reply could be read so far."""
        self._suspects: set[str] | None = None
        """Digests of the images that were in every unreadable reply. One of them may be the reason."""
        self._unreadable = 0
        self._follows_prompt = False
        """Whether any reply so far had JSON or the name of a class."""
        self._stray_replies = 0

    def estimate(self, images: Images, seen: set[str]) -> Estimate:
        """Estimate the cost of the images that are neither cached nor in ``seen``, and add them to ``seen``."""
        return estimate_new(images, seen, self._cache, self._prompt, self._spec, self._settings)

    async def raw_labels(self, images: Images) -> list[RawLabel]:
        """Return the raw label of each image. Equal images cost only once.

        Args:
            images: arrays uint8 [height, width, channels].

        Raises:
            LabellingError: the API refuses the requests, no reply can be read, or the cost limit is reached.
            ApiUnavailableError: the API does not answer.
        """
        digests = [image_digest(image) for image in images]
        new = {digest: image for digest, image in zip(digests, images, strict=True) if digest not in self._raw_labels}
        cached = self._cache.find(new)
        if len(cached) < len(new):
            _check_price(self._spec.model, self._settings)
            self._cache.check_no_loss()
        for digest in new:
            self._raw_labels[digest] = asyncio.get_running_loop().create_future()
            if digest in cached:
                self._raw_labels[digest].set_result(cached[digest])
        missing = ((digest, image) for digest, image in new.items() if digest not in cached)
        batch_size = self._settings.images_per_request(self._spec.images_per_request)
        batches = map(dict, batched(missing, batch_size, strict=False))
        try:
            await gather_or_cancel(self._ask_in_task(batch) for batch in batches)
        except BaseException:
            # Other callers may wait for the same raw labels. They belong to the same labelling, which ends now.
            for digest in new:
                self._raw_labels[digest].cancel()
            raise
        return [await asyncio.shield(self._raw_labels[digest]) for digest in digests]

    async def close(self, *, finish: bool) -> None:
        """Cancel all requests. With ``finish``, first wait for the replies to those in flight, which are paid for."""
        while finish and self._running and self._api.under_way:
            await asyncio.wait(self._running, timeout=_CHECK_EVERY_S, return_when=asyncio.FIRST_COMPLETED)
        for task in self._running:
            task.cancel()
        await asyncio.gather(*self._running, return_exceptions=True)

    async def _ask_in_task(self, batch: Batch) -> None:
        """Ask about a batch in a separate task, which continues if another batch fails; ``close`` ends it."""
        task = asyncio.create_task(self._ask(batch))
        self._running.add(task)
        task.add_done_callback(self._done)
        # Unlike this, ``asyncio.shield`` logs a traceback for each task that fails after the labelling has ended.
        await asyncio.wait([task])
        task.result()

    def _done(self, task: asyncio.Task[None]) -> None:
        """Forget a finished task. If it failed, stop all further requests, because the labelling ends anyway."""
        self._running.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, FedbusError):
            self._api.stop(error)

    async def _ask(self, batch: Batch, *, attempt: int = 1, spent: Tokens = _NO_TOKENS) -> None:
        """Get the raw labels of a batch and deliver them. ``spent`` are the tokens of earlier attempts.

        After any ``Reply.failure``, a batch is split until it has a single image. That image is asked about again only
        after "failed", and gets no label if all attempts fail.
        """
        reply = await self._api.ask(list(batch.values()))
        spent = Tokens(spent.prompt + reply.prompt_tokens, spent.completion + reply.completion_tokens)
        if reply.has_raised_limit:
            # The model's reasoning used up the token limit, and ``LabelApi`` has raised it. This costs no attempt.
            await self._ask(batch, attempt=attempt, spent=spent)
            return
        self._check_readable(reply, batch.keys())
        self._check_follows_prompt(reply)
        if reply.raw_labels is None and len(batch) > 1:
            # Split into parts of the size that the API accepts, or into halves if that is unknown.
            most = self._api.form.most_images or len(batch)
            part_size = most if most < len(batch) else len(batch) // 2
            for part in batched(batch.items(), part_size, strict=False):
                await self._ask(dict(part), spent=spent)
                # The first part has accounted for the tokens of the failed request.
                spent = _NO_TOKENS
        elif reply.failure == "failed" and attempt < self._settings.attempts:
            await self._ask(batch, attempt=attempt + 1, spent=spent)
        else:
            texts = reply.raw_labels or [None] * len(batch)
            self._deliver(batch, [RawLabel(text, _failure(reply)) for text in texts], spent)

    def _deliver(self, batch: Iterable[str], raw_labels: Sequence[RawLabel], spent: Tokens) -> None:
        """Cache the raw labels and give them to the callers. The tokens are split so that their sum is exact."""
        count = len(raw_labels)
        by_digest = {
            digest: replace(
                raw_label,
                prompt_tokens=(spent.prompt + index) // count,
                completion_tokens=(spent.completion + index) // count,
            )
            for index, (digest, raw_label) in enumerate(zip(batch, raw_labels, strict=True))
        }
        # A later run may get a readable reply, so only raw labels and refusals are cached.
        self._cache.keep({digest: label for digest, label in by_digest.items() if label.failure != "failed"})
        self._command.on_labelled(len(by_digest))
        for digest, raw_label in by_digest.items():
            # The future is cancelled if another batch has ended the labelling.
            if not self._raw_labels[digest].done():
                self._raw_labels[digest].set_result(raw_label)

    def _check_readable(self, reply: Reply, images: Collection[str]) -> None:
        """Raise an error if no reply was readable so far, and neither an image nor the batch size explains it.

        Raises:
            UnreadableRepliesError: the model is unsuitable.
        """
        self._readable = self._readable or reply.raw_labels is not None
        # An unreadable reply does not count against the model if a smaller batch may work.
        if self._readable or not reply.problem or len(images) > 1:
            return
        self._unreadable += 1
        self._suspects = set(images) if self._suspects is None else self._suspects & set(images)
        if self._unreadable >= _FIRST_REPLIES and not self._suspects:
            raise UnreadableRepliesError(
                f"the first {self._unreadable} replies of {self._spec.model} cannot be read: {reply.problem}",
                hint=THINK_LESS if reply.is_reasoning else self._other_model,
            )

    def _check_follows_prompt(self, reply: Reply) -> None:
        """Raise UnreadableRepliesError if the first ``MAX_STRAY_REPLIES`` are all plain texts that name no class."""
        if self._follows_prompt or reply.raw_labels is None:
            return
        text = reply.raw_labels[0]
        if not reply.not_json or text.startswith(UNKNOWN) or self._prompt.is_class(text):
            self._follows_prompt = True
            return
        self._stray_replies += 1
        if self._stray_replies >= MAX_STRAY_REPLIES:
            raise UnreadableRepliesError(
                f"the first {MAX_STRAY_REPLIES} replies of {self._spec.model} name no class: {self._api.quote(text)}",
                hint=self._other_model,
            )

    @property
    def _other_model(self) -> str:
        return f"use a model that answers in JSON or with the name of a class ({self._command.model})"


def estimate_images(images: Images, prompt: Prompt, spec: LabellingSpec, settings: LabellerSettings) -> Estimate:
    """Estimate the cost of labelling the images that are not in the cache. This needs no key and sends nothing.

    Raises:
        CostLimitError: the estimate is above ``settings.max_cost``, or there is such a limit but the price is unknown.
        LabellingError: the cache or the price file cannot be used.
    """
    with open_raw_labels(prompt, spec.model, settings) as cache:
        total = estimate_new(images, set(), cache, prompt, spec, settings)
    check_limit(total, spec.model, settings, FOR_DATA_LABELS)
    return total


def estimate_new(
    images: Images,
    seen: set[str],
    cache: RawLabelCache,
    prompt: Prompt,
    spec: LabellingSpec,
    settings: LabellerSettings,
) -> Estimate:
    """Estimate the cost of images that are neither in the cache nor in ``seen``, and add them to ``seen``.

    All images must have the same size.
    """
    facts = read_models(settings.prices).facts(spec.model)
    cache_writes = None
    if facts.needs_breakpoint(settings.openai_base_url):
        # The first requests of a labelling run in parallel, so each of them finds the provider's cache empty.
        cache_writes = 0 if seen else spec.concurrency
    new = {image_digest(image) for image in images} - seen
    seen |= new
    batch_size = settings.images_per_request(spec.images_per_request)
    return estimate(len(new) - len(cache.find(new)), images[0], prompt, facts, batch_size, cache_writes=cache_writes)


def _failure(reply: Reply) -> Literal["", "refused", "failed"]:
    """Return the failure to record for an image. "too_many" becomes "failed", because one image is the minimum."""
    return "failed" if reply.failure == "too_many" else reply.failure


def check_limit(total: Estimate, model: str, settings: LabellerSettings, command: CommandContext) -> None:
    """Check an estimate against the cost limit, if there is one.

    Raises:
        CostLimitError: the estimate is above the limit, or the model's price is unknown.
    """
    _check_price(model, settings)
    # If the provider's cache fails, ``CostBudget`` still keeps the limit.
    cost = total.cost_with_cache
    if settings.max_cost is None or cost is None or cost <= settings.max_cost:
        return
    more_images = command.images_per_request
    if not settings.server_sees_all:
        more_images = "FEDBUS_LABELLER_SEES_ALL_IMAGES=1, if the server never drops any"
    raise CostLimitError(
        f"{total.images} images may cost {dollars(cost)}, the limit is {dollars(settings.max_cost)}",
        hint=f"raise the limit ({command.max_cost}), use low detail or put more images into a request ({more_images})",
    )


def _check_price(model: str, settings: LabellerSettings) -> None:
    """Raise CostLimitError if there is a limit, which cannot be kept without the model's price."""
    if settings.max_cost is None or read_models(settings.prices).facts(model).cost(0, 0) is not None:
        return
    where = settings.prices or "prices.toml and set FEDBUS_LABELLER_PRICES=prices.toml"
    raise CostLimitError(
        f"the price of {model} is unknown",
        hint=f'add the three lines [models."{model}"], input = 2.50 and output = 10.00 to {where}; take the two '
        "numbers from the provider's price list, in US dollars per million tokens",
    )


@contextlib.asynccontextmanager
async def batch_labeller(
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    command: CommandContext,
    *,
    descriptions: Mapping[str, str] | None = None,
) -> AsyncIterator[BatchLabeller]:
    """Yield a labeller for these classes, and close its connections and its cache at the end.

    Raises:
        LabellingError: the API key is missing, or the cache or the price file cannot be used.
    """
    prompt = Prompt(tuple(classes), spec.detail, descriptions or {})
    async with label_api(
        settings, model=spec.model, prompt=prompt, concurrency=spec.concurrency, command=command
    ) as api:
        with open_raw_labels(prompt, spec.model, settings) as cache:
            labeller = BatchLabeller(api, cache, prompt, spec, settings, command)
            finish = True
            try:
                yield labeller
            except BaseException as error:
                # After Ctrl+C or an unexpected error, do not wait for the replies.
                finish = isinstance(error, FedbusError)
                raise
            finally:
                await labeller.close(finish=finish)
            if not api.requests:
                # The cache had all answers. Otherwise, the server's first answer has claimed them.
                cache.claim_inherited()
            log.info("%d requests to %s", api.requests, spec.model)


@contextlib.asynccontextmanager
async def openai_provider(
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    load: LoadImages,
    command: CommandContext = FOR_RUNS,
    *,
    descriptions: Mapping[str, str] | None = None,
) -> AsyncIterator[Provider]:
    """Yield the provider for one run, and close its connections and its cache at the end.

    Raises:
        LabellingError: the API key is missing, or the cache cannot be used.
    """
    async with batch_labeller(classes, spec, settings, command, descriptions=descriptions) as labeller:

        async def check_cost(users: Sequence[UserShard]) -> None:
            if settings.max_cost is not None:
                total = NO_COST
                seen = set[str]()
                for user in users:
                    total += labeller.estimate(await load(user.examples), seen)
                check_limit(total, spec.model, settings, FOR_RUNS)

        label = labels_from(labeller.raw_labels, load, LabelMatcher(classes, threshold=settings.match_threshold))
        yield Provider(label, spec.concurrency, labeller.prompt_version, check_cost)
