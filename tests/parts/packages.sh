# Builds packages from a binary, installs them, and produces and consumes through them.

part_package() {
    need dpkg-shlibdeps:dpkg-dev skopeo systemd-analyze:systemd krb5kdc:krb5-kdc kadmin.local:krb5-admin-server kinit:krb5-user
    need_package busybox-static
    need_node
    pip_install -r broker/package/tests/requirements.txt
    [ -x "$tools/prometheus/usr/bin/prometheus" ] || in_folder "$tools" unpack_prometheus
    PATH=$PATH:$tools/helm/bin:$tools/actionlint/bin
    check need_conda helm kubernetes-helm=4.2.0
    check need_conda actionlint actionlint=1.7.12
    check actionlint -shellcheck "$tools/bin/shellcheck" .github/workflows/*.yml
    check test_installed "$optimized_weir"
    cd broker/package
    WEIR_BIN=$optimized_weir check "$tools/bin/python" -m unittest \
        tests.test_{image,clusters,chart,system_calls,monitoring,traces,release}
    WEIR_BIN=$optimized_weir check python3 -m tests.throwaway "$tools/bin/python" -m unittest tests.setups.test_setups
    WEIR_BIN=$optimized_weir check python3 -m tests.throwaway python3 -m unittest tests.debian
    check tests/testcontainers/prepare.sh
    WEIR_BIN=$optimized_weir check python3 -m tests.throwaway "$tools/bin/python" -m unittest \
        tests.test_kerberos tests.testcontainers.test_modules
}

# Compression takes most of the time, and much of a debug binary is symbols.
part_package_smoke() {
    mkdir -p target/package-smoke
    strip -o target/package-smoke/weir "$weir"
    test_installed "$root/target/package-smoke/weir"
}

# Does not depend on `setup`, because the release workflow has no Java or Go.
test_installed() {
    need dpkg-shlibdeps:dpkg-dev update-ca-certificates:ca-certificates openssl mount unshare:util-linux
    need_package tzdata
    need_package libgssapi-krb5-2
    python3 -c 'import ensurepip' 2>/dev/null || apt_install python3-venv
    [ -x "$tools/s3/bin/pip" ] || python3 -m venv "$tools/s3"
    "$tools/s3/bin/python" -m pip install -q --disable-pip-version-check --no-compile --no-deps -r compat-tests/moto/requirements.txt
    # Downloads the crates whose licences the packages include; the tests have no network.
    python3 broker/package/licences.py /dev/null
    WEIR_BIN=$1 in_folder broker/package python3 -m tests.throwaway "$tools/s3/bin/python" -m unittest tests.installed
}

# For a Debian package that no command identifies.
need_package() { dpkg-query --status "$1" 2>/dev/null | grep '^Status: .* installed' >/dev/null || apt_install "$1"; }

# For tools that Debian does not package: `need_conda COMMAND PACKAGE`.
need_conda() {
    command -v "$1" >/dev/null && return
    command -v micromamba >/dev/null || toolchains "$1" || return
    micromamba create --yes --quiet --prefix "$tools/$1" --channel conda-forge "$2"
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

# Builds what the release workflow builds.
part_ship_packages() {
    need dpkg-shlibdeps:dpkg-dev
    need_package busybox-static
    need_package libgssapi-krb5-2
    broker/package/release.sh target/packages
    WEIR_BIN=$root/target/dist/weir check ./test --inside package
    WEIR_BIN=$root/target/dist/weir check ./test --inside testing
    sql_clients target/dist/weir
}
