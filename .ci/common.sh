# Sourced by `run` and `long`: installs the tools, and defines the steps that both use.
# shellcheck shell=bash disable=SC2034
started=$(date +%s)
step() { printf '\n=== %s (%d s) ===\n' "$1" $(($(date +%s) - started)); }

mkdir -p "${CARGO_TARGET_DIR:-target}"
target=$(realpath "${CARGO_TARGET_DIR:-target}")
esker=$target/release/esker bench=$target/release/esker-bench
# Runs a check that may print SKIP lines, and keeps its output so that the end of the run can list them.
logs=$(mktemp -d "$target/ci.XXXXXX")
checks=$logs/checks.log
: >"$checks"
check() { "$@" 2>&1 | tee -a "$checks"; }

# Starts a function in the background; `join NAME` waits for it and prints its output, so that a failure is the last thing in the log.
declare -A running
trap 'kill "${running[@]}" 2>/dev/null || true' EXIT
start() {
    "$1" >"$logs/$1.log" 2>&1 &
    running[$1]=$!
}
join() {
    local status=0
    wait "${running[$1]}" || status=$?
    unset "running[$1]"
    cat "$logs/$1.log"
    return "$status"
}
# Runs a command on processor time that the tests leave. It gets a scheduling group of its own: within the tests' group it would compete
# with the gateway's replay threads, which also run at idle priority.
spare() { setsid -w bash -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec chrt --idle 0 "$@"' _ "$@"; }

need() { # command, Debian package
    command -v "$1" >/dev/null 2>&1 && return
    if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1; then
        apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$2" >/dev/null
    else
        echo "missing: $1 (Debian package $2)" >&2
        exit 1
    fi
}
need cc gcc
need python3 python3
need git git
need kcat kcat
need curl curl
need faketime faketime
need npm npm
need javac default-jdk-headless
need mvn maven
need chromium chromium
for component in rustfmt clippy; do
    cargo "${component/rustfmt/fmt}" --version >/dev/null 2>&1 || rustup component add "$component"
done

export CARGO_TERM_COLOR=never

# Half of the simulator's seeds, and those of the fuzzers and the operations test, derive from the commit.
seed=$((16#$(git rev-parse HEAD | cut -c1-10)))
export ESKER_SIM_FRESH=$seed
# These need minutes of processor time and no clock, so they run apart from the other tests.
simulations=(seeds::many_seeds mutants::each_mutant_is_killed)

# Downloads and builds the Kafka clients.
clients() { bench/kafka/run "$target" --help | sed '/^usage:/,$d'; }

build() {
    step "build"
    cargo build --release --bins --examples
    # Gigabytes of the build still wait for the disk, and every fsync of a server would wait behind them.
    sync
}

# Runs `cargo test ARGS`. All failures are reported in one run, again at its end, and a test binary that hangs is ended.
cargo_test() {
    local host
    host=$(rustc -vV | sed -n 's/^host: //p' | tr 'a-z-' 'A-Z_')
    env "CARGO_TARGET_${host}_RUNNER=timeout --verbose --kill-after=10 1800" cargo test --no-fail-fast "$@" 2>&1 |
        tee "$logs/tests.log" | tee -a "$checks" && return
    step "failed tests"
    sed -n -e '/^failures:$/,/^test result:/p' -e '/has been running for over\|^timeout: /p' "$logs/tests.log" | grep -v '^ *\([0-9]*:\|at\) '
    return 1
}

tolerated() {
    step "skipped, retried or expected to fail"
    grep -E 'SKIP|RETRY|EXPECTED|TOLERATED' "$checks" | sort | uniq -c || echo "nothing"
}
