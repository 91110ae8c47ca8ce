/** Brings a release into a service's store: fetches it from another node, and has the host import it from the inbox. */

import { existsSync } from 'node:fs';
import { createKeyedQueue } from '../../../base/queue.ts';
import { asClusterError } from '../../../errors.ts';
import { importList } from '../../../guard/service/releases/import.ts';
import { readDamage } from '../../../guard/trial/release-integrity.ts';
import type { OpenPipe, Progress } from '../../../ports/transfer.ts';
import { defaultPushBytesMax } from '../../../release/disk-space.ts';
import { incomingFiles, incomingPath } from '../../../release/incoming.ts';
import { withPartialLock } from '../../../release/install.ts';
import { fetchIntoInbox, isResumable, type RunListJob } from '../../../release/list-transfer.ts';
import { readServiceVersion } from '../../../release/service-tree.ts';
import { releasePath } from '../../../release/store.ts';
import { finishWaitMs, withTimeLimit } from '../../../release/transfer.ts';
import { emptyTrash } from '../../../release/trash.ts';
import { removeTree } from '../../../release/tree.ts';
import { retryIfDamaged } from '../../../release/upload.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { InstanceCommands } from '../../../services/messages.ts';
import type { HostAssets } from './assets.ts';
import type { Inboxes, InboxesDeps } from './transfer-inboxes.ts';
import { type ReleaseTrust, succeeds } from './transfer-trust.ts';

export type StageRequest = InstanceCommands['stage']['request'];

export interface StagingDeps extends Pick<InboxesDeps, 'host' | 'clock' | 'reserveBytes'> {
  nodeId: string;
  runListJob: RunListJob;
  pushBytesMax: number | undefined;
  transfersWith(service: string, from: StageRequest['from']): OpenPipe;
}

export interface StagingParts {
  inboxes: Inboxes;
  trust: ReleaseTrust;
  assets: HostAssets;
}

/** Root's queue stays longer than this after it was woken. */
const awakeMs = 1_000;

export class Staging {
  private readonly turns = createKeyedQueue();
  private readonly progress = new Map<string, Progress>();
  private readonly wokenMs = new Map<string, number>();
  private readonly bytesMax: number;
  private readonly deps: StagingDeps;
  private readonly parts: StagingParts;

  constructor(deps: StagingDeps, parts: StagingParts) {
    this.deps = deps;
    this.parts = parts;
    // A lower limit applies to uploads only.
    this.bytesMax = Math.max(deps.pushBytesMax ?? 0, defaultPushBytesMax);
  }

  /** The work on one release runs in turns, because one import must not delete the inbox copy of another. */
  inTurn<Result>(service: string, hash: string, work: () => Promise<Result>): Promise<Result> {
    return this.turns.run(`${service}/${hash}`, work);
  }

  /** Fetches the release unless the store has an intact copy. Returns the transferred bytes. Throws ClusterError. */
  stage(service: string, request: StageRequest, signal?: AbortSignal): Promise<number> {
    return this.inTurn(service, request.release, () => this.stageNow(service, request, signal));
  }

  progressOf(service: string): Progress | null {
    return this.progress.get(service) ?? null;
  }

  /** Call it in the release's turn. It empties the inbox, except for a transfer that can resume. Throws ClusterError. */
  importFromInbox(service: string, hash: string): Promise<void> {
    const { host, reserveBytes } = this.deps;
    const { inboxes, trust, assets } = this.parts;
    const { base } = inboxes.open(service);
    const isSeparate = inboxes.isSeparate(service);
    return withPartialLock(base, hash, AbortSignal.timeout(finishWaitMs), async () => {
      let resumes = false;
      try {
        // Without a sandbox an application can write to its release, so releases share no files.
        if (!isSeparate && existsSync(incomingFiles(base, hash).list))
          await assets.withRoom(() =>
            importList({ base, inbox: base, hash, bytesMax: this.bytesMax, reserveBytes, share: false }),
          );
        await assets.withRoom(() => host.request(service, { verb: 'import', release: hash }));
        trust.noteImport(service);
      } catch (thrown) {
        resumes = isResumable(asClusterError(thrown));
        trust.noteDamage(service, thrown);
      } finally {
        // After a failure here, `cleanUp` removes it.
        if (!resumes) await removeTree(incomingPath(base, hash)).catch(() => {});
        void emptyTrash(base);
      }
    });
  }

  /** Root's helper starts while the transfer runs, and stays for the import. Importing the empty release does no more. */
  wakeHelper(service: string): void {
    const { host, clock } = this.deps;
    const isAwake = clock.nowMs() - (this.wokenMs.get(service) ?? Number.NEGATIVE_INFINITY) < awakeMs;
    if (isAwake || !this.parts.inboxes.isSeparate(service)) return;
    this.wokenMs.set(service, clock.nowMs());
    host.request(service, { verb: 'import', release: emptyRelease }).catch(() => {});
  }

  forget(service: string): void {
    this.wokenMs.delete(service);
  }

  private async stageNow(service: string, request: StageRequest, signal?: AbortSignal): Promise<number> {
    const { inboxes, trust, assets } = this.parts;
    const { release: hash, from, builtAt, asUpload = false } = request;
    const store = this.deps.host.baseOf(service);
    // Only an import clears the guard's mark on a damaged release.
    const isMarked = readDamage(store).some((one) => one.release === hash);
    if (asUpload) {
      inboxes.beginUpload(service, 'pushed');
      inboxes.markUsed(service);
    } else inboxes.endUpload(service, 'built');

    if (from.nodeId === this.deps.nodeId) {
      await trust.verifyForStage(service, hash, { asUpload, mayRepair: false });
      return 0;
    }
    // Deploying a release again repairs it, because there is another node to fetch it from.
    const mayRepair = builtAt !== undefined;
    const isIntact = !isMarked && (await succeeds(trust.verifyForStage(service, hash, { asUpload, mayRepair })));
    if (!isIntact) {
      const install = (): Promise<number> => assets.withRoom(() => this.fetch(service, request, signal));
      return asUpload ? trust.receiveUpload(service, hash, install) : install();
    }
    const { builtAt: own } = readServiceVersion(releasePath(store, hash));
    if (builtAt === undefined || builtAt === own) return 0;
    // Another leader has assigned its times. The copy works with them too.
    return this.fetch(service, request, signal).catch(() => 0);
  }

  private fetch(service: string, request: StageRequest, signal?: AbortSignal): Promise<number> {
    return retryIfDamaged(() => this.fetchOnce(service, request, signal)).finally(() => this.progress.delete(service));
  }

  private async fetchOnce(service: string, request: StageRequest, signal?: AbortSignal): Promise<number> {
    const { runListJob, reserveBytes } = this.deps;
    const { release: hash, from, timeoutMs } = request;
    const { base, store } = this.parts.inboxes.open(service);
    const openPipe = this.deps.transfersWith(service, from);
    this.wakeHelper(service);
    const isOnlyAttempt = this.parts.trust.isSuspect(service);
    const options = { inbox: base, store, hash, bytesMax: this.bytesMax, reserveBytes, isOnlyAttempt };
    const onProgress = (now: Progress): void => void this.progress.set(service, now);
    const bytes = await withTimeLimit(signal, timeoutMs, (limit) =>
      fetchIntoInbox(runListJob, options, { openPipe, signal: limit, onProgress }),
    );
    await this.importFromInbox(service, hash);
    return bytes;
  }
}
