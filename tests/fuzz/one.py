"""Fuzz one target with atheris in this process: ``python -m tests.fuzz.one TARGET [LIBFUZZER OPTIONS]``."""

from __future__ import annotations

import random
import sys

import atheris

with atheris.instrument_imports(include=["fedbus"]):
    from tests.fuzz.targets import TARGETS, refused

from fedbus.data.formats.child_process import one_child
from tests.fuzz.mutate import mutated


def main() -> None:
    """Run libFuzzer. It ends this process after its number of inputs, or at the first one that the parser fails on."""
    target = TARGETS[sys.argv.pop(1)]
    seeds = target.seeds()

    def mutate(data: bytes, max_size: int, seed: int) -> bytes:
        rng = random.Random(seed)
        # libFuzzer's own mutations use the values with which the code has compared earlier inputs.
        if rng.random() < 0.3:
            return atheris.Mutate(data, max_size)
        return mutated(rng.choice(seeds) if rng.random() < 0.2 else data, rng, seeds)[:max_size]

    atheris.Setup(sys.argv, lambda data: refused(target, data), custom_mutator=mutate)
    with one_child():
        atheris.Fuzz()


if __name__ == "__main__":
    main()
