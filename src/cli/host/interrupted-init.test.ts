import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { ClusterError } from '../../errors.ts';
import { type HostPaths, hostPaths } from '../../systemd/host-paths.ts';
import { fakeSession, fakeWorld } from '../testing/fakes.ts';
import { markInitRunning, undoInterruptedInit } from './interrupted-init.ts';

const root = tempDir('interrupted-init');
afterAll(() => removeDir(root));

let hosts = 0;
/** A host on which an `init` was killed. */
function interruptedInit(): { paths: HostPaths; mark: string } {
  hosts += 1;
  const paths = hostPaths(join(root, `host${hosts}`));
  const mark = join(dirname(paths.operatorConfig), 'founding');
  mkdirSync(dirname(mark), { recursive: true });
  writeFileSync(mark, JSON.stringify({ pid: 1, startTime: '1', bootId: 'of another boot', what: 'init' }));
  return { paths, mark };
}

async function undo(paths: HostPaths, unit: string, status: () => Promise<string[]>) {
  const unmake = vi.fn(async () => undefined);
  const control = { status: async () => ({ nodes: await status() }) as unknown as ClusterStatus };
  const { ctx } = fakeWorld(fakeSession(control));
  const undone = undoInterruptedInit(ctx, {
    paths,
    systemctl: async () => `UnitFileState=${unit}\n`,
    undoInit: unmake,
  });
  const refused = await undone.then(
    () => null,
    (thrown: ClusterError) => thrown.code,
  );
  return { refused, isUndone: unmake.mock.calls.length === 1 };
}
const notResponding = () => Promise.reject(new ClusterError('unavailable', 'no answer'));

describe('an interrupted init', () => {
  it('is undone if no other node has joined', async () => {
    expect(await undo(interruptedInit().paths, 'disabled', notResponding)).toEqual({ refused: null, isUndone: true });
    expect(await undo(interruptedInit().paths, 'enabled', async () => ['n1'])).toEqual({
      refused: null,
      isUndone: true,
    });
  });

  it('is kept as a normal cluster once another node has joined', async () => {
    const { paths, mark } = interruptedInit();
    expect(await undo(paths, 'enabled', async () => ['n1', 'n2'])).toEqual({ refused: null, isUndone: false });
    expect(existsSync(mark)).toBe(false);
  });

  it('is kept if it is unknown whether other nodes have joined', async () => {
    const { paths, mark } = interruptedInit();
    expect(await undo(paths, 'enabled', notResponding)).toEqual({ refused: 'operator-needed', isUndone: false });
    expect(existsSync(mark)).toBe(true);
  });
});

it('a running init is left alone, and a finished init leaves nothing to undo', async () => {
  const { paths, mark } = interruptedInit();
  const ended = markInitRunning(paths);
  expect(() => markInitRunning(paths)).toThrow('another');
  expect(await undo(paths, 'disabled', notResponding)).toEqual({ refused: 'refused', isUndone: false });
  ended();
  expect(existsSync(mark)).toBe(false);
  expect(await undo(paths, 'disabled', notResponding)).toEqual({ refused: null, isUndone: false });
});
