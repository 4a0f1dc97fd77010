# SPDX-License-Identifier: Apache-2.0
# Runs a command in the environment that the tests need: as root on Debian, with namespaces and the runner's devices.
name: run

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      artifact:
        description: The name under which the files are kept, also after a failure
        type: string
        default: ""
      files:
        type: string
        default: ""

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ inputs.artifact == 'evidence' && vars.LARGE_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 360
    container:
      image: buildpack-deps:bookworm # has git, make and the C compiler
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the linter and the tests of upgrades need older commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # a release must not be built from what another run has left
      - name: Install the tools
        run: |
          git config --global --add safe.directory '*'
          make tools
          # A container does not see the loop devices that the kernel makes later, and parallel labs need more than eight.
          for n in $(seq 0 63); do [ -e "/dev/loop$n" ] || mknod "/dev/loop$n" b 7 "$n"; done
      - name: Install micromamba, which gets the S3 servers of the archive's trial
        if: inputs.artifact == 'evidence'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
          TANDEM_CI: "1"
        run: bash -eo pipefail -c "$COMMAND"
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() && inputs.artifact != '' }}
        with:
          name: ${{ inputs.artifact }}
          path: ${{ inputs.files }}
