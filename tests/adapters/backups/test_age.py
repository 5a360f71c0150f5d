"""Streaming encryption and decryption in the age format."""

import threading
import tracemalloc
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdmesos.adapters.backups import age
from tests.support import age_keys
from tests.support.age_keys import Key, needs_age
from tests.support.waiting import until

KEY, OTHER = Key.new(), Key.new()
PRIVATE_KEYS = age.PrivateKeys(read=lambda: (KEY.private,))
CHUNK = 64 * 1024
SIZES = st.integers(0, 4 * CHUNK) | st.sampled_from((0, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK))


def in_blocks(data: bytes, length: int) -> Iterator[bytes]:
    return (data[at : at + length] for at in range(0, len(data), length))


def encrypt_for(data: bytes, *keys: Key) -> bytes:
    return b"".join(age.encrypt([data], len(data), [key.public for key in keys])[1])


@settings(deadline=None, max_examples=50)
@given(SIZES, st.integers(1000, 3 * CHUNK), st.integers(1, 3))
def test_encrypted_size_is_known_in_advance_and_the_data_round_trips(
    size, block, recipients
) -> None:
    data = (bytes(range(251)) * (size // 251 + 1))[:size]
    keys = [*(Key.new().public for _ in range(recipients - 1)), KEY.public]
    length, blocks = age.encrypt(in_blocks(data, block), size, keys)
    stored = b"".join(blocks)
    assert len(stored) == length
    assert b"".join(age.decrypt_if_encrypted(in_blocks(stored, block), PRIVATE_KEYS, "x")) == data


@pytest.mark.parametrize("data", [b"", b"age", b"not encrypted, and longer than the first line"])
def test_unencrypted_data_is_read_unchanged_without_a_private_key(data: bytes) -> None:
    assert b"".join(age.decrypt_if_encrypted(in_blocks(data, 2), age.NO_KEYS, "x")) == data


@needs_age
def test_the_age_program_and_this_module_read_each_others_files(tmp_path: Path) -> None:
    data = b"secret" * CHUNK
    for key in (KEY, OTHER):
        file = key.saved(tmp_path / "key")
        assert age_keys.age("-d", "-i", file, given=encrypt_for(data, KEY, OTHER)) == data
    encrypted_by_age = age_keys.age("-r", KEY.public, given=data)
    assert (
        b"".join(age.decrypt_if_encrypted(in_blocks(encrypted_by_age, 7777), PRIVATE_KEYS, "x"))
        == data
    )


@settings(deadline=None)
@given(st.integers(-200, 400) | st.integers(0, CHUNK), st.booleans())
def test_damage_is_always_detected_and_never_reported_as_a_wrong_key(at: int, flip: bool) -> None:
    """One bit is flipped at `at`, or the file is cut there.  A wrong key would raise NoKey."""
    stored = bytearray(encrypt_for(b"x" * (CHUNK + 100), KEY))
    if flip:
        stored[at] ^= 1
    else:
        del stored[at:]
    with pytest.raises(age.DecryptionFailed):
        list(age.decrypt([bytes(stored)], PRIVATE_KEYS, "x", [KEY.public]))


@pytest.mark.parametrize("recipients", [(), (OTHER.public,)])
def test_decrypting_with_a_missing_or_wrong_private_key_fails_with_advice(
    recipients: tuple[str, ...],
) -> None:
    """The file is encrypted for OTHER, and PRIVATE_KEYS has only KEY.

    "x" is the file's name in errors, and `recipients` are the keys that the file is said to be
    encrypted for, if known.
    """
    for keys, advice in (
        (age.NO_KEYS, "set -backup-private-key-file"),
        (PRIVATE_KEYS, "no matching key"),
    ):
        with pytest.raises(age.NoKey, match=f"^x is encrypted .*{advice}") as raised:
            list(age.decrypt([encrypt_for(b"data", OTHER)], keys, "x", recipients))
        assert KEY.private not in str(raised.value)


def test_encryption_propagates_an_error_from_its_input_and_leaks_no_thread() -> None:
    def failing_input() -> Iterator[bytes]:
        yield b"x" * 3 * CHUNK
        raise KeyError("the source")

    with pytest.raises(KeyError, match="the source"):
        list(age.encrypt(failing_input(), 4 * CHUNK, [KEY.public])[1])
    # A stream that its reader abandons must not leak a thread either.
    next(age.decrypt(in_blocks(encrypt_for(b"x" * 4 * CHUNK, KEY), CHUNK), PRIVATE_KEYS, "x"))
    until(lambda: all(thread.name != "age" for thread in threading.enumerate()))


def test_encrypting_and_decrypting_a_large_stream_uses_bounded_memory() -> None:
    block, count = b"x" * 4 * CHUNK, 256
    tracemalloc.start()
    try:
        _, blocks = age.encrypt((block for _ in range(count)), count * len(block), [KEY.public])
        assert sum(map(len, age.decrypt(blocks, PRIVATE_KEYS, "x"))) == count * len(block)
        assert tracemalloc.get_traced_memory()[1] < 20 * len(block)
    finally:
        tracemalloc.stop()
