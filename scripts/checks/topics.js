// Says which parts of the release proof cover which code. Import only Node.js builtins here: this runs before
// node_modules exists.
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { isShipped } from './changes.js';

/** @typedef {import('./run-part.js').Part} Part */

/**
 * A file or a part belongs to every topic of which its path or name contains a word. The topics are written down,
 * because tests on installed hosts import none of the code that they run.
 * @type {Record<string, { code: string, parts: string }>}
 */
const topics = {
  updates: {
    code: `src/cluster/ src/rollout/ src/guard/trial/ src/guard/commands/ src/supervisor/node/
      src/agent/node/ src/root/node/ src/daemon/lifecycle/ src/operator/local-rollback/ host-guard
      src/guard/epoch src/daemon/self-health`,
    parts: `faults/ update upgrade supervis cluster/guard cluster/resume cluster/stall cluster/replay voter-hold
      no-quorum write-probe damaged-release hosts/phases hosts/pauses hosts/local-rollback hosts/runtime hosts/clone
      versions/versions guests/overload`,
  },
  membership: {
    code: `src/cluster/members/ src/cluster/voters/ src/cluster/leadership/ src/daemon/admission/ src/daemon/etcd/
      src/adapters/etcd/ src/agent/backup/ src/operator/recover/ src/cli/host/ voter worker-`,
    parts: `faults/ cluster/store cluster/backup cluster/restore cluster/workers no-quorum voter hosts/growth
      hosts/learner hosts/leave hosts/members hosts/names hosts/network hosts/readvertise hosts/recover`,
  },
  access: {
    code: `src/daemon/certificates/ src/release/signed/ src/root/programs/ src/root/as-owner src/root/request-queue audit
      rights methods authorise src/api/ca. src/api/tls src/api/trust src/api/identity src/api/revoked src/api/listener`,
    parts: `audit signed attacker privileges root-queue ca-rotation hosts/ca hosts/certs cluster/certificates cluster/ci
      guests/apparmor`,
  },
  installation: {
    code: 'packaging/ scripts/ src/cli/setup/ src/config/ src/systemd/',
    parts: `guests/ upgrade hosts/install hosts/packages hosts/setup hosts/ubuntu hosts/firewall hosts/runtime
      hosts/needrestart hosts/privileges hosts/attacker hosts/tutorial hosts/first-steps hosts/clone debian-12`,
  },
  releases: {
    code: 'src/release/ src/project/pack/ src/adapters/rsync/ /releases/ import-release transfer layer',
    parts: 'transfer damage large-release layers hosts/cleaner apps/pnpm',
  },
  deployments: {
    code: `src/deploy/1- src/deploy/2- src/deploy/3- src/deploy/4- src/deploy/5- src/deploy/6- src/deploy/7-
      src/deploy/deploy src/deploy/assignments/ src/deploy/model/ src/rollout/ src/project/manifest/ src/guard/service/
      src/root/service/ src/supervisor/services/ src/agent/services/health/ src/sandbox/readiness/ launch
      src/agent/services/commands/ src/services/spec slot-transitions start-steps further-ports one-off`,
    parts: `deploy service-manager service-process service-settings processes trial environments cluster/run hosts/runs
      hosts/services hosts/failed-units hosts/further-ports cluster/further-ports cluster/wait-loops versions/services
      apps/node-red apps/gitea`,
  },
  findings: {
    code: `src/agent/services/findings/ src/agent/services/pages/ src/services/blame/ src/deploy/watch/ /verdict/ signs
      conditions failure-`,
    parts:
      'smoke verdict conditions hosts/errors logged-failures public-ports served-secrets trial-surroundings advice',
  },
  traffic: {
    code: 'proxy src/deploy/domains/ src/deploy/passwords/ src/guard/assets/ acme traffic site assets load-balancers',
    parts: `proxy domain acme assets static sites parts cluster/requests load-balancers hosts/errors apps/old-tabs
      apps/next`,
  },
  builds: {
    code: 'build src/project/proposals/',
    parts: `build install-cache node-versions layers apps/django apps/dokuwiki apps/generated apps/gitea apps/jar
      apps/managers apps/native apps/next apps/node-red-proposed apps/php apps/pnpm apps/python apps/rails
      apps/wordpress`,
  },
  images: { code: 'image overlay inner-network', parts: 'image database-container' },
  databases: {
    code: 'database postgres redis',
    parts: 'database collations redis apps/drivers',
  },
  migrations: {
    code: 'migration rehears query-baseline schema-changes one-way',
    parts: 'migration rehearsal hosts/data-guides',
  },
  data: {
    code: '/data/ /data. /data- /disks/ disk writable volumes src/sandbox/files/',
    parts: 'data- -data disk volumes hosts/cleanup',
  },
  snapshots: {
    code: 'snapshot /rounds/ moments restic',
    parts: 'snapshot rounds moments restic copies cluster/copy restore-no-start',
  },
  moves: { code: '/move -move retire', parts: 'move retire' },
  schedules: { code: 'schedule job cron', parts: 'schedules' },
  secrets: { code: 'secret', parts: 'secrets environments' },
  quorum: { code: 'quorum contrib/examples/etcd/ contrib/examples/nats/ contrib/examples/patroni/', parts: 'quorum-' },
  adoption: { code: 'adopt', parts: 'adopt' },
  reboots: { code: 'reboot', parts: 'reboot needrestart' },
  monitoring: { code: 'notifications webhooks /top', parts: 'notifications conditions apps/top' },
  page: { code: 'src/web/', parts: 'page/' },
  client: {
    code: 'src/cli/commands/ src/cli/completion/ src/cli/compose/ src/cli/dev/ src/cli/services/ src/client/ src/mcp/ contrib/ci/',
    parts: `cluster/cli cluster/ci cluster/completion cluster/ssh cluster/mcp page/agents page/wording hosts/tutorial
      hosts/first-steps`,
  },
  // These two take minutes, and one of them guards the stored data.
  everything: { code: 'src/ proto/ packaging/', parts: 'versions/frozen unit/' },
};

/** @type {(words: string, text: string) => boolean} */
const hasOneOf = (words, text) => words.split(/\s+/).some((word) => text.includes(word));

/** @param {Part} part */
const topicsOf = ({ name }) => Object.values(topics).filter(({ parts }) => hasOneOf(parts, name));

/**
 * Returns the words that match none of the files or parts, as after a renaming.
 * @type {(files: string[], parts: Part[]) => string[]}
 */
export const unusedWords = (files, parts) =>
  Object.values(topics).flatMap((topic) => [
    ...topic.code.split(/\s+/).filter((word) => !files.some((file) => file.includes(word))),
    ...topic.parts.split(/\s+/).filter((word) => !parts.some(({ name }) => name.includes(word))),
  ]);

/**
 * Returns a test for whether a change of a file outdates the part's result. A part covers its test file, the pages whose
 * commands that file runs, and the shipped files of its topics. The core covers every shipped file, so it alone answers
 * for shared code without a topic, such as src/base/, the daemon's wiring and the libraries.
 * @type {(part: Part, repo: string) => (file: string) => boolean}
 */
export function coverageOf(part, repo) {
  const testFile = part.argv.find((word) => word.endsWith('.test.ts'));
  const source = testFile ? readFileSync(join(repo, testFile), 'utf8') : '';
  const own = topicsOf(part);
  return (file) => {
    if (isShipped(file)) return part.isCore || own.some(({ code }) => hasOneOf(code, file));
    return file === testFile || (file.startsWith('docs/') && source.includes(`${basename(file)}'`));
  };
}
