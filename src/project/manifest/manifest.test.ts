import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import type { ClusterError } from '../../errors.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { expandArgv } from '../../services/expand.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { parseManifest, parseVariants } from './manifest.ts';
import { manifestJsonSchema } from './manifest-fields.ts';
import { notesOnManifest } from './manifest-notes.ts';

const least = 'name: shop\nrun: node server.js\n';
const full = `${least}port: 3000\nhealth: http://localhost:3000/up\nhosts: [a, role: worker]\nenv: {A: 1.10}\nrequires: B, C\nsoak: 12s\nlimits: {memory: 64 MB, cpu: 50%}\n`;

function problemsOf(text: string): string {
  try {
    return `accepted ${parseManifest(text).name}`;
  } catch (thrown) {
    return (thrown as ClusterError).detail.seen ?? '';
  }
}

it.each([
  ['On', true],
  ['off', false],
  ['./db/migrations/, schema.sql', ['db/migrations', 'schema.sql']],
])('`rehearse: %s` is read', (typed, value) =>
  expect(parseManifest(`${least}releaseCommand: a\nrehearse: ${typed}`).rehearse).toEqual(value),
);

it.each([
  ['true', '`releaseCommand` as well'],
  ['[]', 'true, false, or paths'],
  ['db/*.sql', 'without patterns'],
])('`rehearse: %s` alone is refused', (typed, problem) =>
  expect(problemsOf(`${least}rehearse: ${typed}`)).toContain(problem),
);

it('`database` adds its package', () =>
  expect(parseManifest(`${least}database: postgres\npackages: [qpdf]`).packages).toEqual(['postgresql', 'qpdf']));

it.each([
  ['env: {DATABASE_URL: a}', 'both set it'],
  ['processes: {mail: {run: a, env: {DATABASE_URL: {expand: a}}}}', 'both set it'],
  ['quorum: {status: a}', 'Patroni'],
  ['unit: shop.service', 'keep the database that the unit has'],
])('`database` is refused beside %s', (line, problem) =>
  expect(problemsOf(`${least}database: postgres\n${line}`)).toContain(problem),
);

it.each([
  ['plain text', full],
  ['a BOM and CRLF', `\ufeff${full.replaceAll('\n', '\r\n')}`],
  ['UTF-16', Buffer.from(`\ufeff${full}`, 'utf16le')],
  ['quoted numbers and spaced units', full.replace('3000', '"3000"').replace('12s', '12 s')],
])('a manifest with %s gives a spec that hosts accept', (_, content) => {
  const manifest = parseManifest(content);
  expect(manifest).toEqual({
    name: 'shop',
    run: ['node', 'server.js'],
    port: 3000,
    health: { kind: 'http', host: '127.0.0.1', port: null, path: '/up' },
    hosts: { names: ['a'], roles: ['worker'] },
    env: { A: '1.10' },
    requires: ['B', 'C'],
    readyMs: 60_000,
    soakMs: 12_000,
    stopMs: 30_000,
    atOnce: 1,
    limits: { memoryBytes: 64 << 20, cpuPercent: 50 },
  });
  expect(invalidSpecField({ ...manifest, v: 1, version: '1' })).toBeNull();
});

it.each([
  ['prot: 1\nsoak: 10', /^line 3: prot: .*did you mean port\?\nline 4: soak: got "10", expected a duration/],
  ['environment:\n  A: b', /^line 3: .*did you mean env/],
  ['limits:\n  memory: 1M', /^line 4: limits.memory: got "1M".*at least 32M/],
  ['replicas: 5', /does not support/],
  ['drain: 5', /with its unit/],
  ['hosts: {label: eu}', /such as zone=b/],
  ['hosts: {labels: {}}', /1 to 32 labels/],
  ['hosts: {labels: [zone=a, zone=b]}', /each key once/],
  ['hosts: {role: worker, label: zone=b}', /one of role, label and labels/],
  ['hosts: zone=a,tier=web', /either label/],
  ['hosts: role=worker', /not a label/],
  ['socket: true\nport: 80', /^line 3: socket: .*HTTP `health`/],
  ['socket: 80', /true or false/],
  ['data: ../x', /inside the release/],
  ['data: /srv/x', /inside the release/],
  ['data: .claudecluster', /inside the release/],
  ['data: [var/cache, var/]', /"var.cache", expected only the outer/],
  ['releaseCommand: a && b', /sh, -c/],
  ['release_command: a', /did you mean releaseCommand/],
  [
    'unit: a\nlimits: {cpu: 5%}\nhealth: {exec: a}',
    /^line 2: run: .*ExecStart.*\nline 4: limits: .*\nline 5: health: /,
  ],
  ['unit: a.timer', /such as shop.service/],
  ['unit: a\nstopSignal: INT\nwritable: tmp', /line 4: stopSignal: .*KillSignal.*\nline 5: writable: .*`data`/],
  ['stopSignal: KILL', /one of SIGTERM/],
  ['data: var\nwritable: var/cache', /^line 4: writable: .*inside another one/],
  ['writable: ../x', /inside the release/],
  ['port: 80\nhealth: {host: a}', /health.path: got nothing/],
  ['port: 80\nhealth: {path: /, host: a, headers: {host: b}}', /each header once/],
  ['port: 80\nhealth: {path: /, headers: {Content-Length: 1}}', /other than Connection/],
  ['port: 80\nhealth: {path: /, headers: {A: "b\\r\\nC: d"}}', /one line/],
  ['port: 80\nenv: {PORT: {expand: $A}}', /`port` sets it/],
  ['env: {A: {expand: $B, default: c}}', /env.A.default: got an unknown field/],
  ['atOnce: 101%', /1% to 100%/],
  ['hosts: []', /at least one/],
  ['atOnce: 0%', /whole number/],
  ['health: /up', /`port` as well/],
  ['health: http://shop.invalid:1/', /loopback/],
  ['name: other', /^line 3: .*unique/],
  ['env: &a {A: *a}', /alias/],
  ['env: {A: !secret b}', /^line 3/],
  ['---\nport: 1', /one document/],
])('a manifest with %j is refused with the reason', (lines, reason) => {
  expect(problemsOf(least + lines)).toMatch(reason);
});

it.each([
  ['a && b', 'sh, -c'],
  ['a $(b)', 'sh, -c'],
  ['A=1 b', '`env`'],
  ['a "b', 'closing'],
  ['/home/me/node a', 'nvm'],
  ['~/node', 'nvm'],
  ['', 'got nothing'],
])('the command %j is refused with a remedy', (run, remedy) => {
  expect(problemsOf(`name: a\nrun: ${run}`)).toContain(remedy);
});

it('a command is quoted as in a shell, and a variable never splits an argument', () => {
  const { run } = parseManifest(`name: a\nrun: a "$A"b '$A' \\$A $A '' c\\ d $constructor`);
  expect(expandArgv(run, { A: 'x y' })).toEqual(['a', 'x yb', '$A', '$A', 'x y', '', 'c d', '$constructor']);
});

it('the published JSON Schema is what scripts/manifest-schema.ts writes', () => {
  const file = new URL('../../../contrib/claudecluster.schema.json', import.meta.url);
  expect(JSON.parse(readFileSync(file, 'utf8'))).toEqual(manifestJsonSchema);
});

const specOf = (text: string) => ({ ...parseManifest(text), v: 2, version: '1' });

it.each<[string, object]>([
  [`${least}drain: 0\nsettle: 3s\natOnce: 25 %`, { drainMs: 0, settleMs: 3000, atOnce: 1, atOncePercent: 25 }],
  [`${least}socket: yes\nport: 80\nhealth: /up`, { socket: true }],
  [`${least}data: [./uploads/, var/cache, uploads2]`, { data: ['uploads', 'var/cache', 'uploads2'] }],
  [`${least}releaseCommand: a b\nafterCommand: [c]`, { releaseCommand: ['a', 'b'], afterCommand: ['c'] }],
  [
    `${least}port: 80\nhealth: {path: /up, host: shop.example.com, headers: {X-Forwarded-Proto: ''}}`,
    { health: { host: '127.0.0.1', path: '/up', headers: { Host: 'shop.example.com', 'X-Forwarded-Proto': '' } } },
  ],
  [`${least}env: {A: $B, DB: {expand: $HOME/db}}`, { env: { A: '$B' }, expand: { DB: '$HOME/db' } }],
  [`${least}stopSignal: quit\nwritable: [./.next/, tmp]`, { stopSignal: 'SIGQUIT', writable: ['.next', 'tmp'] }],
  ['name: a\nunit: db@15-main\nenv: {A: b}\nreleaseCommand: a', { unit: 'db@15-main.service', run: [] }],
])('hosts accept the manifest %j', (text, fields) => {
  expect(specOf(text)).toMatchObject(fields);
  expect(invalidSpecField(specOf(text))).toBeNull();
});

it('a field whose lines are all commented out counts as absent', () => {
  const empty = 'env:\ndata:\n  # - uploads\nhosts:\nwritable:\nrequires:\nlimits:\n';
  expect(parseManifest(least + empty)).toEqual(parseManifest(least));
});

it('a manifest with 3,000 errors shows the first ones', () => {
  const lines = problemsOf(least + Array.from({ length: 3000 }, (_, index) => `x${index}: 1\n`).join('')).split('\n');
  expect([lines.length, lines.at(-1)]).toEqual([21, 'and 2980 more problems']);
});

it.each([`sh -c 'printf %s "$A"'`, `sh -c "printf %s \\"$A\\""`, `[sh, -c, 'printf %s "$A"']`])(
  '`run: %s` gives the shell a value unchanged',
  (command) => {
    const env = { A: 'pa$s & "x" `y`' };
    const [program = '', ...args] = expandArgv(parseManifest(`name: a\nrun: ${command}`).run, env);
    expect(execFileSync(program, args, { env, encoding: 'utf8' })).toBe(env.A);
  },
);

it('a manifest needs `run` or `unit`', () => {
  expect(problemsOf('name: a')).toContain('run: got nothing');
});

it.each<[object, string]>([
  [{ run: [] }, 'run'],
  [{ unit: 'a.service' }, 'run'],
  [{ unit: '../a.service', run: [] }, 'unit'],
  [{ unit: 'a.service', run: [], limits: { tasks: 20 } }, 'limits'],
  [{ unit: 'a.service', run: [], health: { kind: 'exec', argv: ['a'] } }, 'health'],
  [{ socket: true, port: 80 }, 'socket'],
  [{ data: ['a/../../b'] }, 'data'],
  [{ data: ['a\nb'] }, 'data'],
  [{ data: ['a', 'a/b'] }, 'data'],
  [{ releaseCommand: [] }, 'releaseCommand'],
  [{ hosts: { names: [], roles: [], labels: [{}] } }, 'hosts'],
])('hosts refuse a spec with %j', (change, field) => {
  expect(invalidSpecField({ ...specOf(least), ...change })).toBe(field);
});

it.each([
  ['zone=b', 'n1 n2'],
  ['[n3, tier=web]', 'n1 n3'],
  ['{labels: {zone: b, tier: web}}', 'n1'],
  ['{label: zone=c}', ''],
])('`hosts: %s` selects "%s"', (written, selected) => {
  const spec = specOf(`${least}hosts: ${written}`);
  const nodes: Record<string, Record<string, string> | undefined> = {
    n1: { zone: 'b', tier: 'web' },
    n2: { zone: 'b' },
    n3: undefined,
  };
  const found = Object.keys(nodes).filter((nodeId) =>
    matchesPlacement(spec.hosts, { nodeId, role: 'voter', labels: nodes[nodeId] }),
  );
  expect([found.join(' '), invalidSpecField(spec)]).toEqual([selected, null]);
});

it.each([
  ['shop.example.com', ['shop.example.com']],
  ['" Shop.Example.COM. "', ['shop.example.com']],
  ['[a.test, www.a.test, A.test]', ['a.test', 'www.a.test']],
  ['a.test, b.test', ['a.test', 'b.test']],
  ['bücher.example', ['xn--bcher-kva.example']],
])('`domain: %s` gives a spec that hosts accept, with a check of the assigned port', (typed, domain) => {
  const manifest = parseManifest(`${least}domain: ${typed}\nrequires: PORT\n`);
  expect(manifest).toMatchObject({ domain, port: null, health: { kind: 'tcp' }, requires: [] });
  expect(invalidSpecField({ ...manifest, v: 2, version: '1' })).toBeNull();
  expect(invalidSpecField({ ...manifest, v: 1, version: '1' })).toBe('v');
});

it.each([
  ['domain: https://shop.example.com/', 'only the name, without scheme, port or path: shop.example.com'],
  ['domain: shop.example.com:8443', 'only the name, without scheme, port or path: shop.example.com'],
  ['domain: "*.example.com"', 'wildcards are not supported'],
  ['domain: 203.0.113.7', 'a name instead of an address'],
  ['domain: localhost', 'shop.localhost on your own machine'],
  ['domain: "a.test\\n  bind :22"', 'a name such as shop.example.com'],
  ['domain: a%2eb.test', 'a name such as shop.example.com'],
  ['domain: a_b.test', 'a name such as shop.example.com'],
  [`domain: [${Array.from({ length: 21 }, (_, at) => `n${at}.test`)}]`, 'at most 20 names'],
  ['domain: a.test\nprocesses: {web: {env: {PORT: 80}}}', 'the host chooses it'],
  ['domain: a.test\nhealth: http://127.0.0.1:9000/up', 'two releases cannot share a port'],
  ['domain: a.test\nport: 80\noverlap: true', 'each release needs its own PORT'],
  ['domains: a.test', 'did you mean domain?'],
  ['ssl: true', '`domain` is enough for HTTPS'],
  ['domain: a.test\nhealth: /up\nenvironments: {staging: {}}', 'a `domain` of its own'],
])('a manifest with `%s` is refused with the remedy', (lines, remedy) => {
  expect(problemsOf(`${least}${lines}\n`)).toContain(remedy);
});

it('a domain needs a process that listens', () => {
  expect(problemsOf('name: shop\nprocesses: {mail: x}\ndomain: a.test')).toContain('belongs to the process `web`');
  expect(problemsOf('name: shop\nunit: shop\ndomain: a.test')).toContain('the field `port` as well');
});

it('an environment never inherits the domain', () => {
  const sections = 'environments:\n  a: {port: 81}\n  b: {domain: b.test}\n  c: {port: 82, domain: null}\n';
  const variants = parseVariants(`${least}domain: shop.test\noverlap: false\natOnce: 1\n${sections}`);
  expect(variants.map(({ manifest: { domain, overlap, atOnceGiven } }) => [domain, overlap, atOnceGiven])).toEqual([
    [['shop.test'], false, true],
    [undefined, undefined, undefined],
    [['b.test'], false, true],
    [undefined, undefined, undefined],
  ]);
});

it.each([
  ['gunicorn -b 127.0.0.1:8000 shop.wsgi', 1],
  ['gunicorn -b 127.0.0.1:$PORT --statsd-host localhost:8125 shop.wsgi', 0],
])('with a domain, `run: %s` gets %i notes about a fixed port', (run, count) => {
  expect(notesOnManifest(parseManifest(`name: shop\nrun: ${run}\ndomain: a.test`))).toHaveLength(count);
});

it.each([
  ['errors: off', { errors: false }],
  ['errors: {share: 0.5 %, factor: 2x}', { errors: { percent: 0.5, factor: 2 } }],
  ['errors: {count: 1, standardErrors: 0}', { errors: { count: 1, standardErrors: 0 } }],
  ['smoke: Off', { smoke: false }],
  ['smoke: /login', { smoke: ['/login'] }],
  ['smoke: /, /login, /', { smoke: ['/', '/login'] }],
  ['smoke: [/über-uns, "/find?q=a,b#top"]', { smoke: ['/%C3%BCber-uns', '/find?q=a,b'] }],
  ['watch: 10m', { watchMs: 600_000 }],
])('`%s` gives a spec of format 2 that hosts accept', (line, fields) => {
  const manifest = parseManifest(`${least}domain: a.test\n${line}\n`);
  expect(manifest).toEqual({ ...parseManifest(`${least}domain: a.test\n`), ...fields });
  expect(invalidSpecField({ ...manifest, v: 2, version: '1' })).toBeNull();
});

it.each(['errors: on', 'errors: {}', 'errors:', 'errors: off', 'smoke: off', 'smoke:', 'watch: off', 'watch: 0s'])(
  'without a domain, `%s` leaves the release as it is',
  (line) => expect(JSON.stringify(parseManifest(`${least}${line}\n`))).toBe(JSON.stringify(parseManifest(least))),
);

it.each([
  ['errors: {count: 3}', '`domain` as well'],
  ['domain: a.test\nerrors: 5%', '`off`, or limits such as {count: 10, share: 5%}'],
  ['domain: a.test\nerrors: {share: 0.05}', 'a share with its unit'],
  ['domain: a.test\nerrors: {share: 101%}', 'up to 100%'],
  ['domain: a.test\nerrors: {factor: 0.5}', 'a number from 1 to 1000'],
  ['domain: a.test\nerrors: {rate: 5%}', 'did you mean share?'],
  ['domain: a.test\nerrors: {watch: 5m}', 'belongs at the top level'],
  ['smoke: [/]', '`domain` as well'],
  ['domain: a.test\nsmoke: [login]', 'paths such as [/, /login], or `off`'],
  ['domain: a.test\nsmoke: https://a.test/', 'paths such as'],
  ['domain: a.test\nsmoke: [/ /login]', 'paths such as'],
  ['domain: a.test\nsmoke: []', '1 to 20 paths, or `off`'],
  ['watch: true', 'a duration with its unit, such as 10s or 2m, from 1s to 24h'],
  ['wacth: 10m', 'did you mean watch?'],
])('a manifest with `%s` is refused with the remedy for its limits', (lines, remedy) => {
  expect(problemsOf(`${least}${lines}\n`)).toContain(remedy);
});

it('hosts refuse `watch` in format 1, and `errors` without a domain', () => {
  const spec = { ...parseManifest(least), version: '1' };
  expect(invalidSpecField({ ...spec, v: 1, watchMs: 1_000 })).toBe('v');
  expect(invalidSpecField({ ...spec, v: 2, errors: false })).toBe('domain');
});

it('an environment merges `errors`, and inherits it only with a domain', () => {
  const sections = `environments:
  a: {port: 81}
  b: {domain: b.test, errors: {count: 3}, watch: off}
  c: {domain: c.test, errors: off}
  d: {port: 82, errors: null, watch: null}`;
  const variants = parseVariants(`${least}domain: shop.test\nerrors: {share: 1%}\nwatch: 1m\n${sections}`);
  expect(variants.map(({ manifest }) => [manifest.errors, manifest.watchMs])).toEqual([
    [{ percent: 1 }, 60_000],
    [undefined, 60_000],
    [{ count: 3, percent: 1 }, undefined],
    [false, 60_000],
    [undefined, undefined],
  ]);
});

it('`redis` adds its package, and `redis: false` changes nothing', () => {
  expect(parseManifest(`${least}redis: true`)).toMatchObject({ redis: true, packages: ['redis-server'] });
  expect(parseManifest(`${least}redis: false`)).toEqual(parseManifest(least));
});

it.each(['env: {REDIS_URL: a}', 'uses: [redis]'])('`redis` is refused beside %s', (line) =>
  expect(problemsOf(`${least}redis: true\n${line}`)).toContain('REDIS_URL'),
);
