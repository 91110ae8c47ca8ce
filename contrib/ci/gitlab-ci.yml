# Deploys every push to the default branch, and reports the result in the merged request.
#
# 1. Save this file as .gitlab-ci.yml.
# 2. Create the credentials:
#      claudecluster operator create ci --role app-deployer --service shop
# 3. Store that file as the protected variable CLAUDECLUSTER_CONFIG of type File, for the environment "production".
# 4. Set the variables CLAUDECLUSTER_DEB_URL and CLAUDECLUSTER_DEB_SHA256 to your copy of the package.
# 5. For the comment, set COMMENT_TOKEN to an access token with the scope "api", protected and for the same environment.
# 6. Set NODE_VERSION below to what `node --version` prints on the hosts. A host without Node.js uses 26, from the package.
#
# The runner has to reach one voter, directly or through HTTPS_PROXY.
stages: [build, deploy]

variables:
  NODE_VERSION: "26"
  GIT_SUBMODULE_STRATEGY: recursive

workflow:
  # By default a push cancels the waiting jobs of older pipelines, which may include a rollback.
  auto_cancel:
    on_new_commit: none
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

# Hosts build nothing. Replace this with your build, for their system and architecture. It gets no credentials.
build:
  stage: build
  # Native modules work only with the version of Node.js that they were installed for.
  image: node:${NODE_VERSION}-bookworm
  script:
    - npm ci --omit=dev
  artifacts:
    paths: [node_modules/]

.cluster:
  stage: deploy
  image: debian:12-slim
  environment: production
  # The cluster refuses a second deployment of a service.
  resource_group: shop
  before_script:
    - apt-get update
    - apt-get install -y --no-install-recommends ca-certificates curl git jq libatomic1 rsync
    - curl -fsSL --retry 3 -o /tmp/client.deb "$CLAUDECLUSTER_DEB_URL"
    - echo "$CLAUDECLUSTER_DEB_SHA256  /tmp/client.deb" | sha256sum --check
    - dpkg-deb --fsys-tarfile /tmp/client.deb | tar -x -C / ./usr/bin/claudecluster ./usr/lib/claudecluster
    - chmod 600 "$CLAUDECLUSTER_CONFIG"
  # The summary quotes output of the application. Everybody who can read the merge request sees it.
  after_script:
    - |
      [ -s deploy-summary.md ] && [ -n "$COMMENT_TOKEN" ] || exit 0
      api() { echo "PRIVATE-TOKEN: $COMMENT_TOKEN" | curl -fsS --header @- "$@"; }
      project="$CI_API_V4_URL/projects/$CI_PROJECT_ID"
      number=$(api "$project/repository/commits/$CI_COMMIT_SHA/merge_requests" | jq -r '.[0].iid // empty')
      [ -z "$number" ] || api -o /dev/null --data-urlencode body@deploy-summary.md "$project/merge_requests/$number/notes"
  artifacts:
    when: always
    paths: [deploy-summary.md]

deploy:
  extends: .cluster
  script:
    # With `install` or `build`, drop --version, so that an empty commit reuses its release and any block.
    - claudecluster deploy --yes --version "$CI_COMMIT_SHORT_SHA" --summary deploy-summary.md

rollback:
  extends: .cluster
  # GitLab refuses a deployment job of an older pipeline as outdated. With this action, the job is not one.
  environment: { name: production, action: access }
  when: manual
  needs: []
  script:
    - claudecluster rollback shop --yes --summary deploy-summary.md
