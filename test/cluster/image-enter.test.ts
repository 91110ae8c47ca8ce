/** The program that enters an image, without a unit around it. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, realpathSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type ImageSettings, imageCommand, imageRoot } from '../../src/ports/images.ts';
import { invocationOf, withoutNamespaces } from '../../src/sandbox/image/enter.ts';
import { system } from '../../src/sandbox/image/seccomp.ts';
import { throughPipe } from '../../src/sandbox/launch.ts';
import { dataRoot } from '../../src/services/data.ts';
import { imageSettings } from '../../src/services/testing/service-tree.ts';
import { busyboxLayer, tarOf } from '../support/images.ts';
import { removeDir, tempDir } from '../support/temp.ts';

const root = realpathSync(tempDir('enter'));
const dir = join(root, 'release');
const state = join(root, 'state');
const places = { storage: '_image/app/storage', linked: '_image/app/storage' };
afterAll(() => removeDir(root));

beforeAll(() => {
  const empty = 'proc/ sys/ dev/ tmp/ var/tmp/ run/php/ .claudecluster/state/ app/storage/ app/cache/';
  const input = tarOf([
    ...busyboxLayer(),
    ...`${empty} etc/hosts etc/hostname etc/resolv.conf app/notes`.split(' ').map((path) => ({ path })),
    { path: 'app/out.log', link: '../proc/1/fd/1' },
    { path: 'app/ruby', content: '#!/usr/bin/ruby\n' },
    { path: 'app/crlf', content: '#!/bin/sh\r\n' },
    { path: 'app/dynamic', content: readFileSync('/bin/true'), mode: 0o755 },
  ]);
  for (const path of [join(dir, imageRoot), join(dataRoot(state), 'storage')]) mkdirSync(path, { recursive: true });
  execFileSync('tar', ['-x', '-C', join(dir, imageRoot)], { input });
});

function run(argv: string[], { env = {}, data = ['storage'], settings = {} as Partial<ImageSettings> } = {}) {
  const image = { dir, state, settings: imageSettings({ places, ...settings }) };
  const spec = { data, writable: ['_image/app/cache'] };
  const invocation = invocationOf(argv, { spec, image, env: { PATH: '/bin', ...env } }, 'entrypoint');
  const [file = '', ...args] = throughPipe(invocation.argv);
  const { status, stdout } = spawnSync(file, args, { env: invocation.env, encoding: 'utf8', timeout: 60_000 });
  return { status, lines: stdout.trim().split('\n') };
}

it('a command gets exactly its variables, which no program of the host reads', () => {
  const env = { EMPTY: '', LD_PRELOAD: '/none.so', PATH: '/none', PERL5OPT: '-Mnone', 'node.name': 'é=$1' };
  expect(run(['/bin/env'], { env }).lines.sort()).toEqual(Object.entries(env).map((pair) => pair.join('=')));
});

it('a command writes only to its own directories, and cannot create a namespace', () => {
  const script = 'id -u; touch storage/a cache/a /run/php/a /tmp/a /dev/shm/a a; unshare -U true';
  expect(run(['sh', '-c', script]).lines).toEqual([
    '1000',
    'touch: a: Read-only file system',
    expect.stringMatching(/^unshare.*not permitted/),
  ]);
});

describe('root of an image', () => {
  const settings = { user: { uid: 0, gid: 0, name: 'root', isSubstitute: false, ignoresChanges: true as const } };
  const asRoot = (script: string, user = settings.user) => run(['sh', '-c', script], { settings: { user } });

  it('has no capability, also after another exec', () => {
    const { lines } = asRoot('id -u; sh -c "grep -E \'^(Cap|NoNewPrivs)\' /proc/self/status"');
    const empty = ['Inh', 'Prm', 'Eff', 'Bnd', 'Amb'].map((set) => `Cap${set}:\t${'0'.repeat(16)}`);
    expect(lines).toEqual(['0', ...empty, 'NoNewPrivs:\t1']);
  });

  it.each(['mount -t tmpfs a /tmp', 'umount /proc', 'chroot /bin /sh', 'unshare -U true', 'mknod /tmp/a c 1 3'])(
    'cannot run %s',
    (command) => {
      expect(asRoot(command).lines).toEqual([expect.stringMatching(/not permitted|permission denied/i)]);
    },
  );

  it.each([0, 33])('and a named user change an owner without effect: %i', (uid) => {
    const script = 'touch /tmp/a && chown 70:70 /tmp/a && chown -h 71 /tmp/a && stat -c %u /tmp/a';
    expect(asRoot(script, { ...settings.user, uid }).lines).toEqual([String(uid)]);
  });

  it('differs in that from the user of an older release', () => {
    expect(run(['sh', '-c', 'touch /tmp/a; chown 70 /tmp/a']).status).toBe(1);
  });

  /** Starts itself again until it has done so `times` times. */
  const restarting = (times: number, pause = ''): string =>
    `export again='${pause} n=$((n+1)); [ $n = ${times} ] && exit 7; export n; exec sh -c "$again"'; exec sh -c "$again"`;

  it('is ended with the line to write if it keeps starting itself', () => {
    const { status, lines } = asRoot(restarting(-1));
    expect(lines).toEqual([expect.stringMatching(/keeps starting itself.*`user: 1000`/)]);
    expect(status).toBeNull();
  });

  it('may start itself a few times, and has no child that it has not started', () => {
    expect(asRoot(restarting(10, 'sleep 0.1;'))).toEqual({ status: 7, lines: [''] });
    expect(asRoot('exec grep -ls "^PPid:.$$$" /proc/[0-9]*/status').lines).toEqual(['']);
  });
});

describe('a command of the host beside an image', () => {
  function runBeside(argv: string[], env = {}): string {
    const invocation = withoutNamespaces({ argv, env: { PATH: '/usr/bin', ...env } });
    const [file = '', ...args] = invocation.argv;
    const { stdout, stderr } = spawnSync(file, args, { env: { KEPT: 'yes', ...invocation.env }, encoding: 'utf8' });
    return stdout + stderr;
  }

  it.each([
    ['unshare', 'unshare --user true'],
    ['clone', `perl -e 'syscall(${system?.clone}, 0x10000011, 0, 0, 0, 0) < 0 and die $!'`],
    ['setns', `perl -e 'syscall(${system?.setns}, -1, 0); die $!'`],
  ])('gets no namespace from %s', (_, script) => {
    expect(spawnSync('sh', ['-c', script], { encoding: 'utf8' }).stderr).not.toContain('not permitted');
    expect(runBeside(['sh', '-c', script])).toContain('not permitted');
  });

  it('cannot hide its flags in clone3', () => {
    expect(runBeside(['perl', '-e', 'syscall(435, 0, 0); print $!'])).toBe('Function not implemented');
  });

  it('starts threads and processes', () => {
    const script = `new worker_threads.Worker('require("child_process").execSync("echo hello", { stdio: "inherit" })', { eval: true })`;
    expect(runBeside([process.execPath, '-e', script]).trim()).toBe('hello');
  });

  it("gets its variables over the step's, and Perl reads none of them", () => {
    const lines = runBeside(['env'], { EMPTY: '', PERL5OPT: '-Mnone' }).trim().split('\n');
    expect(lines.sort()).toEqual(['EMPTY=', 'KEPT=yes', 'PATH=/usr/bin', 'PERL5OPT=-Mnone']);
  });
});

it("/proc/1/fd leads to the command's own output, also from a child whose output goes elsewhere", () => {
  const script =
    'echo a > /proc/1/fd/1; (exec > /dev/null 2>&1; echo b > /proc/1/fd/2; echo c >> out.log); ls /proc/1/';
  expect(run(['sh', '-c', script]).lines).toEqual(['a', 'b', 'c', 'fd']);
});

it('a data directory that has become a link does not bring a directory of the host into the image', () => {
  symlinkSync(root, join(dataRoot(state), 'linked'));
  expect(run(['ls', 'storage'], { data: ['linked'] }).lines).toEqual([
    'claudecluster: cannot enter the image: mounting /app/storage: No such file or directory',
  ]);
});

it.each([
  ['psql', 127, /not found in the image's PATH\. Add it/],
  ['/usr/bin/sh', 127, /not found in the image\. .*shell/],
  ['ruby', 127, /Write \.\/ruby/],
  ['./notes', 126, /not executable/],
  ['./ruby', 126, /interpreter \/usr\/bin\/ruby is not in the image/],
  ['./dynamic', 126, /interpreter \/lib\S*\/ld-linux\S+ is not in the image/],
  ['./crlf', 126, /Windows line endings/],
])('one line explains why %s cannot start', (program, status, line) => {
  expect(run([program])).toEqual({ status, lines: [expect.stringMatching(line)] });
});

it('an entrypoint in shell form runs alone, and refuses a command that it would ignore', () => {
  const settings = { entrypoint: ['/bin/sh', '-c', 'echo serving'] };
  expect(run([imageCommand], { settings }).lines).toEqual(['serving']);
  expect(() => run(['migrate'], { settings })).toThrow('image.entrypoint: []');
});
