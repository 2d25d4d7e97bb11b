name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # vulnerabilities are also found in code that has not changed

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: golang:1.27-bookworm # the tests install Debian's packages
      options: --privileged # for network namespaces, FUSE and mounts
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the compatibility checks build earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Install micromamba
        uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
      - run: make release-check
        if: github.event_name == 'schedule'

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
          check-latest: true
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 ./...
