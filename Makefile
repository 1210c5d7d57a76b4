# Run `make` to list the targets.

# A variable from the command line reaches recipes and scripts through the environment, as it was typed:
# make expands no `$` in it. A leading `~` means the home directory, which not every shell expands there.
# So a recipe reads a file name as "$$NAME", and tests it with $(value NAME). .ci/file-names.sh checks that.
# Give such a variable no target-specific default, which would take precedence over the command line.
COMMANDS = CMD BEFORE AFTER
unexport $(COMMANDS)
expand_home = $(subst <edge>,,$(subst <edge>~<edge>,$(value HOME),$(subst <edge>~/,$(value HOME)/,<edge>$1<edge>)))
define pass_literally
override $1 := $$(call expand_home,$$(value $1))
export $1
endef
$(foreach name,$(filter-out $(COMMANDS),$(.VARIABLES)), \
  $(if $(findstring command line,$(origin $(name))),$(eval $(call pass_literally,$(name)))))
# Takes a flag and the name of a variable, and passes the variable if it is set.
option = $(if $(value $2),$1="$$$2")

# If RUSTFLAGS is set, even to nothing, cargo ignores the `--cfg madsim` of .cargo/config.toml.
ifneq ($(strip $(RUSTFLAGS)),)
override RUSTFLAGS := $(RUSTFLAGS) --cfg madsim
export RUSTFLAGS
else
unexport RUSTFLAGS
endif

SEED ?= 1
SEEDS ?= 1..1000
# Selecting the whole workspace gives every target the same features, so they share compiled artifacts.
WORKSPACE = --workspace$(if $(FEATURES), --features $(FEATURES))
TEST = cargo test $(WORKSPACE) --no-fail-fast
BUILD_DIR = $${CARGO_TARGET_DIR:-target}
BUILT = $(BUILD_DIR)/debug
RUN = run $(if $(FEATURES),--features $(FEATURES))
BUGS = cargo $(RUN) -q --bin quorate-bugs --

# The debug profile optimizes the simulator, except for a replay, which would wait longer for the compiler
# than it runs. For long searches, RELEASE=1 is faster and PGO=1 fastest.
SIMULATOR_CONFIG =
SIMULATOR_RUN = $(if $(RELEASE),run --release -p quorate-sim,$(RUN) $(SIMULATOR_CONFIG) --bin quorate-sim) --
UNPLANTED = $(if $(PGO),program=$$(.cargo/pgo.sh quorate-sim) && "$$program",cargo $(SIMULATOR_RUN))
# A run with a planted bug (BUG=name) uses a copy of the source that contains all bugs.
PLANTED = $(BUGS) cargo $(SIMULATOR_RUN)
SIMULATE = $(if $(BUG),$(PLANTED),$(UNPLANTED))
SKIP_CHECKS = $(if $(IGNORE),--ignore '$(IGNORE)')
SELECT_ENGINE = $(if $(ENGINE),--engine $(ENGINE))
READ_PLAN = $(call option,--plan,PLAN)
SOURCE = $(or $(READ_PLAN),--seed $(SEED)) $(SKIP_CHECKS)
SAVE = $(call option,--out,OUT)

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "%s%s:\n", groups++ ? "\n" : "", substr($$0, 5)} \
	  /^[a-z-]+:.*## / {printf "  make %-11s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

##@ Run the server
.PHONY: run dist

run: ## Start three members, demonstrate a failover, and keep running (ONCE=1 BASE_PORT=2379 RELEASE=1)
	@node/scripts/show.sh

dist: ## Build a release archive and a container image in dist/ (ARCH=amd64|arm64 PGO=1)
	@node/scripts/dist.sh
	@$(if $(filter arm64,$(ARCH)),,node/scripts/check_dist.sh)

##@ Learn Raft
.PHONY: play exercise lab-new lab

play: ## Serve the Raft playground (PORT=8000; ONCE=1 only builds target/play/index.html)
	@sim/play/play.sh

exercise: ## Write one function of Raft in exercises/N, and have the simulator grade it (N=1..6)
	@$(BUGS) exercise "$(N)" exercises $(WORKSPACE)

lab-new: ## Copy a starter for the lab (KIT=python|go|rust DIR=my-raft)
	@cargo build -p quorate-lab
	@"$(BUILT)/quorate-lab" new $(or $(KIT),python) -- "$${DIR:-my-raft}"

# The lab shares almost no dependency with the workspace, so it is built alone. CMD is passed as for `chaos`.
lab lab-new: export QUORATE_LAB_COMMAND := $(value CMD)
lab: ## Grade your own Raft, in any language (CMD='python3 raft.py' DIR=directory STAGE=1 SEEDS=1..101 | SEED=n; SHRINK=0 HTML=file JSON=1 OPTIONS='flags')
	@$(if $(value CMD),,echo "usage: make lab CMD='python3 raft.py' STAGE=1; see docs/lab/README.md" >&2; exit 2)
	@cargo build -p quorate-lab
	@unset MAKEFLAGS MAKELEVEL; exec "$(BUILT)/quorate-lab" $(call option,--dir,DIR) $(if $(STAGE),--stage $(STAGE)) \
	  $(if $(filter-out file,$(origin SEEDS)),--seeds $(SEEDS),$(if $(filter-out file,$(origin SEED)),--seed $(SEED))) \
	  $(call option,--keep,KEEP) $(if $(filter 0,$(SHRINK)),--no-shrink) $(call option,--html,HTML) \
	  $(if $(filter-out 0,$(JSON)),--json) $(if $(value OPTIONS),$$OPTIONS) -- sh -c "$$QUORATE_LAB_COMMAND"

##@ Simulate
.PHONY: sim shrink sweep explore startup exhaust experiment

sim: SIMULATOR_CONFIG = --config .cargo/unoptimized.toml $(if $(DEBUGGER),--config .cargo/debugger.toml --config .cargo/$(DEBUGGER).toml)
sim: ## Replay one seed and print its events (SEED=1 | PLAN=file; AT=event DEBUGGER=gdb|lldb HTML=out.html ENGINE=raw|madsim BUG=name IGNORE=checks WORLD=name)
	@$(if $(filter-out gdb lldb,$(DEBUGGER)),echo "DEBUGGER must be gdb or lldb" >&2; exit 2)
	$(SIMULATE) run $(SOURCE) $(SELECT_ENGINE) $(if $(BUG),--bug $(BUG)) $(if $(WORLD),--world '$(WORLD)') $(call option,--at,AT) $(call option,--quiet --html,HTML)

shrink: ## Reduce a failure to a minimal plan, save it with its page, and explain it (SEED=1 | PLAN=file; OUT=file HTML=file MINUTES=1 ENGINE=raw|madsim BUG=name IGNORE=checks)
	$(SIMULATE) shrink $(SOURCE) $(SELECT_ENGINE) $(if $(BUG),--bug $(BUG)) $(SAVE) $(call option,--html,HTML) $(if $(MINUTES),--seconds $$((60 * $(MINUTES))))

sweep: ## Simulate a range of seeds (SEEDS=1..1000 PLAN=file COUNTERS=1 ENGINE=raw|madsim BUG=name IGNORE=checks RELEASE=1 PGO=1)
	$(SIMULATE) sweep --seeds $(SEEDS) $(SELECT_ENGINE) $(SKIP_CHECKS) $(if $(BUG),--bug $(BUG)) \
	  $(READ_PLAN) $(if $(COUNTERS),--counters)

explore: ## Run a coverage-guided search for failures (MINUTES=10 SEED=n BUG=name COMPARE=20 RELEASE=1 PGO=1)
	$(if $(COMPARE),$(PLANTED),$(SIMULATE)) explore --minutes $(or $(MINUTES),10) \
	  $(if $(filter-out file,$(origin SEED)),--seed $(SEED)) $(if $(BUG),--bug $(BUG)) $(if $(COMPARE),--compare $(COMPARE))

startup: ## Simulate startups with stale directories, forced clusters and restores (SEED=1 | SEEDS=1..1000 | PLAN=file; BUG=name OUT=file)
	$(SIMULATE) startup $(if $(BUG),--bug $(BUG)) $(SAVE) \
	  $(or $(READ_PLAN),$(if $(filter-out file,$(origin SEEDS)),--seeds $(SEEDS),--seed $(SEED)))

exhaust: ## Model-check a small cluster (BOUNDS="--timeouts 3 .." BUG=name RELEASE=1)
	$(SIMULATE) exhaust $(or $(BOUNDS),--all) $(if $(BUG),--bug $(BUG))

experiment: ## Measure a plan over a grid of settings, as CSV and SVG (NAME=figure-16|partial-partitions|regions|file SEEDS=1..11 IGNORE=checks OUT=directory)
	$(UNPLANTED) experiment $(SAVE) $(SKIP_CHECKS) $(if $(filter-out file,$(origin SEEDS)),--seeds $(SEEDS)) $(if $(value NAME),-- "$$NAME")

##@ Test applications and real clusters
.PHONY: chaos torment kubernetes bench

# A command may itself run make, which must not inherit CMD or the flags of this one.
chaos: export QUORATE_CHAOS_BEFORE := $(value BEFORE)
chaos: export QUORATE_CHAOS_AFTER := $(value AFTER)
chaos: export QUORATE_CHAOS_COMMAND := $(value CMD)
chaos: ## Run any etcd application against a simulated cluster with faults (CMD='...' SEEDS=1..11 FAULT_SECONDS=20 WARM_UP=n BEFORE='...' AFTER='...' REPEAT=1 ALLOW=findings TIMEOUT=80 BASE_PORT=n)
	cargo build $(WORKSPACE) --bin quorate-chaos
	@unset MAKEFLAGS MAKELEVEL; exec "$(BUILT)/quorate-chaos" --out="$${OUT:-$(BUILD_DIR)/timelines}" \
	  $(if $(filter-out file,$(origin SEEDS)),--seeds $(SEEDS),$(if $(filter-out file,$(origin SEED)),--seeds $(SEED))) \
	  $(if $(FAULT_SECONDS),--fault-seconds $(FAULT_SECONDS)) $(if $(TIMEOUT),--timeout $(TIMEOUT)) \
	  $(if $(WARM_UP),--warm-up $(WARM_UP)) $(if $(REPEAT),--repeat $(REPEAT)) $(call option,--allow,ALLOW) \
	  $(if $(value BEFORE),--before "$$QUORATE_CHAOS_BEFORE") $(if $(value AFTER),--after "$$QUORATE_CHAOS_AFTER") \
	  $(if $(BASE_PORT),--base-port $(BASE_PORT)) $(if $(value CMD),-- sh -c "$$QUORATE_CHAOS_COMMAND")

# Uses the debug build, which detects overflows. With QUORATE=binary, nothing is built.
torment: ## Inject faults into a real cluster and check its history (MINUTES=2 ETCD=command FROM=etcd SEED=n FAULTS=kill,pause,cut,slow,disk,flip,wipe,old)
	$(if $(value QUORATE),,cargo build --workspace --bin torment $(if $(value ETCD),,--bin quorate))
	@"$(BUILT)/torment" --server="$${ETCD:-$${QUORATE:-$(BUILT)/quorate}}" --promises $(if $(value ETCD)$(value FROM),etcd,quorate) \
	  $(call option,--from,FROM) --minutes $(or $(MINUTES),2) $(if $(filter-out file,$(origin SEED)),--seed $(SEED)) $(if $(FAULTS),--faults $(FAULTS))

kubernetes: ## Test a Kubernetes control plane through failures and a restore (KUBE=directory QUORATE=binary FROM=etcd)
	@node/scripts/kubernetes.sh

bench: ## Benchmark against etcd (QUICK=1: about ten minutes; ONLY=parts; ETCD=binary; GROWTH=1: growth curves; GB=16: one large store; PGO=1)
	@$(if $(PGO),QUORATE=$$(.cargo/pgo.sh quorate) && export QUORATE && )node/scripts/$(if $(GROWTH),growth,$(if $(GB),capacity,bench)).sh

##@ Test a change
.PHONY: quick test test-long check fix traces

quick: ## Test the core and the golden traces, and simulate seeds on both engines
	cargo test $(WORKSPACE) --exclude quorate-sim --test suite -- --quiet
	cargo $(SIMULATOR_RUN) sweep --seeds 1..101 --engine raw
	cargo $(SIMULATOR_RUN) sweep --seeds 101..121 --engine madsim

# The other tests that read QUORATE_SIM_SEEDS depend on their own seeds.
test: ## Run the seeded simulations, then all other tests (QUORATE_SIM_SEEDS=0..100 FEATURES=package/feature)
	@.ci/test.sh '$(TEST) --test simulations' 'unset QUORATE_SIM_SEEDS; $(TEST) -- --skip simulations::'

test-long: ## Run the long versions of the tests that wait or repeat (FEATURES=package/feature)
	@unset QUORATE_SIM_SEEDS; .ci/test.sh '$(TEST) --tests -- --ignored _at_length'

check: ## Check formatting, lints, documentation links and planted bugs (FEATURES=package/feature)
	@docs/check.sh
	$(BUGS) check
	git apply --check docs/flexible-quorums/quorums.patch
	cargo fmt --all --check
	cargo clippy $(WORKSPACE) --all-targets --locked -- -D warnings
	RUSTDOCFLAGS="$(RUSTDOCFLAGS) --cfg madsim -D warnings -A rustdoc::private_intra_doc_links" \
	  cargo doc $(WORKSPACE) --no-deps --locked --document-private-items
	@! grep -rnE --include='*.rs' --exclude=tests.rs '(^|[^[:alnum:]_:])(std::|extern crate std)' core/src core/raft/src \
	  || { echo 'core/ must do without std: use core or alloc' >&2; false; }
	@grep -q '^#!\[no_std\]' core/src/lib.rs && grep -q '^#!\[no_std\]' core/raft/src/lib.rs

fix: ## Apply clippy's fixes and format the source
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

traces: ## Regenerate the golden traces and the reference of plan settings; review the diff like code
	INSTA_UPDATE=always cargo test $(WORKSPACE) --exclude quorate-sim --test suite traces::
	INSTA_UPDATE=always cargo test $(WORKSPACE) --exclude quorate-testkit --lib the_reference_has_the_current_settings

##@ For maintainers
.PHONY: bugs track-record mutants coverage fuzz counts upgrade build-times

# QUICK=1 begins with the recorded seed of each bug, RECORD=1 records those that find one.
bugs: ## Verify that the simulator finds every planted bug (BUG=name SHRINK=seconds QUICK=1 RECORD=1 RELEASE=1)
	$(PLANTED) bugs $(if $(BUG),--bug $(BUG)) \
	  $(if $(SHRINK),--seconds $(SHRINK)) $(if $(QUICK),--quick) $(if $(RECORD),--record)

track-record: ## Measure the planted bugs that re-create public ones, for docs/track-record.md (QUICK=1)
	$(PLANTED) track-record $(if $(QUICK),--quick)

mutants: ## Run mutation tests on the core (N=50 SEED=1 SEEDS=1..1000 SINCE=commit ONLY=3,7)
	cargo run -p quorate-mutants -- --count $(or $(N),50) --seed $(SEED) --seeds $(SEEDS) $(if $(ONLY),--only $(ONLY)) $(call option,--since,SINCE)

coverage: ## Check that the default seeds reach all of the core, or list what other seeds miss (SEEDS=1..10001)
	@sim/coverage.sh $(if $(filter-out file,$(origin SEEDS)),$(SEEDS))

fuzz: ## Fuzz the parsers (TARGET=name SECONDS=120 INPUT=file)
	@TIME="$(SECONDS)" sim/fuzz/fuzz.sh

# In the debug build, which counts allocations. With QUORATE=program SIMULATOR=program nothing is built.
counts: ## Check allocations, system calls, messages and instructions per operation (RECORD=1 updates the bounds)
	$(if $(value QUORATE),,cargo build --workspace --bin quorate --bin quorate-sim)
	@QUORATE="$${QUORATE:-$(BUILT)/quorate}" SIMULATOR="$${SIMULATOR:-$(BUILT)/quorate-sim}" node/scripts/counts.sh

upgrade: ## Test a rolling upgrade from 0.5.0 and 0.6.0 under load (OLD=binary)
	@node/scripts/upgrade.sh

build-times: ## Measure the CPU time of each first result in a fresh clone (ONLY="run replay play edit test" COMMIT=HEAD)
	@.ci/build-times.sh
