/** Decides which releases keep their assets (design/traffic.md). Pure. */
import { sumBy } from '../../base/sum.ts';
import type { KeptAssets } from '../../services/assets.ts';

const hourMs = 3_600_000;
/** The bounds count only the unused releases of one service. */
export const retention = { forMs: 24 * hourMs, bytesMax: 1024 ** 3, releasesMax: 200 };
/** The daemon has the ages updated every hour. A much longer step is a jump of the clock, or downtime. */
const stepMsMax = 2 * hourMs;

/** Updates how long each release has been unused. The latest staged one is in use, because another host may serve it. */
export function updateAges(index: KeptAssets[], inUse: string[], wallMs: number): KeptAssets[] {
  return index.map(({ unused, ...entry }) => {
    if (entry.isLatest || inUse.includes(entry.release)) return entry;
    if (unused === undefined) return { ...entry, unused: { forMs: 0, atMs: wallMs, bytes: 0 } };
    const stepMs = Math.min(Math.max(wallMs - unused.atMs, 0), stepMsMax);
    // The requests of one deployment need not rewrite the index.
    const isRecent = Math.abs(wallMs - unused.atMs) < 60_000;
    return { ...entry, unused: isRecent ? unused : { ...unused, forMs: unused.forMs + stepMs, atMs: wallMs } };
  });
}

/** @param lackBytes the disk space that the host lacks */
export function selectKept(index: KeptAssets[], lackBytes = 0): KeptAssets[] {
  const old = index.flatMap(({ release, unused }) => (unused ? { release, ...unused } : []));
  const bytesMax = Math.min(retention.bytesMax, sumBy(old, ({ bytes }) => bytes) - lackBytes);
  const staying = new Set<string>();
  let totalBytes = 0;
  for (const { release, forMs, bytes } of old.sort((a, b) => a.forMs - b.forMs).slice(0, retention.releasesMax)) {
    totalBytes += bytes;
    if (forMs < retention.forMs && totalBytes <= bytesMax) staying.add(release);
  }
  return index.filter(({ release, unused }) => unused === undefined || staying.has(release));
}
