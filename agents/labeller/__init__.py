"""The labeller: gives each example a class, from a vision model, a file or the dataset's own labels.

A *provider* gives a raw label for each image, which is then matched to a class. The provider ``recorded`` reads earlier
raw labels from a file, ``model`` runs a classifier on this machine, and ``truth`` keeps the dataset's own labels.
Otherwise, an OpenAI-compatible API is asked. Its *reply* is the whole text for one request, and an image's *detail* is
the resolution at which the model is asked to look at it.

Start with ``service``, the agent, and go on to ``providers`` and ``true_labels``.

- Without a run: ``label_images`` and ``label_file``.
- Requests to the API: ``openai_provider`` makes batches, and ``api`` sends them with ``prompt`` and ``request_form``.
- Its replies and errors: ``completions``, ``json_replies``, ``context_check``, ``api_errors`` and ``api_messages``.
- Saving money and time: ``costs``, ``cost_budget``, ``cache`` and ``cache_keys``.
- Local models: ``classifiers`` opens an ``image_classifier`` (``convnext`` or ``transformers_model``), or a
  ``zero_shot`` one (``siglip``).
"""
