# All there is to remember. `make` lists it.

# A RUSTFLAGS of your own makes cargo ignore .cargo/config.toml, and with it the flag without which
# nothing is simulated. Even an empty one does.
ifneq ($(strip $(RUSTFLAGS)),)
export RUSTFLAGS := $(RUSTFLAGS) --cfg madsim
else
unexport RUSTFLAGS
endif

SEED ?= 1
SEEDS ?= 1..1000
ENGINE ?= madsim
WORKSPACE = --workspace $(if $(FEATURES),--features $(FEATURES))

# A run with a planted bug (BUG=name) uses a copy of the source that contains all bugs. RELEASE=1 optimizes it fully.
BUGS = cargo run -q -p quorate-bugs --
PLANTED = $(BUGS) cargo run -q $(if $(RELEASE),--release) -p quorate-sim --
BY_CARGO = cargo run --release -q -p quorate-sim --
# PGO=1 takes a second build, which a long search pays back.
UNPLANTED = $(if $(PGO),program=$$(.cargo/pgo.sh quorate-sim) && "$$program",$(BY_CARGO))
SIMULATE = $(if $(BUG),$(PLANTED),$(UNPLANTED))

.PHONY: help run play exercise test check fix traces sim mutants startup exhaust shrink sweep explore bugs fuzz coverage bench counts torment upgrade kubernetes dist

help: ## list these targets
	@awk -F ':.*## ' '/^[a-z]+:.*## / {printf "make %-10s %s\n", $$1, $$2}' $(firstword $(MAKEFILE_LIST))

run: ## show three members losing their leader, then stay up (ONCE=1: stop; BASE_PORT=2379)
	@node/scripts/show.sh

play: ## a cluster in the browser, to learn Raft with (PORT=8000; ONCE=1: only build target/play/index.html)
	@sim/play/play.sh

exercise: ## write one function of Raft in exercises/N, and have the simulator grade it (N=1..6)
	@$(BUGS) exercise "$(N)" exercises $(WORKSPACE)

test: ## run all tests, the simulated clusters among them (FEATURES=package/feature)
	cargo test $(WORKSPACE)

check: ## read only: format, lints, docs and what they point to, and that the core needs no std (FEATURES as above)
	@docs/check.sh
	$(BUGS) check
	cargo fmt --all --check
	cargo clippy $(WORKSPACE) --all-targets --locked -- -D warnings
	RUSTDOCFLAGS="$(RUSTDOCFLAGS) --cfg madsim -D warnings -A rustdoc::private_intra_doc_links" \
	  cargo doc $(WORKSPACE) --no-deps --locked --document-private-items
	@! grep -rnE --include='*.rs' --exclude=tests.rs '(^|[^[:alnum:]_:])(std::|extern crate std)' core/src \
	  || { echo 'core/ must do without std: use core or alloc' >&2; false; }
	@grep -q '^#!\[no_std\]' core/src/lib.rs

fix: ## write: format, and what clippy can mend by itself
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all

traces: ## record the golden transcripts anew, to be reviewed like code
	INSTA_UPDATE=always cargo test -p quorate-core --test suite traces::

mutants: ## make small mistakes in the core, and count what finds them (N=50 SEED=1 SEEDS=1..1000 ONLY=3,7)
	cargo run -q -p quorate-mutants -- --count $(or $(N),50) --seed $(SEED) --seeds $(SEEDS) $(if $(ONLY),--only $(ONLY))

sim: ## run one seed and tell its story (SEED=1 ENGINE=madsim|raw BUG=name PLAN=file HTML=out.html WORLD=name)
	$(SIMULATE) run $(if $(PLAN),--plan $(PLAN),--seed $(SEED)) --engine $(ENGINE) $(if $(BUG),--bug $(BUG)) $(if $(WORLD),--world '$(WORLD)') $(if $(HTML),--quiet --html $(HTML))

shrink: ## take out of a failing plan what it can do without (SEED=1 | PLAN=file; BUG=name OUT=file)
	$(SIMULATE) shrink $(if $(PLAN),--plan $(PLAN),--seed $(SEED)) $(if $(BUG),--bug $(BUG)) $(if $(OUT),--out $(OUT))

startup: ## run a startup plan: stale directories, forced clusters, restores (SEED=1 | SEEDS=1..1000 | PLAN=file)
	$(BY_CARGO) startup $(if $(PLAN),--plan $(PLAN),$(if $(filter-out file,$(origin SEEDS)),--seeds $(SEEDS),--seed $(SEED)))

exhaust: ## try everything that can happen to a small cluster (BOUNDS="--timeouts 3 .." BUG=name)
	$(SIMULATE) exhaust $(or $(BOUNDS),--all) $(if $(BUG),--bug $(BUG))

sweep: ENGINE = raw
sweep: ## run many seeds (SEEDS=1..1000 ENGINE=raw|madsim BUG=name PGO=1)
	$(SIMULATE) sweep --seeds $(SEEDS) --engine $(ENGINE) $(if $(BUG),--bug $(BUG))

explore: ## search for failures, guided by what runs have reached (MINUTES=10 SEED=n BUG=name COMPARE=20 PGO=1)
	$(if $(COMPARE),$(PLANTED),$(SIMULATE)) explore --minutes $(or $(MINUTES),10) \
	  $(if $(filter-out file,$(origin SEED)),--seed $(SEED)) $(if $(BUG),--bug $(BUG)) $(if $(COMPARE),--compare $(COMPARE))

# QUICK=1 begins with the recorded seed of each bug, RECORD=1 records those that find one.
bugs: ## build with planted bugs, find every one of them, and shrink what found it (BUG=name SHRINK=seconds QUICK=1 RECORD=1 RELEASE=1)
	$(PLANTED) bugs $(if $(BUG),--bug $(BUG)) \
	  $(if $(SHRINK),--seconds $(SHRINK)) $(if $(QUICK),--quick) $(if $(RECORD),--record)

fuzz: ## search for inputs that parsers read wrongly (TARGET=name SECONDS=120 INPUT=file)
	@TARGET="$(TARGET)" TIME="$(SECONDS)" INPUT="$(INPUT)" sim/reached/fuzz.sh

coverage: SEEDS = 1..10001
coverage: ## run many seeds, and list the lines of the core that none has reached (SEEDS=1..10001)
	@sim/coverage.sh $(SEEDS)

bench: ## compare with Debian's etcd, or another (QUICK=1: two minutes instead of 25; ETCD=program; GROWTH=1: curves instead; PGO=1)
	@$(if $(PGO),QUORATE=$$(.cargo/pgo.sh quorate) && export QUORATE && )node/scripts/$(if $(GROWTH),growth,bench).sh

# In the debug build, which counts allocations. With QUORATE=program SIMULATOR=program nothing is built.
counts: ## hold allocations, system calls, messages and instructions of an operation against bounds (RECORD=1: new ones)
	$(if $(QUORATE),,cargo build -q --workspace --bin quorate --bin quorate-sim)
	@QUORATE="$(or $(QUORATE),$(BUILT)/quorate)" SIMULATOR="$(or $(SIMULATOR),$(BUILT)/quorate-sim)" node/scripts/counts.sh

upgrade: ## upgrade a cluster of each earlier release under load, one member at a time (OLD=binary)
	@node/scripts/upgrade.sh

kubernetes: ## run a Kubernetes control plane on three members through failures and a restore (KUBE=directory QUORATE=binary)
	@node/scripts/kubernetes.sh

dist: ## make archives to install elsewhere, in dist/ (ARCH=amd64|arm64; PGO=1: a quicker program, from two builds)
	@node/scripts/dist.sh
	@$(if $(filter arm64,$(ARCH)),,node/scripts/check_dist.sh)

# Ours is tormented in its debug build, which finds overflows and takes a fraction of the time to build.
# With QUORATE=program nothing is built: the tests have built the judge.
BUILT = $(or $(CARGO_TARGET_DIR),target)/debug
torment: ## torment a real cluster and judge it (MINUTES=2 ETCD=command SEED=n FAULTS=kill,pause,cut,disk,flip,wipe,old)
	$(if $(QUORATE),,cargo build -q --workspace --bin torment $(if $(ETCD),,--bin quorate))
	@$(BUILT)/torment --server "$(or $(ETCD),$(QUORATE),$(BUILT)/quorate)" --promises $(if $(ETCD),etcd,quorate) \
	  --minutes $(or $(MINUTES),2) $(if $(filter-out file,$(origin SEED)),--seed $(SEED)) $(if $(FAULTS),--faults $(FAULTS))
