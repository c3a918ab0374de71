# Builds and runs the Rust tests. Every part uses the same packages, features and profile, so nothing is compiled twice.

# Cargo's report of the build, whose warnings `lint` checks.
build_messages=$root/target/test-build/messages.json
# A copy, because a build with other features replaces target/debug/weir.
test_binary=$root/target/test-build/weir
weir=$(realpath -m "${WEIR_BIN:-$test_binary}")
optimized_weir=$(realpath -m "${WEIR_BIN:-target/installed/bin/weir}")

cargo_with_clippy() { RUSTC_WORKSPACE_WRAPPER=$root/tests/rustc-with-clippy cargo "$@"; }
cargo_test() { cargo_with_clippy test --locked --workspace --exclude 'weir-sql*' --no-fail-fast "$@"; }

part_build() {
    mkdir -p target/test-build
    rm -f "$test_binary"
    if ! cargo_test --no-run --tests --examples --message-format json >"$build_messages"; then
        no_diagnostics "$build_messages"
        return 1
    fi
    strip -o "$test_binary" target/debug/weir
}

# Prints the compiler's errors and warnings from Cargo's report, and fails if there are any.
no_diagnostics() {
    python3 - "$1" <<'END'
import json, sys
lines = map(json.loads, open(sys.argv[1]))
sys.exit("".join(dict.fromkeys(line["message"]["rendered"] for line in lines if line["reason"] == "compiler-message")) or 0)
END
}

# The manual's install command.
part_release() {
    rm -f target/installed/bin/weir
    cargo install --locked --quiet --force --path broker --root target/installed
    target/installed/bin/weir --version
}

# `cargo install` and the packages lack the test features that every other build here has.
part_install_check() { cargo check --locked --quiet -p weir-broker; }

# The README's test command.
part_quick() { cargo_with_clippy test --locked --no-fail-fast; }

# The tests that `quick` and the other parts leave. weir-quick-tests is selected for its features.
part_rust() {
    local tested=(--exclude=weir-{storage,consensus,node,tables,coordinator,bench})
    size PROPTEST_CASES 64 256
    check cargo_test "${tested[@]}" --exclude=weir-tests --quiet --lib --test={command,embedded,memory,remote} -- \
        --include-ignored --test-threads=$(($(nproc) + 1))
    check cargo_test "${tested[@]}" --quiet --doc
    # `build` leaves this target out, so `lint` does not see its warnings.
    check no_diagnostics <(cargo_test "${tested[@]}" --exclude=weir-tests --no-run --test command --message-format json)
}

part_simulations() {
    size WEIR_CLUSTER_SEEDS 40 200
    size WEIR_TRANSACTIONS_SEEDS 10 30
    size WEIR_COMBINED_SEEDS 128 800
    # Their clock is simulated, so they can yield to tests that have timeouts.
    renice -n 19 -p $$ >/dev/null
    cargo_test --test simulations
}

part_fuzz() {
    size WEIR_FUZZ_INPUTS 2000 20000
    cargo_test --test replay
}

part_crash() {
    size WEIR_KILLS 5 20
    size WEIR_POWER_CUTS 10 20
    size WEIR_CLUSTER_KILLS 3 6
    WEIR_BIN=$weir cargo_test --test self_test --test crash -- --test-threads=3
}

part_hostile() {
    WEIR_BIN=$weir check cargo_test --test hostile -- --test-threads=2 --skip attacks::
    check tests/memory/run.py "$weir" redis multi_get forwarding streams grpc_streams subscribers
}

# These assert on latency under overload, which needs an optimized binary.
part_attacks() { WEIR_BIN=$optimized_weir cargo_test --test hostile -- --test-threads=1 attacks::; }

part_features() {
    local feature
    for feature in client embedded; do
        check cargo check --quiet --locked -p weir --no-default-features --features "$feature"
    done
}

# Runs the code that macOS gets on Linux: the end-to-end tests without /proc and /sys, and the unit tests of what differs.
part_portability() {
    export RUSTC_WORKSPACE_WRAPPER=$root/tests/rustc-portable
    check cargo --config "target.'cfg(unix)'.runner=['$root/tests/without-proc']" test --locked --quiet --test end_to_end
    check cargo test --locked --quiet --no-fail-fast --package=weir-{quick-tests,broker,storage,network,kafka} --lib -- \
        disk::real disk::tests host:: peer_port:: differ_only_in_case
}

# Type-checks for macOS. Nothing is linked, so `true` replaces the cross-compilers. The cc crate detects it as MSVC, for which
# mimalloc is compiled as C++.
part_macos() {
    local mac=aarch64-apple-darwin
    toolchains rustup
    rustup target add "$mac"
    CC_aarch64_apple_darwin=true CXX_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
        cargo check --locked --quiet --target-dir target/macos --target "$mac" -p weir -p weir-broker
}

part_simulate() { simulate_seeds 0 "${WEIR_CLUSTER_SEEDS:-5000}"; }

# `simulate_seeds FIRST COUNT`. In batches, because the process keeps some memory for each seed.
simulate_seeds() {
    local first=$(($1 + ${WEIR_CLUSTER_FIRST:-0})) all=$2 batch=2500 from
    for ((from = 0; from < all; from += batch)); do
        nice -n 19 cargo run --locked --release --quiet -p weir-tests --bin simulate -- \
            --from $((first + from)) --seeds $((all - from < batch ? all - from : batch))
    done
}

# The crashes wait much of the time. The simulation runs beside them at the lowest priority, and takes the CPU that they leave.
part_durability() {
    local simulation status=0 first_combined=10000000000 jobs=()
    cargo_test --quiet --no-run --test crash
    simulate_seeds "$first_combined" "${WEIR_CLUSTER_SEEDS:-20000}" &
    simulation=$!
    start_crashes WEIR_POWER_CUTS 2000 power_cuts::acknowledged_records_survive_power_cuts
    start_crashes WEIR_CLUSTER_POWER_CUTS 200 cluster_power_cuts::acknowledged_records_survive_cluster_power_cuts
    wait_for_all "${jobs[@]}" || status=1
    # Afterwards, because a broker that is short of CPU does little before it is killed.
    jobs=("$simulation")
    start_crashes WEIR_KILLS 500 kills::acknowledged_records_survive_kills
    wait_for_all "${jobs[@]}" || status=1
    return "$status"
}

wait_for_all() {
    local job status=0
    for job in "$@"; do wait "$job" || status=1; done
    return "$status"
}

# `start_crashes VARIABLE DEFAULT TEST` splits a campaign between two processes, and adds them to `jobs`. Each draws and prints a seed.
start_crashes() {
    local all=${!1:-$2} count
    for count in $((all / 2)) $((all - all / 2)); do
        [ "$count" -gt 0 ] || continue
        (
            unset WEIR_CRASH_SEED
            export "$1=$count"
            # Fails also if there is no such test.
            WEIR_BIN=$optimized_weir cargo_test --quiet --test crash -- --nocapture --exact "$3" | grep -F 'ok. 1 passed' && exit
            echo "test: FAILED: $3" >&2
            exit 1
        ) &
        jobs+=($!)
    done
}

part_reseed() { WEIR_SEARCH_SEEDS=${WEIR_SEARCH_SEEDS:-1000} cargo_test --test simulations -- --nocapture planted::; }

part_libfuzzer() {
    local target
    [ -x "$tools/bin/cargo-fuzz" ] || cargo install --locked --quiet --root "$tools" cargo-fuzz@0.13.2
    for target in frames requests rows batches files commands peers; do
        mkdir -p "target/fuzz/$target"
        # New inputs go to target/fuzz. libFuzzer's entropic schedule would spend a third of the time on its own bookkeeping.
        WEIR_FUZZ_HISTORY_DIR=target/fuzz WEIR_FUZZ_COUNTS=$root/target/fuzz/counts \
            check "$tools/bin/cargo-fuzz" run --fuzz-dir tests/fuzz --sanitizer none --no-trace-compares --features libfuzzer \
            "$target" "target/fuzz/$target" "tests/fuzz/corpus/$target" -- \
            -max_total_time="${WEIR_FUZZ_SECONDS:-60}" -timeout=20 -rss_limit_mb=1024 -entropic=0 -print_final_stats=1
    done
}
