/** The state that a cluster must reach after its faults have ended, and the exemptions from each part of it. */
import { keys } from '../../src/base/store-keys.ts';
import { generationOfEpoch } from '../../src/cluster/complete-recovery.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { type Definition, maxAttempts } from '../../src/deploy/model/definition.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { assignedProcesses } from './check-processes.ts';
import { isWrongPassword } from './check-secrets.ts';
import { findUnrepaired, hasIntactCopy } from './damage.ts';
import type { Instance, World } from './types.ts';

/** How an instance differs from its definition, and the reason for which it may. */
type Drift = [problem: string, exemption?: string | false];

/** Returns the first thing that is not at rest, or ''. */
export function findPending(world: World): string {
  for (const { id, waiting } of world.checker.running.values()) return `${id} still runs: ${waiting?.what}`;
  if (world.unfinished > 0) return 'a user or an update of claudecluster still waits';
  const exemptions: string[] = [];
  for (const host of world.hosts) {
    for (const instance of host.instances) {
      for (const [problem, exemption] of driftsOf(instance, world.definition(instance.service))) {
        if (!exemption) return `${instance.name} ${problem}`;
        exemptions.push(exemption);
      }
    }
    if (host.daemon?.node.heldBy() !== null) return `${host.id} is still held`;
  }
  const { rotation, oneWay, traffic, errors, schedules, features } = world;
  const checkers = [rotation, oneWay, traffic, errors, ...(features.schedules ? [schedules] : [])];
  const pending = world.services.flatMap((service) => checkers.map((one) => one.findPending(service))).find(Boolean);
  if (pending === undefined) for (const exemption of exemptions) world.exempt('convergence', exemption);
  return pending ?? '';
}

function* driftsOf(instance: Instance, definition: Definition | null): Generator<Drift> {
  const { world, service, checker } = instance;
  const unrepaired = findUnrepaired(instance);
  if (unrepaired !== '') yield [unrepaired];
  if (checker.trial !== null) yield ['is on trial'];
  const apps = processesOf(instance);
  if (apps.some(({ release }) => release.hash !== checker.committed)) yield ['runs a release that is not installed'];
  if (apps.some(({ password }) => password !== world.secrets.passwordOf(checker.revision)))
    yield ['runs with secrets that are not installed'];
  if (definition === null) {
    if (checker.committed !== emptyRelease) yield ['runs without a definition'];
    return;
  }
  const current = definition.current ?? emptyRelease;
  const isRecovered = predatesRecovery(world, definition);
  const decided = recordsOf(instance).findLast(({ kind, outcome }) => kind === 'update' && outcome === 'committed');
  if (decided !== undefined && decided.target.buildHash !== current)
    yield ['has a definition that no user deployed', isRecovered && 'a recovered store follows its hosts'];
  if (definition.stopped) {
    if (apps.length > 0) yield ['runs although the service is stopped', whyLeftAlone(instance, definition)];
    return;
  }

  const wanted = isPlaced(instance, definition) ? current : emptyRelease;
  if (checker.committed !== wanted) {
    const exemption = whyUnchanged(instance, definition) || (wanted !== current && whyNotRetired(instance, definition));
    yield [`has ${world.label(checker.committed)} instead of ${world.label(wanted)}`, exemption];
  } else if (apps.some(({ password }) => password !== world.secrets.committed(service))) {
    const areUnconfirmed = isRecovered && predatesRecovery(world, definition.secrets);
    const exemption = areUnconfirmed ? 'secrets are unconfirmed after a recovery' : whyUnchanged(instance, definition);
    yield ['does not have the committed secrets', exemption];
  }
  if (world.moves?.hasLeft(instance)) return;
  // A host that keeps another release must still serve with it.
  if (assignedProcesses(instance, checker.committed).web && instance.illness() !== '')
    yield ['does not serve', whyDown(instance, 'web')];
  if (!world.features.processes) return;
  const [extra, any] = [true, false].map((mayLackSome) => world.processes.findDrift(instance, mayLackSome));
  // A singleton stays with its host, even if it cannot run there.
  const concerned = any?.startsWith('does not run beat') ? world.instancesOf(service) : [instance];
  const isMixed = concerned.some(
    (one) => one.checker.committed !== (isPlaced(one, definition) ? current : emptyRelease),
  );
  const down = !extra && concerned.map((one) => whyDown(one)).find(Boolean);
  if (any) yield [any, down || (isMixed && 'processes of a host that keeps another release')];
}

const processesOf = ({ app, replicas }: Instance) => [...(app === null ? [] : [app]), ...replicas.running.values()];

const isPlaced = ({ host }: Instance, { hosts }: Definition): boolean => matchesPlacement(hosts, host.asMember());

const recordsOf = ({ world, service }: Instance): UpdateRecord[] =>
  world.checker.ended.filter((one) => one.service === service);

export const predatesRecovery = ({ epoch }: World, stored?: { generation: number | null } | null): boolean =>
  generationOfEpoch(epoch) > 0 && stored?.generation !== generationOfEpoch(epoch);

/** The records that have a task for this host, and show a failure. */
const failuresOf = (instance: Instance): UpdateRecord[] =>
  recordsOf(instance).filter(
    ({ failure, tasks }) =>
      tasks.some(({ nodeId }) => nodeId === instance.host.id) &&
      (failure !== null || tasks.some((task) => task.failure !== null)),
  );

const whyLeftAlone = (instance: Instance, { attempts }: Definition): string | false =>
  attempts.some(([nodeId, count]) => nodeId === instance.host.id && count >= maxAttempts) &&
  failuresOf(instance).length > 0 &&
  'an abort or repeated failures leave a host to the operator';

function whyStopped(instance: Instance): string | false {
  const { world, service } = instance;
  if (processesOf(instance).length > 0) return false;
  if (failuresOf(instance).some(({ deployment }) => deployment?.action === 'stop'))
    return 'an incomplete stop is not undone';
  // A stopped host returns to that state when its trial fails.
  const definition = world.definition(service);
  const records = recordsOf(instance);
  const stoppedAt = records.findLastIndex(({ deployment }) => deployment?.action === 'stop');
  if (stoppedAt < 0 || definition === null) return false;
  const wasReached = ({ tasks }: UpdateRecord): boolean =>
    tasks.some(({ nodeId, phase }) => nodeId === instance.host.id && phase === 'committed');
  // A store that follows its hosts cannot know whether the stop came last.
  if (definition.generation === null && !records.slice(stoppedAt + 1).some(wasReached))
    return 'a host that has missed a start stays stopped after a recovery';
  return whyLeftAlone(instance, definition);
}

/** Returns why the leader cannot bring the host to the definition's release and secrets. */
function whyUnchanged(instance: Instance, definition: Definition): string | false {
  const { world, service } = instance;
  const { current } = definition;
  const mayBeLost = world.copies !== 'intact' || world.outcomes['fault: node removed'] !== undefined;
  if (current !== null && mayBeLost && !hasIntactCopy(instance, current)) return 'no host has the release intact';
  if (world.oneWay.isStranded(service)) return 'the release is below the minimum version';
  if (world.members.isAllowedToStay(instance)) return 'a member must not stop';
  const releases = world.instancesOf(service).map(({ checker }) => checker.committed);
  const hostsWith = (hash: string | null): number => releases.filter((one) => one === hash).length;
  const isTie = releases.some(
    (one) => one !== emptyRelease && one !== current && hostsWith(one) === hostsWith(current),
  );
  if (isTie && predatesRecovery(world, definition)) return 'releases are tied after a recovery';
  // P10 forbids the catch-up.
  const isBlocked = current !== null && world.store.get(keys.journalOf(service).quarantined(current)) !== null;
  if (isBlocked && predatesRecovery(world, definition)) return 'most hosts have a blocked release after a recovery';
  return whyLeftAlone(instance, definition) || whyStopped(instance);
}

/** A former host retires only when all hosts have the service, and one of them serves. Those are checked themselves. */
function whyNotRetired({ world, service }: Instance, definition: Definition): string | false {
  const placed = world.instancesOf(service).filter((one) => isPlaced(one, definition));
  const hasWeb = world.release(definition.current ?? '').spec.run.length > 0;
  const serves = (one: Instance): boolean => !whyDown(one) && (!hasWeb || one.illness() === '');
  const isRelieved = placed.every(({ checker }) => checker.committed !== emptyRelease) && placed.some(serves);
  return !isRelieved && 'a former host stays until the others serve';
}

/** Returns why the host cannot run this process of its committed release, or by default all its processes. */
export function whyDown(instance: Instance, process?: string): string | false {
  const { world, host, service, checker, copies } = instance;
  const { flaw, flawIn, onlyOn } = world.releases.get(checker.committed) ?? {};
  if (flaw && (process ?? flawIn) === flawIn && (onlyOn ?? host.id) === host.id) return 'the release is flawed';
  if (isWrongPassword(world.secrets.passwordOf(checker.revision))) return 'the secrets are wrong';
  if (copies.damageOf(checker.committed).some(({ isFatal }) => isFatal)) return 'the copy is damaged';
  if (world.oneWay.isBarred(instance, checker.committed)) return 'the release is below the minimum version';
  if (instance.app !== null && world.quorums.get(service)?.exists() === false)
    if (world.instancesOf(service).some(({ app }) => app?.flaw !== null)) return 'the other members are down';
  return whyStopped(instance);
}
