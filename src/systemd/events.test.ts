/** Runs the package's scripts at the end of a unit, with files in place of its control group and of systemctl. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { readTextOrNull } from '../base/files.ts';
import { readUnitStart } from './events.ts';

const lib = join(import.meta.dirname, '../../packaging/files/lib');
const events = 'run/claudecluster-services/shop';
const requested = { [`${events}/requested`]: '' };
const restart = { jobs: '7 claudecluster-service@shop.service restart running' };

function runEvent(event: string, result: string, files: Record<string, string>, status = '') {
  const root = tempDir('unit-end');
  onTestFinished(() => removeDir(root));
  const script = (name: string): string =>
    readFileSync(join(lib, name), 'utf8').replace(/\/(run|sys|proc|var)\//g, `${root}$&`);
  const all = {
    'service-event': script('service-event'),
    'service-memory': script('service-memory'),
    systemctl: '#!/bin/sh\ncase $1 in list-jobs) cat jobs ;; show) cat state ;; *) echo "$@" > called ;; esac',
    'proc/self/cgroup': '0::/shop',
    [`${events}/started`]: `inv one ${'a'.repeat(64)} 7`,
    ...files,
  };
  for (const [path, text] of Object.entries(all)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), `${text}\n`, { mode: 0o755 });
  }
  const env = { PATH: `${root}:/usr/bin:/bin`, INVOCATION_ID: 'inv', SERVICE_RESULT: result, EXIT_STATUS: status };
  execFileSync(join(root, 'service-event'), [event, 'shop'], { cwd: root, env, stdio: 'pipe' });
  return root;
}

function endUnit(result: string, files: Record<string, string>, status = '') {
  const root = runEvent('ended', result, files, status);
  const isReset = readTextOrNull(join(root, 'called')) === 'reset-failed claudecluster-service@shop.service\n';
  return { exit: readUnitStart(join(root, events))?.exit, isReset };
}

it.each([
  ['exits with an error at our stop', 'exit-code', { ...restart, ...requested }, 'requested'],
  ['must be killed at a manual stop', 'timeout', restart, 'by-hand'],
  ['ends at our stop while systemd does not answer', 'exit-code', requested, 'requested'],
  ['is stopped before it runs', 'signal', { ...restart, [`${events}/started`]: '' }, undefined],
])('a process that %s leaves no failed unit', (_, result, files, how) => {
  const { exit, isReset } = endUnit(result, files);
  expect([exit?.how, isReset]).toEqual([how, true]);
});

it('a crash stays a failure of its unit', () => {
  expect(endUnit('exit-code', { jobs: '' })).toMatchObject({ exit: { how: 'itself' }, isReset: false });
});

it.each([
  ['auto-restart-queued', 'success', true],
  ['auto-restart-queued', 'timeout', true],
  ['dead', 'success', false],
  ['running', 'timeout', false],
])('an adopted unit that must not start is %s, and its guard ends with %s: stopped is %s', (state, result, stops) => {
  const files = { [`${events}/plan`]: 'two none', [`${events}/unit`]: 'books.service', [`${events}/view`]: '' };
  const root = runEvent('adopted', result, { ...files, state });
  const read = (path: string) => readTextOrNull(join(root, path));
  expect([read(`${events}/skip`), read(`${events}/view`), read('called')]).toEqual(
    stops ? ['', null, expect.stringMatching(/^stop .* books\.service\n/)] : ['', '\n', null],
  );
});

const group = (ooms: number): Record<string, string> => ({
  'sys/fs/cgroup/shop/memory.max': String(2 ** 27),
  'sys/fs/cgroup/shop/memory.events': `max 35\noom ${ooms}\noom_kill 2`,
});

it.each([
  ['out of memory (limit 128 MiB): raise `limits.memory`', group(1), { cause: 'limit', limitBytes: 2 ** 27 }],
  ['out of memory (the host had none left): add or free memory', group(0), { cause: 'host' }],
  ['out of memory', {}, { cause: 'unknown' }],
])('a process that the kernel kills is reported as "%s"', (why, files, outOfMemory) => {
  expect(endUnit('oom-kill', { jobs: '', ...files }).exit).toMatchObject({ why, outOfMemory });
});

it('the limit is also named if the kernel kills a child, and the main process then exits with 0', () => {
  expect(endUnit('oom-kill', { jobs: '', ...group(1) }, '0').exit?.outOfMemory?.cause).toBe('limit');
});

it("the end of root's queue removes its marks, and leaves an unfinished stop to the slot's guard", () => {
  const marks = ['shop', 'shop:web.1', 'shop2'].map((name) => `run/claudecluster/services/${name}.deciding`);
  const files = [...marks, `${events}/web.2/retiring`];
  const root = runEvent('queue-ended', 'success', Object.fromEntries(files.map((file) => [file, ''])));
  expect(files.filter((file) => readTextOrNull(join(root, file)) !== null)).toEqual([marks[2]]);
  expect(readTextOrNull(join(root, 'called'))).toBe('restart --no-block claudecluster-process-web.2@shop.service\n');
});
