/** Samples the memory of a host while two releases of `web` run side by side. */
import { sum } from '../../../base/sum.ts';
import type { MemoryFacts } from '../../../services/messages/failure-facts.ts';
import type { MemoryUse } from '../../../services/service-host.ts';

/** The keys of the new and the old process of `web` in `MemoryUse.bytes`. */
export interface WebUnits {
  own: string;
  old: string;
}

export class OverlapMemory {
  private readonly hasLimit: boolean;
  private samples: { facts: MemoryFacts; firstKills: number; lastMs: number } | null = null;

  /** @param hasLimit a process of the new release has `limits.memory` */
  constructor(hasLimit: boolean) {
    this.hasLimit = hasLimit;
  }

  record({ bytes, kills, availableBytes }: MemoryUse, units: WebUnits, nowMs: number): void {
    const ownBytes = bytes.get(units.own) ?? 0;
    const oldBytes = bytes.get(units.old) ?? 0;
    const restBytes = sum(bytes.values()) - ownBytes - oldBytes;
    const sizes = { ownBytes, oldBytes, restBytes, firstRestBytes: restBytes, leastAvailableBytes: availableBytes };
    const first: MemoryFacts = { ...sizes, longestGapMs: 0, hasLimit: this.hasLimit };
    const { facts: before, firstKills, lastMs } = this.samples ?? { facts: first, firstKills: kills, lastMs: nowMs };
    const hasKilled = kills > firstKills;
    const hasShrunk = oldBytes < before.oldBytes / 2 || restBytes < before.restBytes / 2;
    const facts = {
      ...before,
      ownBytes: Math.max(before.ownBytes, ownBytes),
      oldBytes: Math.max(before.oldBytes, oldBytes),
      restBytes: Math.max(before.restBytes, restBytes),
      leastAvailableBytes: Math.min(before.leastAvailableBytes, availableBytes),
      longestGapMs: Math.max(before.longestGapMs, nowMs - lastMs),
    };
    if (hasKilled) facts.killedAtMs ??= nowMs;
    if (hasKilled && hasShrunk) facts.shrunkAtMs ??= nowMs;
    this.samples = { facts, firstKills, lastMs: nowMs };
  }

  /** Returns undefined before the first sample. */
  facts(): MemoryFacts | undefined {
    return this.samples?.facts;
  }
}
