/** What the guard does about a path that changes from `writable` to `data`. The test plays the launcher. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { expect, it } from 'vitest';
import { createSlotHost, type SlotHost } from '../../../../test/support/slot-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { copiedMark, readMoves } from '../../../services/writable-move.ts';
import { awaitsCopy } from '../instance.ts';
import { applyRequest } from '../requests/requests.ts';

async function hostWith(writable: string): Promise<SlotHost & { next: string }> {
  const host = await createSlotHost({ writable: [writable] });
  host.deps.state = `${host.base}-state`;
  return { ...host, next: host.add('next', { data: [writable] }) };
}

async function activate(host: SlotHost, release: string, updateId: string): Promise<void> {
  await host.activate(release, updateId);
  await host.runRestarts();
}

function finishCopy({ base, deps }: SlotHost, release: string): void {
  const mark = copiedMark(deps.state ?? '', readMoves(base, release)?.order ?? expect.unreachable());
  mkdirSync(dirname(mark), { recursive: true });
  writeFileSync(mark, '');
}

it('the files are ordered before a releaseCommand starts, so that it can work on them', async () => {
  const host = await hostWith('var');
  const release = host.add('migrates', { data: ['var'], releaseCommand: ['migrate'] });
  let from: string | undefined;
  const start = async (): Promise<void> => {
    from = readMoves(host.base, release)?.order.from;
  };
  host.deps.unit.jobs = { start } as never;
  const job = { updateId: 'd-2', epoch: 1, kind: 'releaseCommand', release, secrets: '' } as const;
  await applyRequest(host.deps, { verb: 'start-job', ...job });
  expect(from).toBe(host.a);
});

it('a trial is not committed before its copy has ended, nor on the copy of an earlier attempt', async () => {
  const host = await hostWith('var');
  await activate(host, host.next, 'd-2');
  finishCopy(host, host.next);
  await host.watch(1);
  expect(awaitsCopy(host.base)).toBe(false);
  await host.ask('rollback');
  await host.runRestarts();

  await activate(host, host.next, 'd-3');
  await expect(host.commit('d-3')).rejects.toThrow('has not copied');
  finishCopy(host, host.next);
  await host.commit('d-3');
  expect(host.view()).toMatchObject({ installed: host.next, trial: null });
});

it('a host without a process commits, and keeps the release with the files until a command has copied them', async () => {
  const host = await hostWith('var');
  const schedule = { mail: { at: '0 4 * * 0', run: ['mail'], timeoutMs: 1_000 } };
  const idle = addServiceRelease(host.base, {
    v: 2,
    data: ['var'],
    run: [],
    port: null,
    health: { kind: 'process' },
    schedule,
  });
  await activate(host, idle, 'd-2');
  await host.commit('d-2');
  const importRelease = () => applyRequest(host.deps, { verb: 'import', release: host.b });
  await importRelease();
  expect(host.prune).toHaveBeenLastCalledWith(expect.arrayContaining([host.a]));
  finishCopy(host, idle);
  await importRelease();
  expect(host.prune).not.toHaveBeenLastCalledWith(expect.arrayContaining([host.a]));
});
