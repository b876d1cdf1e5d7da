"""Read new photos as the training did."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from pathlib import Path

from pydantic import BaseModel, ValidationError

from fedbus.artifacts.exported.model_info import MODEL_INFO
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.errors import ImageFileError
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing
from fedbus.data.images.decoding import read_image
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.reading_ahead import reading_ahead
from fedbus.data.wording import Note, number_of
from fedbus.models.prediction.examples import Example, NewExamples, PredictionError
from fedbus.models.prediction.model_files import EXPORT_AGAIN, beside


class _Preparation(BaseModel):
    """The part of ``MODEL_INFO`` that the ONNX file does not know."""

    resizing: Resizing
    grey_range: GreyRange | None = None


def new_photos(files: Sequence[ImageSource], graph: Path, model: ImageSpec, note: Note) -> NewExamples:
    """Return the photos for the exported model ``graph``. They are decoded shortly before they are needed."""
    preparation = _preparation_in(beside(graph, MODEL_INFO))
    target = ImageFormat.model_validate({"size": model.image_size, "channels": model.channels})
    normalised = pixel_table(model.mean, model.std)
    scaled_alone = []

    def read(file: ImageSource) -> Example:
        def grey_range() -> GreyRange | None:
            if preparation.grey_range is None:
                scaled_alone.append(file.name)
            return preparation.grey_range

        try:
            image = read_image(file.open(), target, preparation.resizing, grey_range=grey_range)
        except ImageFileError as error:
            return Example(file.name, problem=error.message)
        return Example(file.name, to_pixel_values(image[None], normalised)[0])

    def examples() -> Generator[Example]:
        with reading_ahead(read, files, target) as results:
            for file, example in zip(files, results, strict=True):
                yield example or read(file)
        if scaled_alone:
            note(
                f"{number_of(len(scaled_alone), 'images')} with more than 8 bits, such as {min(scaled_alone)}: the "
                "model has no grey range from its training, so each was scaled by its own values"
            )

    return NewExamples("file", len(files), examples())


def _preparation_in(path: Path) -> _Preparation:
    try:
        return _Preparation.model_validate_json(path.read_bytes())
    except ValidationError as error:
        raise PredictionError(f"{path} is damaged: {describe_error(error)}", hint=EXPORT_AGAIN) from None
