"""Lets a CoreHost use an ordinary RecordStore."""

from etcdmesos.errors import StoreError


class Immediate:
    """An ordinary RecordStore, which answers in no virtual time, as a Store."""

    def __init__(self, store):
        self._store = store

    def load(self, done, /):
        try:
            answer = self._store.load()
        except StoreError as error:
            answer = error
        done(answer)

    def save(self, record, done, /):
        try:
            self._store.save(record)
        except StoreError as error:
            done(error)
        else:
            done(None)

    def close(self):
        self._store.close()

    def abandon(self):
        self._store.close()
