import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { type PackOptions, packService } from '../pack.ts';
import { parseManifest } from './manifest.ts';

const root = tempDir('processes');
afterAll(() => removeDir(root));

const specOf = (text: string) => ({ ...parseManifest(`name: shop\n${text}`), v: 2, version: '1' });
const many = (count: number, value: string): string =>
  `{${Array.from({ length: count }, (_, index) => `p${index}: ${value}`).join(', ')}}`;

it('a process inherits limits and the way to stop from the top level, and nothing from `processes.web`', () => {
  const spec = specOf(`
port: 80
env: {A: a}
limits: {memory: 64M, tasks: 20}
stop: 1m
stopSignal: INT
processes:
  web: {run: serve, health: /up, hosts: n1, env: {B: b}, limits: {cpu: 50%}, stop: 2s, stopSignal: QUIT}
  mail: send
  worker: {run: work, count: 2, hosts: tier=jobs, env: {A: {expand: $HOME}}, limits: {memory: 1G}, stopSignal: TERM}
`);
  expect(spec).toMatchObject({ run: ['serve'], health: { path: '/up' }, stopMs: 2000, stopSignal: 'SIGQUIT' });
  expect([spec.env, spec.limits, spec.web]).toEqual([
    { A: 'a' },
    { memoryBytes: 64 << 20, cpuPercent: 50, tasks: 20 },
    { hosts: { names: ['n1'], roles: [] }, env: { B: 'b' } },
  ]);
  const inherited = { env: {}, health: { kind: 'process' }, stopMs: 60_000 };
  expect(spec.processes).toEqual({
    mail: { ...inherited, run: ['send'], count: 1, limits: { memoryBytes: 64 << 20, tasks: 20 }, stopSignal: 'SIGINT' },
    worker: {
      ...inherited,
      run: ['work'],
      count: 2,
      hosts: { names: [], roles: [], labels: [{ tier: 'jobs' }] },
      expand: { A: '$HOME' },
      limits: { memoryBytes: 1 << 30, tasks: 20 },
    },
  });
  expect(invalidSpecField(spec)).toBeNull();
});

it('`processes.web` with only a command equals `run`', () => {
  expect(specOf('processes: {web: serve}')).toEqual(specOf('run: serve\nprocesses:\nschedule:'));
});

it.each<[string, object]>([
  ['processes: {beat: {run: a, singleton: true}}', { run: [], processes: { beat: { count: 1, singleton: true } } }],
  ['run: a\nprocesses: {web: {hosts: n1}}', { run: ['a'], web: { hosts: { names: ['n1'] } } }],
  ['processes: {a: {run: a, health: "http://localhost:90/"}}', { processes: { a: { health: { port: 90 } } } }],
  ['schedule: {a: {at: "@daily", run: a}}', { run: [], schedule: { a: { at: '@daily', timeoutMs: 3_600_000 } } }],
  [
    'schedule: {a: {at: "0  3\t* * * ", timeZone: Asia/Tokyo, run: a, timeout: 48h, overlap: yes}}',
    { schedule: { a: { at: '0 3 * * *', timeZone: 'Asia/Tokyo', timeoutMs: 172_800_000, overlap: true } } },
  ],
  [`run: a\nprocesses: ${many(16, 'a')}`, { processes: { p15: { run: ['a'] } } }],
])('hosts accept the manifest %j', (text, fields) => {
  expect(specOf(text)).toMatchObject(fields);
  expect(invalidSpecField(specOf(text))).toBeNull();
});

it.each([
  ['processes: {}', /^line 1: run: got nothing/],
  ['processes: [a]', /^line 2: processes: .*indented entries[^\n]*$/],
  ['processes:\n  a:\n    count: 2', /^line 3: processes.a.run: got nothing[^\n]*$/],
  ['processes: {web: {hosts: n1}, a: a}', /processes.web.run: got nothing/],
  ['run: a\nprocesses: {web: b}', /^line 3: processes.web.run: .*not both/],
  ['port: 80\nhealth: /a\nprocesses: {web: {run: a, health: /b}}', /processes.web.health: .*not both/],
  ['processes: {web: {run: a, health: /up}}', /processes.web.health: .*`port` as well/],
  ['processes: {web: {run: a, count: 2}}', /cannot share `port`/],
  ['processes: {web: {run: a, singleton: true}}', /name it in `hosts`/],
  ['port: 80\nprocesses: {web: {run: a, env: {PORT: 1}}}', /`port` sets it/],
  ['port: 80\nhealth: /up\nsocket: true\nprocesses: {a: a}', /^line 2: port: .*\nline 3: health: .*\nline 4: socket: /],
  ['processes: {a: {run: a, port: 80}}', /only `web` has a port/],
  ['processes: {a: {run: a, replicas: 2}}', /did you mean count/],
  ['processes: {a: {run: a, count: 0}}', /from 1 to 64/],
  ['processes: {a: {run: a, count: 2, singleton: true}}', /singleton runs only once/],
  ['processes: {a: {run: a, health: /up}}', /own port/],
  ['run: a\nport: 80\nprocesses: {a: {run: a, health: "http://localhost:80/"}}', /own port/],
  ['processes: {a: {run: a, count: 2, health: "http://localhost:90/"}}', /cannot share a port/],
  ['processes: {a: b && c}', /processes.a: .*sh, -c/],
  ['processes: {Worker: a}', /lower-case/],
  ['processes: {__proto__: a}', /lower-case/],
  ['processes: {release: a}', /`releaseCommand`/],
  ['processes: {run: a}', /top level/],
  [`processes: ${many(17, 'a')}`, /at most 16 processes/],
  ['unit: a\nprocesses: {a: a}', /processes: .*a unit of its own/],
  ['schedule: {a: {run: a}}', /schedule.a.at: got nothing, expected five cron fields/],
  ['schedule: {a: {at: "61 * * * *", run: a}}', /minute/],
  ['schedule:\n  a:\n    at: */5 * * * *\n    run: a', /^line 4: .*quote the value of `at`/],
  ['schedule:\n  a:\n    at: @daily\n    run: a', /^line 4: .*quote the value of `at`/],
  ['schedule: {a: {at: "@daily", timeZone: Berlin, run: a}}', /IANA/],
  ['schedule: {a: {at: "@daily", timezone: UTC, run: a}}', /did you mean timeZone/],
  ['schedule: {a: {at: "@daily", timeout: 200h, run: a}}', /to 168h/],
  ['schedule: {run: {at: "@daily", run: a}}', /one-off/],
  ['processes: {a: a}\nschedule: {a: {at: "@daily", run: a}}', /^line 3: schedule.a: .*no process has/],
  [`schedule: ${many(65, '{at: "@daily", run: a}')}`, /at most 64/],
])('the manifest %j is refused with the reason', (text, reason) => {
  const detail = expect.objectContaining({ seen: expect.stringMatching(reason) });
  expect(() => specOf(text)).toThrow(expect.objectContaining({ detail }));
});

const valid = specOf('processes: {a: a}\nschedule: {b: {at: "@daily", run: b}}');
const [worker, schedule] = [valid.processes?.a, valid.schedule?.b];

it.each<[object, string]>([
  [{ v: 1 }, 'v'],
  [{ port: 80 }, 'run'],
  [{ web: { env: {} } }, 'web'],
  [{ unit: 'a.service' }, 'processes'],
  [{ processes: {} }, 'processes'],
  [{ processes: { '../a': worker } }, 'processes'],
  [{ processes: { web: worker } }, 'processes'],
  [{ processes: { a: { ...worker, count: 65 } } }, 'processes'],
  [{ processes: { a: { ...worker, count: 2, singleton: true } } }, 'processes'],
  [{ processes: { a: { ...worker, health: { kind: 'tcp' } } } }, 'processes'],
  [{ processes: { a: { ...worker, user: 'root' } } }, 'processes'],
  [{ processes: Object.fromEntries(Array.from({ length: 17 }, (_, index) => [`p${index}`, worker])) }, 'processes'],
  [{ schedule: { a: schedule } }, 'schedule'],
  [{ schedule: { run: schedule } }, 'schedule'],
  [{ schedule: { b: { ...schedule, at: 'a\nb' } } }, 'schedule'],
  [{ schedule: { b: { ...schedule, timeoutMs: 2 ** 31 } } }, 'schedule'],
])('hosts refuse a spec with %j', (change, field) => {
  expect(invalidSpecField({ ...valid, ...change })).toBe(field);
});

const pack = (text: string, options: Partial<PackOptions> = {}) => {
  const files = { 'claudecluster.yaml': `name: shop\n${text}`, '.venv/bin/celery': '#!/bin/sh' };
  return packService({ path: writeProject(root, files), env: { TMPDIR: root }, ...options });
};

it.each([
  ['processes: {a: ./gone}', 'processes.a.run: ./gone cannot run'],
  ['processes: {a: {run: a, health: {exec: ./gone}}}', 'processes.a.health.exec: ./gone cannot run'],
  ['schedule: {a: {at: "@daily", run: ./gone}}', 'schedule.a.run: ./gone cannot run'],
])('packing finds the missing program of %j', async (text, message) => {
  await expect(pack(text)).rejects.toThrow(message);
});

it("packing judges a process's command with its own variables", async () => {
  const { notes } = await pack('processes: {a: celery, b: {run: celery, env: {PATH: $HOME/bin}}}');
  expect(notes).toEqual([
    expect.stringContaining('PATH stays as typed in `processes.b.env`'),
    expect.stringContaining("`processes.a.run` starts the host's celery"),
  ]);
});
