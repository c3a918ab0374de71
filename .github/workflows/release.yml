# A tag vVERSION builds the release files and attaches them to a draft release. A manual run only builds them.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        # The build needs 12 GB of memory.
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      # The same Debian release as the Dockerfile. A binary linked with the runner's newer glibc would not run on it.
      image: rust:1.100-bookworm
      # The tests create namespaces and mounts.
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Prepare
        run: |
          apt-get update
          apt-get install -y --no-install-recommends busybox-static ca-certificates dpkg-dev libgssapi-krb5-2 python3 tzdata
          # The packages take their date from git, and another user owns the checkout.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Build
        run: broker/package/release.sh target/packages
      - name: Test
        run: WEIR_BIN=target/dist/weir ./test --inside package-smoke
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.runner }}
          path: target/packages
          if-no-files-found: error

  draft:
    if: github.event_name == 'push'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check weir-*.sha256
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes weir-*
