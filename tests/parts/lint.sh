# Formatters and linters run on all code, type checkers on source only.

part_lint() {
    check no_diagnostics "$build_messages"
    check cargo fmt --all --check
    check cargo fmt --manifest-path compat-tests/rust/Cargo.toml --check
    check cargo fmt --manifest-path compat-tests/redis/clients/rust/Cargo.toml --check
    check "$tools/bin/cargo-deny" --workspace --log-level error check bans licenses sources
    check lint_lock_files
    # The published crates.
    check cargo package --quiet --locked --allow-dirty --no-verify -p weir-storage -p weir-consensus -p weir-balance \
        -p weir-metadata -p weir-tiered-storage -p weir-node -p weir-security -p weir-client -p weir-model \
        -p weir-wire-validation -p weir-text -p weir-tables -p weir-settings -p weir-derive -p weir
    check "$tools/bin/ruff" check --quiet
    # Packages are also built with an older Python than the tests need.
    check mypy --python-version 3.10 broker/package/*.py
    check mypy bench/scenarios/{two_builds,metadata_age,commits,views,table_memory}.py \
        bench/scenarios/{group_memory,lookups,redis_scripts,redis_strings,scaling,side_by_side,sql_http}.py
    # The tests do not install DuckDB or psycopg for this.
    check mypy --follow-imports=silent --disable-error-code import-not-found bench/scenarios/{scans,tpch}.py
    MYPYPATH=compat-tests check mypy --follow-imports=silent -m harness.controllers
    MYPYPATH=compat-tests:bench check mypy --follow-imports=silent bench/scenarios/{features,rebalance,tiered}.py \
        bench/runner/{feature_page,tiered_*,raw_clients,s3_mock}.py
    MYPYPATH=compat-tests:bench check mypy --follow-imports=silent bench/runner/{warm_client,headlines,bars,scenarios}.py
    MYPYPATH=tests/released check mypy tests/docs/reference.py tests/docs/run.py
    check mypy tests/memory/run.py
    check lint_shell
    check format_go
    check lint_go
    check python3 -B -m unittest discover -q -s tests/parts
    check python3 -B -m unittest discover -q -s tests/structure
}

# No test builds the workspaces in bench/, whose lock files also list the dependencies of Weir's crates.
lint_lock_files() {
    git ls-files -z 'bench/*/Cargo.toml' | xargs -0 -n1 cargo update --quiet --workspace --locked --manifest-path
}

lint_shell() { git grep -lzE '^#!.*sh$' | xargs -0 "$tools/bin/shellcheck" --external-sources --check-sourced; }

# `gofmt -l` fails only on syntax errors, not on the files that it lists.
format_go() {
    local unformatted
    unformatted=$(git ls-files -z '*.go' | xargs -0 gofmt -l)
    [ -n "$unformatted" ] || return 0
    echo "test: run gofmt on $unformatted" >&2
    return 1
}

lint_go() {
    cd compat-tests/go
    # The flags of harness/go.py, so that its compiled dependencies are reused.
    CGO_ENABLED=0 go vet -trimpath '-gcflags=all=-l -dwarf=false' ../faults/clients/*.go
    CGO_ENABLED=0 go vet -trimpath '-gcflags=all=-l -dwarf=false' ../../bench/go/*.go
}
