/** These tests run the real protocol against scripts that stand in for ssh, id and sudo. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { Context } from '../../client/context.ts';
import { fakeWorld } from '../testing/fakes.ts';
import { createLogins, type LoginOptions, type Logins } from './logins.ts';

const programs = {
  ssh: `case $1 in -G) echo 'hostname 203.0.113.7'; printf '%s\\n' "$SETTING"; exit ;; esac
echo "$*" >> "$DIR/calls"
[ -z "$FORCED" ] || { echo 'a banner' >&2; echo "$FORCED"; echo; exit 142; }
case "$NEEDS_PROMPT $*" in
  *ControlMaster=no*) ;;
  yes*BatchMode*) echo 'Host key verification failed.' >&2; exit 255 ;;
  yes*) mkdir "$DIR/prompt" && cat /dev/null && rmdir "$DIR/prompt" || exit 255 ;;
esac
echo welcome; printf 'no newline'; printf noise >&2
for command; do :; done
sh -c "$command"; code=$?; echo goodbye; exit $code`,
  id: 'echo "$USER_ID"',
  sudo: `prompt=$3; shift 4
[ -z "$REFUSES" ] || { echo "ann is not allowed to execute '$*' as root" >&2; exit 1; }
[ -n "$PASSWORD" ] || exec "$@"
for _ in 1 2 3; do printf %s "$prompt" >&2; IFS= read -r given || exit 1; [ "$given" != "$PASSWORD" ] || exec "$@"; done
echo 'sudo: 3 incorrect password attempts' >&2; exit 1`,
};

let dir: string;
let logins: Logins;
beforeEach(() => {
  dir = tempDir('ssh');
  for (const [name, text] of Object.entries(programs))
    writeFileSync(join(dir, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
});
afterEach(() => {
  logins.close();
  removeDir(dir);
});

async function shellOf(env: Context['env'] = {}, change: Partial<Context> = {}, options: Partial<LoginOptions> = {}) {
  const { ctx } = fakeWorld(undefined, {
    env: { PATH: `${dir}:/usr/bin:/bin`, DIR: dir, USER_ID: '0', ...env },
    ...change,
  });
  logins = createLogins(ctx, { signal: new AbortController().signal, ...options });
  return (await logins.open('ann@server')).shell;
}

const calls = (): string[] => readFileSync(join(dir, 'calls'), 'utf8').trim().split('\n');
const needsPassword = { USER_ID: '1000', PASSWORD: "it's $ecret" };

it('a root shell passes any argument, input and exit code unchanged, whatever the login prints', async () => {
  const shell = await shellOf();
  const word = `it's "$HOME" \\ ! *\n\nü\n`;
  const lines: string[] = [];
  const argv = ['sh', '-c', 'printf %s "$0"; cat; printf oops >&2; exit 255', word];
  const result = await shell(argv, { input: 'the input', onLine: (text) => lines.push(text) });
  expect(result).toEqual({ code: 255, stdout: `${word}the input`, stderr: 'oops' });
  expect(lines).toEqual(word.split('\n').slice(0, -1));
});

it('all commands for a host share one connection, and no option concerns host keys', async () => {
  const shell = await shellOf({ SETTING: 'connecttimeout 5' });
  await Promise.all([shell(['true']), shell(['true'])]);
  expect(calls().map((one) => /ControlMaster=(\w+)/.exec(one)?.[1])).toEqual(['yes', 'no', 'no']);
  expect(calls().join()).not.toMatch(/HostKey|KnownHosts|ConnectTimeout/i);
  const socket = /ControlPath=(\S+)/.exec(calls().join())?.[1] ?? '';
  expect(socket.length).toBeLessThan(104 - 17);
  logins.close();
  expect(existsSync(dirname(socket))).toBe(false);
});

it('a root shell works without shared connections, as on Windows', async () => {
  const shell = await shellOf({}, {}, { sharesConnections: false });
  expect((await shell(['echo', 'hello'])).stdout).toBe('hello\n');
  expect(calls().join()).not.toContain('Control');
});

it('the address of a host is that of ssh, unless a jump host is between them', async () => {
  await shellOf();
  expect((await logins.open('server')).addresses).toEqual(['203.0.113.7']);
  await shellOf({ SETTING: 'proxyjump gate' });
  expect((await logins.open('server')).addresses).toEqual([]);
});

it('a cloud image that refuses root is tried once, and the error names the user that it wants', async () => {
  const FORCED = 'Please login as the user "ubuntu" rather than the user "root".';
  const shell = await shellOf({ FORCED }, { canAsk: true });
  await expect(shell(['true'])).rejects.toMatchObject({
    detail: { seen: `a banner\n${FORCED}`, next: 'run setup with ubuntu@server instead; it uses sudo' },
  });
  expect(calls()).toHaveLength(1);
});

it('without a terminal, a login that needs a prompt fails in the words of ssh', async () => {
  const shell = await shellOf({ NEEDS_PROMPT: 'yes' });
  await expect(shell(['true'])).rejects.toMatchObject({
    detail: { seen: 'Host key verification failed.', next: 'compare its host key and accept it: ssh ann@server' },
  });
});

it('on a terminal, the logins that need a prompt take turns', async () => {
  await shellOf({ NEEDS_PROMPT: 'yes' }, { canAsk: true });
  const hosts = await Promise.all(['a', 'b', 'c', 'd', 'e', 'f'].map((name) => logins.open(name)));
  const results = await Promise.all(hosts.map(({ shell }) => shell(['true'])));
  expect(results.map(({ code }) => code)).toEqual([0, 0, 0, 0, 0, 0]);
});

it('the password for sudo is asked once for all hosts, and again after a typo', async () => {
  const [prompts, answers] = [[] as string[], ['typo', needsPassword.PASSWORD]];
  const readInput = async (prompt: string): Promise<Buffer> => Buffer.from(answers[prompts.push(prompt) - 1] ?? '');
  const shells = [await shellOf(needsPassword, { canAsk: true, readInput }), (await logins.open('other')).shell];
  for (const input of ['first', 'second']) {
    const results = await Promise.all(shells.map((shell) => shell(['cat'], { input })));
    expect(results).toEqual(shells.map(() => ({ code: 0, stdout: input, stderr: '' })));
  }
  expect(prompts).toEqual([expect.stringMatching(/^Password for sudo/), expect.stringMatching(/^That password was/)]);
  expect(calls().join()).not.toContain('ecret');
});

it('a command never gets the password that sudo did not ask for', async () => {
  const shell = await shellOf({ USER_ID: '1000' }, {}, { sudoPassword: 'secret' });
  expect((await shell(['cat'], { input: 'token' })).stdout).toBe('token');
});

it.each([
  [undefined, 'needs a password'],
  ['wrong', 'rejected the password'],
])('without a terminal, the password %s is refused: sudo %s', async (sudoPassword, text) => {
  const shell = await shellOf(needsPassword, {}, { sudoPassword });
  await expect(shell(['cat'], { input: `${needsPassword.PASSWORD}\n` })).rejects.toThrow(text);
});

it('a user without the right to use sudo gets its refusal', async () => {
  const shell = await shellOf({ USER_ID: '1000', REFUSES: 'yes' });
  const seen = expect.stringContaining('is not allowed to execute');
  await expect(shell(['true'])).rejects.toMatchObject({ code: 'denied', detail: { seen } });
});

it('a connection that drops is an error, not the result of the command', async () => {
  const shell = await shellOf();
  await expect(shell(['sh', '-c', 'echo half; kill -9 $PPID'])).rejects.toThrow('connection to ann@server was lost');
});

it('an interruption ends the running command, and a later one can clean up', async () => {
  const interrupt = new AbortController();
  const shell = await shellOf({}, {}, { signal: interrupt.signal });
  async function* never(): AsyncIterable<Uint8Array> {
    yield Buffer.from('started\n');
    await new Promise(() => undefined);
  }
  await expect(shell(['cat'], { input: never(), onLine: () => interrupt.abort() })).rejects.toThrow('was lost');
  expect((await shell(['true'])).code).toBe(0);
});

it('a computer without ssh is told so', async () => {
  await expect(shellOf({ PATH: join(dir, 'none') })).rejects.toThrow('cannot run ssh');
});
