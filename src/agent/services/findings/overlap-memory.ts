/** Tells a host that is too small for two releases from a release that needs more memory than the old one (P10). */
import { sum } from '../../../base/sum.ts';
import type { ExternalCause, ServiceRollback } from '../../../services/messages.ts';
import type { MemoryUse } from '../../../services/service-host.ts';

const mebibyte = 2 ** 20;
/** A process needs more while it starts, and the old one may have been idle. */
const allowance = { factor: 1.5, bytes: 32 * mebibyte };
/** With less, a host spends its time rereading programs from the disk, often long before the kernel kills one. */
const scarceBytes = 32 * mebibyte;
/** A leak could hide in a longer gap between two samples. */
const maxGapMs = 5_000;

const isAbout = (bytes: number, usualBytes: number): boolean =>
  bytes <= usualBytes * allowance.factor + allowance.bytes;

/** The keys of the new and the old process of `web` in `MemoryUse.bytes`. */
export interface WebUnits {
  own: string;
  old: string;
}

interface Samples {
  /** The most that the new and the old process of `web` have used. */
  ownBytes: number;
  oldBytes: number;
  /** The service's other processes and its databases, at first and at most. */
  firstRestBytes: number;
  restBytes: number;
  firstKills: number;
  /** The kernel has killed a process for memory, anywhere on the host. */
  hasKilled: boolean;
  /** The old process or one of the rest has shrunk to half since that kill, so it was probably the victim. */
  hasLostProcess: boolean;
  wasScarce: boolean;
  hasGap: boolean;
  lastMs: number;
}

export class OverlapMemory {
  private samples: Samples | null = null;

  record({ bytes, kills, availableBytes }: MemoryUse, units: WebUnits, nowMs: number): void {
    const [ownBytes, oldBytes] = [bytes.get(units.own) ?? 0, bytes.get(units.old) ?? 0];
    const restBytes = sum(bytes.values()) - ownBytes - oldBytes;
    const flags = { hasKilled: false, hasLostProcess: false, wasScarce: false, hasGap: false };
    const first = { ownBytes, oldBytes, restBytes, firstRestBytes: restBytes, firstKills: kills, lastMs: nowMs };
    const before = this.samples ?? { ...first, ...flags };
    const hasKilled = kills > before.firstKills;
    const hasShrunk = oldBytes < before.oldBytes / 2 || restBytes < before.restBytes / 2;
    this.samples = {
      ...before,
      ownBytes: Math.max(before.ownBytes, ownBytes),
      oldBytes: Math.max(before.oldBytes, oldBytes),
      restBytes: Math.max(before.restBytes, restBytes),
      hasKilled,
      hasLostProcess: before.hasLostProcess || (hasKilled && hasShrunk),
      wasScarce: before.wasScarce || availableBytes < scarceBytes,
      hasGap: before.hasGap || nowMs - before.lastMs > maxGapMs,
      lastMs: nowMs,
    };
  }

  /** Whether the host ran out of memory while the new release used clearly more than the old one. */
  hasLeaked(): boolean {
    const { samples } = this;
    return samples !== null && (samples.hasKilled || samples.wasScarce) && hasGrown(samples);
  }

  /** Returns null unless a lack of memory explains the failure, and the release would fit on its own. */
  excuse(failure: ServiceRollback, hasMemoryLimit: boolean): ExternalCause | null {
    const { samples } = this;
    if (samples === null || samples.hasGap || samples.oldBytes === 0 || hasGrown(samples)) return null;
    if (!explains(samples, failure, hasMemoryLimit)) return null;
    const [own, old] = [samples.ownBytes, samples.oldBytes].map((bytes) => Math.round(bytes / mebibyte));
    return {
      // A leader of 0.9.0 rejects a report with a new code.
      code: 'by-hand',
      seen: `the host ran out of memory while both releases ran (the new one used ${own} MiB, the old one ${old} MiB)`,
      next: 'set `overlap: false` in the manifest, so that the old process stops first, or add memory; then deploy again',
    };
  }
}

const hasGrown = ({ ownBytes, oldBytes, restBytes, firstRestBytes }: Samples): boolean =>
  !isAbout(ownBytes, oldBytes) || !isAbout(restBytes, firstRestBytes);

function explains(samples: Samples, { outOfMemory, signal, exitCode }: ServiceRollback, hasLimit: boolean): boolean {
  if (outOfMemory !== undefined) return outOfMemory.cause === 'host' || (outOfMemory.cause === 'unknown' && !hasLimit);
  // Without the memory controller, systemd reports such a kill as any other. A shell passes it on as 137.
  if (signal === 'SIGKILL' || exitCode === 137) return samples.hasKilled;
  // A host that is short of memory is slow, but it makes no process exit.
  return samples.hasLostProcess || (samples.wasScarce && exitCode === null && signal === null);
}
