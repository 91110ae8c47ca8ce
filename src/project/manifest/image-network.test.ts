import { expect, it } from 'vitest';
import { imageLines } from '../../client/services/plan-text.ts';
import { asKnownRelease } from '../../deploy/model/definition.ts';
import { asClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import type { ServiceRelease } from '../../services/messages.ts';
import { overlaps } from '../../services/spec.ts';
import { parseVariants } from './manifest.ts';
import { notesOnManifest } from './manifest-notes.ts';

const parse = (lines: string) => parseVariants(`name: shop\n${lines}\n`);
const specOf = (lines: string): ServiceSpec => ({ v: 2, version: '1', ...parse(lines)[0].manifest });
const on80 = 'image: {ref: shop, port: 80}';
const served = `${on80}\ndomain: shop.localhost`;

function problemsOf(lines: string): string[] {
  try {
    parse(lines);
    return [];
  } catch (thrown) {
    return asClusterError(thrown).detail.seen?.split('\n') ?? [];
  }
}

it.each([
  ['image: {dockerfile: Dockerfile, port: 80}', { network: { port: 80 }, port: null, health: { kind: 'process' } }],
  ['image: {archive: a.tar, port: "65535", hostPorts: 25}', { network: { port: 65_535, hostPorts: [25] } }],
  ['image: {ref: shop, port: 1, hostPorts: [3306, 25]}', { network: { port: 1, hostPorts: [25, 3306] } }],
  [`${served}\nenv: {PORT: 80}`, { env: { PORT: '80' } }],
  [`${on80}\nport: 80`, { port: 80, health: { kind: 'tcp' } }],
  [`${on80}\nport: 8080\nsocket: true\nhealth: /up`, { socket: true, health: { port: null, path: '/up' } }],
  [`${on80}\ninternal: true\nhealth: {path: /up, host: a.test}`, { port: null, health: { port: null } }],
  [`${on80}\nprocesses: {worker: work}\nrequires: PORT`, { run: [], requires: [] }],
])('%j gives a spec that hosts accept', (lines, expected) => {
  const spec = specOf(lines);
  expect(spec).toMatchObject(expected);
  expect(invalidSpecField(spec)).toBeNull();
});

it('an image without `image.port` has no key for it', () => {
  const spec = specOf('image: {ref: shop, hostPorts: []}\nport: 8080');
  expect([Object.keys(spec).at(-1), spec.image]).toEqual(['image', {}]);
});

it('releases with `image.port` and a domain start side by side', () => {
  expect(overlaps(specOf(served))).toBe(true);
});

const many = Array.from({ length: 33 }, (_, at) => 100 + at);
it.each([
  ['image: {ref: shop, port: 0}', 'image.port: got "0", expected the port on which the image listens'],
  ['image: {ref: shop, port: 65536}', 'from 1 to 65535'],
  ['image: {ref: shop, port: http}', 'from 1 to 65535'],
  ['image: {ref: shop, port: , hostPorts: 25}', 'image.port: got nothing'],
  ['image: {ref: shop, port: 80/tcp}', 'only the number: `port: 80`'],
  ['image: {ref: shop, port: 53/udp}', 'a TCP port'],
  ['image: {ref: shop, port: "8080:80"}', "`port: 80`; at the top level, write a `domain` or the host's `port: 8080`"],
  ['image: {ref: shop, port: "127.0.0.1:8080:80/tcp"}', "only the image's own port: `port: 80`"],
  ['image: {ref: shop, port: [80, 443]}', '`publicPorts: [2222:22]`'],
  ['image: {ref: shop, ports: [80]}', 'did you mean port?'],
  ['image: {ref: shop, hostPorts: [25]}', '`port` under `image` as well'],
  ['image: {ref: shop, port: 80, hostPorts: [25, 80]}', 'a list without 80'],
  ['image: {ref: shop, port: 80, hostPorts: [25, 3306, 025]}', '25 is repeated'],
  ['image: {ref: shop, port: 80, hostPorts: [25, mysql]}', 'image.hostPorts.1: got "mysql"'],
  ['image: {ref: shop, port: 80, hostPorts: ["3306:3306"]}', 'one number for each port of the host'],
  ['image: {ref: shop, port: 80, hostPorts: [25/tcp]}', 'only the number: 25'],
  [`image: {ref: shop, port: 80, hostPorts: [${many}]}`, 'at most 32 ports'],
  [`${on80}\nhostPorts: [25]`, 'it belongs under `image`'],
  [`${on80}\nhosts: [a]\nquorum: {status: role}`, 'no `port` under `image` beside `quorum`'],
  [`${served}\nhealth: http://127.0.0.1:80/up`, 'its own network: `health: /up`'],
  [`${served}\nhealth: {path: "http://[::1]/up"}`, '`path: /up`'],
  [`${served}\nprocesses: {web: {health: "http://localhost:$PORT/up"}}`, 'processes.web.health'],
  [`${served}\nhealth: http://localhost:9000/up`, '`health: {exec: [curl, -f, "http://127.0.0.1:9000/up"]}`'],
  [`${on80}\nport: 8080\nhealth: http://localhost:8080/up`, '`health: /up`'],
  [`${on80}\nhealth: /up`, 'a `domain` or a top-level `port` as well'],
  [`${on80}\nprocesses: {a: {run: a, health: "http://localhost:9000/up"}}`, '`health: {exec: [curl'],
  [`${served}\nenv: {PORT: 3000}`, '`image.port` sets it'],
  ['image: nginx\nport: 80', '`image: {ref: nginx, port: 80}`'],
  ['image: {archive: a.tar}\nport: 80', '`port: 80` under `image`'],
])('the mistake %j gets one answer', (lines, advice) => {
  expect(problemsOf(lines)).toEqual([expect.stringContaining(advice)]);
});

const http = { kind: 'http', host: '127.0.0.1', port: null, path: '/' };
const worker = { run: ['a'], count: 1, env: {}, limits: {}, stopMs: 1_000, health: { ...http, port: 9000 } };
it.each([
  { image: undefined },
  { network: {} },
  { network: { port: '80' } },
  { network: { port: 0 } },
  { network: { port: 80, map: 'all' } },
  { network: { port: 80, hostPorts: [] } },
  { network: { port: 80, hostPorts: [80] } },
  { network: { port: 80, hostPorts: [25, 25] } },
  { network: { port: 80, hostPorts: ['25,auto'] } },
  { network: { port: 80, hostPorts: many } },
  { quorum: { status: ['role'] }, hosts: { names: ['a'], roles: [] } },
  { health: { ...http, port: 80 } },
  { health: { ...http, host: '::1' } },
  { processes: { worker } },
])('root refuses the network of a spec with %j', (change) => {
  expect(invalidSpecField({ ...specOf(served), ...change })).toBe('network');
});

it('an environment keeps the ports for any source, and can change or remove them', () => {
  const [, ...variants] = parse(`image: {dockerfile: Dockerfile, port: 80, hostPorts: [25]}
environments:
  a: {image: "shop:1"}
  b: {image: {port: 8080, hostPorts: [3306]}}
  c: {image: {archive: a.tar, hostPorts: null}}
  d: {image: {port: null, hostPorts: null}}
  e: {image: {hostPorts: }}`);
  expect(variants.map(({ manifest }) => manifest.network)).toEqual([
    { port: 80, hostPorts: [25] },
    { port: 8080, hostPorts: [3306] },
    { port: 80 },
    undefined,
    { port: 80, hostPorts: [25] },
  ]);
});

it.each([
  [served, []],
  [`${served}\nrun: serve --port 80`, []],
  [`${served}\nrun: serve --port 8000`, ['but `image.port` is 80']],
  [on80, ['Nothing can reach port 80']],
  [`${on80}\nprocesses: {worker: work}`, ["The image's own command does not run"]],
])('%j gets the notes %j', (lines, notes) => {
  expect(notesOnManifest(parse(lines)[0].manifest)).toEqual(notes.map((note) => expect.stringContaining(note)));
});

it('the leader knows the ports of a release, for its plans and its advice', () => {
  const spec = specOf('image: {ref: shop, port: 80, hostPorts: 25}');
  const ports = { port: 80, hostPorts: [25] };
  const { settings } = asKnownRelease({ spec } as ServiceRelease);
  expect(settings).toMatchObject({ network: ports, image: ports });
  expect(JSON.stringify(imageLines(settings.image))).toMatch(/listens there on port 80\..* it reaches 25\./);
});
