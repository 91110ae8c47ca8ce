import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { overlaps } from '../../services/spec.ts';
import { type PackOptions, packService } from '../pack.ts';
import { parseManifest, parseVariants } from './manifest.ts';

const root = tempDir('quorum-fields');
afterAll(() => removeDir(root));

const plain = 'name: kv\nrun: [etcd]\n';
const quorum = 'quorum: {status: bin/status, stepDown: [bin/step-down]}\n';
const kv = `${plain}hosts: [a, b, c]\n${quorum}`;
const oneWay = 'oneWay: {below: 3.10, at: last-member}\n';
const specOf = (text: string): ServiceSpec => ({ v: 2, version: '3.10.0', ...parseManifest(text) });
const describeError = ({ message, detail }: ClusterError): string => [message, detail.seen, detail.next].join(' | ');

function problemsOf(text: string): string {
  try {
    return `accepted ${parseManifest(text).name}`;
  } catch (thrown) {
    return (thrown as ClusterError).detail.seen ?? '';
  }
}

const pack = (manifest: string, options: Partial<PackOptions> = {}): Promise<string> =>
  packService({
    path: writeProject(root, { 'claudecluster.yaml': manifest, 'bin/status': '#!/bin/sh\n' }),
    env: { TMPDIR: root },
    ...options,
  }).then(({ spec }) => `packed ${spec.version}`, describeError);

it('`quorum` and `oneWay` reach the spec, and 3.10 does not become 3.1', () => {
  const spec = specOf(kv + oneWay);
  expect(spec.quorum).toEqual({ status: ['bin/status'], stepDown: ['bin/step-down'] });
  expect(spec.oneWay).toEqual({ below: '3.10', at: 'last-member' });
  expect(invalidSpecField(spec)).toBeNull();
});

it('a member with a domain restarts in place, so its check may have a port of its own', () => {
  expect(overlaps(specOf(`${kv}domain: kv.example.com\nhealth: http://127.0.0.1:2379/health`))).toBe(false);
});

it.each([
  [plain + quorum, /^line 3: quorum: .*`hosts` as well/],
  [`${plain}hosts: [a, role: voter]\n${quorum}`, /^line 3: hosts: .*the names of all members/],
  [`${plain}hosts: zone=b\n${quorum}`, /^line 3: hosts: .*the names of all members/],
  [`${kv}atOnce: 2`, /^line 5: atOnce: .*one at a time$/],
  [`${kv}atOnce: 30%`, /^line 5: atOnce: .*one at a time$/],
  [`${kv}domain: kv.example.com\noverlap: true`, /^line 6: overlap: .*restarts in place$/],
  [`${kv}processes:\n  web: {hosts: a}`, /^line 6: processes.web.hosts: .*`web` on all of `hosts`$/],
  [`name: kv\nprocesses: {worker: a}\nhosts: a\n${quorum}`, /^line 4: quorum: .*`run` as well/],
  [`${plain}hosts: a\nquorum: true`, /^line 4: quorum: .*with the fields status, stepDown$/],
  [`${plain}hosts: a\nquorum: {stepDown: a}`, /^line 4: quorum.status: got nothing/],
  [`${plain}hosts: a\nquorum: {status: a, step_down: a}`, /did you mean stepDown\?$/],
  [`${plain}oneWay: {below: 3.x, at: first-start}`, /^line 3: oneWay.below: .*such as 3.5$/],
  [`${plain}oneWay: {below: 3}`, /^line 3: oneWay.at: got nothing, expected one of first-start/],
  [`${plain}oneWay: {below: 3, at: release-command}`, /^line 3: oneWay.at: .*a `releaseCommand` as well/],
  [`${plain}releaseCommand: a\noneWay: {below: v3, at: release-command}`, /^accepted/],
  [`${kv}environments:\n  staging: {hosts: tier=test}`, /^line 6: environments.staging.hosts: .*names of all members/],
])('the manifest %j gets the answer %s', (text, answer) => {
  expect(problemsOf(text)).toMatch(answer);
});

it('an environment changes one command of `quorum`, or removes the field', () => {
  const sections = 'environments:\n  dev: {quorum: null, hosts: tier=dev}\n  test: {quorum: {stepDown: null}}';
  const [, dev, test] = parseVariants(kv + sections);
  expect([dev?.manifest.quorum, test?.manifest.quorum]).toEqual([undefined, { status: ['bin/status'] }]);
});

it.each<[Partial<ServiceSpec>, string]>([
  [{ v: 1 }, 'v'],
  [{ hosts: { names: [], roles: [] } }, 'quorum'],
  [{ hosts: { names: ['a', 'a', 'b'], roles: [] } }, 'quorum'],
  [{ hosts: { names: ['a'], roles: ['voter'] } }, 'quorum'],
  [{ web: { hosts: { names: ['a'], roles: [] } } }, 'quorum'],
  [{ atOnce: 2 }, 'quorum'],
  [{ atOncePercent: 50 }, 'quorum'],
  [{ version: '3.9.9' }, 'oneWay'],
  [{ version: '4.0' }, 'oneWay'],
  [{ oneWay: { below: '3', at: 'release-command' } }, 'oneWay'],
])('hosts refuse a spec with %j for its field %s', (change, field) => {
  expect(invalidSpecField({ ...specOf(kv + oneWay), ...change })).toBe(field);
});

it('the programs of `quorum` must be in the release, or be programs of the host', async () => {
  expect(await pack(kv)).toMatch(/^quorum.stepDown: bin\/step-down cannot run \| the release has no such file/);
  const adopted = 'name: kv\nunit: etcd.service\nhosts: [a, b, c]\nquorum: {status: /usr/local/bin/kv-status}';
  expect(await pack(adopted, { version: '1' })).toBe('packed 1');
});

it.each<[Partial<PackOptions>, RegExp]>([
  [{}, /^`oneWay` needs a semantic version \| no version \| .*--version 3.10.0/],
  [{ version: 'abc1234' }, /^`oneWay` needs a semantic version \| abc1234/],
  [{ version: '3.9.0' }, /^the version of this release is below `oneWay.below`/],
  [{ version: 'v3.10.0-rc1' }, /^packed/],
])('packing a one-way release with %j gives %s', async (options, answer) => {
  expect(await pack(plain + oneWay, options)).toMatch(answer);
});
