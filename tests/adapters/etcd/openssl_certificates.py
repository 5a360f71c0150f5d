"""Creates certificates with openssl, including ones that gRPC refuses."""

import subprocess

P256 = "ec -pkeyopt ec_paramgen_curve:P-256"
IP_CONSTRAINTS = f"{P256} -addext nameConstraints=permitted;IP:127.0.0.0/255.0.0.0"


def make_certificate(name, key_and_flags):
    """Write NAME.crt and NAME.key in the current folder."""
    command = f"openssl req -x509 -nodes -subj /O={name} -keyout {name}.key -out {name}.crt -newkey"
    subprocess.run(f"{command} {key_and_flags}".split(), check=True, capture_output=True)
