# Runs the binary with real clients and tools.

part_prepare() { python3 compat-tests/run.py --quick --prepare; }

part_released() { WEIR_BIN=$weir python3 -B -m unittest discover -s tests/released; }

part_clients() {
    check in_folder compat-tests python3 -B -m unittest discover -q -s harness/tests -t .
    check python3 compat-tests/run.py --quick --weir "$weir"
}

part_faults() {
    local nodes kinds=()
    size WEIR_FAULT_NODES 3 "3 5"
    size WEIR_FAULT_SECONDS 0 90
    read -ra nodes <<<"$WEIR_FAULT_NODES"
    [ "$WEIR_FAULT_SECONDS" != 0 ] || kinds=(--only kill partition kill-all)
    cd compat-tests
    check python3 -B -m unittest -q faults.test_checker faults.test_transactions faults.soak.test_levels \
        faults.soak.workloads.test_ledgers
    check python3 -B -m faults --weir "$weir" --nodes "${nodes[@]}" --transactions "${WEIR_FAULT_TRANSACTIONS:-3}" \
        --seconds "$WEIR_FAULT_SECONDS" --seed "${WEIR_FAULT_SEED:-3394099478}" "${kinds[@]}"
    check python3 -B -m faults.partial_cut --weir "$weir"
}

part_tiered() {
    cd compat-tests
    check python3 -B -m unittest -q tiered.test_model
    check python3 -B -m tiered --weir "$optimized_weir"
}

# Uses the binary that users get, unless WEIR_BIN names another one with SQL.
part_soak() {
    local package=$root/target/soak.deb options=(--minutes "${WEIR_SOAK_MINUTES:-120}" --rate "${WEIR_SOAK_RATE:-1}")
    local old=${WEIR_SOAK_OLD:-b3bf4d71}
    [ ! -f "$old" ] || old=$(realpath "$old")
    [ -z "${WEIR_SOAK_SEED:-}" ] || options+=(--seed "$WEIR_SOAK_SEED")
    [ -n "${WEIR_BIN:-}" ] || CARGO_TARGET_DIR=target cargo build --locked --profile dist -p weir-broker --features sql
    broker/package/deb.py "${WEIR_BIN:-target/dist/weir}" "$package"
    in_folder compat-tests python3 -B -m faults.soak --package "$package" --old "$old" "${options[@]}"
}

part_compat() {
    need_node
    need sidekiq:ruby-sidekiq redis-server chromium-headless-shell
    check python3 compat-tests/run.py --weir "$optimized_weir" --broker "${WEIR_COMPAT_BROKER:-compared}"
    check mypy --follow-imports silent --python-executable target/compat/grpc/venv/bin/python kv-layer/clients/python/weir_kv
}

part_scattered() {
    local mode modes=()
    need_node
    need sidekiq:ruby-sidekiq redis-server psql:postgresql-client
    for mode in ${WEIR_SCATTERED_MODES:-steady reassign drain kill}; do modes+=(--scattered "$mode"); done
    check python3 compat-tests/run.py --weir "$optimized_weir" "${modes[@]}"
    check python3 compat-tests/run.py --weir "$sql_binary" "${modes[@]}" --suite sql
}

part_reference() {
    check in_folder tests/docs python3 -B -m unittest -q
    check tests/docs/reference.py --weir "$weir"
}

part_docs() {
    check in_folder bench python3 -B -m unittest -q
    check tests/docs/run.py --weir "$weir"
}

# The whole workspace is selected so that dependencies keep the features they were already built with.
sql_targets=(--locked --workspace --features weir-broker/sql --test queries --test differential)
sql_binary=$root/target/test-build/sql/weir

part_sql_build() {
    local messages=target/test-build/sql/messages.json status=0
    mkdir -p target/test-build/sql
    rm -f "$sql_binary"
    cargo_with_clippy build "${sql_targets[@]}" --bin weir --message-format json >"$messages" || status=$?
    check no_diagnostics "$messages"
    [ "$status" = 0 ]
    strip -o "$sql_binary" target/debug/weir
}

part_memory() { tests/memory/run.py "$sql_binary" everything; }

part_sql() {
    need psql:postgresql-client
    RUSTC_WORKSPACE_WRAPPER=$root/tests/rustc-with-clippy \
        check python3 -B compat-tests/sql/differential/with_postgres.py cargo test "${sql_targets[@]}"
    sql_clients "$sql_binary"
    size WEIR_EXACT_TABLES 16 40
    WEIR_BIN=$sql_binary PYTHONPATH=tests/released check python3 -B -m unittest discover -q -s tests/exact
    [ "${WEIR_TEST_SIZE:-}" != full ] || check python3 compat-tests/run.py --broker weir --weir "$sql_binary" --suite sql_views
}

sql_clients() {
    need psql:postgresql-client jq
    check python3 compat-tests/run.py --broker weir --weir "$1" --suite sql --suite sql_differential
    check tests/docs/run.py --weir "$1" --feature sql docs/tables/sql.md
}
