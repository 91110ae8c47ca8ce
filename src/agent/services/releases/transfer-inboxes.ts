/** Knows which inboxes of services are in use, and so what the leader must not see and what may be removed. */

import { join } from 'node:path';
import { readInstalled } from '../../../guard/trial/trial-view.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import { purgeStale } from '../../../release/cleanup.ts';
import { removeTree } from '../../../release/tree.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import type { ServiceHost } from '../../../services/service-host.ts';

export interface InboxesDeps {
  host: Pick<ServiceHost, 'names' | 'baseOf' | 'inboxOf' | 'request' | 'adoption'>;
  /** The directory that contains all inboxes. */
  inboxes: string;
  clock: Clock;
  reserveBytes: number | undefined;
}

/** How long a service is left alone after a transfer. */
const keepMs = 3_600_000;

export class Inboxes {
  private readonly usedMs = new Map<string, number>();
  /**
   * The services whose release waits here for its deployment. A fetch of a pushed release shows that this has begun. The
   * leader fetches a built one before that, so only its `stage` does.
   */
  private readonly uploads = new Map<string, 'pushed' | 'built'>();
  private readonly reservations = new Set<{ service: string; untilMs: number }>();
  private readonly startedMs: number;
  private readonly deps: InboxesDeps;

  constructor(deps: InboxesDeps) {
    this.deps = deps;
    this.startedMs = deps.clock.nowMs();
  }

  /** Returns the inbox as `base`, and the base directory as `store`. */
  open(service: string): { base: string; store: string } {
    const { host } = this.deps;
    this.markUsed(service);
    return { base: host.inboxOf(service), store: host.baseOf(service) };
  }

  /** On an installed host, root imports from the inbox. Without a sandbox, the inbox is the base directory itself. */
  isSeparate(service: string): boolean {
    return join(this.deps.inboxes, service) !== this.deps.host.baseOf(service);
  }

  markUsed(service: string): void {
    this.usedMs.set(service, this.deps.clock.nowMs());
  }

  /** Protects the service's files until `forMs` has passed or the returned function is called. */
  reserve(service: string, forMs: number): () => void {
    const { clock } = this.deps;
    const reservation = { service, untilMs: clock.nowMs() + forMs };
    this.reservations.add(reservation);
    this.markUsed(service);
    return () => {
      if (this.reservations.delete(reservation) && clock.nowMs() < reservation.untilMs) this.markUsed(service);
    };
  }

  isReserved(service: string): boolean {
    const nowMs = this.deps.clock.nowMs();
    return [...this.reservations].some((one) => one.service === service && nowMs < one.untilMs);
  }

  beginUpload(service: string, kind: 'pushed' | 'built'): void {
    this.uploads.set(service, kind);
  }

  /** The deployment of an upload of this kind has begun. An upload of the other kind still waits. */
  endUpload(service: string, kind: 'pushed' | 'built'): void {
    if (this.uploads.get(service) === kind) this.uploads.delete(service);
  }

  /** Leaves out the instances that `isShown` hides. An upload ends when its service has an instance here. */
  withoutUploads(instances: Record<string, InstanceSummary>): Record<string, InstanceSummary> {
    for (const service of this.uploads.keys())
      if ((instances[service]?.state ?? 'absent') !== 'absent') this.uploads.delete(service);
    const shown = Object.entries(instances).filter(([service, instance]) =>
      isShown(instance, { hasUpload: this.uploads.has(service), isReserved: this.isReserved(service) }),
    );
    return Object.fromEntries(shown);
  }

  /**
   * Removes what the transfers of an idle service have left. Throws ClusterError, or errno errors.
   * @param exists asks whether the cluster has the service
   * @param onIdle is called before anything is removed
   */
  async cleanUp(service: string, exists: (service: string) => Promise<boolean>, onIdle: () => void): Promise<void> {
    const { host, inboxes, reserveBytes } = this.deps;
    const installed = readInstalled(host.baseOf(service));
    const mayBeOrphan = !hasRelease(installed) && this.isIdle(service);
    const existsInCluster = mayBeOrphan ? await exists(service) : null;
    // It is read after the cluster's answer, because a transfer may have begun during the wait for that.
    const isIdle = this.isIdle(service);

    const plan = planCleanUp({ installed, existsInCluster, isIdle, hasSeparateInbox: this.isSeparate(service) });
    if (plan.kind === 'in-use') return;

    this.usedMs.delete(service);
    this.uploads.delete(service);
    onIdle();
    const inbox = join(inboxes, service);
    if (plan.kind === 'remove-inbox') await removeTree(inbox);
    else await purgeStale(inbox, { reserveBytes });
    // Only `services remove` deletes data, which an earlier service of this name may have left.
    if (plan.removesInstance) await host.request(service, { verb: 'remove', keepData: true });
  }

  private isIdle(service: string): boolean {
    const unusedMs = this.deps.clock.nowMs() - (this.usedMs.get(service) ?? this.startedMs);
    return !this.isReserved(service) && unusedMs > keepMs;
  }
}

/** Whether the heartbeat shows an instance. The leader takes an absent one for the remains of a removed service. */
export function isShown(
  { state, site, beside }: Pick<InstanceSummary, 'state' | 'site' | 'beside'>,
  { hasUpload, isReserved }: { hasUpload: boolean; isReserved: boolean },
): boolean {
  if (state !== 'absent') return true;
  // After a first deployment that failed, the leader must see the site and the process beside to end them.
  if (site || beside) return true;
  return !hasUpload && !isReserved;
}

export interface CleanUpFacts {
  /** The installed release. null if the host has no instance of the service. */
  installed: string | null;
  /** null if the cluster was not asked. */
  existsInCluster: boolean | null;
  isIdle: boolean;
  hasSeparateInbox: boolean;
}

/** 'purge-inbox' removes only the remains of transfers. */
type CleanUpPlan = { kind: 'in-use' } | { kind: 'remove-inbox' | 'purge-inbox'; removesInstance: boolean };

const hasRelease = (installed: string | null): boolean => installed !== null && installed !== emptyRelease;

export function planCleanUp({ installed, existsInCluster, isIdle, hasSeparateInbox }: CleanUpFacts): CleanUpPlan {
  if (!isIdle) return { kind: 'in-use' };
  // A release was pushed for a service that was never created.
  const isOrphan = !hasRelease(installed) && existsInCluster === false;
  const removesInstance = isOrphan && installed !== null;
  if (hasSeparateInbox) return { kind: 'remove-inbox', removesInstance };
  // The inbox is the base directory, so it stays while an instance or a deployment may need it.
  return { kind: isOrphan && installed === null ? 'remove-inbox' : 'purge-inbox', removesInstance };
}
