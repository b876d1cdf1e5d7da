"""A build checks the first step of a run, which begins with the model's own weights."""

import pytest
from torch import nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors


class ByWeights(nn.Linear):
    def forward(self, vectors):
        return super().forward(vectors) / self.weight.norm()


class ByExamples(nn.Linear):
    def forward(self, vectors):
        return super().forward(vectors / vectors.norm(dim=1, keepdim=True))


def built(module, folder):
    return build_artifacts(Model(module, Vectors(4), 3), BuildOptions("full", engines=(STEP,)), folder, command="test")


def test_a_division_by_weights_that_begin_at_zero_fails_the_build(tmp_path):
    module = ByWeights(4, 3)
    nn.init.zeros_(module.weight)
    with pytest.raises(SelfCheckError, match=r"initial weights.* a division by 0"):
        built(module, tmp_path)


@pytest.mark.large
def test_a_model_that_fails_only_for_an_example_of_zeros_gets_a_warning(tmp_path):
    (warning,) = built(ByExamples(4, 3), tmp_path).base["weak_spots"]
    assert "values are all 0" in warning
    assert "a division by 0" in warning
