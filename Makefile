# Martlet's commands. `make` lists them.
#
# Python programs (clients of other makers, for the compatibility tests) live in .venv, made by `make install`. `make run` does without.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
export PATH := $(CURDIR)/.venv/bin:$(PATH)
# Package.swift then does not optimize the protocol generator and the code of tests.
export UNOPTIMIZED_TOOLS := 1
# `martlet --version` names it.
export REVISION := $(shell git describe --always --dirty 2>/dev/null)

# Overlapping access to a variable is looked for in debug builds (Docs/decisions/0005). All release builds have the same
# flags, so that one takes what another has compiled.
RELEASE := --configuration release -Xswiftc -enforce-exclusivity=unchecked -Xswiftc -Xfrontend -Xswiftc -function-sections \
	-Xcc -ffunction-sections
BINARY := .build/release/martlet
LINK_ORDER := .build/link-order
SEEDS ?= 1000
# The first seed of `make simulate`; another each time, and printed.
SEED ?= $(shell od -An -N4 -tu4 /dev/urandom | tr -d " ")
FUZZ_SECONDS ?= 60

.PHONY: help
help: ## List the commands
	@awk -F ':.*## ' '/^[a-z]+:.*## / { printf "  make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: install
install: ## Install what the program and its tests need and the machine lacks (packages take root rights)
	@Tools/scripts/install tests

.PHONY: install-broker
install-broker: toolchain
	@Tools/scripts/install broker

.PHONY: toolchain
toolchain:
	@Tools/scripts/toolchain

$(LINK_ORDER): Tools/Package/link-order.gz
	@mkdir -p $(@D)
	@gzip -dc $< >$@.new && mv $@.new $@

.PHONY: build
build: toolchain $(LINK_ORDER) ## Build the program: .build/release/martlet
	@STATIC_RUNTIME=1 swift build $(RELEASE) --product martlet

.PHONY: build-tests
build-tests: toolchain
	@swift build $(RELEASE) --build-tests

.PHONY: package
package: toolchain $(LINK_ORDER) ## Build the Debian package, and an archive for other systems, in .build/package
	@Tools/scripts/install package
	@STATIC_RUNTIME=1 SHARED_LIBRARIES=1 swift build $(RELEASE) --product martlet
	@install -D $(BINARY) .build/package/shared
	@$(MAKE) --no-print-directory build
	@Tools/Package/build .build/package/shared $(BINARY)

.PHONY: images
images: package ## Build two container images from the package, in .build/package
	@Tools/Package/images

.PHONY: run
run: toolchain $(LINK_ORDER) ## Install the libraries, build, and start one broker on 127.0.0.1:9092 with its data in ./data
	@Tools/scripts/program $(RELEASE)
	@exec .build/bin/martlet broker

.PHONY: quick
quick: toolchain $(LINK_ORDER)
	@MARTLET_QUICK=1 Tools/scripts/program $(RELEASE)

.PHONY: cluster
cluster: toolchain $(LINK_ORDER) ## Install the libraries, build, and start three brokers on 127.0.0.1:9092, 9192 and 9292, data in ./data-cluster
	@Tools/scripts/program $(RELEASE)
	@exec .build/bin/martlet cluster try $(if $(PORTS),--ports $(PORTS))

.PHONY: test
test: toolchain install ## Install what is missing, and run all tests but the long ones
	@Tools/scripts/test

.PHONY: check
check: toolchain install ## Run the tests in full counts
	@MARTLET_FULL=1 Tools/scripts/test

.PHONY: lint
lint: toolchain install ## Check the style of Swift files, Python programs and shell scripts
	@Tools/scripts/lint

.PHONY: mutants
mutants: ## Take each rule of Tests/Mutations away and expect a failing seed
	@Tools/scripts/mutants

.PHONY: bench
bench: ## Measure the broker beside a floor program in C, or only the part PART=name, of at most five minutes
	@Tools/scripts/bench $(PART)

.PHONY: simulate
simulate: ## Run SEEDS simulated worlds from SEED on, ONLY=kind those of one kind; TRACE=1 prints every event
	@swift build $(RELEASE) --product simulate
	@stdbuf -oL .build/release/simulate --seeds $(SEEDS) --from $(SEED) --rate --revision "$$(git describe --always --dirty 2>/dev/null || echo unknown)" $(if $(TRACE),--trace) $(if $(ONLY),--only $(ONLY))

.PHONY: fuzz
fuzz: ## Fuzz decoders and parsers, FUZZ_SECONDS seconds each
	@FUZZ_SECONDS=$(FUZZ_SECONDS) Tools/scripts/fuzz

.PHONY: format
format: ## Format the sources
	@swift format --in-place --parallel --recursive Sources Tests Tools Package.swift
