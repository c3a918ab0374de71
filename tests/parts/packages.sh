# Builds packages from a binary, installs them, and produces and consumes through them.

part_package() {
    need dpkg-shlibdeps:dpkg-dev skopeo systemd-analyze:systemd
    pip_install -r broker/package/tests/requirements.txt
    [ -x "$tools/prometheus/usr/bin/prometheus" ] || in_folder "$tools" unpack_prometheus
    PATH=$PATH:$tools/helm/bin
    check need_helm
    cd broker/package
    WEIR_BIN=$optimized_weir check "$tools/bin/python" -m unittest tests.test_{image,clusters,chart,system_calls,monitoring,traces}
    WEIR_BIN=$optimized_weir check python3 -m tests.throwaway "$tools/bin/python" -m unittest tests.setups.test_setups
    WEIR_BIN=$optimized_weir check python3 -m tests.throwaway python3 -m unittest tests.debian
}

# Debian has no package of it.
need_helm() {
    command -v helm >/dev/null && return
    command -v micromamba >/dev/null || toolchains helm || return
    micromamba create --yes --quiet --prefix "$tools/helm" --channel conda-forge kubernetes-helm=4.2.0
}

# Installing the package would start a service.
unpack_prometheus() {
    [ "$(id -u)" != 0 ] || apt-get update -qq
    apt-get download -qq prometheus
    dpkg-deb -x prometheus_*.deb prometheus
    rm prometheus_*.deb
}

part_testing() {
    need_node
    WEIR_BIN=$optimized_weir broker/package/testing/test
}

# Installs the last commit from outside the checkout, where neither uncommitted files nor its Cargo settings apply.
part_ship_install() {
    need jq
    outside=$(mktemp -d)
    trap 'rm -rf "$outside"' EXIT
    time in_folder "$outside" cargo install --locked --root "$outside" --git "file://$root" weir-broker
    tests/docs/run.py --weir "$outside/bin/weir" README.md docs/getting-started/install.md \
        docs/tables/{overview,http-api,indexes,transactions,ttl}.md
}

# Builds the manual's first Rust program outside the checkout, with the manual's `cargo add` commands and no lock file.
part_ship_embedded() {
    local manual=$root/docs/tables/rust.md
    outside=$(mktemp -d)
    trap 'rm -rf "$outside"' EXIT
    cd "$outside"
    cargo init --quiet --name example
    sed -n "/^cargo add /{s|REPOSITORY|'file://$root'|;p}" "$manual" | bash -e
    awk '/^```/ && inside { exit } inside; /^```rust/ { inside = 1 }' "$manual" >src/main.rs
    time cargo build --quiet --release
    target/release/example | grep -x 'ana is 31'
}

# The build command is the one in docs/getting-started/install.md and the Dockerfile.
part_ship_packages() {
    cargo build --locked --release -p weir-broker --features sql
    WEIR_BIN=$root/target/release/weir check ./test --inside package
    WEIR_BIN=$root/target/release/weir check ./test --inside testing
    sql_clients target/release/weir
}
