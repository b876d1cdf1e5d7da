"""Keep a report's photos in a folder beside it, so that report.html shows them in place and carries none."""

from __future__ import annotations

import base64
import hashlib

from fedbus.runs.views.photos import Photo, Photos

PHOTO_FOLDER = "report-photos"
_NAME_CHARACTERS = 16


def with_files(photos: Photos) -> tuple[Photos, dict[str, bytes]]:
    """Return the photos with a relative path in place of each image, and the files by these paths."""
    files = {}

    def path_of(image: str, suffix: str) -> str:
        content = base64.b64decode(image)
        # With a name from the content, a report never shows the photos of another one's folder.
        name = hashlib.sha256(content).hexdigest()[:_NAME_CHARACTERS]
        path = f"{PHOTO_FOLDER}/{name}{suffix}"
        files[path] = content
        return path

    def linked(photo: Photo) -> Photo:
        return photo.model_copy(update={"image": path_of(photo.image, ".jpg")})

    groups = [group.model_copy(update={"photos": tuple(map(linked, group.photos))}) for group in photos.groups]
    correction = photos.correction
    if correction is not None:
        images = tuple(path_of(image, ".png") for image in correction.images)
        correction = correction.model_copy(update={"photo": linked(correction.photo), "images": images})
    return photos.model_copy(update={"groups": tuple(groups), "correction": correction}), files
