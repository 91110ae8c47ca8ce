import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import type { ClusterError } from '../../errors.ts';
import { invalidSpecField } from '../../release/service-spec.ts';
import { expandArgv } from '../spec.ts';
import { parseManifest } from './manifest.ts';
import { manifestJsonSchema } from './manifest-fields.ts';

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
  ['drain: 5s', /does not support/],
  ['hosts: {label: eu}', /does not support/],
  ['hosts: []', /at least one/],
  ['atOnce: 50%', /whole number/],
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
