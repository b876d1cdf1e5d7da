"""Train one CNN in a web page with fedbus-client, TensorFlow.js and jax-js."""
