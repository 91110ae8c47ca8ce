/**
 * Which side-by-side trials may share this host, and which ones have (design/rollouts.md#shared-trials). hold.ts grants
 * them. The record is on the disk before the second trial gets the hold, so no restart and no power cut lets a failure
 * in a shared trial block its release (P10).
 */
import { z } from 'zod';
import { orElse, readOrEmpty, writeJsonAtomic } from '../../../base/files.ts';
import { parseOrNull } from '../../../base/parse-as.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readLastRollback } from '../../../guard/trial/trial-view.ts';
import { webProcess } from '../../../ports/services.ts';
import { guardFactsOf } from '../../../services/blame/excuses.ts';
import { sharedWithMax } from '../../../services/messages/failure-facts.ts';
import type { ServiceRollback } from '../../../services/messages.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { hasProcesses } from '../../../services/spec.ts';
import type { DiskFacts } from '../health/instance-status.ts';

/** The deployment of a service, or claudecluster's own update. */
export interface Holder {
  service: string;
  updateId: string;
}

export interface SharedTrialsDeps {
  /** The daemon's own directory. */
  own: string;
  host: Pick<ServiceHost, 'names' | 'baseOf' | 'memoryUse'>;
  factsOf(service: string): Pick<DiskFacts, 'spec' | 'process' | 'beside'> | undefined;
}

/** By service: its latest shared trial, and the other services in it. */
const recordSchema = z.record(z.string(), z.object({ updateId: z.string(), sharedWith: z.array(z.string()) }));
type Entries = Map<string, z.infer<typeof recordSchema>[string]>;

/** The memory that stays free for the rest of the host, even if every new process doubles. */
const reserveBytes = 128 * 2 ** 20;

export class SharedTrials {
  private readonly deps: SharedTrialsDeps;
  private readonly file: string;
  private entries: Entries;

  constructor(deps: SharedTrialsDeps) {
    this.deps = deps;
    this.file = `${nodePaths(deps.own).data}/shared-trials.json`;
    this.entries = new Map(Object.entries(parseOrNull(readOrEmpty(this.file), recordSchema) ?? {}));
  }

  /**
   * Returns the spare memory that the service's trial needs, in bytes: that of the larger of its two processes.
   * Returns null if the trial must run alone, because it restarts a process or the host cannot measure it.
   */
  needOf(service: string): number | null {
    const bytes = this.deps.host.memoryUse?.(service).bytes;
    if (bytes === undefined) return null;
    const { spec, process, beside } = this.deps.factsOf(service) ?? {};
    if (!beside?.spec || hasProcesses(beside.spec) || (spec && hasProcesses(spec))) return null;
    return Math.max(...[beside.process, process].map((one) => bytes.get(one?.slot ?? webProcess) ?? 0));
  }

  /** Swap does not count, because a host that needs it is slow enough to fail trials. */
  hasSpareMemory(service: string, neededBytes: number): boolean {
    const { availableBytes = 0, freeSwapBytes = 0 } = this.deps.host.memoryUse?.(service) ?? {};
    return availableBytes - freeSwapBytes >= neededBytes + reserveBytes;
  }

  isShared(holder: Holder): boolean {
    return this.sharedWith(holder).length > 0;
  }

  /** A trial that has failed alone must not become a shared one before the leader has judged it. */
  hasFailed({ service, updateId }: Holder): boolean {
    return orElse(() => readLastRollback(this.deps.host.baseOf(service))?.updateId === updateId, true);
  }

  /** Records that these trials share the host. Throws if the disk refuses that. */
  record(holders: Holder[]): void {
    const names = this.deps.host.names();
    const entries = new Map([...this.entries].filter(([service]) => names.includes(service)));
    for (const holder of holders) {
      const others = holders.filter((other) => other !== holder).map(({ service }) => service);
      const sharedWith = [...new Set([...this.sharedWith(holder), ...others])].slice(0, sharedWithMax);
      entries.set(holder.service, { updateId: holder.updateId, sharedWith });
    }
    this.store(entries);
  }

  /** For a deployment that continues alone, as in its revert. Throws if the disk refuses that. */
  forget(holder: Holder): void {
    if (this.isShared(holder)) this.store(new Map([...this.entries].filter(([service]) => service !== holder.service)));
  }

  /** Returns the rollback with the fact that its trial was shared, if it was. */
  complete(service: string, rollback: ServiceRollback | null): ServiceRollback | null {
    const sharedWith = rollback === null ? [] : this.sharedWith({ service, updateId: rollback.updateId });
    if (rollback === null || sharedWith.length === 0) return rollback;
    return { ...rollback, facts: { ...guardFactsOf(rollback), sharedWith } };
  }

  private sharedWith({ service, updateId }: Holder): string[] {
    const entry = this.entries.get(service);
    return entry?.updateId === updateId ? entry.sharedWith : [];
  }

  private store(entries: Entries): void {
    writeJsonAtomic(this.file, Object.fromEntries(entries));
    this.entries = entries;
  }
}
