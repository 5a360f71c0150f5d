#!/usr/bin/env python3
"""Downloads and unpacks Debian packages, with apt working in a private folder.

apt verifies the packages against Debian's keys.  Nothing is installed, no service starts, root is
not needed, and the machine's apt setup is unchanged.  Only `install` really installs packages.

As a script, this installs the missing programs that tests need: all, or those named as arguments.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from steps import INTERRUPTED, BuildError, print_stderr, progress, run, sudo_prefix

KEYRINGS = [
    Path("/usr/share/keyrings/debian-archive-keyring.gpg"),
    Path("/usr/share/keyrings/debian-archive-keyring.pgp"),
]


def apt_blocker() -> str | None:
    """Return why Debian packages cannot be downloaded on this machine, or None if they can."""
    for program in ("apt-get", "apt-cache", "dpkg"):
        if shutil.which(program) is None:
            return f"there is no {program}"
    if not any(keyring.exists() for keyring in KEYRINGS):
        return "Debian's keys are not here (package debian-archive-keyring)"
    if debian_mirror() is None:
        return "apt knows no Debian mirror"
    return None


def debian_mirror() -> str | None:
    """Return the URL of the Debian mirror that this machine's apt uses, or None."""
    targets = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE)", "Created-By: Packages"],
        stdout=subprocess.PIPE,
        text=True,
    )
    for line in targets.stdout.splitlines():
        uri, _, release = line.partition(" ")
        # Skip the security archive and third-party archives.  A wrong guess is harmless, because
        # `set_up_private_apt` accepts only what Debian's keys have signed.
        if uri.rstrip("/").endswith("/debian") and "-" not in release:
            return uri
    return None


def set_up_private_apt(suite: str, folder: Path) -> list[str]:
    """Set up apt in `folder` for one suite, with only Debian's keys, and return apt's options.

    This downloads the suite's package lists.  Raises BuildError.
    """
    for name in ("lists/partial", "cache/archives/partial"):
        (folder / name).mkdir(parents=True)
    (folder / "status").touch()
    keyring = next(keyring for keyring in KEYRINGS if keyring.exists())
    sources_list = folder / "sources.list"
    sources_list.write_text(f"deb [signed-by={keyring}] {debian_mirror()} {suite} main\n")
    # apt reads the file of -c last, so it overrides the machine's settings.
    configuration = folder / "apt.conf"
    configuration.write_text(
        f"""
        Dir::State "{folder}";
        Dir::State::lists "{folder}/lists";
        Dir::State::status "{folder}/status";
        Dir::Cache "{folder}/cache";
        Dir::Etc::sourcelist "{sources_list}";
        Dir::Etc::sourceparts "/dev/null";
        Dir::Etc::preferences "/dev/null";
        Dir::Etc::preferencesparts "/dev/null";
        Acquire::Languages "none";
        Acquire::Retries "3";
        // Otherwise root's apt becomes a user that may not write into this folder.
        APT::Sandbox::User "root";
        // A failed download of the list must be an error, not a warning.
        APT::Update::Error-Mode "any";
        // These would clean the machine's own cache.
        #clear APT::Update::Post-Invoke;
        #clear APT::Update::Post-Invoke-Success;
        """
    )
    options = ["-c", str(configuration)]
    try:
        run(["apt-get", *options, "-qq", "update"])
    except BuildError:
        raise BuildError(f"cannot download the package list of Debian {suite}") from None
    return options


def with_dependencies(apt: list[str], packages: list[str]) -> list[str]:
    """Return `packages` and all their dependencies, as if nothing were installed."""
    simulate = ["apt-get", *apt, "-qq", "--simulate", "--no-install-recommends", "install"]
    result = subprocess.run([*simulate, *packages], stdout=subprocess.PIPE, text=True)
    if result.returncode != 0:
        raise BuildError(f"Debian's archive has no {' and '.join(packages)} that fit together")
    lines = [line.split() for line in result.stdout.splitlines()]
    return [words[1] for words in lines if words[0] == "Inst"]


def unpack(apt: list[str], packages: list[str], folder: Path) -> None:
    """Download `packages` (name or name=version) and unpack them into `folder`, as if it were /."""
    run(["apt-get", *apt, "-qq", "download", *packages], cwd=folder)
    for package_file in sorted(folder.glob("*.deb")):
        run(["dpkg", "-x", str(package_file), str(folder)])


def install(*packages: str) -> None:
    """Install `packages` on this machine.  Raises BuildError if that fails."""
    become_root = sudo_prefix()
    if shutil.which("apt-get") is None or (become_root and shutil.which("sudo") is None):
        raise BuildError(f"run `apt-get install {' '.join(packages)}` as root")
    apt = [*become_root, "apt-get", "-qq"]
    install_command = [*apt, "install", "-y", "--no-install-recommends", *packages]
    with progress(lambda: f"apt-get: installing {', '.join(packages)}"):
        result = _run_unattended(install_command)
        if result.returncode != 0:
            _run_unattended([*apt, "update"])  # a fresh machine has no package lists yet
            result = _run_unattended(install_command)
    if result.returncode != 0:
        errors = [line for line in result.stdout.splitlines() if line.startswith("E:")]
        raise BuildError(errors[0] if errors else f"`{' '.join(install_command)}` failed")


def _run_unattended(command: list[str]) -> subprocess.CompletedProcess[str]:
    """Run an apt command without prompts, and capture its output and errors in `stdout`."""
    return subprocess.run(
        command,
        env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


PROGRAMS = {
    # The released version comes out of this repository's history.
    "git": "git",
    "zsh": "zsh",
    "fish": "fish",
    # For the dashboard.
    "chromium": "chromium",
    "chromedriver": "chromium-driver",
    # For network partitions between hosts.
    "ip": "iproute2",
    "nft": "nftables",
    # Reads encrypted backups without this product.
    "age": "age",
    # For disks that are slow.
    "strace": "strace",
}
"""The Debian package that provides each program."""
ON_REQUEST = {
    # For the machines of `make test-hosts`.
    "debootstrap": "debootstrap",
    "gcc": "build-essential",
}
"""Like PROGRAMS, but installed only if an argument names them."""


def main() -> int:
    """Install the missing programs.  A failure only prints a line, as their tests are skipped."""
    wanted = sys.argv[1:] or list(PROGRAMS)
    missing = [(PROGRAMS | ON_REQUEST)[program] for program in wanted if not shutil.which(program)]
    try:
        if missing:
            print_stderr(f"tests: installing Debian's {', '.join(missing)}")
            install(*missing)
    except BuildError as refused:
        print_stderr(f"tests: what needs {', '.join(missing)} is skipped: {refused}")
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


if __name__ == "__main__":
    sys.exit(main())
