"""Serve the HTTP paths of a lesson.

All pages long-poll for their view of the classroom. The dashboard's events would reveal which phones are saboteurs, so
the lesson's paths replace those of the dashboard.
"""

from __future__ import annotations

import hashlib
import hmac
import random
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import assert_never

from pydantic import RootModel
from starlette.requests import Request
from starlette.responses import FileResponse, JSONResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import BaseRoute, Mount, Route, request_response

from fedbus.agents.core.client_protocol.grants import AccessRefusedError
from fedbus.agents.core.client_protocol.rate_limits import WrongTokens
from fedbus.agents.core.client_protocol.rights import Kind
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT, address_of, public, refusal
from fedbus.agents.runtime.network import network_addresses
from fedbus.agents.runtime.request_body import Handler, read_body, read_bytes, reporting_errors
from fedbus.bus.schemas.tokens import TokenLimits, new_token
from fedbus.lesson import messages
from fedbus.lesson.classroom import LessonError
from fedbus.lesson.messages import MAX_PHOTO_BYTES, POLL_S, PhoneView, TeacherView
from fedbus.lesson.rounds import Lesson

PAGE = "lesson.html"
SEAT_H = 3
"""Hours for which a phone's token is valid."""
_LAST_POLL_S = 0.5
"""Seconds for which a poll waits once the lesson is over. A longer wait would delay the deletion of its data."""
_TABS = 4
"""Connections that one phone may have. After a reload, the gateway may still count the connection of the old page."""
_OF_CLIENTS = ("/ws", "/objects/{sha256}", "/healthz")
"""The gateway's usual paths that a lesson keeps, besides the files of the page."""
_PRIVATE = {"Cache-Control": "no-store"}


class LessonRoutes:
    """The endpoints for the teacher's page and the phones."""

    def __init__(self, lesson: Lesson, driver: CoreDriver) -> None:
        self._lesson = lesson
        self._room = lesson.room
        self._driver = driver
        driver.offered_objects = lesson.model_objects
        self._wrong_codes = WrongTokens(driver.settings.max_failures)
        self._choice = random.SystemRandom()

    def among(self, usual: list[BaseRoute]) -> list[BaseRoute]:
        """Return the lesson's routes, and those of the gateway's ``usual`` routes that phones need for training."""

        def route(method: str, path: str, handler: Handler, kind: Kind | None = None) -> BaseRoute:
            """Return a route that needs a token for this kind of thing, or a public route if there is no kind."""
            endpoint = reporting_errors(handler)
            if kind is None:
                return public(Route(path, endpoint, methods=[method]))
            return Route(path, self._driver.access.guard(kind, request_response(endpoint)), methods=[method])

        return [
            route("GET", "/", self._page),
            route("GET", "/{code:int}", self._short_address),
            route("GET", "/lesson", self._teacher_view, "administration"),
            route("POST", "/lesson/orders", self._order, "administration"),
            route("POST", "/lesson/photos", self._add_photo, "administration"),
            route("GET", "/lesson/photos/{photo}", self._photo),
            route("GET", "/lesson/model.html", self._kept_model, "administration"),
            route("POST", "/lesson/join", self._join),
            route("GET", "/lesson/phone", self._phone_view, "tasks"),
            route("POST", "/lesson/phone", self._report, "tasks"),
            *filter(_serves_clients, usual),
        ]

    async def _page(self, _: Request) -> Response:
        return FileResponse(self._driver.settings.static_dir / PAGE)

    async def _short_address(self, request: Request) -> Response:
        return RedirectResponse(f"./#/join?code={request.path_params['code']}")

    async def _teacher_view(self, request: Request) -> Response:
        scheme = request.url.scheme
        _, port = request.scope["server"]
        # Look again for each request, because the teacher may have switched to another network.
        addresses = [f"{scheme}://{host}:{port}/" for host in network_addresses(self._driver.settings.host)]
        return await self._next_view(request, lambda now: self._room.teacher_view(addresses, now))

    async def _order(self, request: Request) -> Response:
        """Carry out one command from the teacher's page. Only the one that opens the lesson works before it is open."""
        order = (await read_body(request, RootModel[messages.Order])).root
        room = self._room
        if not isinstance(order, messages.OpenLesson):
            room.check_open()
        match order:
            case messages.OpenLesson():
                await self._lesson.open(order.things)
            case messages.GoToStep():
                room.go_to(order.step)
            case messages.SetTraining():
                room.training = order.training
            case messages.SetCheating():
                room.set_cheating(order.cheating, time.monotonic(), self._choice, is_forced=order.is_forced)
            case messages.SetDefence():
                room.is_defended = order.is_defended
            case messages.RemovePhoto():
                self._lesson.remove_photo(order.photo)
            case messages.EndLesson():
                # This signals the server to end the lesson and delete all its data.
                self._lesson.ended.set()
            case _:
                assert_never(order)
        return self._done()

    async def _add_photo(self, request: Request) -> Response:
        """Add a photo from the teacher. ``?thing=`` is the index of the class that it shows."""
        thing = request.query_params.get("thing", "")
        file = await read_bytes(request, "image/jpeg", MAX_PHOTO_BYTES)
        # The classroom refuses -1 like any other index that it does not have.
        is_digit = thing.isdecimal() and len(thing) == 1
        await self._lesson.add_photo(int(thing) if is_digit else -1, file)
        return self._done()

    async def _photo(self, request: Request) -> Response:
        file = self._lesson.photos.get(request.path_params["photo"])
        return Response(file, 200, _PRIVATE, "image/jpeg") if file else PlainTextResponse("no such photo\n", 404)

    async def _kept_model(self, _: Request) -> Response:
        """Let the teacher download the newest model, as a page that works without a server."""
        headers = _PRIVATE | {"Content-Disposition": "attachment"}
        return Response(await self._lesson.kept_model(), 200, headers, "text/html")

    async def _join(self, request: Request) -> Response:
        """Give a phone a seat and a token if its code is right. Wrong codes are limited for each address."""
        joining = await read_body(request, messages.Joining)
        code = "".join(joining.code.split())
        now = time.monotonic()
        address = address_of(request.scope)
        if self._wrong_codes.wait_s(address, now):
            raise LessonError("There were too many wrong codes. Try again in a minute.")
        if not hmac.compare_digest(code.encode(), self._room.code.encode()):
            self._wrong_codes.count(address, now)
            raise LessonError("That is not the code of this lesson. Look at the front, and try again.")
        today = datetime.now(UTC)
        token, record = new_token("train", limits=TokenLimits(clients=_TABS), expires=today + timedelta(hours=SEAT_H))
        self._room.seat(record.id, now, self._choice)
        # Only this gateway knows the token, so it ends with the lesson.
        self._driver.access.table.learn(record, today)
        self._lesson.notify()
        return JSONResponse(messages.Seat(token=token).model_dump())

    async def _phone_view(self, request: Request) -> Response:
        """Serve a phone's poll, which also counts as a sign that the phone is still there."""
        # Phones are stored under the ids of their tokens.
        if (phone := self._room.phones.get(request.scope[GRANT].name)) is None:
            return _no_seat()
        now = time.monotonic()
        state_before = self._room.state_of(phone, now)
        phone.seen = now
        if state_before != self._room.state_of(phone, now):
            self._lesson.notify()
        return await self._next_view(request, lambda now: self._room.phone_view(phone, now))

    async def _report(self, request: Request) -> Response:
        """Store a phone's status, such as its number of photos of each class and whether it has loaded the model."""
        report = await read_body(request, messages.PhoneReport)
        if (phone := self._room.phones.get(request.scope[GRANT].name)) is None:
            return _no_seat()
        self._room.take_report(phone, report)
        return self._done()

    def _done(self) -> Response:
        """Wake the waiting polls after a change, and return an empty response."""
        self._lesson.notify()
        return JSONResponse({})

    async def _next_view(self, request: Request, view_at: Callable[[float], PhoneView | TeacherView]) -> Response:
        """Respond as soon as the view has changed, or after ``POLL_S`` seconds.

        A view's tag is a hash of its content. The page sends the tag of its present view as ``?after=``.
        """
        began = time.monotonic()
        while True:
            now = time.monotonic()
            view = view_at(now)
            until = began + (_LAST_POLL_S if view.is_over else POLL_S)
            tag = hashlib.sha256(view.model_dump_json().encode()).hexdigest()[:16]
            if tag != request.query_params.get("after") or now >= until:
                text = view.model_copy(update={"tag": tag}).model_dump_json()
                return Response(text, 200, _PRIVATE, "application/json")
            await self._lesson.change(until - now)


def _serves_clients(route: BaseRoute) -> bool:
    """Return whether phones need this usual route of the gateway. A ``Mount`` serves the static files of the page."""
    return isinstance(route, Mount) or getattr(route, "path", "") in _OF_CLIENTS


def _no_seat() -> Response:
    return refusal(AccessRefusedError("token", "this phone has no seat in the lesson"))
