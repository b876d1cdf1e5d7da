"""Tune a LoRA adapter of SmolLM2 on each site's questions and answers. `make example NAME=smollm` runs it."""

import json

import torch
from peft import LoraConfig, get_peft_model, get_peft_model_state_dict, set_peft_model_state_dict
from transformers import AutoModelForCausalLM, AutoTokenizer

NAME = "HuggingFaceTB/SmolLM2-135M-Instruct"
DEVICE = "cuda" if torch.cuda.is_available() else "cpu"
tokenizer = AutoTokenizer.from_pretrained(NAME, trust_remote_code=False)
base = AutoModelForCausalLM.from_pretrained(NAME, dtype=torch.float32, trust_remote_code=False)
model = get_peft_model(base, LoraConfig(task_type="CAUSAL_LM", r=8, lora_alpha=16)).to(DEVICE)


def _use(arrays):
    set_peft_model_state_dict(model, {name: torch.tensor(array) for name, array in arrays.items()})


def _loss(pair):
    chat = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": pair["question"]}]
    prompt = tokenizer.apply_chat_template(chat, add_generation_prompt=True)["input_ids"]
    answer = tokenizer.encode(pair["answer"] + tokenizer.eos_token)
    tokens, labels = torch.tensor([[prompt + answer], [[-100] * len(prompt) + answer]], device=DEVICE)
    return model(tokens, labels=labels).loss


def initial():
    """Return only the adapter, so that the frozen weights never travel."""
    return get_peft_model_state_dict(model)


def load(path):
    """Hold out the first 20 pairs."""
    pairs = json.loads(path.read_text())
    return pairs[20:], pairs[:20]


def train(parameters, task):
    """Take one step for each pair."""
    _use(task.arrays)
    optimizer = torch.optim.AdamW(model.train().parameters(), lr=task.learning_rate)
    for index in torch.randperm(len(task.examples)):
        optimizer.zero_grad()
        _loss(task.examples[index]).backward()
        optimizer.step()
    return get_peft_model_state_dict(model)


@torch.no_grad()
def evaluate(parameters, task):
    """Return the mean loss of the held-out answers."""
    _use(task.arrays)
    model.eval()
    return {"loss": sum(map(_loss, task.examples)) / len(task.examples)}


def save(arrays, folder):
    """Write an adapter that PEFT loads."""
    _use(arrays)
    model.save_pretrained(folder / "adapter")
