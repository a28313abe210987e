# Run `make` to list the targets.
#
# `make install` creates .venv with the third-party Python clients for the compatibility tests. `make run` does not need
# it.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
export PATH := $(CURDIR)/.venv/bin:$(PATH)

BINARY := .build/release/martlet
SEEDS ?= 1000
# The first seed for `make simulate`. It is random by default, and is printed.
SEED ?= $(shell od -An -N4 -tu4 /dev/urandom | tr -d " ")
FUZZ_SECONDS ?= 60
MINUTES ?= 10

.PHONY: help
help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: install
install: ## Install everything that the linters and both test levels need (Debian packages need root)
	@Tools/scripts/install all

.PHONY: install-libraries
install-libraries: toolchain ## Install the C libraries, after which plain `swift build` and `swift test` work
	@Tools/scripts/install libraries

# Writes to standard error, so that a benchmark's table can be redirected.
.PHONY: install-test-tools
install-test-tools: toolchain
	@Tools/scripts/install test >&2

.PHONY: toolchain
toolchain:
	@Tools/scripts/toolchain

.PHONY: build
build: toolchain ## Build the release binary, .build/release/martlet
	@Tools/scripts/build release --product martlet

.PHONY: package
package: toolchain ## Build the Debian package and a portable tarball in .build/package
	@Tools/scripts/install package
	@SHARED_LIBRARIES=1 Tools/scripts/build release --product martlet
	@install -D $(BINARY) .build/package/shared
	@$(MAKE) --no-print-directory build
	@Tools/Package/build .build/package/shared $(BINARY)

.PHONY: images
images: package ## Build two container images from the package, in .build/package
	@Tools/Package/images

# Many other programs use this port, and the broker would not start without it.
REGISTRY_IF_FREE = $(shell (: </dev/tcp/127.0.0.1/8081) 2>/dev/null || echo http://127.0.0.1:8081)

.PHONY: run
run: toolchain ## Install the libraries, build, and start one broker on 127.0.0.1:9092 with its data in ./data
	@Tools/scripts/update-program
	@MARTLET_REGISTRY_LISTENER=$${MARTLET_REGISTRY_LISTENER-$(REGISTRY_IF_FREE)} exec .build/bin/martlet broker

.PHONY: quick
quick: install-libraries
	@Tools/scripts/build quick --product martlet

.PHONY: cluster
cluster: toolchain ## Install the libraries, build, and start three brokers on 127.0.0.1:9092, 9192 and 9292, data in ./data-cluster
	@Tools/scripts/update-program
	@exec .build/bin/martlet cluster try $(if $(PORTS),--ports $(PORTS))

.PHONY: t
t: toolchain ## Run ONLY=name on the debug build: one Swift suite, Python test file or simulation scenario
	@Tools/scripts/test-one "$${ONLY:-}"

.PHONY: test
test: toolchain ## Run the unit tests, a few seeds of each simulation, and the client tests on the quick build
	@Tools/scripts/test standard

.PHONY: test-release
test-release: toolchain ## Build the release binary and test its console, JMS clients, resource usage and fault tolerance
	@Tools/scripts/test release

.PHONY: check
check: toolchain ## Run the long tests; PART=name runs one part, in at most 30 minutes, and PART=list names the parts
	@Tools/scripts/check $(PART)

.PHONY: lint
lint: toolchain ## Lint the Swift, Python and shell code, and type-check the Python tools
	@Tools/scripts/install lint
	@Tools/scripts/lint

.PHONY: mutants
mutants: install-test-tools ## Run the mutation tests: each patch in Tests/Simulation/Mutations must make a seed fail
	@Tools/scripts/mutants

.PHONY: bench
bench: install-test-tools ## Benchmark the broker against a C baseline; PART=name runs one benchmark (most take up to five minutes)
	@Tools/scripts/bench $(PART)

.PHONY: simulate
simulate: install-libraries ## Simulate SEEDS seeds starting at SEED; ONLY=name selects a scenario, TRACE=1 prints every event
	@Tools/scripts/build release --product simulate
	@stdbuf -oL .build/release/simulate --seeds $(SEEDS) --from $(SEED) --rate --revision "$$(git describe --always --dirty 2>/dev/null || echo unknown)" $(if $(TRACE),--trace) $(if $(ONLY),--only $(ONLY))

.PHONY: search
search: search-programs ## Search for faults with random seeds for MINUTES minutes; ONLY=name selects a scenario, JOBS=n the cores
	@$(SEARCHED_BINARY) Tools/scripts/search --minutes $(MINUTES) $(if $(JOBS),--jobs $(JOBS)) $(ONLY)

.PHONY: replay
replay: search-programs ## Print every event of the scenario ONLY=name with SEED=n
ifeq ($(ONLY),commands)
	@$(SEARCHED_BINARY) .venv/bin/python3 Tests/System/ledger/generate --from $(SEED) --trace
else
	@stdbuf -oL .build/search/debug/simulate --seeds 1 --from $(SEED) --trace --only "$(ONLY)"
endif

# The scenario `commands` runs the program itself, and all others run the simulator.
SEARCHED_BINARY = MARTLET_BINARY=$${MARTLET_BINARY:-$(CURDIR)/.build/quick/release/martlet}

.PHONY: search-programs
search-programs: install-libraries
ifneq ($(ONLY),commands)
	@Tools/scripts/build search --product simulate >&2
endif
ifneq ($(filter commands,$(or $(ONLY),commands)),)
	@Tools/scripts/install test >&2
	@Tools/scripts/build quick --product martlet >&2
endif

.PHONY: fuzz
fuzz: install-test-tools ## Fuzz decoders and parsers, FUZZ_SECONDS seconds each
	@FUZZ_SECONDS=$(FUZZ_SECONDS) Tools/scripts/fuzz

.PHONY: docs
docs: toolchain ## Regenerate the command, settings, metrics and protocol references
	@MARTLET_WRITE_DOCS=1 Tools/scripts/test-one ReferencePageTests
	@MARTLET_WRITE_DOCS=1 Tools/scripts/test-one test_command_reference

.PHONY: site
site: ## Build the manual as a searchable site in .build/site; a broken link or an unlisted page is an error
	@Tools/scripts/install site
	@mkdocs build --config-file Tools/Site/mkdocs.yml

.PHONY: format
format: ## Format the sources
	@swift format --in-place --parallel --recursive Sources Tests Tools Package.swift
