# `make help` says what there is.  Repeated runs are quick: what is up to date stays as it is.

PYTHON ?= python3
UV_VERSION := 0.13.9

# For `make run`.
AGENTS ?= 5
CLUSTER_NAME ?= demo
CLUSTER_SIZE ?= 3
ETCD_VERSION ?= 3.5.30
WORK_DIR ?= .cache/run
# More flags, such as RUN_FLAGS="-admin-port=23401 -auto-reseed=false".
RUN_FLAGS ?=

# For `make sim`.
SEEDS ?= 1000
SIM_FLAGS ?=

# For `make chaos`; each seed has other faults.
MINUTES ?= 10
SEED ?=
# `no`: no byte is flipped, so every report of corruption is a violation.
FLIP ?= yes

# For `make test`, such as PYTEST_FLAGS="-k reseed -x".
PYTEST_FLAGS ?=
# Tests that run at once; `auto` follows from the cores and the memory.
TEST_JOBS ?= auto

# For `make quick`: the core, the scripts, some seeds, a cluster that loses a member.
QUICK := tests/charts tests/runtime tests/cluster/test_scripts.py tests/executor/test_stories.py \
	tests/simulation/test_schedules.py \
	tests/end_to_end/test_healing.py::test_an_executor_killed

# Whatever the environment says: without byte code on disk, each of the thousand processes that
# tests start would compile all that it imports.
unexport PYTHONDONTWRITEBYTECODE

.DEFAULT_GOAL := all
.DELETE_ON_ERROR:
.SUFFIXES:
MAKEFLAGS += --no-builtin-rules

# -L: etcdmesos/cli and etcdmesos/statecharts are links.
SOURCES := $(shell find -L etcdmesos compat -name '*.egg-info' -prune -o -type f -name '*.py' -print \
	-o -type f -path 'etcdmesos/*' ! -name '*.pyc' -print)
# The three stages of packaging/install_venv.py.
VENV_PIP := .venv/.pip-installed
VENV_RUNTIME := .venv/.runtime-installed
VENV := .venv/.installed
# The tests' byte code, in which pytest has written their asserts anew.
COMPILED := .cache/tests-compiled
# What decides over the content of .venv; a change in any of it installs again.
VENV_SOURCES := pyproject.toml requirements.lock packaging/build.lock packaging/install_venv.py \
	packaging/steps.py compat/http-parser/pyproject.toml

# The script decides what is out of date, because make would miss an upgraded system library.
BUILD := .venv/bin/python packaging/build_bin.py --if-changed

.PHONY: all
all: $(VENV) ## bin/: the executables (the default)
	@$(BUILD)

.PHONY: FORCE
bin/etcd-mesos-%: $(VENV) FORCE
	@$(BUILD) $(@F)

.PHONY: deb
deb: all ## dist/: a package for Debian and Ubuntu, with units for systemd
	@$(PYTHON) packaging/build_deb.py

.PHONY: dist
dist: $(VENV) ## dist/: the wheel and the sdist, for `pip install`
	@.venv/bin/python packaging/build_dist.py

.PHONY: run
run: ## Mesos and an etcd cluster here and now; CLUSTER_SIZE= AGENTS= ETCD_VERSION= RUN_FLAGS=
	@$(MAKE) --no-print-directory -j3 run-executables run-etcd run-mesos
	@etcd=$$(cat $(RUN_ETCD)) && exec bin/etcd-mesos-local \
		-agents=$(AGENTS) -cluster-size=$(CLUSTER_SIZE) -cluster-name=$(CLUSTER_NAME) \
		-work-dir=$(WORK_DIR) -etcd-bin=$$etcd/etcd $(RUN_FLAGS)

# What `make run` prepares in parallel.  The downloads wait for $(VENV_PIP): they use its pip, and on a
# bare Debian it runs the system's apt, whose lists then name the mirror.
.PHONY: run-executables run-etcd run-mesos
run-executables: $(VENV_RUNTIME)
	@$(BUILD) $(addprefix etcd-mesos-,executor scheduler local ctl)

# Names the folder that has this version of etcd, or its substitute.
RUN_ETCD := .cache/etcd-$(ETCD_VERSION).folder
run-etcd: $(VENV_PIP)
	@mkdir -p .cache
	@$(PYTHON) packaging/fetch_etcd.py $(ETCD_VERSION) >$(RUN_ETCD)

# Without Apache Mesos, the cluster runs on the embedded one.
run-mesos: $(VENV_PIP)
	@.venv/bin/python packaging/fetch_mesos.py >/dev/null || true

.PHONY: test
# `all` comes after the steps that may upgrade a system library.
test: programs etcd mesos released roots swift zookeeper all $(COMPILED) ## all tests; PYTEST_FLAGS= for some of them
	@.venv/bin/pytest -n $(TEST_JOBS) $(PYTEST_FLAGS)

# Once, and not by every worker at the same time.
$(COMPILED): $(shell find tests -name '*.py') $(SOURCES) $(VENV)
	@.venv/bin/pytest --collect-only -qq >/dev/null
	@touch $@

.PHONY: quick
quick: all etcd mesos ## what to run before a commit: style, types, and a test of each kind
	@$(MAKE) --silent check
	@.venv/bin/pytest -n $(TEST_JOBS) $(QUICK) $(PYTEST_FLAGS)

.PHONY: sim
sim: bin/etcd-mesos-sim ## years of failures against every promise; SEEDS= SIM_FLAGS="-jobs=2"
	@bin/etcd-mesos-sim -seeds=$(SEEDS) $(SIM_FLAGS)

.PHONY: sweep
sweep: bin/etcd-mesos-sim ## each fault at each save of each operation; SIM_FLAGS="-jobs=2 -operation=reseed"
	@bin/etcd-mesos-sim -sweep $(SIM_FLAGS)

.PHONY: sim-planted
sim-planted: $(VENV) ## every planted bug is found by the simulation
	@.venv/bin/pytest -n $(TEST_JOBS) -m '' tests/simulation/test_planted_bugs.py $(PYTEST_FLAGS)

.PHONY: test-long
test-long: all etcd mesos zookeeper ## the tests that `make test` leaves out, as they take long
	@.venv/bin/pytest -n $(TEST_JOBS) -m long $(PYTEST_FLAGS)

.PHONY: chaos
chaos: all etcd mesos zookeeper ## breaks a real cluster under clients, and checks their answers; MINUTES= SEED= FLIP=no
	@$(PYTHON) packaging/debian.py ip nft
	@.venv/bin/python -m tests.chaos.driver $(MINUTES) $(SEED) $(if $(filter no,$(FLIP)),--no-flip)

.PHONY: check
check: $(VENV) ## style, types, layers, and pages made from the source that are up to date
	@.venv/bin/ruff check .
	@.venv/bin/ruff format --check .
	@.venv/bin/mypy
	@.venv/bin/lint-imports
	@.venv/bin/python packaging/check_gate.py
	@.venv/bin/python -m etcdmesos.cli.statecharts --check
	@.venv/bin/python packaging/build_etcd_messages.py --check

.PHONY: statecharts
statecharts: $(VENV) ## write the pages again that are made from the source: charts, invariants, commands
	@.venv/bin/python -m etcdmesos.cli.statecharts

.PHONY: released-names
released-names: $(VENV) ## after modules were moved or merged: let their released names lead to them
	@.venv/bin/python packaging/build_released_names.py

.PHONY: etcd-messages
etcd-messages: $(VENV) ## write the messages of etcd's API again, after a change of their .proto files
	@.venv/bin/python packaging/build_etcd_messages.py

.PHONY: venv
venv: $(VENV) ## .venv: everything locked, and the project itself, editable

$(VENV_PIP): $(VENV_SOURCES)
	@$(PYTHON) packaging/install_venv.py --stage=pip
	@touch $@

$(VENV_RUNTIME): $(VENV_PIP)
	@$(PYTHON) packaging/install_venv.py --stage=runtime
	@touch $@

$(VENV): $(VENV_RUNTIME)
	@$(PYTHON) packaging/install_venv.py --stage=tools
	@touch $@

.PHONY: etcd
etcd: $(VENV) ## .cache/etcd: etcd 3.4.23 and 3.5.30, for tests and `make run`
	@$(PYTHON) packaging/fetch_etcd.py 3.4.23 3.5.30 >/dev/null

.PHONY: mesos
mesos: $(VENV) ## .cache/mesos: a real Apache Mesos, for tests and `make run`, where it can run
	@.venv/bin/python packaging/fetch_mesos.py >/dev/null

.PHONY: programs
programs: ## programs that tests start, installed where a bare Debian lacks them
	@$(PYTHON) packaging/debian.py

.PHONY: released
released: programs ## .cache/released: the released version's executables, for tests, where its commit is at hand
	@$(PYTHON) packaging/fetch_for_tests.py released >/dev/null || true

.PHONY: roots
roots: $(VENV) ## .cache/roots: what is / on machines without Python, for tests
	@$(PYTHON) packaging/fetch_for_tests.py roots >/dev/null || true

.PHONY: swift
swift: $(VENV) ## .cache/swift: an S3 server, for tests
	@.venv/bin/python packaging/fetch_for_tests.py swift >/dev/null

.PHONY: zookeeper
zookeeper: $(VENV) ## .cache/zookeeper: a ZooKeeper server, for tests
	@$(PYTHON) packaging/fetch_for_tests.py zookeeper >/dev/null

# uv, because it works out one lock for all supported Pythons at once.
UV := .cache/uv-$(UV_VERSION)/bin/uv
$(UV): | $(VENV)
	@.venv/bin/python -m venv .cache/uv-$(UV_VERSION)
	@$(@D)/pip install -qq --disable-pip-version-check uv==$(UV_VERSION)

# http-parser is ours, from compat/, and the lock holds only what the registry has.
COMPILE = $(UV) pip compile --quiet --universal --python-version 3.11 --generate-hashes \
	--no-emit-index-url --no-emit-package http-parser --no-header $(LOCK_FLAGS)

.PHONY: lock
lock: $(UV) ## work out requirements.lock again; LOCK_FLAGS=--upgrade takes newer releases
	@$(COMPILE) pyproject.toml --group dev --extra simulation --output-file requirements.lock
	@printf 'setuptools>=77\n' | $(COMPILE) - --output-file packaging/build.lock

.PHONY: clean
clean: ## remove what was built; .venv and the downloads in .cache stay
	rm -rf bin build dist *.egg-info compat/http-parser/*.egg-info compat/http-parser/build
	rm -rf .mypy_cache .pytest_cache .ruff_cache .import_linter_cache .hypothesis .cache/run
	find . -name __pycache__ -not -path './.venv/*' -not -path './.cache/*' -prune -exec rm -rf {} +

.PHONY: distclean
distclean: clean ## remove .venv and the downloads too
	rm -rf .venv .cache

.PHONY: help
help: ## this
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/  make \1\t\2/p' Makefile | expand -t 22
