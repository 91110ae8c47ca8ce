/** Checks that the leader updates stragglers without an operator. */
import { keys } from '../../src/base/store-keys.ts';
import type { CommittedRelease } from '../../src/cluster/journal/committed-release.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { behaviourOn } from './builds.ts';
import { readBack } from './texts.ts';
import type { World } from './types.ts';

const endedUpdates = (world: World): UpdateRecord[] =>
  world.store.below(keys.updates).map(({ value }) => readBack(value) as UpdateRecord);

/** Returns the updates that a fault may have hit. Retrying those is the operator's job. */
export function updatesOfTheFaults(world: World): Set<string> {
  const running = world.store.get(keys.update);
  const ids = endedUpdates(world).map(({ id }) => id);
  return new Set(running === null ? ids : [...ids, (readBack(running.value) as UpdateRecord).id]);
}

/** Returns the first unexplained straggler, or ''. Ignores failures of the `excused` updates. */
export function leftBehind(world: World, excused: Set<string>): string {
  const kv = world.store.get(keys.release);
  // Odd seeds have their leaders leave stragglers alone (daemon.ts); a member that is stuck has every update refused.
  if (kv === null || world.seed % 2 === 1 || world.group.members.some((one) => one.stuck)) return '';
  // Only leaders of this version are checked.
  const leader = world.hosts.find((host) => host.daemon?.leadership?.isLeader() === true)?.daemon;
  if (leader?.side.name !== 'HEAD') return '';
  const { buildHash, history } = JSON.parse(kv.value) as CommittedRelease;
  const build = world.builds.get(buildHash);
  if (build === undefined || world.store.get(keys.quarantined(buildHash)) !== null) return '';
  const inVain = endedUpdates(world).filter(
    ({ id, target, kind, outcome }) =>
      excused.has(id) && target.buildHash === buildHash && (kind !== 'straggler' || outcome !== 'committed'),
  );
  const tried = (nodeId: string): boolean =>
    inVain.some(({ kind, tasks }) =>
      tasks.some((task) => task.nodeId === nodeId && (kind === 'straggler' || task.failure !== null)),
    );
  const behind = world.hosts.find(
    ({ id, daemon }) =>
      history.includes(daemon?.release ?? '') &&
      behaviourOn(build, id) === 'good' &&
      build.corruptOn.get(id) !== 'always' &&
      !tried(id),
  );
  return behind === undefined ? '' : `${behind.id} is left behind on ${behind.daemon?.release.slice(0, 6)}`;
}
