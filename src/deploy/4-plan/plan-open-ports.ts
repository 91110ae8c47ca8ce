/** Fails the release of a private service on a host that cannot close one of its ports. That blocks nothing. Pure. */

import { findNode } from '../../rollout/observation.ts';
import { isRestricted } from '../../services/site.ts';
import { remedyOfOpenPorts } from '../model/open-ports.ts';
import type { DeploymentStep, Host } from '../model/record.ts';
import { failureFor, withVerdict } from './blame.ts';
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
  const open = { ports, field: access ? 'access' : 'internal', remedy: remedyOfOpenPorts({ openPorts }) } as const;
  return drainAndRollBack(
    host,
    withVerdict(record, failureFor(host, 'unknown', 'a port is open'), { openPorts: open }),
  );
}
