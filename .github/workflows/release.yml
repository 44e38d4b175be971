# Publishes the release of a tag. CONTRIBUTING.md lists the accounts and secrets that it needs.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask publish check
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
          TWINE_PASSWORD: ${{ secrets.TWINE_PASSWORD }}
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}
          OCI_REGISTRY: ${{ vars.OCI_REGISTRY }}
          OCI_USERNAME: ${{ secrets.OCI_USERNAME || github.actor }}
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD || github.token }}
          GH_TOKEN: ${{ github.token }}
      - run: cargo xtask deny --advisories

  gate:
    needs: check
    uses: ./.github/workflows/xtask.yml
    with:
      command: ci

  dist:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    uses: ./.github/workflows/xtask.yml
    with:
      command: dist
      runner: ${{ matrix.runner }}

  # A job for each registry gets only that registry's secrets, and can be run again on its own.
  publish:
    needs: [gate, dist]
    strategy:
      fail-fast: false
      matrix:
        part: [crates, pypi, npm, maven, go, oci]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: ${{ matrix.part == 'go' }}
      - uses: actions/download-artifact@v5
        with:
          path: ${{ runner.temp }}/dist
      - uses: mamba-org/setup-micromamba@v2
      - if: matrix.part == 'maven'
        uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - if: matrix.part == 'maven'
        run: |
          mvn --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack \
            -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin "-DoutputDirectory=$RUNNER_TEMP"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
      - if: matrix.part == 'npm'
        uses: actions/setup-node@v5
        with:
          node-version: "26"
      - run: cargo xtask publish "$PART" "$RUNNER_TEMP/dist"
        env:
          PART: ${{ matrix.part }}
          CARGO_REGISTRY_TOKEN: ${{ matrix.part == 'crates' && secrets.CARGO_REGISTRY_TOKEN || '' }}
          TWINE_PASSWORD: ${{ matrix.part == 'pypi' && secrets.TWINE_PASSWORD || '' }}
          NPM_TOKEN: ${{ matrix.part == 'npm' && secrets.NPM_TOKEN || '' }}
          CENTRAL_USERNAME: ${{ matrix.part == 'maven' && secrets.CENTRAL_USERNAME || '' }}
          CENTRAL_PASSWORD: ${{ matrix.part == 'maven' && secrets.CENTRAL_PASSWORD || '' }}
          MAVEN_GPG_KEY: ${{ matrix.part == 'maven' && secrets.MAVEN_GPG_KEY || '' }}
          MAVEN_GPG_PASSPHRASE: ${{ matrix.part == 'maven' && secrets.MAVEN_GPG_PASSPHRASE || '' }}
          OCI_REGISTRY: ${{ vars.OCI_REGISTRY }}
          OCI_USERNAME: ${{ secrets.OCI_USERNAME || github.actor }}
          OCI_PASSWORD: ${{ matrix.part == 'oci' && (secrets.OCI_PASSWORD || github.token) || '' }}

  github:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: ${{ runner.temp }}/dist
      - uses: mamba-org/setup-micromamba@v2
      - run: cargo xtask publish github "$RUNNER_TEMP/dist"
        env:
          GH_TOKEN: ${{ github.token }}
