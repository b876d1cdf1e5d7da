"""Name the folders with the product's Python code, for tests that read it."""

PACKAGES = (
    "agents",
    "artifacts",
    "bus",
    "data",
    "fedbus/class_sums",
    "fedbus/statistics",
    "fedbus/visitors",
    "fedbus/tools",
)
