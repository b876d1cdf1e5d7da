"""The dashboard's form creates one token for each new owner, and never revokes one."""

from __future__ import annotations

import asyncio
from typing import Any

import httpx2
import pytest

from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.schemas.audit import MAX_PERSON
from fedbus.bus.schemas.tokens import id_of
from fedbus.dashboard.forms.sites import MAX_ASKER
from fedbus.dashboard.uploads.jobs import DataJobs, JobRequest
from tests.broker.gateway.conftest import Gateway
from tests.broker.gateway.test_run_control import gateway as gateway
from tests.broker.gateway.test_run_control import page as page

FORM = {"name": "parts", "classes": "dent\nfine", "sites": [], "owners": ["anna"], "address": "https://fl.example/x/"}


@pytest.fixture(autouse=True)
def jobs(monkeypatch: pytest.MonkeyPatch) -> list[JobRequest]:
    """Collect the jobs that would download and build the teacher."""
    added: list[JobRequest] = []

    async def add(_: DataJobs, __: str, request: JobRequest, ___: object) -> None:
        added.append(request)

    monkeypatch.setattr(DataJobs, "add", add)
    return added


async def test_a_form_that_is_sent_twice_makes_one_link(
    gateway: Gateway, page: httpx2.AsyncClient, jobs: list[JobRequest]
) -> None:
    form = FORM | {"by": "M" * MAX_ASKER}
    responses = await asyncio.gather(*(page.post("/site-runs", json=form) for _ in range(2)))
    accepted, refused = sorted(responses, key=lambda response: response.status_code)
    assert "“anna” was invited before" in refused.text
    assert accepted.headers["cache-control"] == "no-store"
    (link,) = accepted.json()["links"]
    address, _, token = link["link"].partition("#token=")
    assert address == "https://fl.example/x/site.html"
    assert "fedbus-site[photos] @ https://fl.example/x/" in link["commands"]
    (record,) = [record for record in await gateway.bus.tokens.all() if record.site]
    assert (record.id, record.site, record.expires, record.revoked) == (id_of(token), "anna", None, None)

    admin = id_of(page.headers["authorization"].split()[1])
    (entry,) = [entry for entry in await AuditTrail(gateway.bus.connection).entries() if entry.sites]
    assert (entry.action, entry.by) == ("invited", f"the admin token {admin}")
    (job,) = jobs
    assert job.options["by"] == f"{form['by']} (token {admin})"
    assert len(job.options["by"]) <= MAX_PERSON


@pytest.mark.parametrize(
    "wrong",
    [
        {"classes": "dent"},
        {"owners": ["anna", "all"]},
        {"owners": ["Anna's shop"]},
        {"sites": ["stranger"]},
        {"by": "M" * (MAX_ASKER + 1)},
        {"address": "https://fl.example/$(id)"},
        {"address": None},
    ],
)
async def test_a_wrong_form_invites_nobody(gateway: Gateway, page: httpx2.AsyncClient, wrong: dict[str, Any]) -> None:
    assert (await page.post("/site-runs", json=FORM | wrong)).status_code == 400
    assert not any(record.site for record in await gateway.bus.tokens.all())
