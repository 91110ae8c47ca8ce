import { expect, it } from 'vitest';
import { imageLines } from '../../client/services/plan-text.ts';
import { asKnownRelease } from '../../deploy/model/definition.ts';
import { asClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { newFieldsOf } from '../../release/field-traits.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import type { ServiceRelease } from '../../services/messages.ts';
import { publishedPortsOf } from '../../services/network.ts';
import { overlaps, specOfProcess } from '../../services/spec.ts';
import { parseVariants } from './manifest.ts';

const specOf = (lines: string): ServiceSpec => ({
  v: 2,
  version: '1',
  ...parseVariants(`name: git\n${lines}\n`)[0].manifest,
});
const image = 'image: {ref: gitea, port: 3000}';
const served = `${image}\ndomain: git.test`;
const withSsh = `${served}\npublicPorts: [2222:22]`;

function problemsOf(lines: string): string[] {
  try {
    specOf(lines);
    return [];
  } catch (thrown) {
    return asClusterError(thrown).detail.seen?.split('\n') ?? [];
  }
}

it.each([
  [withSsh, [2222], '2222:22'],
  [`${served}\npublicPorts:\n  - "2222:22"\n  - 25\n  - 25:25`, [25, 2222], '25:25 2222:22'],
  [`${served}\npublicPorts: 2222:22, 2223:22`, [2222, 2223], '2222:22 2223:22'],
  [`${served}\nport: 8080\npublicPorts: [8080, 2222:22]`, [2222, 8080], '8080:3000 2222:22'],
  [`${served}\nport: 8080\npublicPorts: [8080:3000]`, [8080], '8080:3000'],
  [`${image}\nport: 8080\npublicPorts: [2222:22]`, undefined, '8080:3000 2222:22'],
  [`${image}\nport: 8080\nsocket: true\nhealth: /\npublicPorts: [2222:22]`, undefined, '2222:22'],
  ['image: {ref: gitea, port: false}\ndomain: git.test\npublicPorts: [2222]', [2222], ''],
])('%j opens %j in the firewall, and publishes "%s"', (lines, open, published) => {
  const spec = specOf(lines);
  expect(invalidSpecField(spec)).toBeNull();
  expect(spec.publicPorts).toEqual(open);
  expect(
    publishedPortsOf(spec)
      .map(({ host, image }) => `${host}:${image}`)
      .join(' '),
  ).toBe(published);
  expect(newFieldsOf(spec)).toEqual(['publicPorts']);
});

it.each([
  [`${served}\npublicPorts: [2222:22, 2222]`, '2222 is repeated'],
  [`${served}\npublicPorts: [2222:22/tcp]`, 'without the protocol: 2222:22'],
  [`${served}\npublicPorts: [53:53/udp]`, 'a TCP port'],
  [`${served}\npublicPorts: ["127.0.0.1:2222:22"]`, 'without an address'],
  [`${served}\npublicPorts: [2222: 22]`, 'without a space'],
  [`${served}\npublicPorts: [1:2:3]`, 'such as 2222:22'],
  [`${served}\npublicPorts: [2222:0]`, 'from 1 to 65535'],
  [`${served}\npublicPorts: [443:8443]`, 'the proxy has 443'],
  [`${served}\nport: 2222\npublicPorts: [2222:22]`, 'the top-level `port` has 2222'],
  [`${withSsh}\noverlap: true`, 'only one release can have a port'],
  ['image: {ref: gitea, port: 3000, hostPorts: 22}\npublicPorts: [2222:22]', '`image.hostPorts` has 22'],
  [`${image}\nprocesses: {worker: work}\npublicPorts: [2222:22]`, '`web` in `processes`'],
  ['image: gitea\ndomain: git.test\npublicPorts: [2222:22]', '`port` under `image` as well'],
  ['run: a\ndomain: git.test\npublicPorts: [2222:22]', '`port` under `image` as well'],
])('the mistake %j gets one answer', (lines, advice) => {
  expect(problemsOf(lines)).toEqual([expect.stringContaining(advice)]);
});

it('a service with a published port restarts in place, and only `web` has that port', () => {
  const spec = specOf(`${withSsh}\nprocesses: {worker: work}`);
  expect([overlaps(spec), overlaps(specOf(`${served}\npublicPorts: []`))]).toEqual([false, true]);
  expect([undefined, 'worker.1'].map((replica) => publishedPortsOf(specOfProcess(spec, replica)).length)).toEqual([
    1, 0,
  ]);
});

it.each([
  { network: undefined },
  { publicPorts: [] },
  { port: 2222 },
  { publishedPorts: [] },
  { publishedPorts: [{ host: 2222, image: '22,auto' }] },
  { publishedPorts: [22, 23].map((image) => ({ host: 2222, image })) },
])('root refuses the published ports of a spec with %j', (change) => {
  expect(invalidSpecField({ ...specOf(withSsh), ...change })).toBe('publishedPorts');
});

it('the plan says where a published port leads', () => {
  const { settings } = asKnownRelease({ spec: specOf(withSsh) } as ServiceRelease);
  expect(JSON.stringify(imageLines(settings.image))).toContain("The host's port 2222 leads to its port 22.");
});
