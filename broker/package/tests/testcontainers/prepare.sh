#!/usr/bin/env bash
# Installs Testcontainers for Java, Node.js and Go in target/testcontainers. Python's is in ../requirements.txt.
set -euo pipefail
cd "$(dirname "$0")"
out=$(realpath -m ../../../../target/testcontainers)
rm -rf "$out/jars"
mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory="$out/jars"
javac -proc:none -cp "$out/jars/*" -d "$out" Start.java
npm install --prefix "$out" --loglevel error --ignore-scripts --no-audit --no-fund @testcontainers/kafka@12.2.0
CGO_ENABLED=0 go build -C go -trimpath '-gcflags=all=-l -dwarf=false' -buildvcs=false -o "$out/start-go"
