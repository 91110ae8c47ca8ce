import { spawn } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdirSync, symlinkSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../../test/support/temp.ts';
import { dataRoot } from '../../../services/data.ts';
import { rootClock } from '../../../systemd/program-ports.ts';
import { findLockedFiles, readHoldings } from './holdings.ts';

async function lock(file: string, mode = '--exclusive') {
  mkdirSync(dirname(file), { recursive: true });
  const child = spawn('flock', [mode, '--no-fork', file, 'cat']);
  onTestFinished(() => void child.kill());
  child.stdin.write('locked');
  await once(child.stdout, 'data');
  return child.pid;
}

it("the holdings of a process name its exclusive locks in the service's directories, and no other lock", async () => {
  const [state, copy, elsewhere] = [tempDir('state'), tempDir('copy'), tempDir('elsewhere')];
  symlinkSync(elsewhere, join(state, 'link'));
  const own = [
    await lock(join(dataRoot(state), 'var/queues/LOCK')),
    await lock(join(state, 'app\n.pid')),
    await lock(join(copy, 'tmp/server.pid')),
    await lock(join(state, 'shared.db'), '--shared'),
    await lock(join(elsewhere, 'LOCK')),
  ];
  await lock(join(state, 'of-a-worker'));
  const { locks } = readHoldings({ ownsSocket: () => false, ownsProcess: (pid) => own.includes(pid) });
  const clock = { ...rootClock, nowMs: () => 0 };
  expect(findLockedFiles(locks, { state, copy }, clock)).toEqual([
    '$STATE_DIRECTORY/app?.pid',
    'tmp/server.pid',
    'var/queues/LOCK',
  ]);
  let nowMs = 0;
  expect(findLockedFiles(locks, { state }, { ...clock, nowMs: () => (nowMs += 2_000) })).toEqual([]);
});

it('the holdings of a process have its TCP and UDP ports', async () => {
  const [tcp, udp] = [createServer().listen(0, '127.0.0.1'), createSocket('udp4').bind(0, '127.0.0.1')];
  onTestFinished(() => void [tcp.close(), udp.close()]);
  await Promise.all([once(tcp, 'listening'), once(udp, 'listening')]);
  const ports = [(tcp.address() as AddressInfo).port, udp.address().port];
  const holder = { ownsSocket: ({ port }: { port: number }) => ports.includes(port), ownsProcess: () => false };
  expect(new Set(readHoldings(holder).ports)).toEqual(new Set(ports));
});
