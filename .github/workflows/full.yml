# Runs the tests that CI leaves out, once a week.
name: Full tests

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/ci.yml
    with:
      targets: test-versions test-full
      minutes: 300
