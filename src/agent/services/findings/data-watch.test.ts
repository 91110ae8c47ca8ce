import { renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { createHost } from '../../../../test/support/service-guard.ts';
import { writeFiles } from '../../../../test/support/snapshot-host.ts';
import { readProcess } from '../../../guard/service/files.ts';
import { applyRequest } from '../../../guard/service/requests/requests.ts';
import type { DataFault } from '../../../ports/conditions.ts';
import type { Logger } from '../../../ports/logger.ts';
import { postgres, rootOf } from '../../../services/databases.ts';
import { knownDataFile, readKnownData } from '../../../services/known-data.ts';
import type { HostRequest } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { createDataWatch } from './data-watch.ts';

async function watched() {
  const { base, deps, activate, start, commit, restart } = await createHost();
  const state = join(dirname(base), 'state');
  deps.state = state;
  const installed = addServiceRelease(base, { v: 2, version: '3.0.0', database: 'postgres' });
  await activate(installed);
  start();
  await commit();
  const request = vi.fn((_: string, asked: HostRequest) => applyRequest(deps, asked));
  const logger = { warn: vi.fn() } as unknown as Logger;
  const watch = createDataWatch({ host: { request, remembersData: true }, clock: deps.clock, logger }, 'shop', deps);
  const observe = async (fault?: DataFault): Promise<void> => {
    watch({ state: 'healthy', process: readProcess(deps), onTrial: false, installed }, fault);
    await request.mock.results.at(-1)?.value;
    await new Promise(setImmediate);
    await deps.clock.sleep(10_000);
  };
  return { base, state, start, restart, request, observe };
}

it('a database that is created after the commit gets recorded, and then the host is left alone', async () => {
  const { base, state, request, observe } = await watched();
  await observe();
  writeFiles(rootOf(postgres, state), { PG_VERSION: '15' });
  for (let round = 0; round < 3; round += 1) await observe();
  expect(readKnownData(knownDataFile(base))).toMatchObject([{ path: '.claudecluster-postgres' }]);
  expect(request).toHaveBeenCalledTimes(2);
});

it('a service that waits for its data is started without a command when the data is back', async () => {
  const { state, start, restart, observe } = await watched();
  writeFiles(rootOf(postgres, state), { PG_VERSION: '15' });
  start();
  renameSync(state, `${state}.away`);
  start();
  restart.mockClear();
  await observe();
  expect(restart).not.toHaveBeenCalled();
  renameSync(`${state}.away`, state);
  await observe();
  expect(restart).toHaveBeenCalledOnce();
});

it('replaced data has the host check, so that it remembers a lost volume', async () => {
  const { state, start, request, observe } = await watched();
  writeFiles(rootOf(postgres, state), { PG_VERSION: '15' });
  start();
  await observe({ kind: 'read-only', path: state });
  expect(request).not.toHaveBeenCalled();
  await observe({ kind: 'replaced', path: state });
  expect(request).toHaveBeenCalledOnce();
});
