/** Tells the leader which files of the committed release the next one would not see. */
import { openTrial, readInstalled } from '../../../guard/trial/trial-view.ts';
import { releasePath } from '../../../release/store.ts';
import { type DataLayout, formerHomes, unlistedPaths } from '../../../services/data-layout.ts';
import type { LeftData } from '../../../services/messages.ts';
import { readDataLayout } from '../../../services/read-data-layout.ts';
import type { ServiceHost } from '../../../services/service-host.ts';

/** Only a change of `data` or HOME costs a search. */
export async function describeLeftData(
  host: Pick<ServiceHost, 'baseOf' | 'leftData'>,
  service: string,
  next: DataLayout,
): Promise<LeftData> {
  const base = host.baseOf(service);
  const release = openTrial(base)?.knownGood ?? readInstalled(base);
  if (release === null) return { paths: [] };
  const layout = readDataLayout(releasePath(base, release));
  const paths = unlistedPaths(layout, next);
  const home = formerHomes(layout, next)[0]?.home;
  const isListed = ({ path }: { path: string }): boolean => next.directories.some((one) => one.path === path);
  if (home === undefined && layout.directories.every(isListed)) return { paths: [] };
  const found = await host.leftData?.(service, release, next).catch(() => null);
  return found ?? { paths, ...(home && { home }), unchecked: true };
}
