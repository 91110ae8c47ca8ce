import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, rmdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { identify, readStat } from '../../base/boot.ts';
import { tryLock } from '../../base/lock.ts';
import type { ServicePaths } from './layout.ts';
import { dropReservations, dropStaleReservations, reservePort } from './port-reservations.ts';
import { assignPort, findListener } from './ports.ts';

it('a port stays reserved until its cluster is purged or its directory is gone', async () => {
  const [dir, purged, gone, kept] = [tempDir('ports'), tempDir('a'), tempDir('b'), tempDir('c')];
  for (const [port, cluster] of [purged, gone, kept].entries()) reservePort(cluster, port, dir);
  expect([reservePort(kept, 0, dir), reservePort(kept, 2, dir)]).toEqual([false, true]);
  rmdirSync(gone);
  dropReservations(purged, dir);
  await dropStaleReservations(systemClock, dir);
  expect(readdirSync(dir)).toEqual(['2']);
});

it('only one process at a time deletes stale reservations', async () => {
  const dir = tempDir('ports');
  reservePort(join(dir, 'gone'), 1, dir);
  const other = tryLock(join(dir, 'lock'), 'free ports');
  let meanwhile: string[] = [];
  const sleep = async (): Promise<void> => {
    if (other.held) other.release();
    meanwhile = readdirSync(dir);
  };
  await dropStaleReservations({ ...systemClock, sleep }, dir);
  expect([meanwhile, readdirSync(dir)]).toEqual([['1'], []]);
});

it("a port of another user's cluster is taken until that cluster is gone", () => {
  const [shared, theirs, ours] = [tempDir('ports'), tempDir('a'), tempDir('b')];
  const dirOf = (uid: number): string => join(shared, `claudecluster-ports-${uid}`);
  // 0.7.0 creates it like this.
  mkdirSync(dirOf(1), { mode: 0o700 });
  expect([reservePort(theirs, 14_250, dirOf(1)), reservePort(ours, 14_250, dirOf(2))]).toEqual([true, false]);
  expect(statSync(dirOf(1)).mode & 0o777).toBe(0o711);
  rmdirSync(theirs);
  expect(reservePort(ours, 14_250, dirOf(2))).toBe(true);
});

it('a node outside a local cluster does not claim the port of a proxy that has yet to start', () => {
  const [cluster, drawn] = [tempDir('cluster'), systemClock.randomId(4)];
  const clock = { ...systemClock, randomId: () => drawn };
  writeFileSync(join(cluster, 'dev.json'), '{}');
  const bases = [tempDir('before'), join(cluster, 'n1'), join(cluster, 'n2'), tempDir('after')];
  expect(new Set(bases.map((base) => assignPort(base, '.http', clock))).size).toBe(4);
});

it('a cluster gets its ports, and writes nothing, if a link has the place of the reservations', () => {
  const [link, target] = [join(tempDir('ports'), 'link'), tempDir('target')];
  symlinkSync(target, link);
  expect([reservePort('/c', 1, link), readdirSync(target)]).toEqual([true, []]);
});

it('the socket of a service that is exiting is not that of another program', async () => {
  // It stays in the state that every process with threads passes: only the first one has exited.
  const script = `import ctypes, socket, threading
server = socket.create_server(('127.0.0.1', 0))
threading.Thread(target=server.accept).start()
print(server.getsockname()[1], flush=True)
input()
ctypes.CDLL(None).pthread_exit(None)`;
  const child = spawn('python3', ['-c', script], { detached: true });
  onTestFinished(() => void child.kill('SIGKILL'));
  const [base, port, pid] = [tempDir('listener'), Number(await once(child.stdout, 'data')), child.pid ?? 0];
  const paths = { base, main: join(base, 'main'), socket: join(base, 'socket') } as ServicePaths;
  writeFileSync(paths.main, JSON.stringify(identify(pid)));
  expect(findListener(paths, port).owner).toBe('service');
  child.stdin.write('\n');
  await expect.poll(() => readStat(pid)?.state, { timeout: 20_000 }).toBe('Z');
  expect([findListener(paths, port).owner, findListener(paths, port, 'web.2').owner]).toEqual(['nobody', 'other']);
});
