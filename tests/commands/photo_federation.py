"""A coordinator and its sites, each a ``fedbus`` command, with tiny photos that a teacher labels."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from fedbus.agents.core.schemas.events import ModelPublished
from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.support.photo_sites import CLASSES, PERIOD, class_of, label_in_csv, rows_of, write_photos, write_teacher


class PhotoFederation(Federation):
    """Each site has the loose photos in ``NAME-album``, and writes into the folder ``NAME``."""

    @classmethod
    async def with_photos(cls, shell: Shell, **numbers: Iterable[int]) -> PhotoFederation:
        """Start the coordinator, invite the sites, and write the teacher and their photos."""
        shell.environment["XDG_CACHE_HOME"] = str(shell.folder / "cache")
        federation = await cls.of(shell, *numbers)
        assert isinstance(federation, cls)
        write_teacher(shell.folder / "teacher")
        for name, of_site in numbers.items():
            write_photos(shell.folder / federation.data_of(name), of_site)
        return federation

    def data_of(self, name: str) -> str:
        return f"{name}-album"

    async def teach(self, run: str, *options: str, classes: str = ",".join(CLASSES)) -> None:
        await self.start(run, "--classes", classes, "--model", "teacher", *options)

    async def model(self, run: str, number: int) -> ModelPublished:
        """Return the model of a round, once it is published."""
        return (await self.until(run, ModelPublished, round=number))[-1]

    async def next_model(self, run: str, number: int) -> ModelPublished:
        await self.shell.run("round", "start", run)
        return await self.model(run, number)

    async def has_model(self, name: str, run: str, number: int) -> None:
        await self.sites[name].says(f"{run}: the model of round {number} is in")

    def label(self, name: str, numbers: Iterable[int], *, instead: Mapping[int, str] | None = None) -> None:
        """Give photos their true classes in the site's CSV file, as its operator would."""
        label_in_csv(self.folder / name, numbers, instead)

    async def accuracy(self, name: str, run: str) -> float:
        """Return the accuracy of ``fedbus model predict`` with the site's model, on photos that no site has."""
        photos = write_photos(self.folder / "further", range(100 * PERIOD, 102 * PERIOD))
        (out := self.folder / "predictions.csv").unlink(missing_ok=True)
        await self.shell.run("model", "predict", f"{name}/{run}/model", str(photos), "-o", str(out))
        rows = rows_of(out)
        return sum(row["class"] == class_of(row["file"]) for row in rows) / len(rows)
