"""An application: writes new keys through its machine's proxy, and logs each acknowledgement.

    python3 writer.py PREFIX FILE LOGIN_FILE

Each line of the file has the time at which a write was sent, and its key.  The value is the key.
"""

import base64
import http.client
import json
import sys
import time
from pathlib import Path

PAUSE_SECONDS = 0.2
TIMEOUT_SECONDS = 8.0
"""It is longer than etcd's own timeout of 7 s."""


def post(connection: http.client.HTTPConnection, method: str, body: str, token: str) -> dict | None:
    """Return etcd's response, or None if the call has failed."""
    try:
        connection.request("POST", f"/v3/{method}", body, {"Authorization": token} if token else {})
        response = connection.getresponse()
        content = response.read()
    except (OSError, http.client.HTTPException) as error:
        print(f"{method}: {error!r}", flush=True)
        connection.close()
        return None
    return json.loads(content) if response.status == 200 else None


def log_in(connection: http.client.HTTPConnection, login: Path) -> str:
    """Return a new token, or "" if there is no login or etcd needs none."""
    response = login.exists() and post(connection, "auth/authenticate", login.read_text(), "")
    return response["token"] if response else ""


def main(prefix: str, path: str, login: str) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", 2379, timeout=TIMEOUT_SECONDS)
    token = ""
    with open(path, "a", buffering=1) as ledger:
        while True:
            sent_at = time.time()
            key = f"{prefix}{sent_at:.6f}"
            encoded = base64.b64encode(key.encode()).decode()
            if post(connection, "kv/put", json.dumps({"key": encoded, "value": encoded}), token):
                ledger.write(f"{sent_at} {key}\n")
            else:
                token = log_in(connection, Path(login))
            time.sleep(PAUSE_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
