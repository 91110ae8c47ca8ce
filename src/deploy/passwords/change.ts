/** Passes a change of the databases' passwords on to their host. The passwords never leave that host. */
import { ClusterError } from '../../errors.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { refuseOutdated } from '../2-preflight/format.ts';
import { ownEpoch } from '../builds/builds.ts';
import type { Definition } from '../model/definition.ts';
import { refuseBusy } from '../snapshots/restore/plan-restore.ts';
import { onlineNode } from '../snapshots/restore/restorer.ts';
import { throwFirst } from '../snapshots/rules.ts';
import type { PasswordRequest, PasswordState } from './api.ts';

/** Throws ClusterError. */
export async function changePasswords(
  deps: GatherDeps,
  definition: Definition,
  step: PasswordRequest['step'],
): Promise<PasswordState> {
  const { name, databaseOn } = definition;
  if (databaseOn === undefined) {
    const next = `for an external database, change its password there, and then use \`claudecluster secrets set ${name}\``;
    throw new ClusterError('refused', `${name} has neither \`database\` nor \`redis\``, { next });
  }
  const node = await onlineNode(deps, databaseOn);
  throwFirst([...refuseOutdated([node], '`database rotate`'), ...(step === 'add' ? refuseBusy(definition) : [])]);
  const { holders } = await deps.agents(node).call(name, 'passwords', { epoch: await ownEpoch(deps), step });
  return { nodeId: node.nodeId, holders };
}
