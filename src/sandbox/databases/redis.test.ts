import { execFile } from 'node:child_process';
import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../../test/support/ports.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createDatabaseProbe } from '../../agent/services/findings/database-probe.ts';
import { newPassword } from '../../services/database-access.ts';
import { pidFileOf, redis, rootOf } from '../../services/databases.ts';
import { dumpRedis, loadRedis, redisDump } from '../snapshots/data/redis.ts';
import { startRedis } from './redis.ts';
import { startRelay } from './relay.ts';

const { signal } = new AbortController();
const exec = promisify(execFile);

function newDir(): string {
  const dir = tempDir('redis');
  onTestFinished(() => removeDir(dir));
  return dir;
}

async function serve(state: string) {
  const [port = 0] = await freePorts(1);
  const access = { port, password: newPassword() };
  const server = await startRedis(state, { access });
  onTestFinished(() => server.stop().catch(() => {}));
  onTestFinished(await startRelay({ port }, async () => server.endpoint()));
  const ask = async (command: string, login = ['-a', access.password]): Promise<string> =>
    (await exec('redis-cli', ['-p', String(port), ...login, ...command.split(' ')])).stdout.trim();
  return { ...server, access, ask, pid: Number(readFileSync(pidFileOf(redis, state), 'utf8')) };
}

it('Redis demands its password, locks its files, and keeps a job through a power cut', async () => {
  const state = join(newDir(), 'too long for a socket '.repeat(6));
  const { ask, pid, exited, access } = await serve(state);
  let kills = 0;
  const probe = createDatabaseProbe(
    'redis',
    { port: () => access.port, processes: () => [pid], memoryKills: () => kills },
    'shop',
  );
  expect([await ask('PING', []), (await probe()).problem]).toEqual([expect.stringContaining('NOAUTH'), '']);
  await expect(exec('flock', ['--nonblock', rootOf(redis, state), 'true'])).rejects.toThrow();
  await ask('RPUSH jobs one');
  process.kill(pid, 'SIGKILL');
  kills += 1;
  await exited;
  expect(await probe()).toEqual({ problem: 'it is not running', wasKilledForMemory: true });
  appendFileSync(join(rootOf(redis, state), 'appendonlydir/appendonly.aof.1.incr.aof'), Buffer.alloc(4096));
  expect(await (await serve(state)).ask('LPOP jobs')).toBe('one');
});

it('a dump becomes a Redis, unless it is damaged or from a newer version', async () => {
  const [state, dumps] = [newDir(), newDir()];
  const { ask, access } = await serve(state);
  await ask('RPUSH jobs first-job');
  await expect(dumpRedis(state, dumps, undefined, signal)).rejects.toThrow('redis-cli failed');
  await dumpRedis(state, dumps, access, signal);
  const file = join(dumps, redisDump);
  const intact = readFileSync(file, 'latin1');
  const load = (text: string, into = newDir(), skipFailed = false): Promise<string[]> => {
    writeFileSync(file, text, 'latin1');
    return loadRedis(into, file, { signal, skipFailed });
  };
  await expect(load(intact.replace('first-job', 'other-job'))).rejects.toThrow('is damaged');
  await expect(load(intact.replace(/\d{4}/, '0077'))).rejects.toThrow('newer Redis');
  expect(await load('', newDir(), true)).toEqual([expect.stringContaining('starts empty')]);
  const restored = newDir();
  await load(intact, restored);
  await (await serve(restored)).stop();
  expect(await (await serve(restored)).ask('LPOP jobs')).toBe('first-job');
});

it('a dump.rdb is loaded only into a Redis without data', async () => {
  const state = newDir();
  const first = await serve(state);
  for (const command of ['SET job saved', 'SAVE', 'SET job newer']) await first.ask(command);
  await first.stop();
  const second = await serve(state);
  expect(await second.ask('GET job')).toBe('newer');
  await second.stop();
  rmSync(join(rootOf(redis, state), 'appendonlydir'), { recursive: true });
  expect(await (await serve(state)).ask('GET job')).toBe('saved');
});
