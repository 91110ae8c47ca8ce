/** The files that a service has behind links. restic saves only a link, and root must not follow one of the service's. */
import { isWithin } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { SnapshotReason } from '../../ports/snapshots.ts';
import { excludedBy } from '../../services/data.ts';
import { engines, rootOf } from '../../services/databases.ts';
import { describeLink, findLinkedData, findNamedLinks, type OutwardLink } from '../../services/volumes.ts';
import type { Conductor } from './step.ts';

type Saved = Pick<ServiceSpec, 'data' | 'image' | 'snapshots'>;

const notesMax = 5;

/** A database is dumped by its server, wherever its files are. */
export const findLinkedFiles = (run: Conductor, spec: Saved): Promise<OutwardLink[]> =>
  findLinkedData(run, spec, [...excludedBy(run.state, spec), ...engines.map((engine) => rootOf(engine, ''))]);

/**
 * Throws ClusterError 'refused' if a snapshot would lack a `data` directory, or files that the service may have written.
 * Returns notes for the other links, because an uploaded link must not end all snapshots. The snapshot before a
 * migration gets only notes, so that deployments go on.
 */
export async function requireNoLinkedFiles(run: Conductor, spec: Saved, reason: SnapshotReason): Promise<string[]> {
  const links = await findLinkedFiles(run, spec);
  const named = findNamedLinks(run.state, spec).map(({ path }) => path);
  const describe = (link: OutwardLink): string => run.mask(describeLink(run.state, link));
  const lacking = links.find(({ path }) => named.includes(path) || run.isConfined?.() !== true);
  if (lacking === undefined || reason === 'migration')
    return links.slice(0, notesMax).map((link) => `${describe(link)}. The snapshot lacks its files.`);
  throw new ClusterError('refused', `${describe(lacking)}, so a snapshot would lack its files`, {
    next: 'move the files back and give all state directories a larger disk (docs/operating/larger-disk.md), or list the link under `snapshots.exclude`',
  });
}

/** Names the links in the state directory of a snapshot, which a restore brings back without their files. */
export async function noteUnrestoredFiles(run: Conductor, restored: string, spec: Saved = {}): Promise<string[]> {
  const links = await findLinkedData({ state: restored, base: run.base }, spec);
  return links
    .filter(({ target }) => !isWithin(target, run.state))
    .slice(0, notesMax)
    .map((link) => run.mask(`In the snapshot, ${describeLink(run.state, link)}. Its files are not restored.`));
}
