"""Give a new run's photos their *side*, training or held out, and their labels. Open ``photo_labels.py`` first."""
