/** The hourly hash of `dev up`, which the test starts as the service supervisor does. */
import { chmodSync, readFileSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import { expect, it, onTestFinished } from 'vitest';
import { systemClock as clock } from '../../src/adapters/system-clock.ts';
import { hashInBackground } from '../../src/supervisor/services/hourly-hash.ts';
import { application, clientOf } from '../support/applications.ts';
import { startDevCluster } from '../support/dev-cluster.ts';
import { waitFor } from '../support/wait.ts';

it('a file of a service that changed with the same size and time is found, notified and repaired', async () => {
  const cluster = await startDevCluster({ nodes: 2, heartbeatMs: 1_000 });
  onTestFinished(() => cluster.stop());
  await clientOf(cluster).deploy(application('node', '1.0.0'));
  const base = join(cluster.dir, 'n2');
  const file = join(base, 'services/shop/dist/server.js');
  const [text, { atime, mtime, mode }] = [readFileSync(file, 'utf8'), statSync(file)];
  chmodSync(file, 0o600);
  writeFileSync(file, text.replace('listen', 'LISTEN'));
  chmodSync(file, mode);
  utimesSync(file, atime, mtime);

  const program = [process.execPath, join(base, 'releases/pruned/index.js')];
  const { signal } = new AbortController();
  await hashInBackground({ base, program, clock, signal, logger: pino({ enabled: false }) }, 'shop');
  const shown = async (): Promise<string> => (await cluster.cli(['services', 'show', 'shop'])).stdout;
  const note = '1.0.0 is damaged on n2 (server.js has different content';
  await waitFor('the note', async () => (await shown()).includes(note), { timeoutMs: 30_000 });
  await waitFor('the repair', async () => !(await shown()).includes('damaged'), { timeoutMs: 60_000 });
  expect(readFileSync(file, 'utf8')).toBe(text);
  expect((await cluster.cli(['notify', 'history', '--json'])).stdout).toContain('service.damaged');
});
