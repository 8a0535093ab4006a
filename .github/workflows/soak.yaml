name: Soak
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # A job may take six hours, so each part has its own.
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - id: list
        run: |
          sh bin/setup unit
          bin/node -p '"names=" + JSON.stringify(require("./test/soak/runner/parts.ts").parts.map(({ name }) => name))' >>"$GITHUB_OUTPUT"
  soak:
    needs: parts
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v5
        with: { fetch-depth: 0, persist-credentials: false }
      - run: .ci/in-debian npm run soak -- --full "$PART"
        env:
          PART: ${{ matrix.part }}
