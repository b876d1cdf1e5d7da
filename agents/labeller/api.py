"""Get replies about images from an OpenAI-compatible API, despite its temporary errors and its differences.

A request passes through four layers:

1. ``ask`` changes the request and sends it again if the server refuses one of its parameters.
2. ``_attempts`` repeats the same request after temporary errors.
3. ``_send`` waits for the end of a rate limit, and charges the request to the budget.
4. ``_exchange`` makes the HTTP call, and parses the reply.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import random
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import openai
from numpy.typing import NDArray
from openai import AsyncOpenAI, Omit
from tenacity import AsyncRetrying, RetryCallState, retry_if_exception

from fedbus.agents.core.labels.errors import ApiRefusedError, CostLimitError
from fedbus.agents.labeller.api_errors import (
    MAX_RETRY_AFTER_S,
    forbids_retry,
    has_no_tls,
    is_out_of_tokens,
    is_unconnected,
    kind_of,
    most_images,
    wanted_wait_s,
)
from fedbus.agents.labeller.api_messages import Messages
from fedbus.agents.labeller.command_context import CommandContext
from fedbus.agents.labeller.completions import NoReply, Reply, out_of_tokens, read_reply
from fedbus.agents.labeller.context_check import ContextCheck
from fedbus.agents.labeller.cost_budget import CostBudget, Hold
from fedbus.agents.labeller.costs import Estimate, estimate, read_models
from fedbus.agents.labeller.http_client import ReplyTooLongError, size_limited_client
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.prompt_cache import CACHE_OPTIONS
from fedbus.agents.labeller.request_form import RequestForm
from fedbus.agents.labeller.settings import LabellerSettings, is_openai
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background

_FIRST_BACKOFF_S = 0.5
"""Maximum seconds before the second attempt, if the server names no time.

It doubles with each further attempt, up to the setting ``max_backoff_s``."""
_FIRST_ATTEMPTS = 3
"""Maximum number of attempts for a request without a valid response, until the API has given a readable reply.

It is low, because the cause may be a wrong address or time limit, which retries do not change.
"""
_WARN_AGAIN_S = 60.0
"""Seconds until the same reason is logged again, so that a terminal stays readable."""
_SILENT_S = 8.0
"""Minimum seconds without a reply before this is reported. Operators look for a reason after about ten."""
_CHECK_EVERY_S = 0.5
"""Seconds between two checks for such a silence."""
_GREY = 128
"""Value of the pixels in a harmless image, with which a request shows whether the original image caused a refusal."""
_ONE_PIXEL = np.zeros((1, 1, 1), np.uint8)
"""Stands in for the image when the cost of a request without one is estimated."""
log = logging.getLogger(__name__)


class LabelApi:
    """Requests to one model. At most ``concurrency`` of them are in flight.

    Attributes:
        requests: number of requests sent.
        under_way: number of requests in flight.
        form: parameters that all requests share. Refusals change them.
    """

    def __init__(
        self,
        client: AsyncOpenAI,
        settings: LabellerSettings,
        *,
        model: str,
        prompt: Prompt,
        concurrency: int,
        command: CommandContext,
    ) -> None:
        self._client = client
        self._settings = settings
        self._model = model
        self._prompt = prompt
        self._command = command
        self._messages = Messages(settings, model, prompt, command)
        self._free = asyncio.Semaphore(concurrency)
        self._blocked_until = 0.0
        """The monotonic time until which a rate limit delays all requests."""
        self._has_replied = False
        """Whether any reply so far was readable, which proves that the address is right."""
        self._last_reply_at = self._longest_silence_s = 0.0
        """When the present silence began, and the longest one that ended with a reply. See ``watch_silence``."""
        self._warned: dict[str, float] = {}
        """For each reason of a delay, the time from which it may be logged again."""
        self._stopped_by: FedbusError | None = None
        self._refusal: ApiRefusedError | None = None
        """A refusal that no change of the request avoids. All later calls of ``ask`` raise it."""
        self._facts = read_models(settings.prices).facts(model)
        """The model's prices. An unknown cost counts as 0 here."""
        # Local and new models may need many more tokens for an image than estimated. Replies correct this factor.
        self._prompt_factor = 1.0
        self._budget = CostBudget(settings.max_cost, command.max_cost)
        self.form = RequestForm(
            own=settings.request,
            reasoning_effort=self._facts.reasoning_effort,
            is_openai=is_openai(settings.base_url()),
            cache_key=prompt.version if self._facts.needs_breakpoint(settings.base_url()) else None,
        )
        self._context = ContextCheck(prompt, self._count_tokens)
        self.requests = 0
        self.under_way = 0

    def quote(self, text: str) -> str:
        """Return a text of the server for a message: short, in one line, and without secrets."""
        return repr(self._messages.line(text))

    def stop(self, error: FedbusError) -> None:
        """Make all further requests raise this error. Requests in flight may still be answered."""
        self._stopped_by = self._stopped_by or error

    async def ask(self, images: Sequence[NDArray[np.uint8]]) -> Reply:
        """Return the reply about these images, uint8 [height, width, channels] each.

        Rate limits, server errors, timeouts and lost connections are retried, after the time in ``Retry-After`` if the
        server sends one. A rate limit also delays all other requests. If the server refuses a parameter, the request is
        sent again without it. If it refuses the images, the reply has no raw labels.

        Raises:
            CostLimitError: the request may cost more than is left of the limit.
            ApiUnavailableError: the last attempt failed, or the API asks for a longer wait than the command accepts.
            ApiRefusedError: the API does not serve this key, model or request.
            ContextTooSmallError: the server has silently cut the request.
            ApiAddressError: the server has no TLS or no valid certificate.
        """
        async with self._free:
            ended = self._refusal or self._stopped_by
            if ended is not None:
                raise ended
            if self.form.most_images and len(images) > self.form.most_images:
                return Reply(raw_labels=None, failure="too_many")
            while True:
                parameters = self.form.parameters(self._prompt, len(images))
                try:
                    reply = await self._attempts(self._prompt, images, parameters)
                except openai.APIStatusError as error:
                    refused = await self._handle_refusal(error, images, parameters)
                    if refused is not None:
                        return refused
                else:
                    await self._check_context(images[0], reply)
                    return self._adapt(reply, len(images), parameters)

    async def _check_context(self, image: NDArray[np.uint8], reply: Reply) -> None:
        """Raise ContextTooSmallError if the server has cut the request that got this reply."""
        if not self._settings.server_sees_all and (cut := await self._context.cut_of(image, reply.prompt_tokens)):
            raise self._messages.cut_request(cut)

    async def _count_tokens(self, prompt: Prompt, images: Sequence[NDArray[np.uint8]]) -> int:
        """Return the prompt tokens that the server reports for one image or none, or 0 if it refuses the request."""
        try:
            reply = await self._attempts(prompt, images, self.form.for_counting(prompt))
        except openai.APIStatusError as error:
            log.warning("cannot check whether the label API reads whole requests: %s", self._messages.text(error))
            return 0
        return reply.prompt_tokens

    async def _attempts(
        self, prompt: Prompt, images: Sequence[NDArray[np.uint8]], parameters: Mapping[str, Any]
    ) -> Reply:
        """Send one request until it succeeds. Raise the ``APIStatusError`` if the server refuses it."""
        retrying = AsyncRetrying(
            stop=self._is_last_attempt,
            wait=self._wait_s,
            retry=retry_if_exception(self._is_worth_retrying),
            reraise=True,
        )
        messages = await asyncio.to_thread(
            prompt.messages, images, explain_json=self.form.explains_json, has_breakpoint=CACHE_OPTIONS in parameters
        )
        # Estimate the cost of a single request with all images, as if each had the size of the first.
        priced = images or [_ONE_PIXEL]
        expected = estimate(len(priced), priced[0], prompt, self._facts, len(priced))
        try:
            reply: Reply = await retrying(self._send, messages, parameters, expected)
        except openai.APIStatusError as error:
            if kind_of(error) != "temporary":
                self._end_delay()
                raise
            raise self._messages.unavailable(error) from None
        except (openai.APIError, NoReply) as error:
            if isinstance(error, openai.APIConnectionError) and has_no_tls(error):
                raise self._messages.no_tls(error) from None
            raise self._messages.unavailable(error) from None
        self._end_delay()
        return reply

    def _end_delay(self) -> None:
        """Report the end of a delay, unless a rate limit still delays the other requests."""
        if self._blocked_until <= time.monotonic():
            self._command.on_delay("")

    async def _send(self, messages: list[dict[str, Any]], parameters: Mapping[str, Any], expected: Estimate) -> Reply:
        """Send one request, and count its cost."""
        # Check again after each wait, because the reply to another request may have prolonged it.
        while (wait_s := self._blocked_until - time.monotonic()) > 0:  # noqa: ASYNC110
            await asyncio.sleep(wait_s)
        parameters, hold = await self._set_money_aside(parameters, expected)
        # Without a reply the tokens are unknown, and the provider may charge for as many as the request allowed.
        cost = hold.amount
        try:
            if self._stopped_by is not None:
                cost = 0.0
                raise self._stopped_by
            reply = await self._exchange(messages, parameters, expected.images)
            cost = self._cost_of(reply, expected, hold) or 0.0
            self._prompt_factor = max(self._prompt_factor, reply.prompt_tokens / expected.prompt_tokens)
            return reply
        except openai.APIError as error:
            # A request that was refused, or never reached the server, costs nothing.
            if isinstance(error, openai.APIStatusError) or is_unconnected(error):
                cost = 0.0
            raise
        finally:
            await self._budget.settle(hold, cost)

    def _cost_of(self, reply: Reply, expected: Estimate, hold: Hold) -> float | None:
        """Return the cost of a request, or None if the model's price is unknown."""
        if not reply.prompt_tokens:
            # Not every server reports the tokens, and no error does.
            return hold.amount if reply.is_reasoning else expected.cost
        return self._facts.cost(
            reply.prompt_tokens, reply.completion_tokens, cached=reply.cached_tokens, written=reply.written_tokens
        )

    async def _set_money_aside(
        self, parameters: Mapping[str, Any], expected: Estimate
    ) -> tuple[Mapping[str, Any], Hold]:
        """Set money aside for a request. Return its parameters, with a lower token limit if little money is left.

        The ``Hold`` should cover the longest reply that the request allows. If the budget has less, it may shrink to
        the cost of the expected reply, and the token limit shrinks with it. A token limit cannot be lowered if the
        operator has set it, or if the model needs tokens for reasoning.
        """
        limit_name, tokens = self.form.token_limit(parameters)
        prompt_tokens = math.ceil(expected.prompt_tokens * self._prompt_factor)
        highest_cost = self._facts.cost(prompt_tokens, tokens or expected.completion_tokens) or 0.0
        expected_cost = self._facts.cost(prompt_tokens, expected.completion_tokens) or 0.0
        may_lower = limit_name is not None and self.form.may_lower(limit_name)
        lowest_useful = min(highest_cost, expected_cost) if may_lower else highest_cost
        hold = await self._budget.hold(highest_cost, lowest_useful)
        if limit_name is not None and hold.amount < highest_cost:
            parameters = {**parameters, limit_name: self._facts.completion_tokens(hold.amount, prompt_tokens)}
        return parameters, hold

    async def _exchange(self, messages: list[dict[str, Any]], parameters: Mapping[str, Any], images: int) -> Reply:
        """Send one request and return its reply."""
        self.requests += 1
        if not self.under_way:
            self._last_reply_at = time.monotonic()
        create = self._client.chat.completions.with_raw_response.create
        self.under_way += 1
        try:
            # This limits the whole request. The client's own timeout starts again with each byte that arrives.
            async with asyncio.timeout(self._settings.request_timeout_s):
                raw = await create(model=self._model, messages=messages, extra_body=parameters)  # type: ignore[arg-type]
        except openai.APIStatusError as error:
            # A rate limit can also be one of tokens, but a higher token limit does not help there.
            if isinstance(error, openai.RateLimitError) or not is_out_of_tokens(error.response.text):
                raise
            return out_of_tokens(self._messages.text(error))
        except ReplyTooLongError as error:
            raise NoReply(str(error)) from None
        except TimeoutError:
            raise NoReply(f"no complete answer within {self._settings.request_timeout_s:g} s", "late") from None
        finally:
            self.under_way -= 1
            silence_s = time.monotonic() - self._last_reply_at
            self._last_reply_at = time.monotonic()
        reply = read_reply(raw.content, images, self._prompt)
        self._has_replied = self._has_replied or not reply.problem
        self._longest_silence_s = max(self._longest_silence_s, silence_s)
        return reply

    def _adapt(self, reply: Reply, images: int, parameters: Mapping[str, Any]) -> Reply:
        """Return the reply. If it has a ``problem``, adapt later requests."""
        if reply.not_json:
            # The server has ignored the JSON schema, so later prompts describe the format in words.
            self.form.explain_json()
        if not reply.problem:
            return reply
        reply = replace(reply, problem=self._messages.line(reply.problem))
        log.info("the reply about %d images cannot be read: %s", images, reply.problem)
        if reply.is_reasoning:
            # The model has used up its tokens for reasoning, before it could answer. The flag makes later errors advise
            # less reasoning.
            self._messages.thinks_too_long = True
            raised = self.form.allow_more_tokens(parameters, self._prompt.most_reply_tokens(images))
            return replace(reply, has_raised_limit=raised)
        return reply

    async def _handle_refusal(
        self, error: openai.APIStatusError, images: Sequence[NDArray[np.uint8]], parameters: Mapping[str, Any]
    ) -> Reply | None:
        """Return a reply without raw labels after a refusal, or None if the request was changed and can be sent again.

        The remedies are tried in this order: avoid the parameter that the error names, send fewer images, allow fewer
        tokens, and probe for the cause.

        Raises:
            ApiRefusedError: no request to this model would succeed.
        """
        kind = kind_of(error)
        if kind == "content":
            return Reply(raw_labels=None, failure="refused")
        if kind == "request" and self.form.avoid(error, parameters):
            return None
        if kind in ("size", "request") and len(images) > 1:
            log.info(
                "%d images in one request were refused, so fewer are sent: %s", len(images), self._messages.text(error)
            )
            if kind == "size":
                limit = most_images(error) or len(images) // 2
                self.form.limit_images(min(limit, len(images) - 1))
            else:
                # The cause is unknown, so this limit is only a trial. It is undone below if another cause is found.
                self.form.try_fewer_images(len(images) // 2)
            return Reply(raw_labels=None, failure="too_many")
        if kind == "size" and self.form.allow_fewer_tokens(parameters, self._prompt.most_reply_tokens(len(images))):
            return None
        # An error that names a parameter of the operator needs no probe.
        if kind == "request" and self.form.refused_own(error) is None:
            # The message may not show the cause. Requests that differ in one respect do.
            if reply := await self._probe_tokens(images[0], parameters) or await self._probe_image(
                images[0], parameters
            ):
                # The number of images was not the cause, so undo ``try_fewer_images``.
                self.form.restore_limit()
                if reply.failure == "refused":
                    log.warning("the API refused an image, which gets no label: %s", self._messages.text(error))
                return reply
            if await self._probe_optional(images[0], parameters):
                self.form.restore_limit()
                return None
        self._refusal = self._messages.refusal(error, kind, parameter=self.form.refused_own(error))
        raise self._refusal from None

    async def _probe_tokens(self, image: NDArray[np.uint8], sent: Mapping[str, Any]) -> Reply | None:
        """Return the reply about a refused image if the highest token limit gets one, and raise later limits."""
        reply_tokens = self._prompt.most_reply_tokens(1)
        generous = self.form.with_most_tokens(sent, reply_tokens)
        if generous == sent:
            return None
        try:
            reply = await self._reply_about(image, generous)
        except CostLimitError:
            # The money may well suffice for all other requests, which have lower limits.
            return None
        if reply is None:
            return None
        self.form.allow_more_tokens(sent, reply_tokens)
        await self._check_context(image, reply)
        return self._adapt(reply, 1, generous)

    async def _probe_image(self, image: NDArray[np.uint8], sent: Mapping[str, Any]) -> Reply | None:
        """Return the refusal of an image if the same request passes with a grey one."""
        reply = await self._reply_about(np.full_like(image, _GREY), sent)
        return reply and Reply(None, "refused", reply.prompt_tokens, reply.completion_tokens)

    async def _probe_optional(self, image: NDArray[np.uint8], sent: Mapping[str, Any]) -> bool:
        """Return whether a grey image passes without some optional parameters. If so, leave them out from now on."""
        for names in self.form.optional_sets(sent):
            plain = {name: value for name, value in sent.items() if name not in names}
            if await self._reply_about(np.full_like(image, _GREY), plain):
                for name in sorted(names):
                    self.form.leave_out(name, sent)
                return True
        return False

    async def _reply_about(self, image: NDArray[np.uint8], parameters: Mapping[str, Any]) -> Reply | None:
        """Return the reply about one image, or None if the API refuses it."""
        try:
            return await self._attempts(self._prompt, [image], parameters)
        except openai.APIStatusError:
            return None

    async def watch_silence(self) -> None:
        """Report if requests in flight get no reply for longer than usual for this API. Runs until cancelled."""
        is_reported = False
        while True:
            await asyncio.sleep(_CHECK_EVERY_S)
            usual_s = max(_SILENT_S, 2 * self._longest_silence_s)
            is_silent = self.under_way > 0 and time.monotonic() - self._last_reply_at >= usual_s
            if is_silent and not is_reported:
                line = f"the label API has not answered for {usual_s:.0f} s"
                self._warn(f"{line}; a request is cancelled after {self._settings.request_timeout_s:g} s", line)
                self._command.on_silence(line)
            elif is_reported and not is_silent:
                self._command.on_silence("")
            is_reported = is_silent

    def _is_worth_retrying(self, error: BaseException) -> bool:
        """Return whether an error may pass by itself, and within a time for which the command will wait."""
        if not isinstance(error, openai.APIStatusError):
            return isinstance(error, openai.APIConnectionError | NoReply) and not has_no_tls(error)
        if kind_of(error) != "temporary" or forbids_retry(error):
            return False
        return self._command.waits_for_hours or (wanted_wait_s(error) or 0) <= MAX_RETRY_AFTER_S

    def _is_last_attempt(self, state: RetryCallState) -> bool:
        """Return whether to give up: after ``stop``, or after the allowed attempts (see ``_FIRST_ATTEMPTS``)."""
        error = state.outcome.exception() if state.outcome else None
        attempts = self._settings.attempts
        if not self._has_replied and not isinstance(error, openai.APIStatusError):
            attempts = min(attempts, _FIRST_ATTEMPTS)
        return self._stopped_by is not None or state.attempt_number >= attempts

    def _wait_s(self, state: RetryCallState) -> float:
        """Return the seconds until tenacity's next attempt, and report them. A rate limit blocks all requests."""
        if self._is_last_attempt(state):
            # Tenacity calls this before the last error, too.
            return 0
        error = state.outcome.exception() if state.outcome else None
        requested_s = wanted_wait_s(error)
        longest = min(self._settings.max_backoff_s, _FIRST_BACKOFF_S * 2 ** (state.attempt_number - 1))
        wait_s = random.uniform(longest / 2, longest) if requested_s is None else min(requested_s, MAX_RETRY_AFTER_S)
        if isinstance(error, openai.RateLimitError):
            self._blocked_until = max(self._blocked_until, time.monotonic() + wait_s)
        delay = self._messages.delay(error, wait_s)
        self._warn(delay, self._messages.text(error))
        self._command.on_delay(delay)
        return wait_s

    def _warn(self, delay: str, reason: str) -> None:
        """Log a delay, but each reason at most once in ``_WARN_AGAIN_S``, because parallel requests fail together."""
        now = time.monotonic()
        if now >= self._warned.get(reason, 0.0):
            self._warned[reason] = now + _WARN_AGAIN_S
            log.warning(delay)


@contextlib.asynccontextmanager
async def label_api(
    settings: LabellerSettings, *, model: str, prompt: Prompt, concurrency: int, command: CommandContext
) -> AsyncIterator[LabelApi]:
    """Yield a connection to the API, and close it at the end.

    Raises:
        ApiKeyMissingError: ``OPENAI_API_KEY`` is not set.
        ApiKeyUnusableError: the key has characters that an HTTP header cannot contain.
        ApiAddressError: ``OPENAI_BASE_URL`` is not an HTTP URL.
    """
    base_url = settings.base_url()
    async with AsyncOpenAI(
        api_key=settings.api_key(other_labeller=command.other_labeller),
        base_url=base_url,
        timeout=settings.request_timeout_s,
        max_retries=0,
        default_headers=_no_machine_headers(),
        http_client=size_limited_client(settings.request_timeout_s, base_url),
    ) as client:
        api = LabelApi(client, settings, model=model, prompt=prompt, concurrency=concurrency, command=command)
        async with background(api.watch_silence()):
            try:
                yield api
            finally:
                command.on_silence("")


def _no_machine_headers() -> Any:
    """Return headers that remove the client library's report on this machine. Its annotations do not allow ``Omit``."""
    return {f"X-Stainless-{name}": Omit() for name in ("OS", "Arch", "Runtime", "Runtime-Version")}
