"""The objects of a run at one site whose own code brings the model."""

from __future__ import annotations

from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.artifacts.code_manifest import CodeManifest
from fedbus.artifacts.manifest import TRAINABLE, ArtifactFile
from tests.support.builders import BASE_REF, PARAMETERS, config

CONFIG = config(rounds=2, users=1).model_copy(
    update={"sites": ("bern",), "kind": "code", "code_digest": "0" * 64, "skip_alone": True}
)
DATASET = RunDataset(classes=(), users=(UserShard(user="bern", shard=None),), held_out=None)
WEIGHTS = ArtifactFile(path="weights", size=BASE_REF.size, sha256=BASE_REF.sha256, media_type=BASE_REF.media_type)
MANIFEST = CodeManifest(name="study", trainable=(), trainable_count=PARAMETERS, files={TRAINABLE: WEIGHTS})
