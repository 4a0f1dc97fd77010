# SPDX-License-Identifier: Apache-2.0
# Makes the draft of a release for a tag. See "Cutting a release" in CONTRIBUTING.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/run.yml
    with:
      command: .ci/run test-all

  build:
    uses: ./.github/workflows/run.yml
    with:
      command: make release TAG="$GITHUB_REF_NAME"
      artifact: release
      files: dist/release

  draft:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "tandem ${GITHUB_REF_NAME#v}" --notes "" ./*
