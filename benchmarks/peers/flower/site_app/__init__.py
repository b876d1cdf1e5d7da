"""A Flower app. Its client runs unmodified on SuperNodes and at sites of fedbus."""
