/**
 * This build opens what each release has stored (P11): the directories of a voter and a worker, a backup of the store,
 * a repository with its rounds and its restore file, and releases with layers. freeze.ts has made the fixtures.
 */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { readLinkHash } from '../../src/base/files.ts';
import { findReleaseDamage } from '../../src/guard/trial/release-integrity.ts';
import { readLayers } from '../../src/release/layers.ts';
import { createLocator } from '../../src/release/stored-list.ts';
import { verifyRelease } from '../../src/release/verify.ts';
import { eventually } from '../support/applications.ts';
import { repoRoot } from '../support/cli.ts';
import { longer } from '../support/longer.ts';
import { findLosses } from './frozen/compare.ts';
import {
  layeredDir,
  project,
  readPages,
  readReport,
  runInKiosk,
  trustDomains,
  viewerFile,
  visit,
} from './frozen/content.ts';
import { asVoter, inside, type Machine, startMachine } from './frozen/machine.ts';
import { redis, since, writeKiosk, writeQueue } from './frozen/projects.ts';
import { readRecords } from './frozen/records.ts';
import { readContent, recoverFromBackup, thaw } from './frozen/thaw.ts';
import type { Release } from './support/build.ts';
import { kinds, storeLayered } from './support/layered.ts';
import { allReleases } from './support/select-releases.ts';
import { loadStorage } from './support/storage.ts';

const fixtures = allReleases().map((release) => ({ release, name: release.name, content: readContent(release) }));
const fixturesWith = (first: number) => fixtures.filter(({ content }) => content.protocol >= first);

const start = (machine: Machine, ...more: string[]) =>
  machine.cli(`dev up --detach --timeout 3m --dir ${inside.cluster}`, { more });

const patiently = { timeout: 90_000, interval: 500 };

const expectShop = (machine: Machine, page: string | undefined) =>
  expect.poll(() => visit(machine, 'shop'), patiently).toBe(page);

/** An aged cluster deletes the frozen snapshot after its next one, so only an untouched repository has the same list. */
const listSnapshots = 'snapshots list shop';

// Each test continues from the one before.
describe.for(fixtures)('the cluster of $name', ({ release, content }) => {
  const { protocol, reports, pages } = content;
  let machine: Machine;

  /** The services need a moment to start and to be checked. */
  async function expectContent(): Promise<void> {
    await expect.poll(() => readPages(machine, protocol), patiently).toEqual(pages);
    for (const [command, lines] of Object.entries(reports)) {
      if (command === listSnapshots) continue;
      const losses = async () => findLosses(command, lines, await readReport(machine, command));
      await expect.poll(losses, patiently).toEqual([]);
    }
  }

  beforeAll(async () => {
    machine = await startMachine();
    thaw(machine, release);
  });
  afterAll(() => machine?.[Symbol.asyncDispose]());

  longer('reports and serves the same from the directories of its nodes', async () => {
    await start(machine);
    await expectContent();
    await machine.cli(`dev down --dir ${inside.cluster}`);
  });

  it('reports and serves the same from those directories and its backup of the store', async () => {
    await recoverFromBackup(machine);
    await start(machine);
    await expectContent();
  });

  if (protocol >= since.backups)
    it('admits its users, and has an intact audit log and intact backups', async () => {
      await machine.cli('status', { env: { CLAUDECLUSTER_CONFIG: viewerFile } });
      for (const line of ['audit verify', 'backup verify']) await machine.cli(line, asVoter);
    });

  if (protocol >= since.overlays)
    it('refuses to leave the data of an overlay behind, and takes it along into `data` and a rollback', async () => {
      const readFiles = () => runInKiosk(machine, 'cat receipts/first drafts/first');
      writeKiosk(machine.outside(project), ['receipts', '/var/lib/other']);
      expect((await machine.cli(`deploy ${project} --dry-run`, { code: 3 })).stdout).toContain('1 file in drafts');
      writeKiosk(machine.outside(project), ['receipts', 'drafts']);
      for (const line of [`deploy ${project} --version 3.0.0 --yes`, 'rollback kiosk 1.0.0 --yes']) {
        await machine.cli(line);
        expect(await readFiles()).toBe(pages.kiosk);
      }
    });

  if (protocol >= since.localCopies)
    it('restores the local copy from before a migration', async () => {
      await machine.cli('snapshots restore ledger --yes');
      await expect.poll(() => visit(machine, 'ledger'), patiently).toBe('ledger 1.0.0 migrated 1.0.0\n');
    });

  if (protocol >= since.leftovers)
    it('gives the Redis of a removed service to its next deployment', async () => {
      writeQueue(machine.outside(project));
      await machine.cli(`deploy ${project} --yes`);
      expect((await machine.cli('run queue -- sh -c', { more: [`${redis} GET kept`] })).stdout).toBe('rose\n');
    });

  if (protocol >= since.snapshots)
    longer('undoes its restore', async () => {
      // A scheduled snapshot may be running.
      await eventually('the undo', () => machine.cli('snapshots restore shop --undo --yes'));
      await expectShop(machine, content.replaced);
    });

  if (protocol >= since.services)
    longer('rolls back to its previous release, but not to the blocked one', async () => {
      expect((await machine.cli('rollback shop 1.1.0 --yes', { code: 3 })).stdout).toContain('1.1.0 is blocked');
      const page = await visit(machine, 'shop');
      await machine.cli('rollback shop 1.0.0 --yes');
      await expectShop(machine, page.replaceAll('2.0.0', '1.0.0'));
    });
});

/** `choice` are the words that choose a snapshot or a moment. */
async function restoreInNewCluster(machine: Machine, release: Release, choice: string[]): Promise<void> {
  thaw(machine, release);
  rmSync(machine.outside(inside.cluster), { recursive: true });
  await start(machine, '--nodes=1', '--heartbeat=1s');
  await machine.cli(`snapshots restore shop --yes --from ${inside.restoreFile}`, { more: choice });
  await trustDomains(machine);
}

it.for(fixturesWith(since.snapshots))('a new cluster restores the snapshot of $name', async ({ release, content }) => {
  await using machine = await startMachine();
  // Without an ID, it would take the last round.
  await restoreInNewCluster(machine, release, content.snapshotId ? [content.snapshotId] : []);
  await expectShop(machine, content.saved);
  const [list] = content.reports[listSnapshots] as [{ snapshots: { local?: unknown }[] }];
  // Local copies are lost with their host.
  const frozen = [{ ...list, snapshots: list.snapshots.filter(({ local }) => !local) }];
  expect(findLosses(listSnapshots, frozen, await readReport(machine, listSnapshots))).toEqual([]);
});

it.for(fixturesWith(since.rounds))('a new cluster restores a moment of $name', async ({ release, content }) => {
  await using machine = await startMachine();
  const { at, page } = content.moment ?? expect.unreachable();
  await restoreInNewCluster(machine, release, ['--at', at]);
  await expectShop(machine, page);
});

it.for(fixturesWith(since.records))(
  'the shared trials and the history of $name are read',
  async ({ release, content }) => {
    await using machine = await startMachine();
    thaw(machine, release);
    const records = await readRecords(machine, repoRoot);
    expect(findLosses('records', [content.records], [records])).toEqual([]);
    expect(records.sharedTrials).toEqual(['shop', 'api']);
    expect(JSON.stringify(records.top)).toContain('/add/first');
  },
);

it.for(fixturesWith(since.images))(
  'the layers of $name are intact, also beside the next release',
  async ({ release }) => {
    await using machine = await startMachine();
    thaw(machine, release);
    const code = await loadStorage(repoRoot);
    for (const { kind, layer, file, pack } of kinds) {
      const base = machine.outside(join(layeredDir, kind, 'shop'));
      const frozen = readLinkHash(join(base, 'dist')) ?? '';
      using packed = await pack(code, '2.0.0');
      for (const hash of [frozen, await storeLayered(base, packed, code)]) {
        expect(readLayers(base, hash)).toMatchObject([{ path: layer }]);
        expect(readFileSync(createLocator(base, hash)(file), 'utf8')).toBe('file 7');
        expect(findReleaseDamage(base, hash)).toBe('');
        await verifyRelease(base, hash);
      }
    }
  },
);
