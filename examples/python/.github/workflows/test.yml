name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-python@v5
        with:
          python-version: '3.15'
      # The tarball that `npm pack` makes in a clone of dstack-node.
      - run: npm install --global ./tools/dstack-node-*.tgz
      - run: dstack dev --compose docker-compose.yaml -- python3 -m unittest
