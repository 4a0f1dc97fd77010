# SPDX-License-Identifier: Apache-2.0
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  evidence:
    uses: ./.github/workflows/run.yml
    with:
      command: make evidence
      artifact: evidence
      files: bin/evidence
  installation:
    strategy:
      fail-fast: false
      matrix:
        trial: [packages-test, ansible-test]
    uses: ./.github/workflows/run.yml
    with:
      command: make trial T=${{ matrix.trial }}
