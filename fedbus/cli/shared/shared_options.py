"""Arguments and options that several commands have, besides the settings of a run."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

RunArgument = Annotated[str, typer.Argument(help="Name of the run.")]
Store = Annotated[Path, typer.Option("--store", help="Folder of the broker's data, which survives restarts.")]
DashboardHost = Annotated[str, typer.Option("--host", help="IP address on which the dashboard listens.")]
Clients = Annotated[str, typer.Option("--clients", help="Clients to start too, such as browser:2 or native:2.")]
Threads = Annotated[
    int | None,
    typer.Option(
        "--threads", min=1, max=64, show_default="the fastest for a single browser client, else 1",
        help="Number of threads of each client.",
    ),
]  # fmt: skip
Workers = Annotated[
    int | None,
    typer.Option("--workers", min=1, max=1024, help="Largest number of worker processes. Default: one per core."),
]
Together = Annotated[
    bool,
    typer.Option(
        "--together",
        help="Train many users in one call. That is faster for small models, but the last digits of the model differ "
        "from those of a live run.",
    ),
]
Engine = Annotated[
    str | None,
    typer.Option("--engine", help="What trains: onnxruntime (default), or torch, which trains many users in one call."),
]
Device = Annotated[
    str | None,
    typer.Option("--device", help="Processor that trains: cuda, cuda:N, mps or cpu. It implies --engine torch."),
]
ClusterAddress = Annotated[
    str | None,
    typer.Option(
        "--cluster", metavar="ADDRESS", help="Dask scheduler whose workers simulate, such as tcp://HOST:8786."
    ),
]
