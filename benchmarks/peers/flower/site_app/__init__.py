"""A Flower app. Its ClientApp runs on SuperNodes and at sites of fedbus, and its ServerApp only in Flower."""
