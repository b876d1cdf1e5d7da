"""Measure how similar photos are, in time and memory that grow linearly with their number.

Only a sample of the photos, the *landmarks*, is compared with each other. Any other photo takes its place in their
graph from its nearest landmarks.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from functools import cached_property
from itertools import batched

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.matrices import matrices, product

Floats = NDArray[np.float32]
Indices = NDArray[np.intp]

MOST_LANDMARKS = 1_200
_NEIGHBOURS = 10
_WHITENING = 0.5
"""1 would give all directions the same spread. Light and background have the widest, and would hide a small defect."""
_NOISE_SHARE = 0.1
"""Directions with less than this share of the mean variance are not magnified further."""
_DIFFUSION = 0.9
"""The share of a label that passes on at each step through the graph."""
_SHARPNESS = 1.5
"""How quickly the direct similarity falls with the angle between two photos."""
_BLOCK = 2_048
"""Photos that are compared with the landmarks at once."""
_COLUMNS_AT_ONCE = 96
_TINY = 1e-9


class KeptColumns:
    """Keeps the columns of a kernel's last call, because the next one usually has the same photos and one more."""

    def __init__(self, kernel: Callable[[Indices], Floats]) -> None:
        self._kernel = kernel
        self._columns: dict[int, Floats] = {}

    def __call__(self, photos: Indices) -> Floats:
        """Return the kernel [all photos, photos] for at least one photo."""
        # With BLAS, the bits of a site's sums would depend on the order of its labels. It is also fast enough.
        if not matrices().has_independent_columns:
            return self._kernel(photos)
        wanted = photos.tolist()
        self._columns = {photo: self._columns[photo] for photo in wanted if photo in self._columns}
        missing = [photo for photo in wanted if photo not in self._columns]
        for some in batched(missing, _COLUMNS_AT_ONCE, strict=False):
            self._columns.update(zip(some, map(np.copy, self._kernel(np.array(some, np.intp)).T), strict=True))
        return np.array([self._columns[photo] for photo in wanted]).T.copy()


class Similarity:
    """Compares photos by their embeddings [photos, width]. No result depends on their order."""

    def __init__(self, embeddings: Floats) -> None:
        # Checksums give a random sample, which mostly stays when photos are added.
        self.checksums = np.array([zlib.crc32(row.tobytes()) for row in embeddings])
        self.landmarks: Indices = np.argsort(self.checksums, kind="stable")[:MOST_LANDMARKS]
        centred = embeddings - embeddings[self.landmarks].mean(axis=0)
        whitening = _whitening(centred[self.landmarks], has_others=len(centred) > len(self.landmarks))
        self._directions = _unit_rows(product(centred, whitening))
        self._plain_directions = _unit_rows(centred)
        self._of_landmarks = self._directions[self.landmarks]

    def to_landmarks(self, photos: Indices) -> Floats:
        """Return the cosines [photos, landmarks], or 0 where they are negative."""
        cosines: Floats = np.maximum(product(self._directions[photos], self._of_landmarks.T), 0)
        return cosines

    @cached_property
    def among_landmarks(self) -> Floats:
        """The result of ``to_landmarks`` for the landmarks themselves."""
        return self.to_landmarks(self.landmarks)

    def linear_kernel(self, photos: Indices) -> Floats:
        """Return the kernel [all photos, photos] for classes that differ in one trait, such as light or sharpness.

        Neighbours show the same thing, so they say little about such classes.
        """
        return product(self._plain_directions, self._plain_directions[photos].T)

    def local_kernel(self, photos: Indices) -> Floats:
        """Return the kernel [all photos, photos] for classes that neighbours share, from 0 to 1.

        One half follows chains of similar photos, and the other half is the direct similarity.
        """
        places, shares = self._places
        from_photos = np.einsum("pn,pnl->lp", shares[photos], self._diffusion[places[photos]])
        diffused = sum(shares[:, [rank]] * from_photos[places[:, rank]] for rank in range(places.shape[1]))
        direct = np.exp(_SHARPNESS * (product(self._directions, self._directions[photos].T) - 1))
        kernel: Floats = (diffused + direct) / 2
        return kernel

    @cached_property
    def _diffusion(self) -> Floats:
        """How much the surroundings of two landmarks overlap in the graph of nearest neighbours."""
        size = len(self.landmarks)
        nearest, strengths = _strongest(self.among_landmarks * (1 - np.eye(size, dtype=np.float32)))
        graph = np.zeros((size, size), np.float32)
        np.put_along_axis(graph, nearest, strengths, axis=1)
        graph += graph.T
        roots = np.sqrt(np.maximum(graph.sum(axis=1), _TINY))
        reach = matrices().inverse(np.eye(size, dtype=np.float32) - _DIFFUSION * graph / np.outer(roots, roots))
        reach /= np.linalg.norm(reach, axis=1, keepdims=True)
        return product(reach, reach.T)

    @cached_property
    def _places(self) -> tuple[Indices, Floats]:
        """Each photo's nearest landmarks, and their shares in it. A landmark is only itself."""
        blocks = np.split(np.arange(len(self._directions)), range(_BLOCK, len(self._directions), _BLOCK))
        found = [_strongest(self.to_landmarks(block)) for block in blocks]
        places = np.concatenate([nearest for nearest, _ in found])
        shares = np.concatenate([strengths for _, strengths in found])
        places[self.landmarks] = np.arange(len(self.landmarks))[:, None]
        shares[self.landmarks] = 1
        # Scale the shares so that each photo overlaps with itself by 1.
        overlaps = np.einsum("pa,pab,pb->p", shares, self._diffusion[places[:, :, None], places[:, None, :]], shares)
        return places, shares / np.sqrt(np.maximum(overlaps, _TINY))[:, None]


def _whitening(sample: Floats, *, has_others: bool) -> Floats:
    """Return the matrix that shrinks the widest directions of these centred embeddings, and of any others."""
    centred = sample.astype(np.float64)
    variances, axes = matrices().principal_axes(centred, needs_all=has_others)
    noise = _NOISE_SHARE * variances.sum() / min(sample.shape) + _TINY
    scaled_axes = axes / (np.maximum(variances, 0) + noise) ** (_WHITENING / 2)
    matrix: Floats = scaled_axes.astype(np.float32)
    return matrix


def _unit_rows(rows: Floats) -> Floats:
    """Scale the rows to the length 1, in place."""
    rows /= np.maximum(np.linalg.norm(rows, axis=1, keepdims=True), _TINY)
    return rows


def _strongest(cosines: Floats) -> tuple[Indices, Floats]:
    """Return the columns of each row's largest cosines, and the strengths of these edges."""
    count = min(_NEIGHBOURS, cosines.shape[1])
    # A view would keep all columns in memory.
    nearest = np.argpartition(-cosines, count - 1, axis=1)[:, :count].copy()
    return nearest, np.take_along_axis(cosines, nearest, axis=1) ** 3
