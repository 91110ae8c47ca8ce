// Which parts of the proof a release needs.
import { createHash } from 'node:crypto';
import { isShipped } from './changes.js';

/** @typedef {import('./run-part.js').Part} Part */

/**
 * A feature has changed if the path of a changed, shipped file contains one of its `files`. A part belongs to it if its
 * name contains one of its `parts`. Code that all features share, such as src/base/, is left to the core.
 * @type {Record<string, { files: string[], parts: string[] }>}
 */
export const features = {
  updates: {
    files: [
      'src/cluster/update',
      'src/cluster/strategy',
      'src/cluster/execute',
      'src/cluster/observe',
      'src/cluster/reconcilers/',
      'src/cluster/journal/',
      'src/rollout/',
      'voter-hold',
      'src/agent/node/',
    ],
    parts: ['faults/', 'update', 'voter-hold', 'cluster/write-', 'hosts/phases', 'hosts/network', 'first-steps'],
  },
  guard: {
    files: [
      'src/guard/trial/',
      'src/guard/commands/',
      'src/root/node/',
      'host-guard',
      'claudecluster-guard',
      'lib/guard',
    ],
    parts: [
      'cluster/guard',
      'cluster/rehearse',
      'cluster/damaged-release',
      'hosts/phases',
      'hosts/runtime',
      'faults/disk',
      'faults/rack',
    ],
  },
  members: {
    files: [
      'src/cluster/members/',
      'src/cluster/voters/',
      'src/cluster/leadership/',
      'src/daemon/admission/',
      'src/daemon/lifecycle/',
      'src/cli/host/',
    ],
    parts: [
      'member',
      'leadership',
      'workers',
      'wait-loops',
      'growth',
      'learner',
      'leave',
      'retire',
      'names',
      'readvertise',
      'hosts/clone',
    ],
  },
  store: {
    files: ['src/adapters/etcd/', 'src/daemon/etcd/', 'backup', 'recover', 'lost-quorum'],
    parts: ['/store', 'etcd-member', 'external-etcd', 'backup', 'recover', 'no-quorum', 'write-gap', 'restored-disk'],
  },
  'node certificates': {
    files: ['src/daemon/certificates/', 'src/api/ca.ts', 'src/api/trust', 'tls', 'revoke'],
    parts: ['cluster/certificates', 'ca-rotation', 'hosts/ca', 'hosts/certs'],
  },
  API: {
    files: ['src/api/', 'proto/', 'audit'],
    parts: ['grpc', 'cluster/ci', 'audit', 'attacker'],
  },
  releases: {
    files: ['src/release/', 'src/adapters/rsync/', 'import-release', 'transfer', 'verify'],
    parts: ['transfer', 'damage', 'signed', 'large-release', 'hosts/runtime'],
  },
  layers: {
    files: ['src/release/', 'src/root/layers/', 'flatten', 'service/mounts', 'packaging/files/debian/'],
    parts: ['hosts/layers'],
  },
  package: {
    files: ['packaging/', 'scripts/', 'package-lock.json'],
    parts: [
      'cluster/build',
      'hosts/install',
      'hosts/cleaner',
      'npm-install',
      'needrestart',
      'services-upgrade',
      'hosts/upgrade',
      'last-release',
      'journey',
      'arm64',
    ],
  },
  setup: {
    files: ['/setup/', '/retire/', 'commands/setup', 'ssh', 'debian-packages'],
    parts: ['setup', 'retire', 'ssh', 'hosts/packages', 'tutorial'],
  },
  privileges: {
    files: ['helper', 'request-queue', 'as-owner', 'src/sandbox/task/', 'src/systemd/', 'packaging/files/systemd/'],
    parts: ['hosts/privileges', 'attacker', 'failed-units'],
  },
  ubuntu: {
    files: ['lib/hand-over', 'lib/shims/'],
    parts: ['ubuntu'],
  },
  'small servers': {
    files: ['memory', 'small-heap', '.slice', 'priority', '/stall'],
    parts: ['least-memory', 'small-server', 'overload', '/stall'],
  },
  'dev up': {
    files: ['src/supervisor/', 'src/cli/dev/'],
    parts: ['supervis', 'service-manager', 'cluster/service-process'],
  },
  'command line': {
    files: ['src/cli/', 'src/client/', 'src/config/', 'environments'],
    parts: ['cluster/cli', 'cluster/ci', 'environments', 'tutorial', 'first-steps'],
  },
  agents: { files: ['mcp'], parts: ['mcp', 'page/agents'] },
  page: { files: ['src/web/', 'contrib/prometheus/'], parts: ['page/'] },
  deployments: {
    files: [
      'src/rollout/',
      'src/deploy/deploy',
      '/1-gather/',
      '/2-preflight/',
      '/3-observe/',
      '/4-plan/',
      '/5-record/',
      '/6-execute/',
      '/7-reconcile/',
      'src/deploy/model/',
      'src/deploy/assignments/',
    ],
    parts: ['/deploy', 'one-way', 'hosts/trials'],
  },
  instances: {
    files: [
      'src/guard/service/',
      'src/root/service/',
      'src/agent/services/',
      'launch',
      'local-rollback',
      'claudecluster-service@',
      'service-boot',
      'claudecluster-boot',
    ],
    parts: ['/service-', 'hosts/services', 'processes', 'hosts/trials', 'local-rollback', 'failed-units', 'root-queue'],
  },
  builds: {
    files: ['/build/', 'builds', '/build-', '/build.ts', '-build', 'install-', 'plain-files', 'folded-list'],
    parts: [
      'builds',
      'deploy-build',
      'install-cache',
      'managers',
      'native',
      'apps/next',
      'pnpm',
      'apps/node-red',
      'apps/django',
    ],
  },
  images: { files: ['image', 'dockerfile', 'apparmor'], parts: ['image', 'apparmor'] },
  proposals: {
    files: [
      'propos',
      'framework',
      'find-start',
      'command-files',
      'build-outputs',
      'typescript-output',
      'pyproject',
      'workspace',
      'first-manifest',
      'offer-manifest',
    ],
    parts: [
      'generated',
      'managers',
      'docusaurus',
      'dokuwiki',
      'gitea',
      'apps/go',
      'jar',
      'php',
      'python',
      'rails',
      'ruby',
      'wordpress',
    ],
  },
  domains: {
    files: [
      'firewall',
      'open-ports',
      'further-ports',
      'lacked-ports',
      'port-collision',
      'socket-units',
      'assigned-ports',
      'proxy',
      'domain',
      'acme',
      'slot',
      'part-fields',
      'contrib/examples/parts/',
    ],
    parts: ['proxy', 'domain', 'acme', 'sites', 'parts', 'firewall', 'further-ports'],
  },
  'load balancers': {
    files: ['load-balancers', 'readiness', 'plan-rotation', 'health/rotation'],
    parts: ['load-balancers'],
  },
  'failed requests': {
    files: [
      'traffic',
      'smoke',
      'src/deploy/watch/',
      'plan-errors',
      'services/errors',
      'failing-requests',
      'hanging-pages',
      'logged-pages',
      'hangs',
      '/count',
    ],
    parts: ['errors', 'requests', 'smoke', 'verdict', 'proxy-outcomes'],
  },
  'static sites': {
    files: ['assets', 'src/sandbox/files/', 'site-', 'served-files', 'src/project/pack/rule-'],
    parts: ['assets', 'static', 'old-tabs', 'docusaurus'],
  },
  databases: {
    files: ['database', 'postgres', 'redis', 'surroundings', 'overlap-memory'],
    parts: ['database', 'redis', 'drivers', 'surroundings'],
  },
  data: {
    files: ['services/data', 'initial-data', 'writable', 'written', 'data-notes'],
    parts: ['writable-to-data', 'data-guides'],
  },
  'missing data': {
    files: [
      'missing-data',
      'known-data',
      'data-survey',
      'data-watch',
      'start-mounts',
      'data-place',
      'known-aside',
      'late-mount',
    ],
    parts: ['missing-data'],
  },
  migrations: {
    files: ['migration', 'rehearsal', 'data/rehearse', 'queries', 'query-baseline', 'job', '-pages'],
    parts: ['migration', 'rehearsal'],
  },
  snapshots: {
    files: ['snapshot', 'restic'],
    parts: ['snapshot', 'restic', 'restore', 'copy', 'lost-server'],
  },
  moves: {
    files: [
      '/move/',
      'services-move',
      'ports/moves',
      'move-tasks',
      'move-relay',
      'move-call',
      'snapshots/survey',
      'start/seal',
      'held-requests',
    ],
    parts: ['cluster/move', 'hosts/move', 'retire'],
  },
  volumes: { files: ['volumes', 'unmap', 'linked-files', 'snapshots/aside'], parts: ['volumes', 'larger-disk'] },
  'schedules and runs': {
    files: ['schedule', 'cron', 'one-off', '/runs.ts', 'commands/run.ts'],
    parts: ['schedules', 'cluster/run', 'hosts/runs', 'celery'],
  },
  secrets: { files: ['secret', 'credentials'], parts: ['secrets', 'service-settings', 'local-rollback'] },
  conditions: { files: ['conditions', 'notif', 'webhooks', 'disks'], parts: ['conditions', 'notifications', 'disks'] },
  'failures in logs': {
    files: ['log-signs', 'log-watch', 'logged-write', 'start-steps', 'visitor-text', 'sign-follower'],
    parts: ['logged-failures'],
  },
  'clustered services': {
    files: [
      'src/deploy/quorum/',
      'rollout/quorum',
      'quorum-command',
      'member-monitor',
      'examples/etcd/',
      'examples/nats/',
      'examples/patroni/',
    ],
    parts: ['hosts/quorum-'],
  },
  adoption: { files: ['adopt'], parts: ['adopt'] },
  reboots: { files: ['reboot'], parts: ['reboot'] },
};

/** @type {(text: string, pieces: string[]) => boolean} */
const containsAny = (text, pieces) => pieces.some((piece) => text.includes(piece));

/**
 * It depends only on the name, so that a new part moves no other one past its turn.
 * @param {Part} part
 */
const quarterOf = ({ name }) => createHash('sha256').update(name).digest().readUInt8() % 4;

/**
 * Returns why the release needs this part, or null if it does not.
 * @param {Part} part
 * @param {{ version: string, changed: string[] }} release `changed` has the files that differ from the last release.
 */
export function whyNeeded(part, { version, changed }) {
  if (part.need !== undefined) return part.need;
  const shipped = changed.filter(isShipped);
  const changedFeatures = Object.entries(features)
    .filter(([, { parts, files }]) => containsAny(part.name, parts) && shipped.some((file) => containsAny(file, files)))
    .map(([name]) => name);
  if (changedFeatures.length > 0) return `changed: ${changedFeatures.join(', ')}`;
  const minor = Number(version.split('.')[1]);
  return quarterOf(part) === minor % 4 ? 'rotation' : null;
}
