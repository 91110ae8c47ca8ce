# Deploys every push to main, and reports the result in the run and in the merged pull request.
#
# 1. Save this file as .github/workflows/deploy.yml.
# 2. Create the credentials:
#      claudecluster operator create ci --role app-deployer --service shop
# 3. Store the content of that file as the secret CLAUDECLUSTER_CONFIG of the environment "production".
# 4. Set the variable CLAUDECLUSTER_GIT_URL to the repository of claudecluster, at the commit that your cluster runs:
#      git+https://git.example.com/claudecluster.git#COMMIT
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
  # With `install` or `build` in the manifest, a host builds the project. To build on the runner instead, name the
  # Node.js that runs your service on the hosts, such as "26". Native modules work only with that version.
  BUILD_NODE_VERSION: ""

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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          lfs: ${{ !inputs.rollback }}
          submodules: ${{ inputs.rollback && 'false' || 'recursive' }}

      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false

      # The client stays outside the checkout, which `deploy` uploads. Its command keeps this Node.js, whichever one
      # later steps select.
      - name: Install the claudecluster client
        working-directory: ${{ runner.temp }}
        env:
          CLAUDECLUSTER_GIT_URL: ${{ vars.CLAUDECLUSTER_GIT_URL }}
        run: |
          client="$RUNNER_TEMP/claudecluster"
          mkdir -p "$client/bin"
          npm install --prefix "$client" --allow-git=root --no-audit "${CLAUDECLUSTER_GIT_URL:?set this variable of the repository}"
          printf '#!/bin/bash\nexec %q %q "$@"\n' "$(command -v node)" "$client/node_modules/.bin/claudecluster" > "$client/bin/claudecluster"
          chmod +x "$client/bin/claudecluster"
          echo "$client/bin" >> "$GITHUB_PATH"

      - uses: actions/setup-node@v7
        if: ${{ !inputs.rollback && env.BUILD_NODE_VERSION != '' }}
        with:
          node-version: ${{ env.BUILD_NODE_VERSION }}

      # Replace this with your build, for the system and architecture of the hosts.
      - name: Build on the runner
        if: ${{ !inputs.rollback && env.BUILD_NODE_VERSION != '' }}
        run: npm ci --omit=dev

      - name: Deploy
        if: ${{ !inputs.rollback }}
        env:
          CLAUDECLUSTER_CONFIG: ${{ secrets.CLAUDECLUSTER_CONFIG }}
        run: claudecluster deploy --yes --summary "$RUNNER_TEMP/summary.md"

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
