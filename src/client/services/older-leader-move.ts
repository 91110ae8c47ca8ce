/** Refuses an image's change from `writable` to `data` for a leader before 0.9.0, which may start it empty. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import type { DeployPlan } from '../../deploy/service-api.ts';
import { findSharedPaths, isCache, nameOfShared } from '../../services/writable-paths.ts';
import type { Session } from '../session.ts';

/** Such a leader shows the `writable` of images only. Throws ClusterError. */
export async function refuseMoveForOlderLeader({ services, control }: Session, plan: DeployPlan): Promise<Refusal[]> {
  const { service, action, isNew, image } = plan;
  if (action !== 'deploy' || isNew || plan.refusals.length > 0 || !image?.data.length) return [];
  const { image: running } = await services.show(service);
  const before = { paths: running?.writable ?? [], workdir: running?.workdir };
  const moved = findSharedPaths(before, { paths: image.data, workdir: image.workdir })
    .map(nameOfShared)
    .filter((path) => !isCache(path));
  if (moved.length === 0) return [];
  const knowsMoves = (await control.targets()).every(({ outdatedFor8 }) => outdatedFor8 !== undefined);
  if (knowsMoves) return [];
  const seen = `the leader is too old to keep the files of ${moved.join(', ')}, which changes from \`writable\` to \`data\``;
  return [refusal('package', null, seen, '0.9.0 or newer', 'run `claudecluster setup`')];
}
