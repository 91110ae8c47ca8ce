import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { createOverlayHost, sqlite } from '../../../../test/support/overlay-host.ts';
import { removeDir, tempDir } from '../../../../test/support/temp.ts';
import { readInherited } from '../../../services/overlays/kept-paths.ts';
import { listOverlays, runOwner } from '../../../services/overlays/store.ts';
import { copiedMark, orderMove, readMoves, recordCopy } from '../../../services/writable-move.ts';
import {
  claimRestartForData,
  markGivenUp,
  pruneOverlays,
  readOverlayData,
  removeOverlays,
  settleOverlays,
  surveyOverlays,
} from './overlay-data.ts';

const root = tempDir('overlay-data');
afterAll(() => removeDir(root));

/** The installed release has a database in `web`, and none in its worker. */
function createHost() {
  const host = createOverlayHost(root);
  const old = host.add();
  host.install(old);
  const web = host.processOf(old).start().write({ '/app/data/db': sqlite }).healthy();
  host.processOf(old, { owner: 'worker.1' }).start().write({ '/etc/php.ini': 'rendered' }).healthy();
  const covers = (): (string | undefined)[] => {
    surveyOverlays(host.deps);
    return readOverlayData(host.deps).directories.map(({ cover }) => cover);
  };
  const owners = (): string[] => listOverlays(host.base).map(({ owner }) => owner);
  const dropRelease = (): void => rmSync(join(host.base, 'releases', old), { recursive: true });
  return { ...host, old, web, covers, owners, dropRelease };
}

it('an overlay goes with its release, unless it has data or is in use', async () => {
  const { deps, old, add, install, processOf, owners, dropRelease, covers } = createHost();
  processOf(old, { owner: 'mail.1' }).start().use();
  processOf(old, { owner: runOwner('1') }).start();
  install(add());
  await pruneOverlays(deps);
  expect(owners()).toEqual(['mail.1', 'web', 'worker.1']);
  dropRelease();
  await pruneOverlays(deps);
  expect(owners()).toEqual(['mail.1', 'web']);
  expect(covers()).toEqual(['/app/data']);
});

it.each([
  ['/app/tmp/pids/server.pid', true],
  ['/usr/local/apache2/logs/httpd.pid', true],
  ['/app/level/LOCK', true],
  ['/app/tmp/cache/entry.lock', undefined],
  ['/app/log/web.log', undefined],
])('that the running web has written %s keeps a second one out of its overlay: %s', (path, hasLocks) => {
  const { deps, web } = createHost();
  web.use().write({ [path]: '1' });
  surveyOverlays(deps);
  expect(readOverlayData(deps).hasLocks).toBe(hasLocks);
});

it('an overlay of earlier secrets goes once its process has another one', async () => {
  const { deps, base, old, processOf } = createHost();
  processOf(old, { owner: 'mail.1', secrets: 'a'.repeat(16) }).start();
  await pruneOverlays(deps);
  expect(listOverlays(base)).toHaveLength(3);
  processOf(old, { owner: 'mail.1' }).start();
  await pruneOverlays(deps);
  expect(listOverlays(base).map(({ secrets }) => secrets)).toEqual(['', '', '']);
});

it('data that was given up raises no condition, and is not pruned', async () => {
  const { deps, add, install, covers, owners, dropRelease } = createHost();
  const next = add();
  markGivenUp(deps, next, true);
  expect(covers()).toEqual(['/app/data']);
  install(next);
  dropRelease();
  await pruneOverlays(deps);
  expect([covers(), owners()]).toEqual([[], ['web']]);
});

it('data that a failed deployment has given up counts again for the next one', () => {
  const { deps, add, install, covers } = createHost();
  markGivenUp(deps, add(), true);
  const next = add();
  markGivenUp(deps, next, false);
  install(next);
  expect(covers()).toEqual(['/app/data']);
});

it('a `writable` line releases the files of earlier overlays', () => {
  const { deps, add, install, covers } = createHost();
  install(add({}, { writable: ['data'] }));
  settleOverlays(deps);
  expect(covers()).toEqual([]);
});

it('a `data` line releases them only after their copy, and the earlier release then mounts that directory', () => {
  const { deps, base, old, add, install, covers, web } = createHost();
  const next = add({}, { data: ['data'] });
  orderMove(deps, { updateId: 'd-2', from: old, to: next, isBeside: false });
  const { order, moves } = readMoves(base, next) ?? expect.unreachable();
  expect(moves[0]).toMatchObject({ overlay: web.read().id, belowWritable: 'app/data', data: 'data' });
  install(next);
  settleOverlays(deps);
  expect(covers()).toEqual(['/app/data']);

  const mark = copiedMark(deps.state ?? '', order);
  mkdirSync(dirname(mark), { recursive: true });
  writeFileSync(mark, '');
  recordCopy(deps);
  settleOverlays(deps);
  expect(covers()).toEqual([]);
  install(old);
  settleOverlays(deps);
  expect(readInherited(base, old)).toEqual([{ path: 'data', place: '/app/data' }]);
});

it('a process restarts once for the data of its predecessor, after that one has ended', () => {
  const { deps, add, install, processOf, web } = createHost();
  const next = add();
  install(next);
  processOf(next).start().use('web.2');
  web.use('web.1');
  expect(claimRestartForData(deps)).toBe(false);
  rmSync(join(deps.overlayViews ?? '', 'web.1'), { recursive: true });
  expect([claimRestartForData(deps), claimRestartForData(deps)]).toEqual([true, false]);
});

it('a removal deletes data only if it is asked to', async () => {
  const { deps, owners } = createHost();
  await removeOverlays(deps, true);
  expect(owners()).toEqual(['web']);
  await removeOverlays(deps, false);
  expect(owners()).toEqual([]);
});
