import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { longer } from '../../../../test/support/longer.ts';
import { freePorts } from '../../../../test/support/ports.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { waitFor } from '../../../../test/support/wait.ts';
import { startRelay } from '../../../sandbox/databases/relay.ts';
import { startServer } from '../../../sandbox/postgres/server.ts';
import { newPassword } from '../../../services/database-access.ts';
import { serverLock } from '../../../services/postgres.ts';
import { scanProcesses, sharedUsageBytes, usageOf } from '../../../services/process-tracking.ts';
import { createDatabaseProbe, greet } from './database-probe.ts';

it.each<[string, (socket: Socket) => unknown, number?]>([
  ['', (socket) => socket.write('R')],
  ['it has too many connections', (socket) => socket.end('E\0\0\0\x20SFATAL\0C53300\0\0')],
  ['it refuses them', (socket) => socket.end('E\0\0\0\x20SFATAL\0C28000\0Mprivate\0\0')],
  ['it is not running', (socket) => socket.destroy()],
  ['it does not answer', () => {}, 20],
])('the check of a database reports "%s"', async (problem, answer, timeoutMs) => {
  const server = createServer((socket) => socket.on('error', () => {}).once('data', () => answer(socket)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  expect(await greet('postgres', (server.address() as AddressInfo).port, timeoutMs)).toBe(problem);
});

longer('PostgreSQL logs no check, and its killed child is noticed', { timeout: 120_000 }, async () => {
  const [state, log, [port = 0]] = [tempDir('probe'), [] as string[], await freePorts(1)];
  onTestFinished(() => removeDir(state));
  const server = await startServer(state, {
    access: { port, password: newPassword() },
    onLines: (lines) => log.push(...lines),
  });
  onTestFinished(server.stop);
  onTestFinished(await startRelay({ port }, async () => server.endpoint()));
  const main = Number.parseInt(readFileSync(serverLock(state), 'utf8'), 10);
  const children = () => scanProcesses().filter(({ parent }) => parent === main);
  let kills = 0;
  const host = { port: () => port, processes: () => children().map(({ pid }) => pid), memoryKills: () => kills };
  const probe = createDatabaseProbe('postgres', host, 'shop');
  const withoutPort = createDatabaseProbe('postgres', { ...host, port: () => undefined }, 'shop');
  const well = { problem: '', wasKilledForMemory: false };
  expect([await probe(), await withoutPort()]).toEqual([well, well]);
  expect(sharedUsageBytes(host.processes())).toBeLessThan(usageOf(children()).usedBytes);
  kills += 1;
  expect([await probe(), await probe(), log.at(-1)]).toEqual([well, well, expect.stringContaining('ready to accept')]);

  for (const wasKilledForMemory of [false, true]) {
    log.length = 0;
    kills += Number(wasKilledForMemory);
    process.kill(host.processes()[1] ?? expect.unreachable(), 'SIGKILL');
    await waitFor('the recovery', () => log.join().includes('ready to accept'), { timeoutMs: 60_000 });
    expect([await probe(), await probe()]).toEqual([{ problem: 'it keeps restarting', wasKilledForMemory }, well]);
  }
  await server.stop();
  for (const one of [probe, withoutPort]) expect((await one()).problem).toBe('it is not running');
});
