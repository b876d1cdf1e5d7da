"""How labels spread between similar photos."""

import numpy as np
import pytest

from fedbus.agents.core.labels.similarity import Similarity


@pytest.mark.parametrize("photos", [8, 60])
def test_the_local_kernel_follows_an_edge_between_neighbours_in_both_directions(photos: int) -> None:
    similarity = Similarity(np.random.default_rng(0).normal(size=(photos, 4)).astype(np.float32))
    cosines = similarity.among_landmarks
    edges = np.zeros((photos, photos))
    for photo, row in enumerate(cosines):
        others = [other for other in np.argsort(-row) if other != photo]
        for neighbour in others[:10]:
            edges[[photo, neighbour], [neighbour, photo]] += row[neighbour] ** 3
    degrees = edges.sum(axis=1)
    step = 0.9 * edges / np.sqrt(np.outer(degrees, degrees))
    reach = sum(np.linalg.matrix_power(step, steps) for steps in range(150))
    reach /= np.linalg.norm(reach, axis=1, keepdims=True)
    expected = (reach @ reach.T + np.exp(1.5 * (cosines - 1))) / 2

    kernel = similarity.local_kernel(similarity.landmarks)[similarity.landmarks]
    # The direct similarity also depends on negative cosines, which `among_landmarks` does not tell.
    np.testing.assert_allclose(kernel[cosines > 0], expected[cosines > 0], atol=1e-4)
