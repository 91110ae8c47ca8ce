/** The state that a cluster must reach after its faults have ended. */
import { generationOfEpoch } from '../../src/cluster/complete-recovery.ts';
import { type Definition, maxAttempts } from '../../src/deploy/model/definition.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { assignedProcesses } from './check-processes.ts';
import { isWrongPassword } from './check-secrets.ts';
import { findUnrepaired, hasLostRelease } from './damage.ts';
import type { Instance, World } from './types.ts';

/** Returns the first thing that is not at rest, or ''. */
export function findPending(world: World): string {
  for (const { id, waiting } of world.checker.running.values()) return `${id} still runs: ${waiting?.what}`;
  if (world.unfinished > 0) return 'a user or an update of claudecluster still waits';
  for (const host of world.hosts) {
    for (const instance of host.instances) {
      const problem = findUnrepaired(instance) || findDrift(instance, world.definition(instance.service));
      if (problem !== '') return `${instance.name} ${problem}`;
    }
    if (host.daemon?.node.heldBy() !== null) return `${host.id} is still held`;
  }
  const checkers = world.features.schedules
    ? [world.rotation, world.oneWay, world.schedules]
    : [world.rotation, world.oneWay, world.traffic, world.errors];
  return world.services.flatMap((service) => checkers.map((one) => one.findPending(service))).find(Boolean) ?? '';
}

const processesOf = ({ app, replicas }: Instance) => [...(app === null ? [] : [app]), ...replicas.running.values()];

function findDrift(instance: Instance, definition: Definition | null): string {
  const { world, host, service, checker } = instance;
  if (checker.trial !== null) return 'is on trial';
  const apps = processesOf(instance);
  if (apps.some(({ release }) => release.hash !== checker.committed)) return 'runs a release that is not installed';
  if (apps.some(({ password }) => password !== world.secrets.passwordOf(checker.revision)))
    return 'runs with secrets that are not installed';
  if (definition === null) return checker.committed === emptyRelease ? '' : 'runs without a definition';
  const records = world.checker.ended.filter((one) => one.service === service);
  const decided = records.findLast(({ kind, outcome }) => kind === 'update' && outcome === 'committed');
  const current = definition.current ?? emptyRelease;
  // After a recovery the release on most hosts counts, and a tie is left to the operator.
  const isRecovered = generationOfEpoch(world.epoch) > 0 && definition.generation !== generationOfEpoch(world.epoch);
  if (!isRecovered && decided !== undefined && decided.target.buildHash !== current)
    return 'has a definition that no user deployed';

  if (hasLostRelease(world, service) || world.oneWay.isStranded(service)) return '';
  // Its only copy may have gone with a removed node.
  if (
    current !== emptyRelease &&
    world.outcomes['fault: node removed'] &&
    !world.instancesOf(service).some((one) => one.has(current))
  )
    return '';
  // After an abort or repeated failures, the leader leaves the host to the operator. A record must show the failure.
  const failed = records.filter(
    ({ failure, tasks }) => failure !== null || tasks.some((task) => task.failure !== null),
  );
  const leftAlone = failed.length === 0 ? [] : definition.attempts.filter(([, count]) => count >= maxAttempts);
  if (leftAlone.some(([nodeId]) => nodeId === host.id)) return '';
  if (definition.stopped) return apps.length === 0 ? '' : 'runs although the service is stopped';
  // A `stop` that did not complete is never undone.
  const staysStopped = (one: Instance): boolean =>
    processesOf(one).length === 0 && failed.some(({ deployment }) => deployment?.action === 'stop');
  if (staysStopped(instance)) return '';

  if (world.members.isAllowedToStay(instance)) return '';

  const password = world.secrets.committed(service);
  const isFlawed = Boolean(world.releases.get(current)?.flaw) || isWrongPassword(password);
  const isPlaced = matchesPlacement(definition.hosts, host.asMember());
  const placed = world.instancesOf(service).filter((one) => matchesPlacement(definition.hosts, one.host.asMember()));
  const hasNoHost = placed.every((one) => staysStopped(one) && one.checker.committed !== emptyRelease);
  // A host retires only when the others serve.
  const hasWeb = (one: Instance): boolean => assignedProcesses(one, current).web;
  const mustStay = isFlawed || hasNoHost || leftAlone.length > 0 || (hasWeb(instance) && !placed.some(hasWeb));
  if (!isPlaced && current !== emptyRelease && mustStay) return '';
  const wanted = isPlaced ? current : emptyRelease;
  if (isRecovered && checker.committed !== wanted) return '';
  if (checker.committed !== wanted) return `has ${world.label(checker.committed)} instead of ${world.label(wanted)}`;
  // After a recovery, the hosts keep their secrets until a deployment confirms the stored ones.
  const areUnconfirmed = isRecovered && definition.secrets?.generation !== generationOfEpoch(world.epoch);
  if (!areUnconfirmed && apps.some((app) => app.password !== password)) return 'does not have the committed secrets';
  if (!isFlawed && assignedProcesses(instance, wanted).web && instance.illness() !== '') return 'does not serve';
  // A singleton stays with its host while that is stopped.
  return world.features.processes ? world.processes.findDrift(instance, isFlawed || placed.some(staysStopped)) : '';
}
