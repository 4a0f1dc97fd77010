# SPDX-License-Identifier: Apache-2.0
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run test-all
      artifact: results
      files: bin/results
