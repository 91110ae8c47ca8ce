// What the short loop, CI and the release proof run.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root, select } from './run-part.js';
import { unitTestFiles } from './unit-tests.js';

/** @typedef {import('./run-part.js').Part} Part */

/** @type {(script: string, ...args: string[]) => string[]} */
const npm = (script, ...args) => ['npm', 'run', '--silent', script, '--', ...args];

/** @type {Part} */
export const setupPart = { name: 'setup', argv: ['node', 'scripts/setup.js', '--for', 'ci'] };

const asUser = ['sh', 'scripts/checks/as-user.sh'];

/** @type {Part} */
const test = { name: 'test', argv: [...asUser, 'npm', 'test', '--'], cases: 'some' };

/** @type {Part} */
const demo = { name: 'demo', argv: [...asUser, 'npm', 'run', 'demo'] };

/** @type {Part} The unit tests that `test` skips, because they need root. */
const rootOnly = {
  name: 'root',
  argv: ['npx', 'vitest', 'run', '--tagsFilter=root', ...unitTestFiles(/tags: 'root'/)],
  cases: 'some',
};

/** @type {Part[]} */
const staticChecks = [
  { name: 'lint', argv: npm('lint') },
  { name: 'shell', argv: npm('lint:shell') },
  { name: 'types', argv: npm('typecheck') },
  { name: 'alerts', argv: npm('test:alerts') },
];

/** @type {Part} */
const simTests = { name: 'sim/tests', argv: ['npx', 'vitest', 'run', '--project', 'sim'], cases: 'all' };

/** The number of seeds in CI, and the 20,000 of the proof. Those called "twice" compare the traces of two runs. */
const simulations = [
  { name: 'services', flags: ['--services'], inCi: 500, fresh: 6000 },
  { name: 'updates', flags: [], inCi: 300, fresh: 9000 },
  { name: 'mixed', flags: ['--mixed'], inCi: 200, fresh: 2600 },
  { name: 'reboots', flags: ['--reboots'], inCi: 40, fresh: 1500 },
  { name: 'services-twice', flags: ['--services', '--times', '2'], inCi: 0, fresh: 200 },
  { name: 'updates-twice', flags: ['--times', '2'], inCi: 0, fresh: 500 },
  { name: 'mixed-twice', flags: ['--mixed', '--times', '2'], inCi: 0, fresh: 200 },
];

/** The files that CI runs besides those of `npm test`. The journey shows further features on installed hosts. */
export const clusterFilesInCi = [
  'acme',
  'build',
  'cli',
  'compose',
  'deploy-features',
  'deploy-old-process',
  'deploy-rollout',
  'derived-builds',
  'etcd-member',
  'example-stop',
  'grpc',
  'guard',
  'image-fetch',
  'images',
  'install-cache',
  'leadership',
  'local-copies',
  'mcp',
  'membership',
  'migration-kinds',
  'migration-locks',
  'migration-pages',
  'migration-rehearsal',
  'moments',
  'move',
  'move-data',
  'parts',
  'proxy',
  'proxy-assets',
  'proxy-faults',
  'proxy-gate',
  'proxy-location',
  'proxy-outcomes',
  'proxy-posts',
  'recover',
  'rehearse',
  'restic',
  'served-secrets',
  'service-manager',
  'snapshot-data',
  'write-gap',
].map((name) => `test/cluster/${name}.test.ts`);

/** @type {(name: string) => Part} */
const shortList = (name) => ({ name, argv: npm(`test:${name}`, '--mode', 'ci'), cases: 'some' });

/** @type {(suite: string, file: string, title: string) => Part} It fails if no test has this title. */
const oneCase = (suite, file, title) => ({
  name: suite,
  argv: npm(`test:${suite}`, `test/${suite}/${file}.test.ts`, '--mode', 'ci', '--testNamePattern', title),
  cases: 'some',
});

/**
 * @typedef {object} CiPlan
 * @property {Part} setup
 * @property {Part[][]} steps They run in sequence. Within a step, two parts run at a time.
 * @property {Part[]} whenIdle These need nothing but a processor, and get it while the steps wait.
 */

/** @type {CiPlan} */
export const ciPlan = {
  setup: setupPart,
  steps: [
    // Fleets starve each other, so `hosts` and `apps` are in different steps. Each step begins with its longest part.
    [shortList('hosts'), test, shortList('versions'), demo],
    [
      shortList('cluster'),
      oneCase('apps', 'generated', 'Next.js.* is served over HTTPS with the proposed manifest'),
      oneCase('faults', 'rack', 'power cut right after the switch of a follower'),
      oneCase('page', 'page', 'shows an update live'),
      // These have time limits, which they miss if they get only idle processor time.
      simTests,
      rootOnly,
    ],
  ],
  whenIdle: [
    ...staticChecks,
    ...simulations
      .filter(({ inCi }) => inCi > 0)
      .map(({ name, flags, inCi }) => ({
        name: `sim/${name}`,
        argv: npm('sim', ...flags, '--seeds', String(inCi)),
      })),
  ],
};

/** @type {(files: string[]) => CiPlan} The short loop, with these files of unit tests. */
export const checkPlan = (files) => ({
  setup: { ...setupPart, argv: ['node', 'scripts/setup.js', '--for', 'test'] },
  steps: [
    [
      { name: 'unit', argv: ['npx', 'vitest', 'run', ...files], cases: 'some' },
      ...select(staticChecks, ['types', 'lint'], []),
    ],
  ],
  whenIdle: [],
});

/** @type {(suite: string, name: string, ...args: string[]) => Part} */
const longList = (suite, name, ...args) => ({
  name: `${suite}/${name}`,
  argv: npm(`test:${suite}`, ...args),
  cases: 'all',
});

/** @type {(suite: string, file: string) => Part} */
const oneFile = (suite, file) => longList(suite, file, `test/${suite}/${file}.test.ts`);

/** @type {(part: Part, suffix: string, env: Record<string, string>) => Part} */
const variant = (part, suffix, env) => ({ ...part, name: `${part.name}-${suffix}`, env });

/** The files of which CI runs every case, as root. A release needs CI too, so the proof does not repeat them. */
export const wholeFilesInCi = () =>
  ['test/hosts/journey.test.ts', ...clusterFilesInCi].filter(
    (file) => !readFileSync(join(root, file), 'utf8').includes('/longer.ts'),
  );

/** @type {(suite: string, omitted?: string[]) => Part[]} */
const eachFile = (suite, omitted = wholeFilesInCi()) =>
  readdirSync(join(root, 'test', suite), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.ts') && !omitted.includes(`test/${suite}/${file}`))
    .sort()
    .map((file) => oneFile(suite, file.slice(0, -'.test.ts'.length)));

/** The core takes about two hours on two cores. */
const core = [
  ...simulations.map(({ name }) => `sim/${name}`),
  'sim/mutants',
  // The upgrade from the last release, and the installation of the client.
  'hosts/last-release',
  'hosts/last-release-cluster',
  'cluster/npm-install',
  // Like the seeds, these have found bugs in the product that CI had missed.
  'cluster/deploy-build-leader',
  'hosts/domains-hosts',
  'hosts/deployments',
  'hosts/one-way',
  'guests/overload',
  // One real application for each feature.
  'apps/lost-server', // database, snapshots
  'apps/rehearsal', // migrations
  'apps/parts', // Redis, routes, access
  'apps/celery', // workers, schedules, `run`, secrets, environments
  'apps/node-red-errors', // rollback on errors
  'apps/docusaurus', // static sites, assets
  'apps/go', // proposals, builds
  'apps/ruby',
  'apps/images-rails', // images
  'apps/retire', // moves
  'hosts/reboots-single',
];

/**
 * The parts that cannot be split to fit into the usual limit.
 * @type {Record<string, Pick<Part, 'limitMs'>>}
 */
const longParts = {
  // Each step of these files needs the one before.
  'hosts/last-release': { limitMs: 3_600_000 },
  'guests/least-memory': { limitMs: 3_600_000 },
  // Each of its 20 runs waits for real rounds, and installs a server.
  'apps/rounds-power-cuts': { limitMs: 7_200_000 },
};

/**
 * The core comes last, because every fix outdates it. Throws an Error if one of its parts does not exist.
 * @returns {Part[]}
 */
export function releaseParts() {
  const parts = allParts().map((part) => ({ ...part, ...longParts[part.name] }));
  const inCore = select(parts, core, []);
  return [...parts.filter((part) => !inCore.includes(part)), ...inCore.map((part) => ({ ...part, isCore: true }))];
}

/**
 * A new test file becomes a part by itself.
 * @returns {Part[]}
 */
function allParts() {
  return [
    // The other files of `npm test` are parts of their own, which run as root too.
    { name: 'unit/as-root', argv: ['npx', 'vitest', 'run', '--project', 'unit*'], cases: 'all' },
    { name: 'sim/mutants', argv: npm('sim:mutants') },
    ...simulations.map(({ name, flags, fresh }) => ({ name: `sim/${name}`, argv: npm('sim', ...flags), seeds: fresh })),
    ...eachFile('cluster'),
    ...eachFile('page'),
    ...eachFile('faults'),
    ...eachFile('versions'),
    ...eachFile('hosts'),
    variant(oneFile('hosts', 'journey'), 'debian-12', { HOSTS_DEBIAN: '12' }),
    ...eachFile('apps'),
    ...eachFile('guests'),
  ];
}
