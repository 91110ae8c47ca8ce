/** Knows how far the stored releases of a service can be trusted, and verifies them no more than that requires. */

import { existsSync } from 'node:fs';
import { asClusterError } from '../../../errors.ts';
import { hasMarks } from '../../../guard/service/releases/damage.ts';
import { readInstalled } from '../../../guard/trial/trial-view.ts';
import { releasePath } from '../../../release/store.ts';
import { compareRelease } from '../../../release/stored-list.ts';
import { verifyRelease } from '../../../release/verify.ts';
import type { Inboxes, InboxesDeps } from './transfer-inboxes.ts';

type TrustDeps = Pick<InboxesDeps, 'host' | 'clock'>;

/** A release that was imported this recently is not verified again: its deployment follows its upload. */
const freshMs = 300_000;

export const succeeds = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  );

export class ReleaseTrust {
  /** The services in which a transfer has found a damaged file since the last import. Only root can mark a release. */
  private readonly suspects = new Set<string>();
  /** By service: the last upload that no `stage` has used. */
  private readonly imported = new Map<string, { hash: string; atMs: number }>();
  /** By service: the release that an upload has repaired, until a plan reports that. */
  private readonly repairs = new Map<string, string>();
  private readonly deps: TrustDeps;
  private readonly inboxes: Inboxes;

  constructor(deps: TrustDeps, inboxes: Inboxes) {
    this.deps = deps;
    this.inboxes = inboxes;
  }

  isSuspect(service: string): boolean {
    return this.suspects.has(service) || hasMarks(this.deps.host.baseOf(service));
  }

  /** Whether a file with unchanged metadata counts as intact. The application must be unable to write to it. */
  trustsLstat(service: string): boolean {
    if (!this.inboxes.isSeparate(service) || this.deps.host.adoption?.(service)?.asRoot === true) return false;
    return !this.isSuspect(service);
  }

  /** Remembers whether the error shows a damaged file, and throws it. */
  noteDamage(service: string, thrown: unknown): never {
    if (asClusterError(thrown).code === 'verify-failed') this.suspects.add(service);
    throw thrown;
  }

  noteImport(service: string): void {
    this.suspects.delete(service);
  }

  /** Runs `install`, and remembers that the release is fresh, and whether it has replaced a damaged copy. */
  async receiveUpload<Result>(service: string, hash: string, install: () => Promise<Result>): Promise<Result> {
    const base = this.deps.host.baseOf(service);
    const isIntact = (): Promise<boolean> => succeeds(verifyRelease(base, hash));
    const wasThere = existsSync(releasePath(base, hash)) || readInstalled(base) === hash;
    const wasDamaged = wasThere && !(await isIntact());
    const result = await install();
    if (wasDamaged && (await isIntact())) this.repairs.set(service, hash);
    this.imported.set(service, { hash, atMs: this.deps.clock.nowMs() });
    return result;
  }

  /** Returns true once if an upload has repaired this release. */
  takeRepair(service: string, hash: string): boolean {
    return this.repairs.get(service) === hash && this.repairs.delete(service);
  }

  /** Throws ClusterError if the release is missing or damaged. */
  async verifyForInspect(service: string, hash: string, rehash: boolean): Promise<void> {
    const base = this.deps.host.baseOf(service);
    if (rehash) {
      await verifyRelease(base, hash).catch((thrown) => this.noteDamage(service, thrown));
      return;
    }
    if (this.isFresh(service, hash)) return;
    // The leader must not reuse a damaged build: on a single host, only another build repairs it.
    if (this.isSuspect(service)) await verifyRelease(base, hash);
    else await compareRelease(base, hash);
  }

  /** Throws ClusterError if the release is missing or damaged. With `mayRepair`, metadata is not enough. */
  async verifyForStage(service: string, hash: string, use: { asUpload: boolean; mayRepair: boolean }): Promise<void> {
    if (this.isFresh(service, hash)) {
      // An upload spares only its own deployment the verification.
      if (!use.asUpload) this.imported.delete(service);
      return;
    }
    const base = this.deps.host.baseOf(service);
    if (this.trustsLstat(service) && !use.mayRepair) await compareRelease(base, hash);
    else await verifyRelease(base, hash);
  }

  /** A suspicion stays until the next import. */
  forgetUploads(service: string): void {
    this.imported.delete(service);
    this.repairs.delete(service);
  }

  private isFresh(service: string, hash: string): boolean {
    const last = this.imported.get(service);
    if (last?.hash !== hash || this.deps.clock.nowMs() - last.atMs >= freshMs) return false;
    return !this.isSuspect(service) && existsSync(releasePath(this.deps.host.baseOf(service), hash));
  }
}
