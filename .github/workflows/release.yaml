name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yaml
  release:
    needs: test
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with: { persist-credentials: false }
      - name: The tag names the version in package.json
        run: test "$GITHUB_REF_NAME" = "v$(jq -r .version package.json)"
      - run: .ci/in-debian env BATON_PINNED_ONLY=true npm run package
      - run: |
          awk -v version="${GITHUB_REF_NAME#v}" '/^## / { shown = $2 == version; next } shown' CHANGELOG.md |
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file - release/*
        env:
          GH_TOKEN: ${{ github.token }}
