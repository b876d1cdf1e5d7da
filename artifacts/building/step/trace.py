"""Trace a training step into one graph of torch's core operators: forward pass, loss, gradient and parameter update.

The step is a pure function. It takes all trained parameters as one flat vector, and returns the new vector, so any ONNX
runtime can train. The same goes for the prediction. Both begin at the features, which the backbone computes in a graph
of its own.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from itertools import accumulate
from operator import attrgetter
from typing import Any

import torch
from torch import Tensor
from torch.export import Dim, ExportedProgram, export
from torch.fx import GraphModule
from torch.fx.experimental.proxy_tensor import make_fx
from torch.fx.experimental.symbolic_shapes import DimDynamic, ShapeEnv, StatelessSymbolicContext
from torch.nn.attention import SDPBackend, sdpa_kernel

from fedbus.artifacts import graph_names as names
from fedbus.artifacts.building.losses import Loss
from fedbus.artifacts.building.step.batch_norms import with_batch_statistics
from fedbus.artifacts.building.step.decompositions import decompositions
from fedbus.artifacts.building.step.float16 import GRADIENT_SCALE
from fedbus.artifacts.building.step.loops import RecurrentLayersAsLoops
from fedbus.artifacts.building.step.optimizers import UpdateInputs, apply_update
from fedbus.artifacts.building.step.reshapes import simplify_shapes
from fedbus.artifacts.building.step.rewriting import simplify_graph
from fedbus.artifacts.building.torch_internals import (
    FakeTensorMode,
    constant_source,
    enable_python_dispatcher,
    get_decompositions,
)
from fedbus.artifacts.options import STATE_ROWS, BuildOptions

_EXACT_MASKS = get_decompositions([torch.ops.aten.threshold_backward, torch.ops.aten.hardtanh_backward])
"""Decompositions of the gradients of ReLU and hardtanh that select values, for `BuildOptions.exact_masks`."""


@dataclass(frozen=True)
class FlatLayout:
    """Layout of the trained tensors in one flat vector.

    Attributes:
        shapes: names and shapes of the tensors, in order.
        statistics: names of the last tensors if they are running statistics of batch norms, for which there is no
            gradient; see `batch_norms.py`.
    """

    shapes: Mapping[str, torch.Size]
    statistics: tuple[str, ...] = ()

    @property
    def count(self) -> int:
        """Number of values in the vector."""
        return sum(shape.numel() for shape in self.shapes.values())

    @property
    def learned(self) -> int:
        """Number of values that have a gradient. They come first."""
        return self.count - sum(self.shapes[name].numel() for name in self.statistics)

    def tensors(self, flat: Tensor) -> dict[str, Tensor]:
        """Return the tensors by name, as views of the vector float32 [count]."""
        # Slices instead of one Split operator, which could have more outputs than a GPU can bind to a shader.
        ends = accumulate(shape.numel() for shape in self.shapes.values())
        return {
            name: flat[end - shape.numel() : end].view(shape)
            for (name, shape), end in zip(self.shapes.items(), ends, strict=True)
        }


@dataclass(frozen=True)
class Traced:
    """A traced program with the names of its inputs and outputs.

    `constants` maps the name of each frozen tensor in the program to its name in the model.
    """

    program: ExportedProgram
    inputs: Sequence[str]
    outputs: Sequence[str]
    constants: Mapping[str, str]


def export_graph(model: torch.nn.Module, example: Tensor) -> GraphModule:
    """Export the forward pass as a graph of operators with a dynamic batch size. Parameters keep their names."""
    is_recurrent = any(isinstance(module, torch.nn.RNNBase) for module in model.modules())
    with RecurrentLayersAsLoops() if is_recurrent else nullcontext():
        graph = export(model.eval(), (example,), dynamic_shapes=({0: _batch_axis()},)).module(check_guards=False)
    # Refer to a shared parameter or buffer by its first name everywhere.
    first_names = {id(value): name for name, value in (*model.named_parameters(), *model.named_buffers())}
    tensors = (*model.named_parameters(remove_duplicate=False), *model.named_buffers(remove_duplicate=False))
    renamed = {name: first_names[id(value)] for name, value in tensors}
    for node in graph.graph.find_nodes(op="get_attr"):
        node.target = renamed.get(node.target, node.target)
    simplify_graph(graph)
    return graph


class _StepModule(torch.nn.Module):
    """A traced function that gets its last arguments, the frozen tensors, from buffers of this module."""

    def __init__(self, graph: GraphModule, constants: Mapping[str, Tensor]) -> None:
        super().__init__()
        self.graph = graph
        self.names = [f"frozen_{number}" for number in range(len(constants))]
        for name, value in zip(self.names, constants.values(), strict=True):
            self.register_buffer(name, value)

    # The exported ONNX files contain the name `given`, so another name would change them.
    def forward(self, *given: Tensor) -> Any:
        return self.graph(*given, *(getattr(self, name) for name in self.names))


def trace_step(
    model: GraphModule, layout: FlatLayout, loss: Loss, options: BuildOptions, example: Tensor, targets: Tensor
) -> Traced:
    """Trace a training step as a program.

    Its arguments are (features, targets, parameters, rate, state, step, anchor) and its results (loss, outputs,
    parameters, state); see `UpdateInputs`. Those that the optimizer does not need are left out. `example` is a batch of
    features, and `targets` are its targets.
    """
    flat = torch.zeros(layout.count)
    state_rows = STATE_ROWS[options.optimizer]
    # The keys are names of the graph's inputs, and also those of the fields of `UpdateInputs`.
    optional = {}
    if state_rows:
        optional[names.STATE] = torch.zeros(state_rows, len(flat))
        optional[names.STEP] = torch.tensor(1.0)
    if options.proximal:
        optional[names.ANCHOR] = flat.clone()
    frozen = frozen_tensors(model, layout)
    learned = layout.learned
    in_training = with_batch_statistics(model, layout.statistics) if layout.statistics else model

    def step(features: Tensor, targets: Tensor, parameters: Tensor, rate: Tensor, *rest: Tensor) -> tuple[Tensor, ...]:
        # `rest` has the optional inputs of the optimizer, followed by the frozen tensors.
        # With batch norms, `in_training` returns their new running statistics after the outputs.
        extra = rest[: len(optional)]
        constants = rest[len(optional) :]
        tensors = {name: part.detach() for name, part in layout.tensors(parameters).items()}
        with_gradient = [part.requires_grad_() for name, part in tensors.items() if name not in layout.statistics]
        model_tensors = {**tensors, **dict(zip(frozen, constants, strict=True))}
        results = torch.func.functional_call(in_training, model_tensors, (features,))
        outputs, *statistics = results if layout.statistics else (results,)
        value = loss(outputs, targets)
        gradients = torch.autograd.grad(
            value * GRADIENT_SCALE, with_gradient, allow_unused=True, materialize_grads=True
        )
        flat_gradient = torch.cat([gradient.reshape(-1) for gradient in gradients]) * (1 / GRADIENT_SCALE)
        inputs = UpdateInputs(parameters, rate, **dict(zip(optional, extra, strict=True)))
        new_parameters, new_state = _update(inputs, flat_gradient, statistics, learned, options)
        returned = (value.detach(), outputs.detach(), new_parameters)
        return returned if new_state is None else (*returned, new_state)

    # Tracing uses only the shapes and types of these inputs, so the learning rate is arbitrary.
    inputs = (example, targets, flat, torch.tensor(0.1), *optional.values())
    table = {**decompositions(), **_EXACT_MASKS} if options.exact_masks else decompositions()
    # The step is traced twice. `_decompose` records the backward pass as plain operators, and `export` turns the result
    # into a program. In both, only the first two arguments, features and targets, have a batch axis.
    # Constants are passed as arguments, because tracing cannot mix real tensors with tensors of a symbolic batch size.
    with _without_fused_kernels():
        graph = _decompose(step, [*inputs, *frozen.values()], batched=2, table=table)
        constants = _lift_constants(graph)
        simplify_shapes(graph)
        whole = _StepModule(graph, {**frozen, **constants})
        batched = {0: _batch_axis()}
        program = export(whole, inputs, dynamic_shapes={"given": (batched, batched, *(None for _ in inputs[2:]))})
    input_names = [names.FEATURES, names.TARGETS, names.PARAMETERS, names.RATE, *optional]
    output_names = [names.LOSS, names.OUTPUTS, names.NEW_PARAMETERS]
    if state_rows:
        output_names.append(names.NEW_STATE)
    # `zip` stops after the frozen tensors. The lifted constants that follow are not part of the model, so the weights
    # file does not contain them.
    return Traced(program, input_names, output_names, dict(zip(whole.names, frozen, strict=False)))


def _update(
    inputs: UpdateInputs, gradient: Tensor, statistics: Sequence[Tensor], learned: int, options: BuildOptions
) -> tuple[Tensor, Tensor | None]:
    """Apply the optimizer to the first `learned` parameters, and replace the others by new running statistics."""
    if not statistics:
        return apply_update(inputs, gradient, options)
    parameters, state = apply_update(inputs.first(learned), gradient, options)
    parameters = torch.cat([parameters, *(part.detach().reshape(-1) for part in statistics)])
    if state is not None and inputs.state is not None:
        state = torch.cat([state, inputs.state[:, learned:]], 1)
    return parameters, state


def _lift_constants(graph: GraphModule) -> dict[str, Tensor]:
    """Turn the constants of a traced function, such as class weights of its loss, into its last arguments.

    Return their values by name.
    """
    constants: dict[str, Tensor] = {}
    last = graph.graph.find_nodes(op="placeholder")[-1]
    for node in graph.graph.find_nodes(op="get_attr"):
        name = str(node.target)
        if name not in constants:
            value = getattr(graph, name)
            # Losses compute in float32, but a constant from numpy can still be stored as float64.
            constants[name] = value.float() if value.dtype == torch.float64 else value
            with graph.graph.inserting_after(last):
                last = graph.graph.placeholder(name)
            last.meta = dict(node.meta)
        argument = next(declared for declared in graph.graph.find_nodes(op="placeholder") if declared.target == name)
        node.replace_all_uses_with(argument)
        graph.graph.erase_node(node)
    for name in constants:
        delattr(graph, name)
    # Tracing inserts this copy for tensors that the function creates from literals. An argument needs none.
    for node in graph.graph.find_nodes(op="call_function", target=torch.ops.aten.lift_fresh_copy.default):
        node.replace_all_uses_with(node.args[0])
    return constants


def _decompose(
    function: Callable[..., Any], arguments: Sequence[Tensor], batched: int, table: Mapping[Any, Callable[..., Any]]
) -> GraphModule:
    """Decompose a function into core operators, with the functions in `table`.

    The first `batched` arguments share a symbolic batch size along their first axis. All other sizes are fixed numbers,
    which makes tracing much faster.
    """
    # The loss may use other tensors, such as class weights. They become constants of the graph.
    mode = FakeTensorMode(shape_env=ShapeEnv(), allow_non_fake_inputs=True)
    fakes = []
    for position, tensor in enumerate(arguments):
        sizes = [DimDynamic.STATIC] * tensor.ndim
        if position < batched:
            # DUCK gives axes of equal size the same symbol.
            sizes[0] = DimDynamic.DUCK
        context: Any = StatelessSymbolicContext(dynamic_sizes=sizes)
        fakes.append(mode.from_tensor(tensor, source=constant_source(f"given_{position}"), symbolic_context=context))
    with mode, enable_python_dispatcher():
        graph: GraphModule = make_fx(function, decomposition_table=table)(*fakes)
    return graph


class _Prediction(torch.nn.Module):
    """The model as a function of its features and of the flat vector of trained parameters."""

    def __init__(self, model: GraphModule, layout: FlatLayout) -> None:
        super().__init__()
        self.model = model
        self.layout = layout

    def forward(self, features: Tensor, parameters: Tensor) -> Any:
        return torch.func.functional_call(self.model, self.layout.tensors(parameters), (features,))


def trace_prediction(model: GraphModule, layout: FlatLayout, example: Tensor) -> Traced:
    """Trace the forward pass as a program from (features, parameters) to outputs."""
    shapes = ({0: _batch_axis()}, None)
    with _without_fused_kernels():
        program = export(_Prediction(model, layout), (example, torch.zeros(layout.count)), dynamic_shapes=shapes)
    constants = {f"model.{name}": name for name in frozen_tensors(model, layout)}
    return Traced(program, [names.FEATURES, names.PARAMETERS], [names.OUTPUTS], constants)


def trace_prefix(model: GraphModule, example: Tensor) -> Traced:
    """Trace the frozen backbone as a program from inputs to features."""
    with _without_fused_kernels():
        program = export(model, (example,), dynamic_shapes=({0: _batch_axis()},))
    constants = {name: name for name in frozen_tensors(model, FlatLayout({}))}
    return Traced(program, [names.INPUTS], [names.FEATURES], constants)


def frozen_tensors(model: GraphModule, layout: FlatLayout) -> dict[str, Tensor]:
    """Return the frozen parameters, buffers and constants that the graph uses, by name."""
    used = [str(node.target) for node in model.graph.find_nodes(op="get_attr")]
    attributes = {name: attrgetter(name)(model) for name in used}
    tensors = {name: value for name, value in attributes.items() if isinstance(value, Tensor)}
    return {name: value.detach() for name, value in tensors.items() if name not in layout.shapes}


def _batch_axis() -> Any:
    return Dim("batch", min=1, max=1 << 16)


@contextmanager
def _without_fused_kernels() -> Iterator[None]:
    """Trace without the fused kernels of some CPUs, which appear as single operators that cannot be exported."""
    with warnings.catch_warnings():
        # On machines without an Intel GPU, torch warns that there is none.
        warnings.simplefilter("ignore", UserWarning)
        with torch.backends.mkldnn.flags(enabled=False), sdpa_kernel(SDPBackend.MATH):
            yield
