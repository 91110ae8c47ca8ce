/** The sets of data that restores have replaced: their list, the plan of the return to one, and their deletion. */
import { ClusterError } from '../../../errors.ts';
import { amendLeftovers } from '../../5-record/amend-definition.ts';
import { isOnline, readMembers, readNodes } from '../../hosts.ts';
import { type Definition, findRelease } from '../../model/definition.ts';
import type { ReplacedData, SnapshotRequest, UndoPlan } from '../api.ts';
import { moveCommand } from '../move/state.ts';
import { throwFirst, whyUnsupported } from '../rules.ts';
import { runTask } from '../tasks.ts';
import { candidatesOf, idsOf } from './choose.ts';
import { existingOrRemoved, readBlocked } from './gather.ts';
import { refuseBusy, whyBarred } from './plan-restore.ts';
import { onlineNode, type RestoreDeps } from './restorer.ts';
import { type Aside, hasReplacedData, refuseDuringRestore } from './state.ts';

const idOf = ({ id, held }: Aside): string => held?.id ?? id;

function viewOf(definition: Definition, aside: Aside): ReplacedData {
  const { nodeId, path, held, undo } = aside;
  return {
    id: idOf(aside),
    nodeId,
    path,
    at: held?.at ?? null,
    version: findRelease(definition, (undo ?? held)?.release)?.version.version ?? null,
    excluded: held?.excluded ?? null,
  };
}

/** Newest first. */
export const listReplaced = (definition: Definition): ReplacedData[] =>
  (definition.restore?.asides.filter(hasReplacedData) ?? []).map((one) => viewOf(definition, one)).reverse();

/** Without `data`, it takes the latest restore that is not undone. Throws ClusterError. */
export async function planUndo(
  deps: RestoreDeps,
  definition: Definition,
  { data: id, noStart }: SnapshotRequest<'planUndo' | 'undo'>,
): Promise<{ plan: UndoPlan; aside: Aside }> {
  const { name: service, current, floor } = definition;
  throwFirst([...refuseBusy(definition), whyUnsupported(definition)]);
  const all = definition.restore?.asides.filter((one) => hasReplacedData(one) && !one.isDiscarded) ?? [];
  const last = all.findLast(({ undo }) => undo);
  const aside = id === undefined ? last : all.find((one) => idOf(one) === id);
  if (aside === undefined) {
    const next =
      all.length > 0
        ? `name replaced data that \`claudecluster snapshots status ${service}\` lists: --undo ID`
        : `\`claudecluster snapshots list ${service}\` shows the snapshots that you can restore`;
    throw new ClusterError('refused', `${service} has no ${id ? `replaced data ${id}` : 'restore to undo'}`, { next });
  }
  const { nodeId } = aside;
  const [node, members] = [await onlineNode(deps, nodeId), await readMembers(deps)];
  if (!idsOf(candidatesOf({ service, definition, members })).includes(nodeId)) {
    const next = `return there with ${moveCommand(service, `--to ${nodeId}`)}, or copy the files from ${aside.path ?? 'that host'}`;
    throw new ClusterError('refused', `that data is on ${nodeId}, which no longer runs ${service}`, { next });
  }
  const { staged } = await deps.agents(node).call(service, 'report', {});
  // 0.6.0 forgot the release of data that it could not swap back.
  const { release: hash = current } = aside.undo ?? aside.held ?? {};
  const known = staged.includes(hash ?? '') ? findRelease(definition, hash) : undefined;
  const barred = known ? whyBarred(known, await readBlocked(deps, service), floor) : `is not on ${nodeId}`;
  const release =
    known && barred === '' ? { version: known.version.version, buildHash: known.version.buildHash } : null;
  const why = barred && `the release that ran on this data ${barred}`;
  return { aside, plan: { service, data: viewOf(definition, aside), release, why, ...(noStart && { noStart }) } };
}

/** The host refuses that too, but only when the data has been given up for an undo. Throws ClusterError. */
async function requireNoMounts(deps: RestoreDeps, service: string, asides: Aside[]): Promise<void> {
  for (const node of (await readNodes(deps)).filter(isOnline)) {
    const { nodeId } = node;
    const ids = asides.filter((one) => one.nodeId === nodeId).map(({ id }) => id);
    if (ids.length === 0) continue;
    const { asideMounts = [] } = await deps.agents(node).call(service, 'facts', { requires: [], withData: false });
    const mount = asideMounts.find((path) => path.split('/').some((name) => ids.includes(name)));
    if (mount === undefined) continue;
    const message = `${JSON.stringify(mount)} is a mount, and the deletion would empty its volume`;
    throw new ClusterError('refused', message, { nodeId, next: `unmount it on ${nodeId}, and try again` });
  }
}

/** Throws ClusterError. */
export async function discard(
  deps: RestoreDeps,
  { service, only }: SnapshotRequest<'discard'>,
  epoch: number,
): Promise<{ paths: string[] }> {
  const paths: string[] = [];
  const all = (await existingOrRemoved(deps, service)).restore?.asides ?? [];
  const chosen = all.filter((aside) => !hasReplacedData(aside) || (only?.includes(idOf(aside)) ?? true));
  await requireNoMounts(deps, service, chosen);
  for (const aside of chosen) {
    const { id, nodeId, path } = aside;
    const amend = (isDeleted: boolean): Promise<void> =>
      amendLeftovers(deps, service, epoch, (stored) => {
        if (!isDeleted) throwFirst(refuseDuringRestore(stored));
        if (stored.restore === undefined) return null;
        // An undo may have put other data into the directory while an earlier one was being deleted.
        if (stored.restore.asides.some((one) => one.id === id && idOf(one) !== idOf(aside)))
          throw new ClusterError('conflict', `${service} has just changed`, { next: 'run the command again' });
        const asides = stored.restore.asides.flatMap((one): Aside | [] =>
          one.id !== id ? one : isDeleted ? [] : { ...one, undo: undefined, isDiscarded: true },
        );
        return { ...stored, restore: { ...stored.restore, asides } };
      });
    if ((await readNodes(deps)).some((node) => node.nodeId === nodeId)) {
      const node = await onlineNode(deps, nodeId);
      // No undo may swap in a directory whose deletion has begun.
      await amend(false);
      await runTask(deps, { service, node, epoch }, deps.clock.randomId(8), { does: 'discard', aside: id });
      if (path !== null) paths.push(path);
    }
    await amend(true);
  }
  return { paths };
}
