# Runs one command of `cargo xtask` as root on Debian 12, whose glibc is then the oldest that the released programs need.
name: xtask

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      runner:
        type: string
        default: ubuntu-24.04

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ inputs.runner }}
    timeout-minutes: 300
    container:
      image: rust:1-bookworm
      # Tests make namespaces and mounts, and Kubernetes cannot keep its containers on the container's own overlay.
      options: --privileged --init --shm-size 1g --volume /cache
    env:
      CARGO_TARGET_DIR: /cache/target
      CCACHE_DIR: /cache/ccache
      CARGO_INCREMENTAL: "0"
      COMMAND: ${{ inputs.command }}
    steps:
      - uses: actions/checkout@v5
        with:
          # `soak` needs the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: /cache/ccache
          key: ccache-${{ inputs.runner }}-${{ inputs.command }}-${{ hashFiles('Cargo.lock') }}
          restore-keys: ccache-${{ inputs.runner }}-${{ inputs.command }}-
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      # The Python of actions/setup-python needs a newer glibc than Debian 12 has, and Debian's Maven is too old for the Java SDK.
      - run: |
          git config --system --add safe.directory '*'
          apt-get update
          apt-get install --yes --no-install-recommends ccache maven
          micromamba create --yes --prefix /opt/python --channel conda-forge python=3.15
          ln --symbolic /opt/python/bin/python3 /usr/local/bin/
          mvn --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack \
            -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=/opt
          printf '%s\n' /opt/apache-maven-3.10.3/bin /usr/lib/ccache >>"$GITHUB_PATH"
      - run: cargo xtask "$COMMAND"
      - if: inputs.command == 'dist'
        uses: actions/upload-artifact@v4
        with:
          name: dist-${{ runner.arch }}
          path: /cache/target/dist
          if-no-files-found: error
      - if: inputs.command == 'site'
        uses: actions/upload-pages-artifact@v3
        with:
          path: /cache/target/site
