#!/usr/bin/env python3
"""Debian's packages: most without installing them, by apt in a folder of its own and dpkg as an
unpacker.

As a program it installs what tests start and a bare Debian lacks: all, or the programs named.

apt fetches and checks against Debian's keys.  Nothing is installed, no service starts, root is not
needed, and the machine's own apt setup stays as it is.  `install` is for what can't be had so.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from steps import INTERRUPTED, Refused, as_root, progress, run, say

KEYRINGS = [
    Path("/usr/share/keyrings/debian-archive-keyring.gpg"),
    Path("/usr/share/keyrings/debian-archive-keyring.pgp"),
]


def why_no_apt() -> str | None:
    """Why Debian's packages cannot be had here; None if they can."""
    for program in ("apt-get", "apt-cache", "dpkg"):
        if shutil.which(program) is None:
            return f"there is no {program}"
    if not any(keyring.exists() for keyring in KEYRINGS):
        return "Debian's keys are not here (package debian-archive-keyring)"
    if debian_mirror() is None:
        return "apt knows no Debian mirror"
    return None


def debian_mirror() -> str | None:
    """The mirror that this machine's own apt uses."""
    targets = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(REPO_URI) $(RELEASE)", "Created-By: Packages"],
        stdout=subprocess.PIPE,
        text=True,
    )
    for line in targets.stdout.splitlines():
        uri, _, release = line.partition(" ")
        # Not the security archive, nor a third party's.  A wrong guess does no harm: what Debian's
        # keys did not sign is refused below.
        if uri.rstrip("/").endswith("/debian") and "-" not in release:
            return uri
    return None


def private_apt(suite: str, folder: Path) -> list[str]:
    """The options that make apt work in `folder` alone, on one suite, with Debian's keys only.

    The suite's lists are fetched.  Raises Refused.
    """
    for name in ("lists/partial", "cache/archives/partial"):
        (folder / name).mkdir(parents=True)
    (folder / "status").touch()
    keyring = next(keyring for keyring in KEYRINGS if keyring.exists())
    sources_list = folder / "sources.list"
    sources_list.write_text(f"deb [signed-by={keyring}] {debian_mirror()} {suite} main\n")
    # -c comes last of all of apt's settings, so it can undo the machine's.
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
    except Refused:
        raise Refused(f"cannot download the package list of Debian {suite}") from None
    return options


def with_dependencies(apt: list[str], packages: list[str]) -> list[str]:
    """`packages` and all that they depend on, as if nothing were installed."""
    question = ["apt-get", *apt, "-qq", "--simulate", "--no-install-recommends", "install"]
    answer = subprocess.run([*question, *packages], stdout=subprocess.PIPE, text=True)
    if answer.returncode != 0:
        raise Refused(f"Debian's archive has no {' and '.join(packages)} that fit together")
    lines = [line.split() for line in answer.stdout.splitlines()]
    return [words[1] for words in lines if words[0] == "Inst"]


def unpack(apt: list[str], packages: list[str], folder: Path) -> None:
    """Download `packages` (name or name=version) and unpack them into `folder`, as if it were /."""
    run(["apt-get", *apt, "-qq", "download", *packages], cwd=folder)
    for package_file in sorted(folder.glob("*.deb")):
        run(["dpkg", "-x", str(package_file), str(folder)])


def install(*packages: str) -> None:
    """Install them on this machine.  Raises Refused where that can't be done."""
    become_root = as_root()
    if shutil.which("apt-get") is None or (become_root and shutil.which("sudo") is None):
        raise Refused(f"run `apt-get install {' '.join(packages)}` as root")
    apt = [*become_root, "apt-get", "-qq"]
    install_them = [*apt, "install", "-y", "--no-install-recommends", *packages]
    with progress(lambda: f"apt-get: installing {', '.join(packages)}"):
        # A fresh machine has no package lists yet.
        for command in (install_them, [*apt, "update"], install_them):
            said = subprocess.run(
                command,
                env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"},
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
            if command is install_them and said.returncode == 0:
                return
    complaint = [line for line in said.stdout.splitlines() if line.startswith("E:")]
    raise Refused((complaint or [f"`{' '.join(install_them)}` failed"])[0])


PROGRAMS = {
    # The released version comes out of this repository's history.
    "git": "git",
    "zsh": "zsh",
    "fish": "fish",
    # For the dashboard.
    "chromium": "chromium",
    "chromedriver": "chromium-driver",
    # For hosts that are cut off.
    "ip": "iproute2",
    "nft": "nftables",
    # Reads encrypted backups without this product.
    "age": "age",
    # For disks that are slow.
    "strace": "strace",
}
"""By program, Debian's package that has it."""


def main() -> int:
    """What can't be installed is named in one line: the tests that need it are skipped."""
    wanted = sys.argv[1:] or list(PROGRAMS)
    missing = [PROGRAMS[program] for program in wanted if not shutil.which(program)]
    try:
        if missing:
            say(f"tests: installing Debian's {', '.join(missing)}")
            install(*missing)
    except Refused as refused:
        say(f"tests: what needs {', '.join(missing)} is skipped: {refused}")
    except KeyboardInterrupt:
        return INTERRUPTED
    return 0


if __name__ == "__main__":
    sys.exit(main())
