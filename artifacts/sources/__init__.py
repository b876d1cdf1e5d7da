"""Load the models that artifacts are built from: Hugging Face models, modules of users, and suggested networks."""
