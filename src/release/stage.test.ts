import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { ClusterError } from '../errors.ts';
import type { Transfer } from '../ports/transfer.ts';
import { isRuntimeImported, runtimePath } from './runtime.ts';
import { importWithRuntime, stageRuntime } from './stage.ts';

const dir = tempDir('stage-runtime');
afterAll(() => removeDir(dir));

it('only root verifies an imported Node.js runtime, and a damaged one is fetched again', async () => {
  const node = 'a'.repeat(64);
  const [store, base, release] = ['store', 'own', 'release'].map((name) => join(dir, name)) as [string, string, string];
  for (const path of [runtimePath(store, node), base, release]) mkdirSync(path, { recursive: true });
  writeFileSync(join(runtimePath(store, node), 'node'), 'spoiled');
  writeFileSync(join(release, 'runtime.json'), JSON.stringify({ [`${process.platform}-${process.arch}`]: node }));
  const calls: string[] = [];
  const pull = async () => {
    calls.push('pulled');
    return { bytesTransferred: 1 };
  };
  const options = {
    base,
    store,
    transfer: { pull } as unknown as Transfer,
    openPipe: () => expect.unreachable(),
    reserveBytes: 0,
  };
  const bring = (isThere?: typeof isRuntimeImported): Promise<void> =>
    stageRuntime(options, release, async () => void calls.push('taken in'), isThere);
  await bring(isRuntimeImported);
  expect(calls).toEqual([]);
  const takeIn = async (): Promise<void> => {
    calls.push('asked');
    if (!calls.includes('taken in')) throw new ClusterError('not-found', 'no whole Node', { wanted: node });
  };
  await importWithRuntime(takeIn, () => bring());
  expect(calls).toEqual(['asked', 'pulled', 'taken in', 'asked']);
});
