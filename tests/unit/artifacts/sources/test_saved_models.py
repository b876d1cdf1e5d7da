"""Folders and files that training tools leave behind."""

import copy
import json

import pytest
import torch
from peft import LoraConfig, get_peft_model
from transformers import AutoModelForSequenceClassification, BertConfig, BertForMaskedLM

from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.model_input import pixels_warning
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.sources.saved_models import prepare_model_folder
from tests.unit.artifacts.conftest import tiny_model

# peft reads a deprecated property of transformers.
pytestmark = pytest.mark.filterwarnings("ignore::FutureWarning", "ignore::UserWarning")
PROCESSOR = json.dumps({"size": {"height": 8, "width": 8}, "image_mean": [0.1, 0.2, 0.3]})


def test_a_trainers_folder_stands_for_its_best_or_last_checkpoint(tmp_path):
    for step in (2, 10):
        tiny_model().save_pretrained(tmp_path / f"checkpoint-{step}")
    (tmp_path / "preprocessor_config.json").write_text(PROCESSOR)
    lines = []
    assert prepare_model_folder(str(tmp_path), tmp_path, report=lines.append) == str(tmp_path / "checkpoint-10")
    assert "last checkpoint" in lines[0]
    state = {"best_model_checkpoint": "elsewhere/results/checkpoint-2"}
    (tmp_path / "checkpoint-10" / "trainer_state.json").write_text(json.dumps(state))
    assert prepare_model_folder(str(tmp_path), tmp_path) == str(tmp_path / "checkpoint-2")
    assert load_base(str(tmp_path / "checkpoint-2")).mean == pytest.approx((0.1, 0.2, 0.3))


def test_a_model_without_an_image_processor_gets_a_warning(tmp_path):
    tiny_model(num_channels=1).save_pretrained(tmp_path)
    assert load_base(str(tmp_path)).mean == (0.5,)
    manifest = load_manifest(DEFAULT_DIRECTORY, verify=False)
    assert not pixels_warning(manifest.model_copy(update={"base": {"config": {}, "processor": {"size": 28}}}))
    assert "no preprocessor_config.json" in pixels_warning(manifest.model_copy(update={"base": {"config": {}}}))


def save_adapter(model, base, folder, **settings):
    """Save an adapter with random weights, and return the model with it."""
    adapted = get_peft_model(copy.deepcopy(model), LoraConfig(r=2, init_lora_weights=False, **settings)).eval()
    adapted.peft_config["default"].base_model_name_or_path = str(base)
    adapted.save_pretrained(folder, save_embedding_layers=False)
    return adapted


def test_an_adapter_with_a_head_of_other_classes_is_merged_into_its_base(tmp_path):
    tiny_model().save_pretrained(tmp_path / "base")
    (tmp_path / "base" / "preprocessor_config.json").write_text(PROCESSOR)
    model = tiny_model()
    model.classifier = torch.nn.Linear(16, 3)
    # The base model has a path from the folder in which the training ran.
    adapted = save_adapter(
        model, "base", tmp_path / "adapter", target_modules=["q_proj"], modules_to_save=["classifier"]
    )
    merged = load_base(prepare_model_folder(str(tmp_path / "adapter"), tmp_path / "cache"))
    images = torch.randn(2, 3, 8, 8)
    torch.testing.assert_close(merged.model(images).logits, adapted(images).logits)
    assert (merged.name, merged.mean) == ("adapter", pytest.approx((0.1, 0.2, 0.3)))


def test_an_adapter_that_lacks_trained_layers_or_its_base_is_rejected(tmp_path):
    config = BertConfig(vocab_size=9, hidden_size=4, num_hidden_layers=1, num_attention_heads=1, intermediate_size=4)
    BertForMaskedLM(config).save_pretrained(tmp_path / "base")
    model = AutoModelForSequenceClassification.from_pretrained(tmp_path / "base")
    save_adapter(model, tmp_path / "base", tmp_path / "adapter", task_type="SEQ_CLS")
    # The pooler had random weights in the training, and nothing has stored them.
    with pytest.raises(ExportError, match=r"has the weights bert\.pooler"):
        prepare_model_folder(str(tmp_path / "adapter"), tmp_path / "cache")
    (tmp_path / "adapter" / "adapter_config.json").write_text("{}")
    with pytest.raises(ExportError, match="does not name its base model"):
        prepare_model_folder(str(tmp_path / "adapter"), tmp_path / "cache")


@pytest.mark.parametrize(
    ("name", "way"),
    [("net.pth", "load_state_dict"), ("net.safetensors", "load_model"), ("last.ckpt", "load_from_checkpoint"),
     ("net.onnx", "same layers in PyTorch"), ("net.keras", "same layers in PyTorch")],
)  # fmt: skip
def test_a_single_file_is_rejected_with_the_way_to_load_it(tmp_path, name, way):
    (tmp_path / name).write_bytes(b"")
    for source in (tmp_path / name, tmp_path):
        with pytest.raises(ExportError, match=name) as caught:
            prepare_model_folder(str(source), tmp_path)
        assert way in caught.value.hint
