import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, rmdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { identify, readStat } from '../../base/boot.ts';
import type { ServicePaths } from './layout.ts';
import { dropReservations, reservePort } from './port-reservations.ts';
import { findListener } from './ports.ts';

it('a port stays reserved until its cluster is purged or its directory is gone', () => {
  const [dir, purged, gone, kept] = [tempDir('ports'), tempDir('a'), tempDir('b'), tempDir('c')];
  for (const [port, cluster] of [purged, gone, kept].entries()) reservePort(cluster, port, dir);
  expect([reservePort(kept, 0, dir), reservePort(kept, 2, dir)]).toEqual([false, true]);
  rmdirSync(gone);
  dropReservations(purged, dir);
  expect(readdirSync(dir)).toEqual(['2']);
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
