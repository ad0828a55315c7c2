# All targets use .venv and build it if necessary.
# It has the Python of .python-version.  PYTHON selects a newer one for a new .venv: make clean test PYTHON=python3.15

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:

PYTHON_VERSION := $(shell cat .python-version)
PYTHON ?= $(shell command -v python$(PYTHON_VERSION) || echo python3)
# The Python of make test-newest.
NEWEST_PYTHON ?= python3.15
PREFIX ?= $(HOME)/.local
EXTRAS ?= web
# Paths and options for pytest.
TESTS ?=
# 1 or 2 selects a half of make test-ci.
HALF ?=
# Parts of make nightly, and of make bench.
PART ?=
PARTS ?=
BESIDE ?=
WORKERS ?= $(shell getconf _NPROCESSORS_ONLN)
SEEDS ?= 2000
FUZZ_SECONDS ?= 2
ATTACK_SECONDS ?= 3
CHAOS_MINUTES ?= 3
VENUE ?=
WEB ?= 127.0.0.1:8080

VENV := .venv
BIN := $(VENV)/bin
WITH_NEWEST_PYTHON := VENV=build/newest PYTHON=$(NEWEST_PYTHON)
is_recent = $(1) -c 'import sys; sys.exit(sys.version_info < tuple(map(int, "$(PYTHON_VERSION)".split("."))))' 2>/dev/null
# Makes the virtual environment $(1), and replaces one whose Python is too old or gone.
define make_venv
@$(call is_recent,$(1)/bin/python) || $(call is_recent,$(PYTHON)) || { \
	echo "make: Python $(PYTHON_VERSION) or newer is required, and $(PYTHON) is older or missing."; \
	echo "Get it from python.org, or with: uv python install $(PYTHON_VERSION). PYTHON=... names one that is not in PATH."; \
	exit 1; } >&2
@$(call is_recent,$(1)/bin/python) || $(PYTHON) -m venv --clear $(1)
endef
# What the program needs is installed; and the tools for its development as well.
RUNNABLE := $(VENV)/.runnable
STAMP := $(VENV)/.installed
KERNEL := src/matchengine/exchange/kernel
CYTHON := $(shell find src -name '*.pyx' -o -name '*.pxd')
# A file of Python is compiled if a .pxd file has its types.
CYTHON += $(wildcard $(patsubst %.pxd,%.py,$(filter %.pxd,$(CYTHON))))
COMPILED := $(VENV)/.compiled
# The demonstrations send so few orders that the reference book will do.  A compiled kernel has to be current.
DEMO_READY := $(if $(wildcard $(KERNEL)/*.so),$(COMPILED),$(RUNNABLE))
PIP_FLAGS := --quiet --disable-pip-version-check -c constraints.txt --build-constraint constraints.txt
PROTOS := $(sort $(wildcard proto/matchengine/*/*.proto))
PROTOC = $(BIN)/python -m grpc_tools.protoc -I proto
# Writes the code and its type hints into the directory $(1).
generate = $(PROTOC) --python_out=$(1) --grpc_python_out=$(1) --pyi_out=$(1) $(PROTOS)
GENERATED := build/proto
# The node on HashiCorp Raft and its tools: one Go module, built into one directory.
ENGINE_MODULE := engines/hashicorp
ENGINE := build/engine

# The tests start hundreds of interpreters, which need cached bytecode.
unexport PYTHONDONTWRITEBYTECODE
PYTEST := $(BIN)/python -m pytest
# Tests often wait for an election, a disk or a process, so each processor gets two workers.
IN_PARALLEL = -n $$((2 * $(WORKERS))) --dist=worksteal
# These tests need the machine to themselves.
ALONE := tests/tools/chaos/test_chaos_run.py tests/integration/kubernetes/test_chart.py \
	tests/integration/test_page_installations.py::test_the_demonstration_runs

.PHONY: help venv kernel up demo demo-web demo-notebook docs test test-ci nightly sim chaos fuzz hostile \
	check check-proto check-reference format proto reference proto-go engine notebook screenshot bench wheel \
	venv-newest test-newest tags install clean

help:
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  %-8s %s\n", $$1, $$2}' $(MAKEFILE_LIST)
	@echo "CONTRIBUTING.md lists all targets."

venv: $(COMPILED) ## Build .venv with the versions in constraints.txt

# Upgrade pip first: the one that comes with Python may not know build constraints.
# uvloop is optional: some platforms have no build of it, and everything works without it, but slower.
$(RUNNABLE): pyproject.toml constraints.txt
	$(call make_venv,$(VENV))
	@echo "make: installing packages into $(VENV) ..."
	$(BIN)/python -m pip install --quiet --disable-pip-version-check -c constraints.txt --upgrade pip
	MATCHENGINE_COMPILE=0 $(BIN)/python -m pip install $(PIP_FLAGS) -e ".[web]"
	$(BIN)/python -m pip install $(PIP_FLAGS) uvloop || echo "make: continuing without uvloop"
	@touch $@

$(STAMP): $(RUNNABLE)
	$(BIN)/python -m pip install $(PIP_FLAGS) --group dev
	@touch $@

# Without compiled modules, for example because there was no compiler, asking for them means to try again.
ifeq ($(filter kernel,$(MAKECMDGOALS))$(wildcard $(KERNEL)/*.so),kernel)
.PHONY: $(COMPILED)
endif

kernel: $(COMPILED)

# Every target that runs code has to compile first. New packages alone are no reason to do it again.
# Each version of Python has its own modules.
$(COMPILED): setup.py $(CYTHON) | $(STAMP)
	@echo "make: compiling the matching kernel, which takes a few minutes ..."
	@find src -name "*.$$($(BIN)/python -c 'import sys; print(sys.implementation.cache_tag)')*.so" -delete
	@$(BIN)/python setup.py --quiet build_ext --inplace
	@touch $@

up: $(DEMO_READY) ## Run an exchange with simulated traders, until Ctrl-C; VENUE=venue.toml runs that of a file
	$(BIN)/matchengine up $(VENUE)

demo: $(DEMO_READY) ## Run three nodes under a stream of orders, and kill the leader half-way
	$(BIN)/matchengine demo

demo-web: $(DEMO_READY)
	$(BIN)/matchengine demo --web $(WEB)

# Jupyter refuses to run as root, which is the only user of many containers.
demo-notebook: $(DEMO_READY)
	@echo "make: installing JupyterLab into $(VENV) ..."
	MATCHENGINE_COMPILE=0 $(BIN)/python -m pip install $(PIP_FLAGS) --no-compile -e ".[notebook]"
	$(BIN)/jupyter lab --allow-root docs/guides/notebook.ipynb

docs: $(COMPILED) ## Build the documentation site in build/docs
	$(BIN)/python -m pip install $(PIP_FLAGS) --no-compile --group docs
	rm -rf build/docs
	$(BIN)/python -m docs.site_pages build/site-pages
	$(BIN)/python -m sphinx -W --keep-going -q -j auto -E -c docs -d build/site-cache build/site-pages build/docs

test: $(COMPILED) ## Run the quick tests; TESTS="tests/replication/raft -k vote" runs some of them
	$(PYTEST) $(IN_PARALLEL) $(TESTS)

venv-newest:
	$(MAKE) venv $(WITH_NEWEST_PYTHON)

test-newest:
	$(MAKE) test $(WITH_NEWEST_PYTHON)

test-ci: $(COMPILED)
	$(PYTEST) -m "ci and not nightly" $(IN_PARALLEL) --durations=20 $(ALONE:%=--deselect=%) $(HALF:%=--half=%) \
		$(TESTS) || failed=1; \
	test "$(HALF)" = 1 || $(PYTEST) -m "ci and not nightly" --durations=5 $(ALONE) $(TESTS); \
	exit $${failed:-0}

nightly: $(COMPILED) ## Run the long checks, or with PART="rules flows" some of their parts; needs root
	$(BIN)/python tests/night.py --processors $(WORKERS) $(PART)

sim: $(COMPILED)
	$(BIN)/matchengine simulate --seeds $(SEEDS) --steps 20000 --workers $(WORKERS)

# The second run kills no process, so that leaks accumulate.
chaos: $(COMPILED)
	$(BIN)/matchengine chaos --minutes $(CHAOS_MINUTES)
	$(BIN)/matchengine chaos --minutes $(CHAOS_MINUTES) --faults network,clients

fuzz: $(COMPILED)
	$(BIN)/python -m pip install $(PIP_FLAGS) --group fuzz
	PYTHONPATH=tests/fuzz:tests/exchange:tests/support $(BIN)/python tests/fuzz/deeper.py $(FUZZ_SECONDS)

hostile: $(COMPILED)
	PYTHONPATH=tests/hostile $(BIN)/python tests/hostile/run_hostile.py --seconds $(ATTACK_SECONDS)

check: $(COMPILED) check-proto check-reference ## Check format, lint, types, imports, generated code and the project's conventions
	$(BIN)/ruff format --check
	$(BIN)/ruff check
	$(BIN)/mypy --platform linux
	$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/win32
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin
	$(BIN)/lint-imports
	$(PYTEST) -q -m "" tests/lint

check-proto: $(STAMP)
	@rm -rf $(GENERATED) && mkdir -p $(GENERATED)
	@$(call generate,$(GENERATED))
	@for package in $(GENERATED)/matchengine/*; do \
		diff -r -x __init__.py -x __pycache__ "$$package" "src/matchengine/$${package##*/}" \
		|| { echo "make: generated code differs from proto/; run make proto" >&2; exit 1; }; \
	done

check-reference: $(COMPILED)
	@$(BIN)/python -m docs.reference_pages build/reference
	@diff -r docs/generated build/reference \
		|| { echo "make: docs/generated differs from the source; run make reference" >&2; exit 1; }

format: $(STAMP)
	$(BIN)/ruff check --fix
	$(BIN)/ruff format

proto: $(STAMP)
	$(call generate,src)

reference: $(COMPILED)
	$(BIN)/python -m docs.reference_pages docs/generated

# Use protoc-gen-go v1.34.2 and protoc-gen-go-grpc v1.3.0: later ones generate code for a gRPC that the oldest peers do not have.
proto-go: $(STAMP)
	$(PROTOC) --go_out=$(ENGINE_MODULE) --go_opt=module=matchengine/engines/hashicorp \
		--go-grpc_out=$(ENGINE_MODULE) --go-grpc_opt=module=matchengine/engines/hashicorp \
		proto/matchengine/wire/example.proto

engine:
	@command -v go >/dev/null || { echo "make: Go 1.27 or newer is required: https://go.dev/doc/install" >&2; exit 1; }
	mkdir -p $(ENGINE)
	cd $(ENGINE_MODULE) && go build -o $(CURDIR)/$(ENGINE)/ ./cmd/... github.com/Jille/raftadmin/cmd/raftadmin

notebook: $(COMPILED)
	tests/install.sh clients
	$(BIN)/python tests/docs/run_notebook.py

screenshot: $(COMPILED)
	tests/install.sh clients
	PYTHONPATH=tests/support:tests/gateways/web $(BIN)/python tests/gateways/web/take_screenshot.py

bench: $(COMPILED) $(if $(shell command -v go),engine) ## Measure the main figures of docs/reference/performance.md
	$(BIN)/python -m pip install $(PIP_FLAGS) --no-compile matplotlib
	$(BIN)/python -m pip install $(PIP_FLAGS) --only-binary nanobook --group peers || echo "make: continuing without nanobook"
	tests/install.sh nautilus hftbacktest || echo "make: continuing without NautilusTrader or hftbacktest"
	$(BIN)/python -m benchmarks $(PARTS) $(if $(BESIDE),--beside $(BESIDE))

# The compiled wheel has the kernel that is compiled already, and where Go is present the program of --engine hashicorp.
wheel: $(COMPILED)
	rm -rf dist && mkdir -p build
	MATCHENGINE_COMPILE=0 $(BIN)/python -c "from setuptools.build_meta import build_sdist; build_sdist('dist')" &>build/sdist.txt
	MATCHENGINE_COMPILE=0 $(BIN)/python -m pip wheel --quiet --no-build-isolation --no-deps --wheel-dir dist .
	MATCHENGINE_COMPILE=copy $(BIN)/python -m pip wheel --quiet --no-build-isolation --no-deps --wheel-dir dist .
	$(BIN)/python tests/house/try_packages.py dist/*

# The table of releases names the commits. A tag without a message needs no identity, and is the same in every clone.
tags:
	@sed -nE 's/^\| ([0-9.]+) \| `([0-9a-f]+)` .*/v\1 \2/p' docs/reference/releases.md | while read -r tag commit; do \
		git rev-parse -q --verify "$$commit^{commit}" >/dev/null \
			|| { echo "make: this clone lacks $$commit, the commit of $$tag; run git fetch --unshallow" >&2; exit 1; }; \
		test -n "$$(git tag --list "$$tag" --points-at "$$commit")" || git tag "$$tag" "$$commit"; \
		echo "$$tag $$commit"; \
	done

install: ## Install the commands into PREFIX (default ~/.local); EXTRAS=web,data,kafka,postgres adds the exporters
	$(call make_venv,$(PREFIX)/share/matchengine)
	@echo "make: installing into $(PREFIX) and compiling the matching kernel, which takes a few minutes ..."
	@! command -v go >/dev/null || echo "make: Go builds the program of --engine hashicorp, which takes up to two more ..."
	$(PREFIX)/share/matchengine/bin/python -m pip install --quiet --disable-pip-version-check \
		-c constraints.txt --upgrade pip
	$(PREFIX)/share/matchengine/bin/python -m pip install $(PIP_FLAGS) ".[$(EXTRAS)]"
	$(PREFIX)/share/matchengine/bin/python -m pip install $(PIP_FLAGS) uvloop \
		|| echo "make: continuing without uvloop"
	mkdir -p $(PREFIX)/bin
	ln -sf $(PREFIX)/share/matchengine/bin/matchengine $(PREFIX)/share/matchengine/bin/raftadmin $(PREFIX)/bin/

clean: ## Remove all build products
	rm -rf $(VENV) build dist src/*.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find src -name '*.so' -delete
	find src tests benchmarks examples -name __pycache__ -type d -prune -exec rm -rf {} +
