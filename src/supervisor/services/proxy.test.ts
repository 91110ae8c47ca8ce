import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { assignPort, nodeClaims } from './ports.ts';
import { findProxyProblem } from './proxy.ts';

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
