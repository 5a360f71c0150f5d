"""Passes backups through the scheduler: to encrypt them, or for members that run in an image.

The executor is given a URL on the scheduler instead of one at the target.  The controller cannot
tell the difference, except that the verified manifest says how the backup is stored.
"""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future

from attrs import evolve, frozen

from etcdmesos.adapters.backups import age, compressed
from etcdmesos.adapters.backups.backup_port import BackupPort
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.target import IDLE_SECONDS, Target, TargetFailed
from etcdmesos.adapters.backups.upload import UploadFailed, send
from etcdmesos.adapters.etcd_files.snapshot_hash import SnapshotHash
from etcdmesos.adapters.http.client import Limits
from etcdmesos.adapters.http.intake import Intake
from etcdmesos.adapters.http.pinned import pin_certificate
from etcdmesos.backups.manifest import Encryption, stored_as
from etcdmesos.cluster.state.commands import AbandonBackup, PrepareUpload, VerifyBackup
from etcdmesos.cluster.state.events import UploadPrepared
from etcdmesos.errors import EtcdMesosError
from etcdmesos.protocol.orders import ANNOUNCED_SIZE, ANY_SIZE, Means, UploadTarget, server_of
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event


class ForwardingBackupPort(BackupPort):
    """A BackupPort that forwards a snapshot if the command asks for that, or for encryption."""

    def __init__(
        self,
        post: Post[Event],
        opener: Callable[[], Target],
        cluster: str,
        *,
        intake: Intake,
        address: str,
        certificate: bytes,
        cache: CatalogueCache | None = None,
    ) -> None:
        """`intake` receives the executors' uploads at this scheduler's `address`
        (http://host:port), over TLS with `certificate`."""
        super().__init__(post, opener, cluster, cache=cache)
        self._intake = intake
        self._address = address
        self._certificate = certificate
        self._uploads: dict[str, _Upload] = {}
        """The uploads that are not yet verified or abandoned, by the backup's name."""

    def _carry_out(self, command: Command) -> Event:
        """Handle uploads that pass through the scheduler, and leave the rest to BackupPort."""
        match command:
            case PrepareUpload() if command.forwarded or command.public_keys:
                return self._prepare(command)
            case VerifyBackup() if command.manifest.name in self._uploads:
                return self._verify(command)
            case AbandonBackup(name=name) if name in self._uploads:
                upload = self._uploads.pop(name)
                upload.stop()
                super()._carry_out(evolve(command, way=upload.upload_target))
                return CommandDone(command=command)
            case _:
                return super()._carry_out(command)

    def _interrupt_commands(self) -> None:
        for upload in tuple(self._uploads.values()):
            upload.stop()

    def _prepare(self, command: PrepareUpload) -> Event:
        """Prepare the upload at the target, but give the executor a URL on this scheduler."""
        prepared = super()._carry_out(command)
        assert isinstance(prepared, UploadPrepared)
        # `way` says where and how to upload the snapshot.
        upload = _Upload(prepared.way, command)
        self._uploads[prepared.name] = upload
        path = self._intake.expect_upload(upload.run, seconds=command.seconds)
        url = pin_certificate(self._address + path, self._certificate)
        limit = ANY_SIZE if prepared.way.takes_unknown_size else ANNOUNCED_SIZE
        return evolve(prepared, way=UploadTarget(means=Means.PUT, parts=(url,), part_bytes=limit))

    def _verify(self, command: VerifyBackup) -> Event:
        """Wait until the snapshot is forwarded, check its hash, and verify the target's copy."""
        manifest = command.manifest
        upload = self._uploads[manifest.name]
        stored = upload.result()
        received = stored.snapshot
        if not received.is_intact or received.sha256 != manifest.sha256:
            raise TargetFailed(f"{manifest.name} was damaged on its way to the scheduler")
        manifest = stored_as(
            manifest, compressed_size=stored.compressed_size, encryption=stored.encryption
        )
        verified = super()._carry_out(
            evolve(command, manifest=manifest, way=upload.upload_target, tags=stored.tags)
        )
        del self._uploads[manifest.name]
        return verified


@frozen(kw_only=True)
class _UploadResult:
    snapshot: SnapshotHash
    """The hash of the plaintext that was received."""
    compressed_size: int
    encryption: Encryption | None
    tags: tuple[str, ...]


class _Upload:
    """Forwards one snapshot to the target, and encrypts it if there are recipients."""

    def __init__(self, upload_target: UploadTarget, command: PrepareUpload) -> None:
        self.upload_target = upload_target
        self._recipients = command.public_keys
        self._estimated_size = command.size
        self._deadline = time.monotonic() + command.seconds
        self._stopped = threading.Event()
        self._outcome = Future[_UploadResult]()

    def run(self, blocks: Iterator[bytes], size: int | None) -> None:
        """Upload the executor's snapshot to the target, and save the outcome for `result`."""
        try:
            self._outcome.set_result(self._store(blocks, size))
        except EtcdMesosError as error:
            server = server_of(self.upload_target.parts[0]) or "the target"
            self._outcome.set_exception(TargetFailed(f"storing the backup at {server}: {error}"))
        except Exception as error:
            self._outcome.set_exception(error)

    def stop(self) -> None:
        self._stopped.set()

    def result(self) -> _UploadResult:
        """Wait until the target has the whole snapshot.  Raises TargetFailed."""
        try:
            return self._outcome.result(max(0.0, self._deadline - time.monotonic()))
        except TimeoutError:
            raise TargetFailed("storing the backup took too long") from None

    def _store(self, blocks: Iterator[bytes], size: int | None) -> _UploadResult:
        """Upload `blocks`, encrypted if there are recipients, and return the hashes and ETags."""
        snapshot, sent, received_bytes = SnapshotHash(), SnapshotHash(), 0
        is_compressed, blocks = compressed.starts_with(blocks, compressed.MAGIC)
        unpacker = compressed.Unpacker()

        def check(block: bytes) -> None:
            nonlocal received_bytes
            received_bytes += len(block)
            for plain in unpacker.feed(block) if is_compressed else [block]:
                snapshot.update(plain)

        blocks = self._observed(blocks, check)
        if self._recipients:
            size, ciphertext = age.encrypt(blocks, size, self._recipients)
            blocks = self._observed(ciphertext, sent.update)
        etags = send(
            blocks,
            size or self._estimated_size,
            self.upload_target,
            Limits(idle=IDLE_SECONDS, total=self._deadline - time.monotonic()),
            exact=size is not None,
            raise_if_cancelled=self._raise_if_cancelled,
        )
        if is_compressed and not unpacker.is_complete:
            raise UploadFailed("the compressed snapshot is incomplete")
        encryption = Encryption(recipients=self._recipients, size=sent.size, sha256=sent.sha256)
        return _UploadResult(
            snapshot=snapshot,
            compressed_size=received_bytes if is_compressed else 0,
            encryption=encryption if self._recipients else None,
            tags=etags,
        )

    def _observed(self, blocks: Iterator[bytes], see: Callable[[bytes], None]) -> Iterator[bytes]:
        for block in blocks:
            self._raise_if_cancelled()
            see(block)
            yield block

    def _raise_if_cancelled(self) -> None:
        if self._stopped.is_set():
            raise UploadFailed("the upload was stopped")
