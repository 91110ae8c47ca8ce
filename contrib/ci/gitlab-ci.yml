# Deploys every push to the default branch, and reports the result in the merged request.
#
# 1. Save this file as .gitlab-ci.yml.
# 2. Create the credentials:
#      claudecluster operator create ci --role app-deployer --service shop
# 3. Store that file as the protected variable CLAUDECLUSTER_CONFIG of type File, for the environment "production".
# 4. Set the variable CLAUDECLUSTER_GIT_URL to the repository of claudecluster, at the commit that your cluster runs:
#      git+https://git.example.com/claudecluster.git#COMMIT
# 5. For the comment, set COMMENT_TOKEN to an access token with the scope "api", protected and for the same environment.
#
# The runner has to reach one voter, directly or through HTTPS_PROXY.
stages: [build, deploy]

variables:
  # With `install` or `build` in the manifest, a host builds the project. To build on the runner instead, name the
  # Node.js that runs your service on the hosts, such as "26". Native modules work only with that version.
  BUILD_NODE_VERSION: ""
  GIT_SUBMODULE_STRATEGY: recursive

workflow:
  # By default a push cancels the waiting jobs of older pipelines, which may include a rollback.
  auto_cancel:
    on_new_commit: none
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH

# Replace this with your build, for the system and architecture of the hosts. It gets no credentials.
build:
  stage: build
  rules:
    - if: $BUILD_NODE_VERSION
  image: node:${BUILD_NODE_VERSION}-bookworm
  script:
    - npm ci --omit=dev
  artifacts:
    paths: [node_modules/]

.cluster:
  stage: deploy
  # This is the client's Node.js, whichever one the project uses.
  image: node:26
  environment: production
  # The cluster refuses a second deployment of a service.
  resource_group: shop
  before_script:
    # The client stays outside the checkout, which `deploy` uploads.
    - client=$(mktemp -d)
    - npm install --prefix "$client" --allow-git=root --no-audit "${CLAUDECLUSTER_GIT_URL:?set this variable of the project}"
    - export PATH="$client/node_modules/.bin:$PATH"
    - chmod 600 "$CLAUDECLUSTER_CONFIG"
  # The summary quotes output of the application. Everybody who can read the merge request sees it.
  after_script:
    - |
      [ -s deploy-summary.md ] && [ -n "$COMMENT_TOKEN" ] || exit 0
      api() { echo "PRIVATE-TOKEN: $COMMENT_TOKEN" | curl -fsS --header @- "$@"; }
      project="$CI_API_V4_URL/projects/$CI_PROJECT_ID"
      number=$(api "$project/repository/commits/$CI_COMMIT_SHA/merge_requests" | node -p 'JSON.parse(fs.readFileSync(0))[0]?.iid ?? ""')
      [ -z "$number" ] || api -o /dev/null --data-urlencode body@deploy-summary.md "$project/merge_requests/$number/notes"
  artifacts:
    when: always
    paths: [deploy-summary.md]

deploy:
  extends: .cluster
  script:
    - claudecluster deploy --yes --summary deploy-summary.md

rollback:
  extends: .cluster
  # GitLab refuses a deployment job of an older pipeline as outdated. With this action, the job is not one.
  environment: { name: production, action: access }
  when: manual
  needs: []
  script:
    - claudecluster rollback shop --yes --summary deploy-summary.md
