/** Tells the leader what the committed release has under `writable`, before another release replaces it. */
import { openTrial, readInstalled } from '../../../guard/trial/trial-view.ts';
import type { HostFacts } from '../../../services/messages.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { readListed } from '../../../services/writable-move.ts';
import { isCache } from '../../../services/writable-paths.ts';

/** Only a directory that is not a known cache costs a search. */
export async function describeWritable(
  host: Pick<ServiceHost, 'baseOf' | 'written'>,
  service: string,
  replacedBy: string,
): Promise<NonNullable<HostFacts['writable']>> {
  const base = host.baseOf(service);
  const release = openTrial(base)?.knownGood ?? readInstalled(base);
  if (release === null || release === replacedBy) return { paths: [] };
  const { paths, workdir } = readListed(base, release, 'writable');
  // Without an answer, the plan names the directories without a count.
  const written = paths.every(isCache) ? null : await host.written?.(service, release).catch(() => null);
  return { paths, ...(workdir && { workdir }), ...(written && { written }) };
}
