"""The object store: immutable bytes, named by their SHA-256 and verified when they are read.

It holds data that is too large for events, which refer to it. Objects that no event refers to are deleted after a
while.

An *upload* sends an object's bytes in *chunks*, under a unique id, the *nuid*. A metadata message, the *meta*, then
links the object's name to this id. A *short* object fits into one chunk. Several small *parts* can be packed into one
*shared* object, and are then named by a ``RefWithin``.

Every role that puts objects may write metadata for any name, so a faulty or hostile process can write false metadata.
Older metadata therefore stays a *candidate*, and what each states about the bytes is only a *claim* until they match
the digest.

Start with ``store``, which adds writing to ``reader``. Both send their requests through ``bucket``. ``gc`` and
``eraser`` delete objects, and use ``marking`` to find those that are still needed.
"""
