# SPDX-License-Identifier: Apache-2.0
# make lint says since when code is new: only that is judged.
version: "2"
run:
  build-tags: [e2e, testhooks]
  timeout: 60m # in make test, it gets only the CPU time that the guests leave
linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  settings:
    staticcheck:
      checks: [all, -ST*, -QF*] # the last two are a matter of taste
  exclusions:
    presets: [std-error-handling] # Close, Flush, os.Remove, prints
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
