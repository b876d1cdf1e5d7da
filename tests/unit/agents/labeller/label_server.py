"""A fake label API on this machine. It labels images by their first pixel, and can simulate errors."""

from __future__ import annotations

import base64
import contextlib
import io
import json
import threading
import time
import zlib
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import numpy as np
from PIL import Image

PROMPT_TOKENS, COMPLETION_TOKENS = 101, 13
GREY = 128
"""First pixel of the image with which the labeller probes for the cause of a refusal."""


@dataclass(frozen=True)
class Answered:
    """A response that replaces the labels."""

    status: int
    content: dict[str, Any]
    headers: dict[str, str] = field(default_factory=dict)


WRAPPERS: dict[str, Callable[[dict[str, str]], str]] = {
    "fence": lambda answers: f"```json\n{json.dumps(answers, indent=2)}\n```",
    "words": lambda answers: f'Of {{course}} [1], a 5" list: {json.dumps(answers)} - anything else?',
    "thought": lambda answers: f'<think>{{"image_1": 3}} or so</think>{json.dumps(answers)}',
    "object": lambda answers: json.dumps({"result": {"labels": answers}, "model": "x"}),
    "objects": lambda answers: json.dumps([{key: value} for key, value in answers.items()]),
    "list": lambda answers: json.dumps({"labels": list(answers.values())}),
    "inner": lambda answers: json.dumps({key: {"class": value} for key, value in answers.items()}),
    "beside": lambda answers: json.dumps({key: {"class": value, "sure": "very"} for key, value in answers.items()}),
    "records": lambda answers: json.dumps({"all": [{"image": key, "label": value} for key, value in answers.items()]}),
    "capitals": lambda answers: json.dumps({key.title().replace("_", " "): value for key, value in answers.items()}),
    "lines": lambda answers: "\n".join(json.dumps({key: [value]}) for key, value in answers.items()),
    "twice": lambda answers: json.dumps(json.dumps(answers)),
    "prose": lambda answers: f"I see {' and '.join(answers.values())}.",
}
"""Formats in which models write their answers. ``prose`` can only be read if it is about one image."""


@dataclass
class LabelServer:
    """State of the server. ``script`` has an action for each of the next requests, and ``always`` the action after
    that.

    ``_Handler._do`` defines the actions. A ``provider`` gets each request first and may answer it, see ``providers``.
    """

    classes: tuple[str, ...]
    url: str = ""
    script: deque[str] = field(default_factory=deque)
    always: str = "answer"
    refused_pixels: set[int] = field(default_factory=set)
    wrong: dict[int, str] = field(default_factory=dict)
    requests: list[dict[str, Any]] = field(default_factory=list)
    times: list[float] = field(default_factory=list)
    headers: list[dict[str, str]] = field(default_factory=list)
    asked: list[int] = field(default_factory=list)
    busy: int = 0
    busiest: int = 0
    slow_s: float = 0.0
    provider: Callable[[dict[str, Any], list[int]], Answered | None] = lambda _, __: None
    refusals: int = 0
    released: threading.Event = field(default_factory=threading.Event)
    lock: threading.Lock = field(default_factory=threading.Lock)

    def answer(self, pixel: int) -> str:
        return self.wrong.get(pixel, self.classes[pixel % len(self.classes)])


@contextmanager
def label_server(*classes: str) -> Iterator[LabelServer]:
    state = LabelServer(classes)

    class Handler(_Handler):
        server_state = state

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    state.url = f"http://127.0.0.1:{server.server_port}/v1"
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    try:
        yield state
    finally:
        state.released.set()
        server.shutdown()
        server.server_close()
        thread.join(5)


class _Handler(BaseHTTPRequestHandler):
    server_state: LabelServer
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        state = self.server_state
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        pixels = [
            _first_pixel(part["image_url"]["url"]) for part in body["messages"][1]["content"] if "image_url" in part
        ]
        with state.lock:
            state.requests.append(body)
            state.times.append(time.monotonic())
            state.headers.append({key.lower(): value for key, value in self.headers.items()})
            state.asked += pixels
            state.busy += 1
            state.busiest = max(state.busiest, state.busy)
            action = state.script.popleft() if state.script else state.always
            answered = state.provider(body, pixels)
            state.refusals += answered is not None and answered.status != 200
        try:
            if state.slow_s:
                time.sleep(state.slow_s)
            if answered is not None:
                self._send(answered.status, answered.content, answered.headers)
            else:
                self._do(action, pixels)
        finally:
            with state.lock:
                state.busy -= 1

    def _do(self, action: str, pixels: list[int]) -> None:
        state = self.server_state
        answers = {f"image_{number}": state.answer(pixel) for number, pixel in enumerate(pixels, start=1)}
        text = json.dumps(answers)
        if action.startswith("429"):
            _, _, after = action.partition(" ")
            self._send(429, _error("slow down", "rate_limit_exceeded"), {"Retry-After": after} if after else {})
        elif action == "quota":
            self._send(429, _error("no money left", "insufficient_quota"))
        elif action == "500":
            self._send(500, _error("oops", None))
        elif action == "401":
            # The API of OpenAI repeats the key, too.
            key = self.headers["Authorization"].removeprefix("Bearer ")
            self._send(401, _error(f"Incorrect API key provided: {key}.", "invalid_api_key"))
        elif action == "filter":
            self._send(400, _error("not allowed", "content_policy_violation"))
        elif action == "hang":
            state.released.wait(30)
            self.close_connection = True
        elif action == "held":
            state.released.wait(30)
            self._send(200, completion(text))
        elif action == "cut":
            self.close_connection = True
        elif action == "half":
            self._send(200, json.dumps(completion(text)).encode()[:60])
        elif action == "html":
            self._send(200, b"<html>please log in</html>", {"Content-Type": "text/html"})
        elif action == "error":
            self._send(200, _error("the model has crashed", None))
        elif action == "truncated":
            self._send(200, completion(text[: len(text) // 2], finish_reason="length"))
        elif action == "empty":
            self._send(200, {**completion(text), "choices": []})
        elif action == "missing":
            self._send(200, completion("{}"))
        elif action == "late":
            state.released.wait(0.5)
            self._send(200, completion(text))
        elif action == "drip":
            self._drip(completion(text))
        elif action == "flood":
            self._flood(b"\0" * 65_536)
        elif action == "bomb":
            self._flood(zlib.compress(b" " * (64 << 20), 1), {"Content-Encoding": "deflate"})
        elif action in WRAPPERS:
            self._send(200, completion(WRAPPERS[action](answers)))
        elif action.startswith("usage"):
            self._send(200, {**completion(text), "usage": json.loads(action.removeprefix("usage"))})
        elif state.refused_pixels & set(pixels):
            self._send(200, completion(None, refusal="I cannot help with that."))
        else:
            self._send(200, completion(text))

    def _send(self, status: int, content: dict[str, Any] | bytes, headers: dict[str, str] | None = None) -> None:
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response(status)
        for key, value in {"Content-Type": "application/json", **(headers or {})}.items():
            self.send_header(key, value)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def _drip(self, content: dict[str, Any]) -> None:
        """Send single bytes, each before a read times out, until the client disconnects."""
        data = json.dumps(content).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        with contextlib.suppress(OSError):
            for byte in data:
                if self.server_state.released.wait(0.05):
                    break
                self.wfile.write(bytes([byte]))
        self.close_connection = True

    def _flood(self, part: bytes, headers: dict[str, str] | None = None) -> None:
        """Send the same bytes until the client disconnects, a gigabyte at most."""
        self.send_response(200)
        for key, value in {"Content-Length": str(1 << 30), **(headers or {})}.items():
            self.send_header(key, value)
        self.end_headers()
        with contextlib.suppress(OSError):
            for _ in range((1 << 30) // len(part)):
                self.wfile.write(part)
        self.close_connection = True

    def log_message(self, *_: object) -> None:
        """Do not log requests."""


def system_text(request: dict[str, Any]) -> str:
    """Return the text of a request's system message, which is a list of parts if it has a cache breakpoint."""
    content = request["messages"][0]["content"]
    return content if isinstance(content, str) else "".join(part["text"] for part in content)


def _first_pixel(url: str) -> int:
    image = np.asarray(Image.open(io.BytesIO(base64.b64decode(url.removeprefix("data:image/png;base64,")))))
    return int(image.reshape(-1)[0])


def completion(text: str | None, *, refusal: str | None = None, finish_reason: str = "stop") -> dict[str, Any]:
    message = {"role": "assistant", "content": text, "refusal": refusal}
    return {
        "id": "x",
        "object": "chat.completion",
        "created": 1,
        "model": "gpt-6-luna",
        "choices": [{"index": 0, "finish_reason": finish_reason, "message": message, "logprobs": None}],
        "usage": {
            "prompt_tokens": PROMPT_TOKENS,
            "completion_tokens": COMPLETION_TOKENS,
            "total_tokens": PROMPT_TOKENS + COMPLETION_TOKENS,
        },
    }


def _error(message: str, code: str | None) -> dict[str, Any]:
    return {"error": {"message": message, "type": "error", "code": code, "param": None}}
