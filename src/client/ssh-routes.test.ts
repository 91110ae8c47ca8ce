/** Sessions with real TLS, and a script in place of ssh. test/cluster/ssh.test.ts has the real one. */
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { forwardPort } from '../../test/support/gateways.ts';
import { createFixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { alive } from '../../test/support/processes.ts';
import { waitFor } from '../../test/support/wait.ts';
import { createCa } from '../api/ca.ts';
import { whenAborted } from '../base/signals.ts';
import type { Transfer } from '../ports/transfer.ts';
import { connectSession } from './connect.ts';
import { logInEarly } from './early-login.ts';
import { sshOptions } from './ssh-forward.ts';
import { createSshRoutes, pauseAfterFailureMs } from './ssh-routes.ts';
import { fakeStatus } from './testing/documents.ts';

/** The destination `denied` fails, and every other one leads to VOTER. */
const fakeSsh = `#!${process.execPath}
if (process.argv[2] === '-G') process.exit();
const destination = process.argv.at(-1);
require('fs').appendFileSync(process.env.LOGINS, process.pid + ' ' + destination + '\\n');
if (destination === 'denied') {
  console.error('Welcome\\x1b[2J\\r\\nann@denied: Permission denied (publickey).');
  process.exit(255);
}
const socket = require('net').connect(process.env.VOTER.split(':')[1], '127.0.0.1');
process.stdin.pipe(socket.on('close', () => process.exit())).pipe(process.stdout);
`;

/** It leads to the same port, but is not a loopback address, so the client tries it. */
const remote = (address: string): string => address.replace('127.0.0.1', '0.0.0.0');

async function world() {
  const fixture = await createFixture();
  onTestFinished(fixture.close);
  const control = { status: async () => fakeStatus() };
  const voter = await fixture.serve({ control });
  const bin = join(fixture.base, 'bin');
  mkdirSync(bin);
  writeFileSync(join(bin, 'ssh'), fakeSsh);
  chmodSync(join(bin, 'ssh'), 0o755);
  const env = { PATH: bin, HOME: fixture.base, VOTER: voter.address, LOGINS: join(fixture.base, 'logins') };
  const warnings: string[] = [];
  const warn = (text: string): void => void warnings.push(text);
  // No wait ends, unless the test says that the port is filtered.
  const time = { nowMs: 0, isFiltered: false };
  const clock = {
    nowMs: () => time.nowMs,
    sleep: async (ms: number, signal?: AbortSignal) => {
      if (!time.isFiltered || ms > 1000) await whenAborted(signal as AbortSignal);
    },
  };
  const ssh = createSshRoutes({ env, clock, hasTerminal: false, warn });
  onTestFinished(ssh.close);
  const { ca, cert, key } = await tlsFor(fixture.ca, 'operator', 'ann');
  const tls = { ca: String(ca), cert: String(cert), key: String(key) };
  /** Makes one call in a session of its own. */
  const ask = async (routes: Record<string, string>, settings = {}, through = ssh) => {
    const file = join(fixture.base, 'ann.yaml');
    writeFileSync(file, stringify({ addresses: Object.keys(routes), ssh: routes, ...settings, tls }));
    const session = await connectSession(file, {
      env,
      clock: jumpingClock(),
      transfer: {} as Transfer,
      warn,
      ssh: through,
    });
    return session.endpoints().finally(session.close);
  };
  const rows = (): string[][] =>
    (existsSync(env.LOGINS) ? readFileSync(env.LOGINS, 'utf8').trim().split('\n') : []).map((row) => row.split(' '));
  const logins = (): unknown[] => rows().map(([, destination]) => destination);
  const pids = (): number[] => rows().map(([pid]) => Number(pid));
  return { clock, warn, fixture, control, voter, env, time, ssh, ask, logins, pids, warnings };
}

it('a client with an open port starts no ssh, also when the daemon then stops', async () => {
  const { voter, ask, logins } = await world();
  const port = await forwardPort(voter.address);
  const routes = { [remote(port.address)]: 'one' };
  await ask(routes);
  port.close();
  const isRefused = () =>
    ask(routes).then(
      () => false,
      ({ message }) => message.includes('refuses connections'),
    );
  await waitFor('a refusal', isRefused, { timeoutMs: 20_000 });
  expect(logins()).toEqual([]);
});

it.each(['refused', 'filtered', "another cluster's", 'loopback'])(
  'a port that is %s is reached through ssh',
  async (kind) => {
    const { fixture, control, voter, time, ask, logins } = await world();
    const stranger = await fixture.serve({ control, tls: await tlsFor(await createCa('other'), 'node', 'n1') });
    const port = await forwardPort(kind === "another cluster's" ? stranger.address : voter.address);
    if (kind === 'refused') port.close();
    time.isFiltered = kind === 'filtered';
    await ask({ [kind === 'loopback' ? port.address : remote(port.address)]: 'one' });
    expect(logins()).toEqual(['one']);
  },
);

it('a port that is open but far away works for a user without a login', async () => {
  const { voter, time, ask, logins } = await world();
  time.isFiltered = true;
  await ask({ [remote(voter.address)]: 'denied' });
  expect(logins()).toEqual(['denied']);
});

it('all sessions of a process share one ssh, which is replaced when it ends', async () => {
  const { ssh, ask, logins, pids } = await world();
  const routes = { '127.0.0.1:1': 'one', '127.0.0.1:2': 'two' };
  await Promise.all([ask(routes), ask(routes)]);
  await ask(routes);
  expect(logins()).toEqual(['one']);
  process.kill(pids()[0] as number);
  await waitFor('a new login', () => ask(routes).then(() => logins().length > 1), { timeoutMs: 20_000 });
  await ssh.close();
  expect(pids().filter(alive)).toEqual([]);
});

it('a refused login shows the reason of ssh, and is not repeated for a minute', async () => {
  const { time, ask, logins } = await world();
  const attempt = () => ask({ '127.0.0.1:1': 'denied' }).then(String, (error: Error) => error.message);
  for (const nowMs of [0, 0, 30_000, 59_000]) {
    time.nowMs = nowMs;
    expect(await attempt()).toMatch(/^127.0.0.1:1 \(through ssh denied\): Welcome[^\p{Cc}]* Permission denied/u);
  }
  expect(logins()).toHaveLength(1);
  time.nowMs = 60_000;
  await attempt();
  expect(logins()).toHaveLength(2);
});

it('a destination that leads to several voters is tried once, and the error has the remedy', async () => {
  const { ask, logins } = await world();
  await expect(ask({ '127.0.0.1:1': 'denied', '127.0.0.1:2': 'denied' })).rejects.toMatchObject({
    detail: {
      seen: expect.stringMatching(/^[^;]*Permission denied[^;]*$/),
      next: expect.stringContaining('ssh denied'),
    },
  });
  expect(logins()).toEqual(['denied']);
});

it('after a failed voter the client takes only the next one, says why, and later begins there', async () => {
  const { time, ask, logins, warnings } = await world();
  const routes = { '127.0.0.1:1': 'denied', '127.0.0.1:2': 'two', '127.0.0.1:3': 'three' };
  await ask(routes);
  time.nowMs = 3_600_000;
  await ask(routes);
  expect(logins()).toEqual(['denied', 'two']);
  expect(warnings).toEqual([expect.stringMatching(/^Using 127.0.0.1:2 instead of 127.0.0.1:1 .*Permission denied/)]);
});

it('ssh cannot lead to another node than the configured one', async () => {
  const { ask } = await world();
  await expect(ask({ '127.0.0.1:1': 'one' }, { nodes: ['n7'] })).rejects.toThrow('the server is n1, not n7');
});

it('a missing ssh is named', async () => {
  const { env, ask } = await world();
  env.PATH = '/absent';
  await expect(ask({ '127.0.0.1:1': 'one' })).rejects.toThrow('the program ssh is not in PATH');
});

it.each([
  ['Permission denied (publickey).', 600_000, 4],
  ['channel 0: open failed: connect failed: Connection refused', 30_000, 5],
])('logins that end with "%s" stay within the usual limit of a server', (reason, windowMs, limit) => {
  let logins = 1;
  for (let atMs = pauseAfterFailureMs(1, reason); atMs <= windowMs;) atMs += pauseAfterFailureMs(++logins, reason);
  expect(logins).toBeLessThanOrEqual(limit);
});

it.each([
  ['connecttimeout none\ncontrolpersist no', false, 'BatchMode=yes ConnectTimeout=8 ControlMaster=no'],
  ['connecttimeout 60\ncontrolpersist 600', true, ''],
  ['proxyjump gate', true, 'ControlMaster=no'],
])("ssh keeps the user's settings %j", (settings, hasTerminal, added) => {
  expect(
    sshOptions(settings, hasTerminal)
      .filter((word) => word !== '-o')
      .join(' '),
  ).toBe(added);
});

it('a command logs in early only after a login has worked, and until one fails', async () => {
  const { voter, env, time, clock, warn, ask, logins } = await world();
  const address = remote(voter.address);
  const routes = { [address]: 'one' };
  /** Returns whether it has logged in early. */
  const command = async (): Promise<boolean> => {
    const early = await logInEarly({ addresses: [address], ssh: routes }, { env, hasTerminal: false });
    const ssh = createSshRoutes({ env, clock, hasTerminal: false, warn, early });
    await ask(routes, {}, ssh).finally(ssh.close);
    return early !== undefined;
  };
  time.isFiltered = true;
  expect([await command(), await command(), logins()]).toEqual([false, true, ['one', 'one']]);
  time.isFiltered = false;
  env.VOTER = '127.0.0.1:1';
  expect([await command(), await command(), logins().length]).toEqual([true, false, 3]);
});
