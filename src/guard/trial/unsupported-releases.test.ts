import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { makeRelease, stampTree } from '../../../test/support/minimal-releases.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { downgradeThroughAdvice } from '../../base/previous-release.ts';
import { noteCommitted } from '../../release/committed.ts';
import { releasePath } from '../../release/store.ts';
import { importHostRelease } from '../../root/import-release.ts';
import { guardCandidates } from '../../supervisor/node/guard-runner.ts';
import { rootClock } from '../../systemd/program-ports.ts';
import { beginTrial } from '../commands/activate.ts';
import { runGuard } from './guard.ts';
import { readInstalled, readTrial } from './trial-view.ts';

let base: string;
let old: string;
let previous: string;
let current: string;

async function store(version: string): Promise<string> {
  const dir = join(base, version);
  await makeRelease(dir, { version });
  const hash = await stampTree(dir, version);
  renameSync(dir, releasePath(base, hash));
  return hash;
}

beforeEach(async () => {
  base = tempDir('unsupported');
  for (const name of ['data', 'run', 'releases']) mkdirSync(join(base, name));
  old = await store('0.8.0');
  previous = await store('0.9.0');
  current = await store('0.10.0');
  return () => removeDir(base);
});

/** The node has committed these releases in order, and `dist` points to `installed`. */
function arrange(committed: string[], installed: string): void {
  for (const hash of committed) noteCommitted(base, hash, 'x');
  symlinkSync(`releases/${installed}`, join(base, 'dist'));
}

const start = () => runGuard({ base, reason: 'start', bootId: 'b1', nowMs: 1_000, wallIso: 'x' });
const breakRelease = (hash: string): void => rmSync(join(releasePath(base, hash), 'index.js'));
const refusal = { code: 'refused', detail: { seen: '0.8.0', next: downgradeThroughAdvice } };

describe('a kept release of claudecluster before the previous one', () => {
  it('does not start although dist points to it', () => {
    arrange([old, previous], old);
    expect(guardCandidates(base).map(({ hash }) => hash)).toEqual([previous]);
    expect(start()).toMatchObject({ release: previous, notes: [expect.stringContaining('is older than 0.9.0')] });
  });

  it('does not replace a broken release while any supported one is complete', () => {
    arrange([old, previous], previous);
    breakRelease(previous);
    expect(start().release).toBe(current);
  });

  it('is no target of a probation rollback', () => {
    arrange([old, previous], previous);
    const probation = { id: 'p1', service: 's', updateId: 'u1', release: previous, previous: old, epoch: 1 };
    writeFileSync(join(base, 'probation.json'), JSON.stringify({ v: 1, ...probation, bootsMax: 1, committedAt: 'x' }));
    start();
    expect(start()).toMatchObject({
      action: 'kept',
      release: previous,
      notes: [expect.stringContaining('older than')],
    });
  });

  it('starts if nothing else can (P2)', () => {
    arrange([old, previous], previous);
    for (const hash of [previous, current]) breakRelease(hash);
    expect(start().release).toBe(old);
  });

  it('keeps running on a node that has only staged newer ones', () => {
    arrange([old], old);
    expect(start().release).toBe(old);
  });

  it('is not activated', async () => {
    arrange([old, current], current);
    const done = async (): Promise<void> => {};
    const serviceManager = { armTrial: done, disarmTrial: done, requestRestart: done };
    const deps = {
      base,
      nodeId: 'n1',
      service: 's',
      clock: rootClock,
      serviceManager,
      verifyRelease: done,
      prune: done,
    };
    await expect(beginTrial(deps, { release: old, updateId: 'u1', epoch: 1 })).rejects.toMatchObject(refusal);
    expect([readInstalled(base), readTrial(base)]).toEqual([current, null]);
    await beginTrial(deps, { release: previous, updateId: 'u1', epoch: 1 });
    expect(readInstalled(base)).toBe(previous);
  });

  it('is not imported by root, whether the host keeps it or not', async () => {
    const other = join(base, 'other');
    mkdirSync(join(other, 'releases'), { recursive: true });
    const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
    const request = { from: releasePath(base, old), hash: old, owner, bytesMax: 1_000_000, reserveBytes: 0 };
    for (const to of [base, other])
      await expect(importHostRelease({ ...request, base: to })).rejects.toMatchObject(refusal);
  });
});
