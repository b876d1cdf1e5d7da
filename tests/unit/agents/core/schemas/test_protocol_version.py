"""No message between a gateway and its sites, helpers or clients changes without a decision about the version."""

import hashlib
import json

from pydantic import TypeAdapter

from fedbus.agents.core.client_protocol.messages import ClientMessage, ServerMessage, WholeUpdate
from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.protection import HelpedRuns
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.real_users import RoundWish, SiteRuns, SiteStatus
from fedbus.agents.core.schemas.research import InvitedSites, OwnRuns, Study
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.bus.schemas.payload import payloads
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.studies.model import StudyProgress
from fedbus.statistics.studies.results import StudyResult

DECIDED = (5, "8705af199f67")
"""The version, and the digest of its messages."""
MESSAGES = (
    *(ClientMessage, ServerMessage, WholeUpdate, events.SiteEvaluation, SiteRuns, SiteStatus, HelpedRuns),
    RoundWish,
    *(InvitedSites, OwnRuns, Study, TaskSpec, RunDataset, AnyManifest, TableModel, StudyProgress, StudyResult),
    *(kind for kind in payloads() if kind.__module__.startswith(events.__name__)),
)


def vocabulary(schema: object) -> set[str]:
    """Return the fields and codes in a JSON Schema. Unlike the rest, they do not depend on pydantic's version."""
    if isinstance(schema, list):
        return set().union(*map(vocabulary, schema))
    if not isinstance(schema, dict):
        return set()
    words = {json.dumps(sorted(map(str, schema[key]))) for key in ("properties", "required", "enum") if key in schema}
    return words | vocabulary([*schema.values()])


def test_the_messages_are_those_of_the_version() -> None:
    words = vocabulary([TypeAdapter(kind).json_schema() for kind in MESSAGES])
    digest = hashlib.sha256("\n".join(sorted(words)).encode()).hexdigest()[:12]
    assert (PROTOCOL_VERSION, digest) == DECIDED, (
        "A field or code has changed. Increase PROTOCOL_VERSION, unless it is unreleased, or no site, helper, client "
        "or researcher's command gets or sends that message. Then update DECIDED."
    )
