"""Receive updates in chunks: check and acknowledge each chunk, and let only one upload at a time write to a file."""

from __future__ import annotations

from fedbus.agents.core.client_protocol.connections import ClientSession, Upload
from fedbus.agents.core.client_protocol.effects import CloseUpload, Effects, OpenUpload, Result, WriteChunk
from fedbus.agents.core.client_protocol.leases import Lease
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import ProtocolError, UploadCommit, UploadOffset


class Uploads:
    """All unfinished uploads of the gateway.

    A lease has one file in the spool. The gateway may write to the file in a thread. If a client reconnects while a
    chunk of its lost connection is still being written, its new upload waits until the file is closed.

    The steps are ``begin``, one ``chunk`` after the other, and ``take`` when the client commits. ``begin`` and
    ``chunk`` each queue one operation on the file, and ``take_result`` answers the client. Three flags track this:

    - ``upload.at_work``: such an operation is running, so the file must not be closed yet.
    - ``connection.busy``: the client has not got its next offset yet, so its further frames wait.
    - ``upload.void``: the upload was stopped, or its lease has ended. It writes nothing more, and reserves no space.

    Attributes:
        reserved_bytes: sum of the announced sizes of the unfinished uploads.
        received_bytes: bytes of all chunks that were written since the process started.
    """

    def __init__(self, limits: Limits, effects: Effects) -> None:
        self._limits = limits
        self._effects = effects
        self._writers: dict[str, Upload] = {}
        """The upload whose file is open, by lease."""
        self._next: dict[str, Upload] = {}
        """The upload that waits for the lease's file, by lease."""
        self.reserved_bytes = self.received_bytes = 0

    def begin(self, upload: Upload) -> None:
        """Start or resume an upload. The client gets the offset of its first chunk when the file is open.

        Raises:
            ProtocolError: ``spool`` when the unfinished uploads together would be too large.
        """
        if self.reserved_bytes + upload.progress.size > self._limits.max_spool_bytes:
            raise ProtocolError("spool", "the gateway has too many unfinished uploads; try again later")
        upload.connection.uploads[upload.number] = upload
        upload.connection.busy = True
        upload.reserved_bytes = upload.progress.size
        self.reserved_bytes += upload.reserved_bytes
        if upload.lease.id in self._writers:
            self._next[upload.lease.id] = upload
        else:
            self._open(upload)

    def _open(self, upload: Upload) -> None:
        self._writers[upload.lease.id] = upload
        upload.at_work = True
        self._effects.add(OpenUpload(upload))

    def chunk(self, connection: ClientSession, number: int, offset: int, data: memoryview) -> None:
        """Accept one chunk. The client gets the next offset when the chunk is written.

        If the lease has ended, the chunk is acknowledged at once and not written.

        Raises:
            ProtocolError: ``unknown_upload``, ``bad_offset`` or ``too_large``.
        """
        upload = connection.uploads.get(number)
        if upload is None:
            raise ProtocolError("unknown_upload", "no upload with this number is in progress")
        upload.progress.check(offset, len(data))
        if upload.void:
            # The task is over, but the client still expects a reply to each chunk that it has already sent.
            upload.progress.offset += len(data)
            self._acknowledge(upload)
            return
        upload.at_work = connection.busy = True
        self._effects.add(WriteChunk(upload, offset, data))

    def take_result(self, step: OpenUpload | WriteChunk, result: Result) -> None:
        """Send the client the offset at which to continue, after its file was opened or a chunk was written.

        ``result`` is that offset if the step succeeded. Any value other than an integer means that it failed.

        Raises:
            ProtocolError: ``spool`` when that failed. After a chunk, the client can send it again.
        """
        upload = step.upload
        is_chunk = isinstance(step, WriteChunk)
        upload.at_work = upload.connection.busy = False
        if upload.void:
            # The upload became void during the operation, so ``_void`` had to leave its file open.
            self._close(upload)
        if isinstance(result, int):
            if is_chunk:
                self.received_bytes += result - upload.progress.offset
            upload.progress.offset = result
        elif is_chunk or not upload.void:
            # The step failed. Only the failure to open a void upload's file is ignored, because nothing needs the file.
            # After a failed write, the upload stays for another try. Without an open file, it has to begin again.
            if not is_chunk:
                self._drop(upload)
            raise ProtocolError("spool", "the gateway cannot store the upload now; try again later")
        self._acknowledge(upload)

    def take(self, connection: ClientSession, commit: UploadCommit) -> Upload:
        """Remove a complete upload from the connection and return it. Its bytes stay in the spool until its lease ends.

        Raises:
            ProtocolError: ``unknown_upload`` or ``incomplete``.
        """
        upload = connection.uploads.get(commit.upload)
        if upload is None or upload.lease.id != commit.lease:
            raise ProtocolError("unknown_upload", "no upload with this number is in progress for this lease")
        if not upload.void and not upload.progress.complete:
            missing = f"{upload.progress.offset} of {upload.progress.size} bytes have arrived"
            raise ProtocolError("incomplete", missing)
        del connection.uploads[commit.upload]
        self._release(upload)
        return upload

    def drop_all(self, connection: ClientSession, lease: Lease | None = None) -> None:
        """Stop all uploads of the connection, or only those that are void or belong to ``lease``."""
        for upload in list(connection.uploads.values()):
            if lease is None or upload.void or upload.lease is lease:
                self._drop(upload)

    def _drop(self, upload: Upload) -> None:
        """Stop an upload. Its bytes stay in the spool until its lease ends."""
        upload.connection.uploads.pop(upload.number, None)
        self._void(upload)

    def end(self, lease: Lease) -> None:
        """Void the uploads of a lease that has ended."""
        for upload in (self._next.get(lease.id), self._writers.get(lease.id)):
            if upload is not None:
                self._void(upload)

    def _void(self, upload: Upload) -> None:
        """Mark an upload as void, and free its reserved bytes and its file.

        If it still waits for the file, its client gets the outstanding acknowledgement. If an operation on the file is
        running, ``take_result`` closes the file afterwards.
        """
        if upload.void:
            return
        upload.void = True
        self._release(upload)
        if self._next.get(upload.lease.id) is upload:
            del self._next[upload.lease.id]
            self._acknowledge(upload)
        elif not upload.at_work:
            self._close(upload)

    def _close(self, upload: Upload) -> None:
        """Close an upload's file, and pass it on to the upload that waits for it, if there is one."""
        self._effects.add(CloseUpload(upload))
        del self._writers[upload.lease.id]
        if (following := self._next.pop(upload.lease.id, None)) is not None:
            self._open(following)

    def _release(self, upload: Upload) -> None:
        self.reserved_bytes -= upload.reserved_bytes
        upload.reserved_bytes = 0

    def _acknowledge(self, upload: Upload) -> None:
        upload.connection.busy = False
        self._effects.send(upload.connection, UploadOffset(upload=upload.number, offset=upload.progress.offset))
