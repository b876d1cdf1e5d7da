"""A signed lease holds at every gateway with the same login, for one client, token, task and delivery."""

from __future__ import annotations

from types import SimpleNamespace

from pydantic import SecretStr

from fedbus.agents.core.client_protocol.leases import Lease, LeaseRecord, name_of
from fedbus.agents.gateway.driver.lease_tokens import LeaseSigner
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from tests.support.builders import START, assigned

TASK = assigned("ada", round=3)


def signer_with(**login: object) -> LeaseSigner:
    bus = MemoryBus(EventLog(lambda: START), MemoryObjects())
    for task in (assigned("bob", round=3), TASK):
        bus.log.append(task)
    settings = SimpleNamespace(**{"creds": None, "password": None, "token": None} | login)
    return LeaseSigner(SimpleNamespace(find=bus.find, connection=SimpleNamespace(settings=settings)))


async def test_only_the_signed_lease_of_an_existing_task_is_resumed() -> None:
    signer, other_gateway = (signer_with(password=SecretStr("secret")) for _ in range(2))
    seal = signer.sign("tab", "lab", name_of(TASK, 4))
    record = LeaseRecord(task=TASK, client="tab", token="lab", sequence=2, attempt=4, seal=seal)
    lease = Lease(record).id
    without_task = f"run.9.ada.4.{signer.sign('tab', 'lab', 'run.9.ada.4')}"
    others = [lease.replace("ada", "bob"), lease.replace(".4.", ".5."), lease[:-1], name_of(TASK, 4), without_task, ""]
    assert await other_gateway.verify("tab", "lab", [*others, lease]) == [record]
    assert await signer.verify("other", "lab", [lease]) == await signer.verify("tab", "other", [lease]) == []


def test_signatures_follow_from_each_kind_of_login_and_pseudonyms_from_name_and_token(tmp_path) -> None:
    (creds := tmp_path / "creds").write_text("key")
    logins = [{}, {"password": SecretStr("one")}, {"token": SecretStr("two")}, {"creds": creds}]
    assert len({signer_with(**login).sign("tab", "lab", "lease") for login in logins}) == len(logins)
    clients = [("tab", "shop"), ("tab", "blog"), ("phone", "shop")]
    assert len({signer_with().pseudonym(*client) for client in clients * 2}) == len(clients)
