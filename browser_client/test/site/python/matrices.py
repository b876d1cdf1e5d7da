"""Compare the tab's operations on matrices with those of numpy. Each function raises if they differ."""

import numpy as np

from fedbus.agents.core.learning.matrices import Matrices, matrices

tab, plain = matrices(), Matrices()
random = np.random.default_rng(0)


def assert_close(found, expected, tolerance):
    assert (found.shape, found.dtype) == (expected.shape, expected.dtype)
    assert np.allclose(found, expected, rtol=0, atol=tolerance * np.abs(expected).max(initial=1))


def products():
    assert type(tab) is not Matrices
    for dtype, tolerance in ((np.float32, 1e-5), (np.float64, 1e-13), (np.int32, 0)):
        for rows, width, columns in ((0, 3, 2), (2, 0, 3), (3, 2, 0), (1, 1, 1), (5, 7, 3), (131, 66, 97)):
            left = random.normal(0, 5, (rows, 2 * width)).astype(dtype)[:, ::2]
            right = random.normal(0, 5, (width, columns)).astype(dtype)
            assert_close(tab.product(left, right), left @ right, tolerance)


def inverses():
    for dtype, tolerance in ((np.float32, 1e-6), (np.float64, 1e-9)):
        for size in (0, 1, 33, 301):
            # Nearly equal photos give the worst condition.
            points = 1 + 0.1 * random.normal(size=(size, 8))
            matrix = (points @ points.T / 8 + 0.1 * np.eye(size)).astype(dtype)
            assert_close(tab.inverse(matrix), plain.inverse(matrix), tolerance)
            assert_close(tab.log_determinant(matrix), plain.log_determinant(matrix), tolerance)


def axes():
    copies = np.tile(random.normal(size=(3, 40)), (20, 1))
    special = [np.zeros((1, 5)), np.zeros((6, 5)), np.eye(9), copies, copies[:10]]
    for rows in [*special, *(random.normal(size=shape) for shape in ((4, 1), (5, 2), (20, 65), (90, 65)))]:
        for needs_all in (False, True):
            values, vectors = tab.principal_axes(rows, needs_all=needs_all)
            assert_close(vectors * values @ vectors.T, rows.T @ rows, 1e-12)
            assert_close(vectors.T @ vectors, np.eye(rows.shape[1] if needs_all else len(values)), 1e-12)
