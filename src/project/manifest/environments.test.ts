import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterError } from '../../errors.ts';
import { packService } from '../pack.ts';
import { type Manifest, parseManifest, parseVariants } from './manifest.ts';

const root = tempDir('environments');
afterAll(() => removeDir(root));

const base = `name: shop
run: serve
port: 80
health: /up
hosts: {labels: {zone: a}}
env: {A: 1.10, B: b}
data: [one, two]
limits: {memory: 64M}
processes:
  mail: send
  worker: {run: work, count: 2, hosts: tier=jobs}
schedule:
  bills: {at: "@daily", run: bill}
`;
/** The section begins in line 16. */
const withStaging = (section: string): string =>
  `${base}environments:\n  staging:\n${section.replace(/^/gm, '    ')}\n`;
const staging = (section: string): Manifest | undefined => parseVariants(withStaging(section))[1]?.manifest;

it('an environment leaves the service itself unchanged', () => {
  expect(parseManifest(withStaging('port: 81\nenv: {A: null}\nprocesses: null'))).toEqual(parseManifest(base));
});

it.each([
  ['', '', ''],
  ['env:\nhosts:\ndata:\nprocesses:\n  worker:', '', ''],
  ['port: 81', 'port: 80', 'port: 81'],
  ['env: {B: "", C: "null"}', 'B: b', 'B: "", C: "null"'],
  ['env: {B: {expand: $A}}', 'B: b', 'B: {expand: $A}'],
  ['env: {B: ~}', ', B: b', ''],
  ['data: [three]', 'one, two', 'three'],
  ['data: []', 'data: [one, two]', ''],
  ['hosts: {labels: {tier: test}}', 'zone: a', 'tier: test'],
  ['limits: {cpu: 50%}', '64M', '64M, cpu: 50%'],
  ['health: {host: a.test}', '/up', '{path: /up, host: a.test}'],
  ['health: {exec: [echo, null]}', '/up', '{exec: [echo, "null"]}'],
  ['processes: {mail: {count: 3}}', 'send', '{run: send, count: 3}'],
  ['processes: {worker: {hosts: null}}', ', hosts: tier=jobs', ''],
  ['processes: {worker: other}', '{run: work, count: 2, hosts: tier=jobs}', 'other'],
  ['processes: {hosts: {run: a}}', 'mail: send', 'mail: send\n  hosts: a'],
  ['schedule: {bills: {at: "@weekly"}}', '@daily', '@weekly'],
  ['schedule: {bills: null}', 'bills: {at: "@daily", run: bill}', ''],
])('the section %j turns %j into %j', (section, before, after) => {
  expect(staging(section)).toEqual({ ...parseManifest(base.replace(before, after)), name: 'shop-staging' });
});

function problemsOf(text: string): string {
  try {
    return `accepted ${parseManifest(text).name}`;
  } catch (thrown) {
    return (thrown as ClusterError).detail.seen ?? '';
  }
}

it.each([
  ['env: {C: c}\nport: high', /^line 17: environments.staging.port: got "high"[^\n]*$/],
  ['prot: 81', /^line 16: environments.staging.prot: .*did you mean port\?$/],
  ['processes:\n  worker:\n    count: 0', /^line 18: environments.staging.processes.worker.count: /],
  ['processes:\n  new: {count: 1}', /^line 17: environments.staging.processes.new.run: got nothing/],
  ['port: null', /^line 4: health: got "\/up" in the environment staging, expected the field `port`/],
  ['schedule: {bils: null}', /^line 16: .*nothing to remove.*did you mean bills\?$/],
  ['name: other', /^line 16: environments.staging.name: .*named after the environment/],
  ['environments: {a: {}}', /^line 16: .*only at the top level/],
])('a mistake in the section %j is reported at its line', (section, reason) => {
  expect(problemsOf(withStaging(section))).toMatch(reason);
});

it.each([
  ['soak: 1\nenvironments: {a: {}, b: {}}', /^line 14: soak: [^\n]*$/],
  ['environments: [staging]', /indented entries/],
  ['environments: {staging: host3}', /the fields that differ/],
  ['environments: {Staging: {}}', /lower-case/],
  [`environments: {${'a'.repeat(23)}: {}}`, /^line 14: .*at most 27 characters/],
  ['environments:\n  staging: {}\n  limits: {cpu: 50%}', /^line 16: environments.limits.cpu: .*unknown field/],
])('the manifest with %j is refused, and each mistake is named once', (lines, reason) => {
  expect(problemsOf(base + lines)).toMatch(reason);
});

const pack = (text: string, environment?: string) =>
  packService({ path: writeProject(root, { 'claudecluster.yaml': text }), env: { TMPDIR: root }, environment });

it("a release does not change with another environment's section", async () => {
  const hashOf = async (port: number, environment?: string): Promise<string> =>
    (await pack(`${withStaging(`port: ${port}`)}  demo: {}`, environment)).version.buildHash;
  expect(await hashOf(81)).toBe(await hashOf(82));
  expect(await hashOf(81, 'demo')).toBe(await hashOf(82, 'demo'));
  expect(await hashOf(81, 'staging')).not.toBe(await hashOf(82, 'staging'));
});

it("the manifest in an environment's release describes that service", async () => {
  const text = withStaging('env: {B: null, C: "a: b"}');
  const { source } = await pack(text, 'staging');
  const [entry] = source.list.entries.filter(({ path }) => path === 'claudecluster.yaml');
  const { content } = (entry && source.locate(entry)) as { content: Buffer };
  expect(parseVariants(content).map(({ manifest }) => manifest)).toEqual([parseVariants(text)[1]?.manifest]);
});

it.each([
  ['stagign', 'did you mean --env staging?'],
  ['stag', 'did you mean --env staging?'],
  ['production', 'omit --env'],
  ['', 'add a section'],
])('the unknown environment "%s" packs nothing', async (environment, next) => {
  await expect(pack(withStaging(''), environment)).rejects.toMatchObject({
    code: 'usage',
    detail: { seen: 'the environment staging', next: expect.stringContaining(next) },
  });
});
