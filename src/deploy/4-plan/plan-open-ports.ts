/** Fails the release of a private service on a host that cannot close one of its ports. That blocks nothing. Pure. */

import { deployCommand } from '../../base/service-names.ts';
import { findNode } from '../../rollout/observation.ts';
import { describePorts } from '../../services/further-ports.ts';
import { isRestricted } from '../../services/site.ts';
import { remedyOfOpenPorts } from '../model/open-ports.ts';
import type { DeploymentStep, Host } from '../model/record.ts';
import { failureFor } from './blame.ts';
import { drainAndRollBack, isOnTrial } from './host-trial.ts';

/** Returns null if the trial may continue. Only a user's `deploy` fails, and never in `dev up`. */
export function planOpenPorts(host: Host): DeploymentStep | null {
  const { observation, record, task, report } = host;
  const { action, domains = [], access, publicPorts } = record.deployment;
  const { openPorts } = report;
  const isUsersDeploy = record.kind === 'update' && action === 'deploy' && task.direction === 'forward';
  if (!isUsersDeploy || !isOnTrial(host) || publicPorts === undefined) return null;
  if (openPorts === undefined || !isRestricted({ domains, ...(access && { access }) })) return null;
  const ports = openPorts.ports.filter((port) => !publicPorts.includes(port));
  if (ports.length === 0 || !findNode(observation, task.nodeId)?.hasPackage) return null;
  const seen = `other machines could reach ${describePorts(ports)} despite \`${access ? 'access' : 'internal'}\`, because this host cannot close it`;
  const next = `${remedyOfOpenPorts({ openPorts })}; then run ${deployCommand(record.service)} again`;
  return drainAndRollBack(host, { ...failureFor(host, 'unknown', seen), next, excused: true });
}
