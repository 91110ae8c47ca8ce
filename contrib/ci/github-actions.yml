# Deploys every push to main, and reports the result in the run and in the merged pull request.
#
# 1. Save this file as .github/workflows/deploy.yml.
# 2. Create the credentials:
#      claudecluster operator create ci --role app-deployer --service shop
# 3. Store the content of that file as the secret CLAUDECLUSTER_CONFIG of the environment "production".
# 4. Set the variables CLAUDECLUSTER_DEB_URL and CLAUDECLUSTER_DEB_SHA256 to your copy of the package.
# 5. Set NODE_VERSION below to what `node --version` prints on the hosts. A host without Node.js uses 26, from the package.
#
# The runner has to reach one voter, directly or through HTTPS_PROXY.
name: deploy

on:
  push:
    branches: [main]
  workflow_dispatch:
    inputs:
      rollback:
        description: Return to the previous release
        type: boolean
        default: false

# Cancelling a run would not stop its deployment, and the cluster refuses a second one. Without `queue`, a push would
# cancel the run that waits, which may be a rollback.
concurrency:
  group: deploy-shop
  cancel-in-progress: false
  queue: max

env:
  NODE_VERSION: 26

permissions:
  contents: read
  pull-requests: write

defaults:
  run:
    shell: bash

jobs:
  deploy:
    runs-on: ubuntu-24.04
    environment: production
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          lfs: ${{ !inputs.rollback }}
          submodules: ${{ inputs.rollback && 'false' || 'recursive' }}

      - name: Install the claudecluster client
        working-directory: ${{ runner.temp }}
        env:
          URL: ${{ vars.CLAUDECLUSTER_DEB_URL }}
          SHA256: ${{ vars.CLAUDECLUSTER_DEB_SHA256 }}
        run: |
          curl -fsSL --retry 3 -o client.deb "$URL"
          echo "$SHA256  client.deb" | sha256sum --check
          dpkg-deb --fsys-tarfile client.deb | sudo tar -x -C / ./usr/bin/claudecluster ./usr/lib/claudecluster

      # Native modules work only with the version of Node.js that they were installed for.
      - uses: actions/setup-node@v5
        if: ${{ !inputs.rollback }}
        with:
          node-version: ${{ env.NODE_VERSION }}

      # Hosts build nothing. Replace this with your build, for their system and architecture.
      - name: Build
        if: ${{ !inputs.rollback }}
        run: npm ci --omit=dev

      - name: Deploy
        if: ${{ !inputs.rollback }}
        env:
          CLAUDECLUSTER_CONFIG: ${{ secrets.CLAUDECLUSTER_CONFIG }}
        # With `install` or `build`, drop --version, so that an empty commit reuses its release and any block.
        run: claudecluster deploy --yes --version "${GITHUB_SHA::12}" --summary "$RUNNER_TEMP/summary.md"

      - name: Roll back
        if: ${{ inputs.rollback }}
        env:
          CLAUDECLUSTER_CONFIG: ${{ secrets.CLAUDECLUSTER_CONFIG }}
        run: claudecluster rollback shop --yes --summary "$RUNNER_TEMP/summary.md"

      # The summary quotes output of the application. Everybody who can read the repository sees it.
      - name: Report
        if: ${{ always() }}
        continue-on-error: true
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          [ -s "$RUNNER_TEMP/summary.md" ] || exit 0
          cat "$RUNNER_TEMP/summary.md" >> "$GITHUB_STEP_SUMMARY"
          number=$(gh api "repos/$GITHUB_REPOSITORY/commits/$GITHUB_SHA/pulls" --jq '.[0].number // empty')
          [ -z "$number" ] || gh pr comment "$number" --body-file "$RUNNER_TEMP/summary.md"
