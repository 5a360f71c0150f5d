"""Each executable in bin/ is one file that runs on any Linux.

It leaves no files behind if the host has a suitable Python.  `make test` builds the executables.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import zipfile
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from etcdmesos import __version__
from etcdmesos.version import SERIES
from tests.packaging.executables import BARE_PATH, ROOT, executable, run_with_minimal_env

NAMES = [
    "etcd-mesos-scheduler",
    "etcd-mesos-executor",
    "etcd-mesos-local",
    "etcd-mesos-sim",
    "etcd-mesos-ctl",
]
BUILD = ROOT / "packaging" / "build_bin.py"

# Imports every etcdmesos module in an archive, as the archive's startup code would.
IMPORT_ALL = """
import importlib, re, sys, zipfile
archive = sys.argv[1]
sys.path.insert(0, archive)
with zipfile.ZipFile(archive) as content:
    names = content.namelist()
    start = content.read("__main__.py").decode()
import executable_start
native = eval(re.search(r"^start\\('[^']*', (.*)\\)$", start, re.MULTILINE)[1])
sys.meta_path.insert(0, executable_start.NativeModules(native))
for name in names:
    if name.startswith("etcdmesos/") and name.endswith(".py"):
        importlib.import_module(name[:-3].removesuffix("/__init__").replace("/", "."))
"""

# Runs an archive with --help, and prints the etcdmesos modules that had to be compiled.
LIST_COMPILED_MODULES = """
import re, sys, zipimport
archive = sys.argv[1]
sys.path.insert(0, archive)
import executable_start
main = zipimport.zipimporter(archive).get_source("__main__")
entry, native = re.search(r"^start\\('([^']*)', (.*)\\)$", main, re.MULTILINE).groups()
compiled = []
sys.addaudithook(lambda event, args: event == "compile" and compiled.append(str(args[1])))
sys.argv = ["it", "--help"]
sys.stdout = sys.stderr
try:
    executable_start.start(entry, eval(native))
finally:
    own_modules = [name for name in compiled if "etcdmesos/" in name]
    print(*own_modules, sep="\\n", file=sys.__stdout__)
"""

PRINT_TRACEBACK = """
import sys, traceback
sys.path.insert(0, sys.argv[1])
import executable_start
executable_start.use(executable_start.__loader__, own_python=False)
import etcdmesos.statemachine.controller
try:
    etcdmesos.statemachine.controller.react(None, None)
except AttributeError:
    traceback.print_exc()
"""


@pytest.mark.parametrize("name", NAMES)
def test_each_executable_runs_on_a_bare_host_and_leaves_no_files(name: str, tmp_path: Path) -> None:
    result = run_with_minimal_env(executable(name), "--help", home=tmp_path)
    assert result.returncode == 0, result.stderr
    assert result.stdout.startswith(f"usage: {name}")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("name", NAMES)
def test_each_executable_prints_its_version(name: str, tmp_path: Path) -> None:
    """The executor has only the release series, so that a new commit does not force a rollout."""
    expected = SERIES if name == "etcd-mesos-executor" else __version__
    result = run_with_minimal_env(executable(name), "-version", home=tmp_path)
    assert (result.returncode, result.stdout) == (0, f"{name} {expected}\n")


@pytest.mark.parametrize("name", NAMES)
def test_an_unknown_flag_is_a_usage_error(name: str, tmp_path: Path) -> None:
    result = run_with_minimal_env(executable(name), "-no-such-flag=1", home=tmp_path)
    assert result.returncode == 2
    assert "Traceback" not in result.stderr


@pytest.mark.parametrize("name", NAMES)
def test_each_executable_bundles_everything_that_it_imports(name: str, tmp_path: Path) -> None:
    """Python runs without site packages, so it sees only the archive and the standard library."""
    result = run_with_minimal_env(
        sys.executable, "-IS", "-c", IMPORT_ALL, executable(name), home=tmp_path
    )
    assert result.returncode == 0, result.stderr


def test_the_executor_is_small_and_has_no_native_modules() -> None:
    """Only the executor's bundled Python has native modules.  Every agent fetches it once."""
    path = executable("etcd-mesos-executor")
    assert path.stat().st_size < 36_000_000
    with zipfile.ZipFile(path) as archive:
        names = archive.namelist()
    assert [name for name in names if name.endswith(".so")] == []
    top = {name.split("/")[0] for name in names}
    assert top.isdisjoint(
        {"grpc", "etcd3", "google", "kazoo", "pyrage", "starlette", "uvicorn", "hypothesis"}
    )
    assert {"etcdmesos", "pymesos", "http_parser", "h11", "attr", "transitions", "yaml"} <= top


@pytest.mark.parametrize("name", NAMES)
def test_startup_compiles_no_etcdmesos_module(name: str, tmp_path: Path) -> None:
    """The script runs the executable with --help, and prints each module that Python compiles.

    It lists only etcdmesos modules, because an installed Python has bytecode for its own.
    """
    command = (sys.executable, "-IS", "-c", LIST_COMPILED_MODULES, executable(name))
    result = run_with_minimal_env(*command, home=tmp_path)
    assert result.returncode == 0, result.stderr
    assert result.stderr.startswith("usage: ")
    assert result.stdout.split() == []


def test_the_scheduler_executable_stores_large_compiled_modules_uncompressed() -> None:
    """Unpacking would slow the start, so only the source of these modules is compressed."""
    with zipfile.ZipFile(executable("etcd-mesos-scheduler")) as archive:
        compressed = {file.filename for file in archive.infolist() if file.compress_type}
    assert [name for name in compressed if name.endswith(".so")] == []
    for module in ("etcdmesos/cluster/controller", "grpc/__init__", "h2/connection", "yaml/reader"):
        assert f"{module}.py" in compressed
        assert f"{module}.pyc" not in compressed


def test_a_traceback_shows_the_source(tmp_path: Path) -> None:
    """The script raises an error inside a precompiled module of the archive."""
    path = executable("etcd-mesos-executor")
    result = run_with_minimal_env(sys.executable, "-IS", "-c", PRINT_TRACEBACK, path, home=tmp_path)
    assert re.search(
        r'File "etcdmesos/statemachine/controller.py", line .*\n    \w', result.stderr
    ), result.stderr


@pytest.mark.parametrize("name", NAMES)
def test_licences_and_statecharts_are_bundled(name: str) -> None:
    with zipfile.ZipFile(executable(name)) as archive:
        names = archive.namelist()
    assert any(re.match(r"attrs-[^/]*\.dist-info/.*LICENSE", member) for member in names)
    if "etcdmesos/statemachine/chart.py" in names:
        assert any(member.startswith("etcdmesos/statecharts/") for member in names)


def test_the_dashboards_chart_library_is_bundled_but_its_screenshot_is_not() -> None:
    for name in NAMES:
        with zipfile.ZipFile(executable(name)) as archive:
            files = {Path(member).name for member in archive.namelist()}
        assert "dashboard.png" not in files
        if name == "etcd-mesos-scheduler":
            assert {"uplot.min.js", "uplot.min.css", "uplot.LICENSE.md"} <= files


@pytest.mark.slow
def test_changing_scheduler_code_does_not_change_the_executor_binary(
    tmp_path: Path,
) -> None:
    """A new hash forces a rollout, so changes to the version or the scheduler must not alter it."""
    tree = tmp_path / "tree"
    for name in ("compat", "etcdmesos", "packaging"):
        shutil.copytree(ROOT / name, tree / name, ignore=shutil.ignore_patterns("__pycache__"))
    (tree / ".cache").mkdir()
    (tree / ".cache/python").symlink_to(ROOT / ".cache/python")
    for name, line in {
        "cli/flag_names.py": "ALL_FLAG_NAMES += ('new-flag',)",
        "cluster/controller.py": "NEW = 1",
        "__init__.py": "NEW = 1",
        "statecharts/cluster.md": "A new sentence.",
        "statecharts/cluster.yaml": "new: 1",
        "_version.py": "VERSION = '0.2.99999'",
    }.items():
        with (tree / "etcdmesos" / name).open("a") as file:
            print(line, file=file)
    (tree / "PKG-INFO").touch()  # an sdist keeps its version
    subprocess.run(
        [sys.executable, "packaging/build_bin.py", "etcd-mesos-executor", "--into", tmp_path],
        cwd=tree,
        env=dict(os.environ, PYTHONHASHSEED="7", TZ="UTC+7"),
        check=True,
    )
    rebuilt = tmp_path / "etcd-mesos-executor"
    assert rebuilt.read_bytes() == executable("etcd-mesos-executor").read_bytes()


@pytest.mark.parametrize("name", NAMES)
def test_make_run_installs_every_bundled_package(name: str) -> None:
    """`make run` installs only a part of the lock."""
    program = "from install_venv import *; print(*runtime_entries(LOCK.read_text()), sep='')"
    entries = subprocess.check_output([sys.executable, "-c", program], cwd=BUILD.parent, text=True)
    installed = set(re.findall(r"^([a-z0-9-]+)==", entries, re.MULTILINE))
    with zipfile.ZipFile(executable(name)) as archive:
        bundled = re.findall(
            r"^(\w+)-[^/]*\.dist-info/", "\n".join(archive.namelist()), re.MULTILINE
        )
    assert bundled
    assert {package.lower().replace("_", "-") for package in bundled} <= installed
    assert installed.isdisjoint({"mypy", "pytest", "ruff"})


def test_ctl_contains_the_runbooks(tmp_path: Path) -> None:
    result = run_with_minimal_env(
        executable("etcd-mesos-ctl"), "explain", "EtcdQuorumLost", home=tmp_path
    )
    assert "reseed -dry-run" in result.stdout, result.stderr


def test_building_an_unknown_executable_is_a_usage_error() -> None:
    result = subprocess.run([sys.executable, BUILD, "etcdctl"], capture_output=True, text=True)
    assert result.returncode == 2
    assert "no executable 'etcdctl'" in result.stderr


@pytest.fixture
def no_python_path(tmp_path):
    """Return the PATH of a host that has no Python."""
    tools = tmp_path / "tools"
    tools.mkdir()
    for name in ("sh", "uname", "mkdir", "rm", "tar"):
        (tools / name).symlink_to(shutil.which(name))
    return str(tools)


@pytest.mark.parametrize("name", NAMES)
def test_a_host_without_python_uses_the_bundled_one(name, no_python_path, tmp_path):
    """The bundled Python is unpacked once, into the user's cache."""
    for _ in range(2):
        result = run_with_minimal_env(
            executable(name), "--help", home=tmp_path, path=no_python_path
        )
        assert result.returncode == 0, result.stderr
        assert result.stdout.startswith(f"usage: {name}")
    (python_folder,) = (tmp_path / ".cache" / "etcd-mesos").iterdir()
    assert python_folder.name.startswith("python-")
    licences = {path.name for path in (python_folder / "licences").iterdir()}
    assert any(name.startswith("python") for name in licences)


@pytest.mark.slow
def test_an_executable_built_without_dpkg_runs(no_python_path, tmp_path):
    """A build without dpkg finds few licences.

    The zip of the standard library then ends close to where the zip of the modules is appended.
    """
    build = [sys.executable, BUILD, "etcd-mesos-executor", "--into", tmp_path]
    subprocess.run(build, env=dict(os.environ, PATH=no_python_path), check=True)
    result = run_with_minimal_env(
        tmp_path / "etcd-mesos-executor", "-version", home=tmp_path, path=no_python_path
    )
    assert result.returncode == 0, result.stderr


DAMAGE = {
    "emptied": lambda path: path.write_bytes(b""),
    "zeroed": lambda path: path.write_bytes(bytes(path.stat().st_size)),
    "halved": lambda path: os.truncate(path, path.stat().st_size // 2),
    "deleted": Path.unlink,
    "not executable": lambda path: path.chmod(0o644),
}


def files_below(folder: Path) -> dict[Path, int]:
    """Return the checksum of each file under `folder`."""
    return {path: zlib.crc32(path.read_bytes()) for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("damage", "pattern"),
    [
        *((damage, "*") for damage in DAMAGE),
        ("halved", "libc.so.6"),  # Python crashes
        ("zeroed", "libssl*"),  # Python starts, and would fail later
        ("emptied", "files"),
    ],
)
def test_a_damaged_python_is_unpacked_again(damage, pattern, no_python_path, tmp_path):
    """A power cut or a job that deletes old files can damage the unpacked Python in the cache.

    `pattern` selects the files to damage.  "files" is the list of all unpacked files.
    """
    command, cache = (executable("etcd-mesos-ctl"), "-version"), tmp_path / ".cache"
    version = run_with_minimal_env(*command, home=tmp_path, path=no_python_path).stdout
    intact = files_below(cache)
    damaged = [path for path in intact if path.match(pattern)]
    assert damaged
    for path in damaged:
        DAMAGE[damage](path)
    result = run_with_minimal_env(*command, home=tmp_path, path=no_python_path)
    assert (result.returncode, result.stdout, result.stderr) == (0, version, "")
    assert files_below(cache) == intact
    (Path(no_python_path) / "tar").unlink()  # an intact one is not unpacked again
    assert run_with_minimal_env(*command, home=tmp_path, path=no_python_path).stdout == version


def test_programs_that_start_together_share_one_python(no_python_path, tmp_path):
    def start(_):
        return run_with_minimal_env(
            executable("etcd-mesos-ctl"), "-version", home=tmp_path, path=no_python_path
        )

    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(start, range(4)))
    assert {(result.returncode, result.stderr) for result in results} == {(0, "")}
    assert len(list((tmp_path / ".cache").rglob("python-*"))) == 1


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has NSS modules")
def test_the_bundled_python_loads_its_own_copies_of_the_libraries_that_nss_modules_need(
    no_python_path, tmp_path
):
    """Debian 11's NSS modules need libpthread.so.0.  Its own copy fails with a newer glibc."""
    run_with_minimal_env(
        executable("etcd-mesos-executor"), "-version", home=tmp_path, path=no_python_path
    )
    (bundled_python,) = (tmp_path / ".cache" / "etcd-mesos").glob("*/etcd-mesos-python")
    names = ["libpthread.so.0", "libdl.so.2", "librt.so.1", "libresolv.so.2"]
    loads = f"import ctypes; [*map(ctypes.CDLL, {names})]; print(open('/proc/self/maps').read())"
    loaded = run_with_minimal_env(
        bundled_python, "-ISc", loads, home=tmp_path, path=no_python_path
    ).stdout.split()
    assert {f"{bundled_python.parent}/lib/{name}" for name in names} <= set(loaded)


def test_a_failed_unpack_leaves_no_partial_python(no_python_path, tmp_path):
    """The fake tar writes one file and fails.

    A supervisor retries forever, so leftovers would pile up on a full disk.
    """
    (Path(no_python_path) / "tar").unlink()
    (Path(no_python_path) / "tar").write_text("#!/bin/sh\necho x >$3/lib; exit 2\n")
    (Path(no_python_path) / "tar").chmod(0o755)
    result = run_with_minimal_env(
        executable("etcd-mesos-executor"), home=tmp_path, path=no_python_path
    )
    assert (result.returncode, "cannot unpack its Python" in result.stderr) == (1, True)
    assert list((tmp_path / ".cache" / "etcd-mesos").iterdir()) == []


def test_the_error_for_an_unusable_cache_folder_suggests_a_variable_that_fixes_it(
    no_python_path, tmp_path
):
    """The variable overrides the cache directory that systemd sets for a service."""
    program, variables = executable("etcd-mesos-ctl"), {"CACHE_DIRECTORY": "/dev/null/etcd-mesos"}
    result = run_with_minimal_env(
        program, "-version", home=tmp_path, path=no_python_path, **variables
    )
    (name,) = re.findall(r"(\w+)=FOLDER", result.stderr)
    variables[name] = str(tmp_path / "chosen")
    result = run_with_minimal_env(
        program, "-version", home=tmp_path, path=no_python_path, **variables
    )
    assert result.returncode == 0, result.stderr


def test_in_a_sandbox_python_is_unpacked_only_into_the_sandbox(no_python_path, tmp_path):
    sandbox = tmp_path / "sandbox"
    sandbox.mkdir()
    program = executable("etcd-mesos-executor")
    result = subprocess.run(
        [program, "-version"], env={"PATH": BARE_PATH, "MESOS_SANDBOX": str(sandbox)}, cwd=sandbox
    )
    assert result.returncode == 0
    assert [path.name[:7] for path in sandbox.iterdir()] == ["python-"]
    assert {path.name for path in tmp_path.iterdir()} == {"sandbox", "tools"}


def test_ld_preload_is_not_passed_to_the_bundled_python(tmp_path):
    """A preloaded allocator that needs a newer C library would crash every member."""

    def count_preload_errors(**variables):
        environment = {"PATH": "/usr/bin:/bin", "MESOS_SANDBOX": str(tmp_path), **variables}
        command = [executable("etcd-mesos-executor"), "-version"]
        result = subprocess.run(command, env=environment, capture_output=True, text=True)
        assert result.returncode == 0
        return result.stderr.count("cannot be preloaded")

    assert count_preload_errors() == 0
    # Only the shell's loader complains.
    assert count_preload_errors(LD_PRELOAD="none.so") == 1


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start it as another user")
def test_an_inaccessible_work_dir_is_reported_with_its_fix(tmp_path):
    """An agent whose service has UMask=0077 creates such a directory."""
    sandbox = tmp_path / "work" / "sandbox"
    sandbox.mkdir(parents=True)
    os.chown(sandbox, 65534, 65534)
    sandbox.parent.chmod(0o700)
    shutil.copy(executable("etcd-mesos-executor"), sandbox)
    result = subprocess.run(
        ["sh", "./etcd-mesos-executor", "-version"],
        env={"PATH": "/usr/bin:/bin", "MESOS_SANDBOX": str(sandbox)},
        cwd=sandbox,
        user=65534,
        group=65534,
        capture_output=True,
        text=True,
    )
    assert result.returncode == 126
    assert result.stderr == (
        f"etcd-mesos-executor: its user may not enter {sandbox}: "
        "the agent's --work_dir must let others pass (chmod o+x, and umask 022 for the agent)\n"
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can start it as another user")
def test_reaching_the_thread_limit_is_reported_with_its_fix():
    """Limits count all processes of a user, or of an agent and its tasks."""
    unused_uid = 54321
    names = ("AGENT_ENDPOINT", "FRAMEWORK_ID", "EXECUTOR_ID", "DIRECTORY", "SANDBOX")
    # Only root may enter pytest's folders, so the sandbox is elsewhere.
    with tempfile.TemporaryDirectory() as sandbox:
        os.chown(sandbox, unused_uid, unused_uid)
        shutil.copy(executable("etcd-mesos-executor"), sandbox)
        result = subprocess.run(
            ["prlimit", "--nproc=3", "sh", "./etcd-mesos-executor"],
            env={"PATH": "/usr/bin:/bin", **{f"MESOS_{name}": sandbox for name in names}},
            cwd=sandbox,
            user=unused_uid,
            group=unused_uid,
            extra_groups=(),
            capture_output=True,
            text=True,
        )
    assert result.returncode == 1
    assert result.stderr.splitlines()[-1] == (
        "etcd-mesos-executor: this user has reached the thread limit: "
        "raise the agent's LimitNPROC= or TasksMax="
    )


def test_the_bundled_python_works_as_a_standalone_interpreter(no_python_path, tmp_path):
    """Programs start subprocesses with `sys.executable`."""
    started = run_with_minimal_env(
        executable("etcd-mesos-executor"), "-version", home=tmp_path, path=no_python_path
    )
    assert started.returncode == 0, started.stderr
    (bundled_python,) = (tmp_path / ".cache" / "etcd-mesos").glob("*/etcd-mesos-python")
    imports = "import sys; sys.path.append(sys.prefix + '/library.zip'); import ssl, json, ctypes"
    result = run_with_minimal_env(
        bundled_python, "-ISc", imports, home=tmp_path, path=no_python_path
    )
    assert result.returncode == 0, result.stderr
    # Starting Apache Mesos relies on LD_LIBRARY_PATH in the same way.
    shutil.copy(bundled_python.parent / "lib" / "libm.so.6", tmp_path / "libother.so")
    loads, library_path = (
        "import ctypes; ctypes.CDLL('libother.so')",
        {"LD_LIBRARY_PATH": str(tmp_path)},
    )
    result = run_with_minimal_env(
        bundled_python, "-ISc", loads, home=tmp_path, path=no_python_path, **library_path
    )
    assert result.returncode == 0, result.stderr
    (library,) = bundled_python.parent.glob("lib*/python*.zip")
    modules = zipfile.ZipFile(library).namelist()
    packages = {str(folder) for name in modules for folder in Path(name).parents} - {"."}
    assert {name for name in packages if f"{name}/__init__.pyc" not in modules} == set()


def test_a_wrong_cpu_architecture_is_reported_in_one_line(no_python_path, tmp_path):
    (Path(no_python_path) / "uname").unlink()
    (Path(no_python_path) / "uname").write_text("#!/bin/sh\necho riscv64\n")
    (Path(no_python_path) / "uname").chmod(0o755)
    result = run_with_minimal_env(
        executable("etcd-mesos-executor"), home=tmp_path, path=no_python_path
    )
    assert result.returncode == 126
    assert "this machine is riscv64" in result.stderr
    assert result.stderr.count("\n") == 1


def test_a_noexec_mount_is_reported_in_one_line(tmp_path):
    """An agent's work directory may be mounted noexec."""
    (tmp_path / "sandbox").mkdir()
    script = """mount -t tmpfs -o noexec none sandbox && cp "$0" sandbox && cd sandbox &&
        echo mounted && MESOS_SANDBOX=$PWD sh ./etcd-mesos-executor"""
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-c", script, executable("etcd-mesos-executor")],
        cwd=tmp_path,
        capture_output=True,
        text=True,
    )
    if not result.stdout:
        pytest.skip(f"cannot create a private mount: {result.stderr.strip()}")
    assert result.returncode == 126
    assert "must not be mounted noexec" in result.stderr
    assert result.stderr.count("\n") == 1


def test_the_build_detects_lazy_imports() -> None:
    """Python 3.15's pathlib imports glob lazily, and no member can start without it."""
    program = r"import own_python as p; print(*p.named_in(b'lazy from glob import x\n', ''))"
    result = subprocess.run(
        [sys.executable, "-c", program], cwd=BUILD.parent, capture_output=True, text=True
    )
    assert result.stdout.split() == ["glob", "glob.x"]


def test_the_simulation_runs_in_several_processes(tmp_path):
    """The workers need the archive's compiled modules too."""
    command = [executable("etcd-mesos-sim"), "-seeds=1", "-jobs=2"]
    (config := tmp_path / "scheduler.yaml").write_text("backup-url: s3://backups/etcd\n")
    report = [f"-config={config}", "-failure=member"]
    for flags, expected in ([], "violations  0"), (report, "All times are simulated"):
        result = subprocess.run(
            [*command, *flags], capture_output=True, text=True, timeout=300, check=False
        )
        assert result.returncode == 0, result.stderr
        assert expected in result.stdout
