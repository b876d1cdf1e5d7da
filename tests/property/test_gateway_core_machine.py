"""The gateway core with any order of messages, results and crashes: no task is lost, stuck, or assigned three times."""

from __future__ import annotations

import hashlib
from collections import Counter

import hypothesis.strategies as st
import pytest
from hypothesis import settings
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from fedbus.agents.core.client_protocol import effects, updates
from fedbus.agents.core.client_protocol.declined_tasks import MIN_DECLINES
from fedbus.agents.core.client_protocol.frames import encode_chunk, encode_whole
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.leases import MOST_HOLDERS, TaskKey, key_of
from fedbus.agents.core.client_protocol.messages import (
    Leave,
    ProgressMessage,
    Ready,
    TaskFailed,
    UploadBegin,
    UploadCommit,
    WholeUpdate,
)
from fedbus.agents.core.client_protocol.pool import ACK_WAIT_S
from fedbus.agents.core.schemas.events import RoundClosed, RunFinished, UpdateSubmitted
from tests.conftest import examples
from tests.property.gateway_simulation import (
    CLIENTS,
    INVALID,
    LEASE_S,
    SHOP,
    TOKENS,
    USERS,
    VALID,
    CommitResult,
    SimulatedClient,
    Simulation,
    update_of,
)
from tests.support.builders import RUN, submitted

MAX_ROUNDS = 300
"""Rounds of two seconds after which all declined tasks must be abandoned: ten times the deadline of the run's rounds,
which is a minute. Clients that pretend to make progress can hold a task for four times the deadline."""


class GatewayMachine(Simulation, RuleBasedStateMachine):
    """Clients, a broker, a stream and a disk around a gateway that may crash before and after every effect."""

    @initialize(
        all_decline=st.booleans(),
        idle=st.integers(0, 2),
        idle_first=st.booleans(),
        pretends=st.booleans(),
        has_shop=st.booleans(),
    )
    def start(self, all_decline: bool, idle: int, idle_first: bool, pretends: bool, has_shop: bool) -> None:
        """Choose the clients for the end of the test: one that works, or two that decline all tasks.

        In the second case up to two ``idle`` clients take tasks and do nothing, from the beginning or later. They may
        pretend to make progress.
        """
        self.all_decline, self.idle, self.idle_first, self.pretends = all_decline, idle, idle_first, pretends
        self.create(has_shop=has_shop)
        self.connect("c0", self.grants[0], resumes=False)
        if has_shop:
            self.connect("c1", self.grants[-1], resumes=False)
            self.send(list(self.clients.values())[-1], Ready())
        self.settle()

    @rule(client=st.integers(0, CLIENTS - 1), token=st.sampled_from([None, None, None, 0, 1]), resumes=st.booleans())
    def a_client_connects(self, client: int, token: int | None, resumes: bool) -> None:
        self.connect(f"c{client}", self.grants[client % TOKENS if token is None else token], resumes=resumes)

    @rule(data=st.data(), silent=st.booleans())
    def a_connection_is_lost(self, data: st.DataObject, silent: bool) -> None:
        if not self.clients:
            return
        # Prefer connections whose last message is still being processed.
        busy = [client for client in self.clients.values() if client.connection.busy]
        client = data.draw(st.sampled_from(busy or list(self.clients.values())))
        if silent:
            self.core.presence.timed_out(client.connection, self.now)
        else:
            del self.clients[client.connection]
            self.core.presence.disconnected(client.connection, self.now)
        self.start_effects()

    @rule(data=st.data(), messages=st.integers(1, 6))
    def clients_send_any_messages(self, data: st.DataObject, messages: int) -> None:
        for _ in range(messages):
            clients = [client for client in self.clients.values() if not client.connection.busy]
            if clients:
                client = data.draw(st.sampled_from(clients))
                self.send_message(client, data.draw(st.sampled_from(self.possible_messages(client))), data)

    @rule(client=st.integers(0, CLIENTS - 1), steps=st.integers(1, 16), data=st.data())
    def a_correct_client_works(self, client: int, steps: int, data: st.DataObject) -> None:
        """Each step is one message of the client or one effect of the gateway."""
        for _ in range(steps):
            found = next((other for other in self.clients.values() if other.name == f"c{client}"), None)
            if found is None:
                self.connect(f"c{client}", self.grants[client % TOKENS], resumes=True)
            elif not found.connection.busy and (message := self.next_message(found)):
                self.send_message(found, message, data)
            elif self.pending:
                effect = self.pending.pop(data.draw(st.sampled_from([0, -1])))
                self.perform(effect, fails=data.draw(st.integers(0, 9)) == 9)

    def next_message(self, client: SimulatedClient) -> str | None:
        uploading = next((name for name, _, _ in reversed(client.uploads.values()) if name in client.tasks), None)
        if uploading is not None:
            lease = self.leases.get(uploading, client.name)
            if lease is not None and lease.committing:
                return None
            return "chunk" if self.left_to_send(client) else "commit"
        if client.tasks:
            return "whole" if self.upload_number % 2 else "begin"
        return None if any(isinstance(effect, effects.FetchTasks) for effect in self.pending) else "ready"

    def possible_messages(self, client: SimulatedClient) -> list[str]:
        """Return what a client may send, whether or not it makes sense now."""
        messages = ["ready", "leave", "begin late"]
        if client.tasks:
            messages += ["failed", "progress", "begin", "whole"]
        if client.uploads:
            messages += ["chunk", "commit"]
        return messages

    def left_to_send(self, client: SimulatedClient) -> bytes:
        _, content, offset = client.uploads[max(client.uploads)]
        return content[offset:]

    def send_message(self, client: SimulatedClient, message: str, data: st.DataObject) -> None:
        match message:
            case "ready":
                self.send(client, Ready())
            case "leave":
                self.send(client, Leave())
                if client.connection in self.closed:
                    assert all(lease.committing for lease in self.leases.of_client(client.name))
            case "progress":
                lease = data.draw(st.sampled_from(sorted(client.tasks)))
                self.send(client, ProgressMessage(lease=lease, phase="upload", images_seen=1))
            case "failed":
                lease = data.draw(st.sampled_from(sorted(client.tasks)))
                if not any(other.committing for other in self.leases.of_client(client.name) if other.id == lease):
                    del client.tasks[lease]
                self.send(client, TaskFailed(lease=lease, reason="no"))
            case "begin" | "begin late" | "whole":
                names = sorted(self.leases_ever if message == "begin late" else client.tasks)
                if names:
                    self.begin(client, data.draw(st.sampled_from(names)), data, whole=message == "whole")
            case "chunk":
                number, wrong = max(client.uploads), data.draw(st.sampled_from([0, 0, 0, 0, 1]))
                if left := self.left_to_send(client):
                    part = left[: data.draw(st.sampled_from([5, 16, 16]))]
                    self.send(client, encode_chunk(number, client.uploads[number][2] + wrong, part))
            case "commit":
                metrics = data.draw(st.sampled_from([VALID, VALID, VALID, INVALID]))
                number = max(client.uploads)
                self.send(client, UploadCommit(lease=client.uploads[number][0], upload=number, metrics=metrics))

    def begin(self, client: SimulatedClient, lease: str, data: st.DataObject, *, whole: bool) -> None:
        kind = data.draw(st.sampled_from(["valid", "valid", "valid", "valid", "nan", "short", "digest"]))
        content = update_of(client.name, valid=kind != "nan")[: 15 if kind == "short" else None]
        digest = "0" * 64 if kind == "digest" else hashlib.sha256(content).hexdigest()
        self.upload_number += 1
        if whole:
            update = WholeUpdate(lease=lease, upload=self.upload_number, sha256=digest, metrics=VALID)
            self.send(client, encode_whole(update, content))
            return
        client.uploads[self.upload_number] = (lease, content, 0)
        self.send(client, UploadBegin(lease=lease, upload=self.upload_number, size=len(content), sha256=digest))

    @rule(data=st.data(), count=st.integers(1, 12), fails=st.sampled_from([False, False, False, True]))
    def effects_are_performed(self, data: st.DataObject, count: int, fails: bool) -> None:
        for _ in range(count):
            if self.pending:
                self.perform(self.pending.pop(data.draw(st.integers(0, len(self.pending) - 1))), fails=fails)

    @rule(count=st.integers(1, 20))
    def events_are_read(self, count: int) -> None:
        for _ in range(count):
            self.read_event()

    @rule(
        kind=st.sampled_from(["nothing", "nothing", "update", "round", "run"]),
        number=st.integers(1, 2),
        user=st.integers(0, 2),
    )
    def a_task_a_round_or_the_run_ends(self, kind: str, number: int, user: int) -> None:
        if kind == "update":
            self.publish(submitted(f"u{user}", round=number))
        elif kind == "round":
            self.publish(RoundClosed(run=RUN, round=number, reason="all", accepted=0, missing=0, rejected=0, through=1))
        elif kind == "run" and number == user == 1:
            self.publish(RunFinished(run=RUN, status="cancelled", rounds=0))

    @rule(equal=st.booleans())
    def another_process_submits_the_update_first(self, equal: bool) -> None:
        """The other process is another gateway, or this one before it crashed. Its event may be ``equal``."""
        for effect in self.pending:
            if isinstance(effect, effects.CommitUpdate):
                task = effect.upload.lease.record.task
                event = self.submission(effect) if equal else None
                other = submitted(task.user, round=task.round).model_copy(update={"run": task.run})
                self.publish(event if isinstance(event, UpdateSubmitted) else other)
                return

    @rule(token=st.sampled_from([None, None, None, 0, 1]))
    def a_token_ends(self, token: int | None) -> None:
        if token is None:
            return
        ended, self.grants[token] = self.grants[token], Grant(f"token{token}", "train", run=self.grants[token].run)
        while client := next((client for client in self.clients.values() if client.grant is ended), None):
            self.core.presence.token_ended(client.connection, "the token is revoked", self.now)
            self.start_effects()

    @rule(seconds=st.sampled_from([0.5, 3.0, ACK_WAIT_S, 12.0, LEASE_S]))
    def time_passes(self, seconds: float) -> None:
        self.now += seconds
        self.tick()

    @rule(steps=st.integers(0, 60), reads_at_once=st.booleans())
    def the_process_will_crash(self, steps: int, reads_at_once: bool) -> None:
        self.steps_to_crash, self.reads_at_once = steps, reads_at_once

    # Invariants

    @precondition(lambda self: hasattr(self, "core"))
    @invariant()
    def a_task_has_two_clients_at_most_and_both_sides_agree_on_them(self) -> None:
        assigned = Counter(key_of(task) for client in self.clients.values() for task in client.tasks.values())
        assert all(times <= MOST_HOLDERS for times in assigned.values())
        for key in {lease.key for lease in self.leases}:
            holders = self.leases.holders(key)
            assert len({lease.record.client for lease in holders}) == len(holders) <= MOST_HOLDERS
        for client in self.clients.values():
            if self.core.clients.get(client.name) is client.connection:
                leases = {lease.id: lease.committing for lease in self.leases.of_client(client.name)}
                assert set(client.tasks) <= set(leases)
                assert {name for name, committing in leases.items() if not committing} <= set(client.tasks)

    @precondition(lambda self: hasattr(self, "core"))
    @invariant()
    def every_lease_has_a_connected_client_or_ends_in_time(self) -> None:
        for lease in self.leases:
            connection = self.core.clients.get(lease.record.client)
            assert connection or lease.committing or lease.expires_at is not None
            if connection and connection.grant and not lease.committing:
                assert connection.grant.name == lease.record.token
            if lease.expires_at is not None and not lease.committing:
                assert self.core.next_tick_at <= lease.expires_at
            if not lease.committing and not lease.overdue:
                assert self.core.next_tick_at <= lease.overdue_at
            if not lease.committing and not lease.shareable:
                assert self.core.next_tick_at <= lease.backup_at
            if self.core.is_caught_up and self.read == len(self.stream.events):
                assert lease.committing or not self.stream.why_over(lease.record.task)

    @precondition(lambda self: hasattr(self, "core"))
    @invariant()
    def every_wait_has_a_pending_effect(self) -> None:
        deciding, awaited, in_spool, chunked_commits = set(), set(), set(), 0
        for pending in self.pending:
            match pending:
                case effects.CommitUpdate(upload) | CommitResult(effects.CommitUpdate(upload), _):
                    chunked_commits += upload.data is None
                    if upload.data is not None:
                        awaited.add(upload.connection)
                    deciding.add(upload.lease.id)
                case effects.PublishRejection(_, lease, None, _):
                    deciding.add(lease.id)
                case effects.PublishRejection(_, _, asker, _):
                    awaited.add(asker)
                case effects.PublishProgress(connection, _) | effects.AwaitSequence(connection, _, _):
                    awaited.add(connection)
                case effects.OpenUpload(upload) | effects.WriteChunk(upload, _, _):
                    awaited.add(upload.connection)
                    in_spool.add(upload.lease.id)
        committing = {lease.id for lease in self.leases if lease.committing}
        assert committing == deciding or (deciding < committing and chunked_commits == updates.MAX_PARALLEL_COMMITS)
        for connection in self.clients:
            queued = any(upload.lease.id in in_spool for upload in connection.uploads.values())
            assert not connection.busy or connection in awaited or queued
        uploads = [
            upload
            for client in self.clients.values()
            for upload in client.connection.uploads.values()
            if not upload.void
        ]
        assert self.core.uploads.reserved_bytes == sum(upload.progress.size for upload in uploads)
        if not in_spool:
            assert {upload for upload in self.disk.open if upload.lease.id not in committing} == set(uploads)

    @precondition(lambda self: hasattr(self, "core"))
    @invariant()
    def a_token_counts_its_clients(self) -> None:
        for grant in self.grants:
            assert grant.clients == sum(connection.grant is grant for _, connection in self.core.clients)

    def teardown(self) -> None:
        """Disconnect all clients. Then every task must become free again, and new clients must get it."""
        if not hasattr(self, "core"):
            return
        self.steps_to_crash = None
        for connection in list(self.clients):
            del self.clients[connection]
            self.core.presence.disconnected(connection, self.now)
        self.start_effects()
        self.settle()
        disconnected_at = self.now
        while self.leases:
            self.now = self.core.next_tick_at
            assert self.now <= disconnected_at + LEASE_S, "a lease never ends"
            self.tick()
            self.settle()
        self.now += ACK_WAIT_S
        if self.all_decline:
            self.check_that_declined_tasks_are_abandoned()
        else:
            self.check_that_new_clients_get_all_tasks()

    def open_tasks(self) -> set[TaskKey]:
        return {key for key, task in self.tasks().items() if not self.stream.why_over(task)}

    def check_that_new_clients_get_all_tasks(self) -> None:
        """A client with a token for ``SHOP`` must get that run's tasks, and then one for all runs must get the rest."""
        open_tasks = self.open_tasks()
        for name, grant in (("c76", Grant("public", "train", run=SHOP)), ("c77", Grant("new", "train"))):
            self.connect(name, grant, resumes=False)
            *_, client = self.clients.values()
            self.send(client, Ready(tasks=USERS * 2))
            for _ in range(len(self.broker.tasks) + 2):
                self.settle(fetch=True)
            assert set(map(key_of, client.tasks.values())) == {key for key in open_tasks if grant.opens(key[0])}
            open_tasks = {key for key in open_tasks if not grant.opens(key[0])}
        tasks = self.broker.tasks.values()
        assert all(task.acknowledged for task in tasks if self.stream.why_over(self.task_of(task.stored.event.data)))

    def check_that_declined_tasks_are_abandoned(self) -> None:
        """That must happen even if other clients take tasks and do nothing, or only wait for tasks."""
        idle = [f"c9{number}" for number in range(self.idle)]
        declining = ["c77", "c78"]
        for name in idle + declining:
            self.connect(name, Grant(f"of {name}", "train"), resumes=False)
        clients = {client.name: client for client in self.clients.values()}
        waiting = idle if self.idle_first else []
        for round in range(MAX_ROUNDS):
            if not self.open_tasks():
                break
            if round == MIN_DECLINES:
                waiting = idle
            for name in waiting:
                if not clients[name].tasks and not self.core.pool.scheduler.waits_for(name):
                    self.send(clients[name], Ready())
                for lease in clients[name].tasks if self.pretends else ():
                    self.send(clients[name], ProgressMessage(lease=lease, phase="predict", images_seen=1))
            for name in declining:
                for lease in list(clients[name].tasks):
                    del clients[name].tasks[lease]
                    self.send(clients[name], TaskFailed(lease=lease, reason="no"))
                while self.core.pool.scheduler.waits_for(name) < 2:
                    self.send(clients[name], Ready())
            self.now += 2.0
            self.tick()
            self.settle(fetch=True)
        assert not self.open_tasks(), "a declined task waits for clients that do nothing"


def test_no_task_is_lost_stuck_or_assigned_three_times_whatever_happens(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(updates, "MAX_PARALLEL_COMMITS", 1)
    monkeypatch.setattr(updates, "MAX_WHOLE_BYTES", 16)
    run_state_machine_as_test(GatewayMachine, settings=settings(max_examples=examples(50), stateful_step_count=80))
