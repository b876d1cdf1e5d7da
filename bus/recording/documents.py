"""Read a stored JSON document, and validate it with its pydantic model."""

from __future__ import annotations

from pydantic import BaseModel, ValidationError

from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref


async def read_document[M: BaseModel](bus: EventBus, ref: Ref, model: type[M]) -> M:
    """Return the JSON document in an object.

    Raises:
        FedbusError: the object is missing, damaged or not valid.
    """
    try:
        return model.model_validate_json(await bus.objects.get(ref))
    except ValidationError as error:
        raise FedbusError(f"object {ref.sha256} is not a valid {model.__name__}: {describe_error(error)}") from None
