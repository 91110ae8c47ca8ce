import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname } from 'node:path';
import { pino } from 'pino';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { siteFile } from '../../guard/proxy/files.ts';
import { listeningSockets } from '../../services/sockets.ts';
import { supervisorPaths } from './layout.ts';
import { assignPort, nodeClaims } from './ports.ts';
import { createSupervisedProxy, findProxyProblem } from './proxy.ts';

it('a node of `dev up` says why its proxy cannot run, and what to do', async () => {
  const base = tempDir('dev-proxy');
  const installed = (): string => '/usr/sbin/haproxy';
  expect(findProxyProblem(base, installed)?.next).toContain('claudecluster dev up');
  for (const name of Object.values(nodeClaims)) assignPort(base, name, systemClock);
  expect(findProxyProblem(base, installed)).toBeUndefined();
  expect(findProxyProblem(base, () => undefined)?.next).toContain('apt-get install haproxy');

  const port = assignPort(base, nodeClaims.https, systemClock);
  const other = createServer().listen(port, '127.0.0.1');
  onTestFinished(() => void other.close());
  await once(other, 'listening');
  expect(findProxyProblem(base, installed)?.seen).toBe(`another program listens on port ${port}`);
});

/** A node without a site. Its proxy runs for any site, even a damaged one. */
function createNode() {
  const base = tempDir('proxy');
  for (const name of Object.values(nodeClaims)) assignPort(base, name, systemClock);
  const proxy = createSupervisedProxy({ base, clock: systemClock, logger: pino({ enabled: false }), env: {} });
  onTestFinished(proxy.close);
  const site = siteFile(proxy.host, 'shop');
  for (const file of [site, supervisorPaths(base).lock]) mkdirSync(dirname(file), { recursive: true });
  const socket = { address: '0100007F', port: assignPort(base, nodeClaims.http, systemClock), uid: 0, inode: '1' };
  return { base, proxy, site, socket };
}

it('a proxy that has lost its last site is not another program, but the next listener is', async () => {
  const { base, proxy, site, socket } = createNode();
  writeFileSync(site, '');
  await proxy.follow();
  await waitFor('HAProxy', () => listeningSockets().some(({ port }) => port === socket.port), { timeoutMs: 30_000 });
  rmSync(site);
  expect(findProxyProblem(base)).toBeUndefined();

  await proxy.follow();
  const other = createServer().listen(socket.port, '127.0.0.1');
  onTestFinished(() => void other.close());
  await once(other, 'listening');
  expect(findProxyProblem(base)?.seen).toBe(`another program listens on port ${socket.port}`);
}, 60_000);

it('a proxy that starts during the probe is not another program', () => {
  const { base, site, socket } = createNode();
  const sockets = () => {
    writeFileSync(site, '');
    return [socket];
  };
  expect(findProxyProblem(base, undefined, sockets)).toBeUndefined();
});

it('a proxy that ends during the probe is not another program', () => {
  const { base, socket } = createNode();
  const listening = [socket];
  expect(findProxyProblem(base, undefined, () => listening.splice(0))).toBeUndefined();
});
