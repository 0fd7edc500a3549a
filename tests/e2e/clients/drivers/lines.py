"""What the two drivers in Python read and print."""

import os
import sys

import highwater_client as highwater

RACK, COMPRESS = os.environ.get("DRIVER_RACK", ""), "DRIVER_COMPRESS" in os.environ


class Handler(Exception):
    """The failure of a handler."""


def say(*words: object) -> None:
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def value_of(word: str) -> bytes:
    return b"x" * int(word[1:]) if word.startswith("*") else word.encode()


def words_of(record: highwater.Record) -> str:
    value = record.value or b""
    return f"{(record.key or b'').decode()} {f'*{len(value)}' if len(value) > 1000 else value.decode()}"


def check(message: highwater.Message) -> None:
    if message.body == b"poison":
        raise highwater.Reject("it is poison")
    if message.body == b"bad" or message.body == b"flaky" and message.attempt == 1:
        raise Handler("it is bad")


def fail(error: Exception) -> None:
    say("error", type(error).__name__, error)
    sys.exit(1)
