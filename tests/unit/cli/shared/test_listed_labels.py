"""A command's lines about the label list of its run."""

from fedbus.cli.shared.listed_labels import lines_about
from fedbus.labels.photos import photo_id
from tests.support.label_lists import listed, random_photos


async def test_a_review_is_advised_only_while_a_photo_lacks_the_label_of_a_person():
    in_folder, corrected, last = random_photos(3)
    labels = await listed([in_folder._replace(is_by_person=True), corrected, last])

    def advice_after(photo, label):
        with labels.opened() as store:
            store.correct(photo_id(photo.pixels), label)
        return lines_about(labels)[0]

    assert "Check the first twenty" in advice_after(corrected, "apple")
    assert "Check the first twenty" in advice_after(last, "a class of an earlier run")
    assert "All are by a person" in advice_after(last, "leek")
    assert "Check the first twenty" in advice_after(corrected, None)
