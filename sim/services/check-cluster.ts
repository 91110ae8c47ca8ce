/** Compares the store with what happened on the hosts: P10, blame, one deployment per service, and true records. */

import { keys } from '../../src/base/store-keys.ts';
import type { UpdateEvent, UpdateRecord } from '../../src/cluster/update/record.ts';
import { asClusterError } from '../../src/errors.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { InstanceCommand } from '../../src/services/messages.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { readBack } from '../world/texts.ts';
import { isOverlapping } from './check-overlap.ts';
import { isWrongPassword } from './check-secrets.ts';
import { undeclaredQuorum } from './quorum.ts';
import type { ClusterChecker, Instance, UserRequest, World } from './types.ts';

const prefix = `${keys.root}/services/`;
/** These commands only read or undo. The leader also stops a process beside between deployments. */
const allowedLate: InstanceCommand[] = ['hold', 'rollback', 'job', 'stopJob', 'stopBeside'];

/** Without a fault, only the release itself can bring these about. */
const ofSurroundings = ['database-down', 'database-slow', 'overlap-memory'];

const listenersOf = ({ jobs, secrets, overlap, errors, members, oneWay, smoke }: World) => [
  smoke,
  jobs,
  secrets,
  overlap,
  errors,
  members,
  oneWay,
];

export class SimClusterChecker implements ClusterChecker {
  readonly suspects = new Set<string>();
  readonly mistaken = new Map<string, string>();
  readonly forgiven = new Set<string>();
  readonly ended: UpdateRecord[] = [];
  readonly running = new Map<string, Omit<UpdateRecord, 'tasks'>>();
  readonly requests = new Map<string, UserRequest>();
  private readonly world: World;
  /** The deployment that blocked each release. */
  private readonly blocked = new Map<string, string>();
  /** The ids of the trials that replaced a flawless, serving process, and of the deployments in which one failed. */
  private readonly interruptions = new Set<string>();
  private readonly mustBlock = new Set<string>();
  /** By deployment and host: the old `web` had only just opened its port, so it may have passed no check yet. */
  private readonly justListening = new Set<string>();
  /** The deployments with a trial at whose start another member still worked, but was about to fail. */
  private readonly beforeOutage = new Set<string>();

  constructor(world: World) {
    this.world = world;
    if (world.features.schedules) world.store.onRemove = (key) => world.schedules.stored(key, null);
    world.store.onPut = (key, value) => {
      if (world.features.schedules) world.schedules.stored(key, value);
      if (world.features.secrets) world.secrets.scan(key, readBack(value));
      if (!key.startsWith(prefix)) return;
      const end = key.indexOf('/', prefix.length);
      const service = key.slice(prefix.length, end);
      if (key.startsWith('/events/', end)) world.trace.line(`${service}: ${(readBack(value) as UpdateEvent).text}`);
      else if (key.startsWith('/updates/', end)) this.end(readBack(value) as UpdateRecord);
      else if (key.startsWith('/update', end)) this.write(readBack(value) as UpdateRecord);
      else if (key.startsWith('/quarantine/', end)) this.block(service, key.slice(-64));
    };
  }

  requestOf(id: string): UserRequest | undefined {
    const record = [...this.running.values(), ...this.ended].find((one) => one.id === id);
    return this.requests.get(record?.startedBy ?? '');
  }

  isRunning(service: string, id: string): boolean {
    return this.running.get(service)?.id === id;
  }

  acceptedLate({ name }: Instance, command: InstanceCommand): void {
    if (!allowedLate.includes(command))
      this.world.violate('one deployment', `${name} accepts ${command} of a deployment that has ended`);
  }

  failed(what: string, thrown: unknown): void {
    const { code, message } = asClusterError(thrown);
    this.world.trace.line(`${what}: ${code}: ${message}`);
    if (code === 'internal' || code === 'usage') this.world.violate('internal', `${what}: ${message}`);
  }

  trialBegins(instance: Instance, trial: Trial): void {
    const { id, release, updateId } = trial;
    const { world } = this;
    const { name, service, app } = instance;
    const record = this.running.get(service);
    world.trace.line(`${name} puts ${world.label(release)} on trial`);
    world.jobs.trialBegins(instance, trial);
    world.overlap.trialBegins(instance, trial);
    if (release === emptyRelease && record?.kind === 'straggler' && record.deployment?.action === 'deploy')
      this.requireOtherHost(instance);
    // A revert restores what the host ran before, even if another host has rejected that release.
    // A change of secrets restarts what the host runs, which an abort may have left there.
    const isOwn = record?.revertBegun === true || release === instance.checker.committed;
    if ((this.blocked.get(release) ?? updateId) !== updateId && !this.forgiven.has(release) && !isOwn) {
      world.violate('P10', `${name} puts the blocked ${world.label(release)} on trial`);
    }
    if (app?.flaw === null && instance.illness() === '') this.interruptions.add(id);
    if (app && world.sched.now() - app.listensAtMs < 500) this.justListening.add(`${updateId} ${instance.host.id}`);
    const isAboutToFail = ({ app: other }: Instance): boolean =>
      other !== app && other?.flaw === 'healthy, then failing' && world.sched.now() < other.failsAtMs;
    if (world.quorums.has(service) && world.instancesOf(service).some(isAboutToFail)) this.beforeOutage.add(updateId);
    const open = world.hosts.filter((host) => host.instance(service).checker.trial?.updateId === updateId).length;
    const target = world.releases.get(record?.target.buildHash ?? '');
    // Only a release that overlaps switches without an interruption. A revert to one moves all traffic at once.
    const mayOverlap = isOverlapping(target) && (release === emptyRelease || isOverlapping(world.release(release)));
    const isSmooth = mayOverlap && record?.deployment?.collision === undefined;
    if (
      !world.quorums.has(service) &&
      open > (isSmooth && (record?.revertBegun || !target?.spec.atOnceGiven) ? Infinity : (target?.spec.atOnce ?? 1))
    ) {
      world.violateIfCalm(service, 'atOnce', `${service} is on trial on ${open} hosts`);
    }
  }

  rolledBack(instance: Instance, trial: Trial): void {
    const { world } = this;
    const { name, service } = instance;
    const { id, release, updateId } = trial;
    world.overlap.rolledBack(instance, trial);
    world.shared.rolledBack(instance);
    world.trace.line(`${name} rolls ${world.label(release)} back`);
    const isNew =
      release === this.running.get(service)?.target.buildHash && release !== world.definition(service)?.current;
    // A failure blames no release while the other members lack a quorum.
    const quorum = world.quorums.get(service);
    const others = quorum?.members.filter((one) => one.instance !== instance) ?? [];
    if (quorum && others.length > 0 && others.filter((one) => quorum.counts(one)).length < quorum.majority) return;
    if (isNew && this.interruptions.has(id)) this.mustBlock.add(updateId);
  }

  private requireOtherHost(instance: Instance): void {
    const { world, name, service } = instance;
    world.count('scaled in');
    if (
      world.instancesOf(service).every(({ checker }) => (checker.trial?.release ?? checker.committed) === emptyRelease)
    )
      world.violate(
        'last host',
        `the leader retires ${name}, although no other host has the service`,
        world.moves?.hasLeft(instance) && 'the source of a move never starts again',
      );
  }

  private write(record: UpdateRecord): void {
    const { service, id, epoch } = record;
    const before = this.running.get(service);
    if ((before?.id ?? id) !== id || this.ended.some((one) => one.id === id))
      this.world.violate('one deployment', `${id} is written while ${before?.id ?? 'nothing'} runs`);
    if (epoch < (before?.epoch ?? 0)) this.world.violate('P6', `${id} returns to epoch ${epoch}`);
    this.running.set(service, record);
    if (before !== undefined) return;
    this.world.impact.begins(id);
    for (const listener of listenersOf(this.world)) listener.begins?.(record);
  }

  private block(service: string, release: string): void {
    const { world } = this;
    world.count('blocked');
    const text = `${service} ${world.label(release)} is blocked, but it never failed by its own fault`;
    const unseen = world.instancesOf(service).map(({ surroundings }) => surroundings.whyUnseen());
    if (!this.suspects.has(release)) world.violate('blame', text, this.mistaken.get(release) ?? unseen.find(Boolean));
    // The leader lifts this block when the rollback target recovers from the outage.
    if (world.outages.has(service)) this.forgiven.add(release);
    this.blocked.set(release, (this.running.get(service) ?? this.ended.at(-1))?.id ?? '');
  }

  private end(record: UpdateRecord): void {
    const { world } = this;
    const { service, outcome, kind, deployment, tasks } = record;
    this.write(record);
    this.running.delete(service);
    this.ended.push(record);
    for (const listener of [...listenersOf(world), world.shared]) listener.ends(record);
    world.count(`${kind === 'straggler' ? kind : deployment?.action} ${outcome}`);
    if (tasks.some(({ failure }) => failure?.excused)) world.count('excused');
    for (const { nodeId, phase, to, direction } of new Map(tasks.map((task) => [task.nodeId, task])).values()) {
      const { checker, name } = world.host(nodeId).instance(service);
      const revision = deployment?.secrets?.[direction === 'forward' ? 'revision' : 'before'] ?? checker.revision;
      if (phase === 'committed' && to !== emptyRelease && checker.revision !== revision)
        world.violate('record', `${name} is recorded with secrets that it has not committed`);
      if (phase === 'committed' && checker.committed !== to)
        world.violate(
          'record',
          `${name} is recorded with ${world.label(to)}, but has ${world.label(checker.committed)}`,
        );
    }
    if ((deployment?.action === 'remove' || deployment?.action === 'secrets') && outcome === 'committed') {
      for (const hash of this.blocked.keys()) if (world.release(hash).spec.name === service) this.blocked.delete(hash);
    }
    // The rest of the transaction follows the record.
    if (kind === 'update') world.after(0, () => this.checkCalmOutcome(record));
  }

  private followsAbortedStop(service: string, id: string): boolean {
    const before = this.ended.findLast((one) => one.service === service && one.id !== id);
    return before?.deployment?.action === 'stop' && this.world.impact.aborted.has(before.id);
  }

  /** Without faults, a good release is committed even during an outage of the old one, and a bad one is blocked. */
  private checkCalmOutcome(record: UpdateRecord): void {
    const { id, service, outcome, target, tasks, failure, deployment } = record;
    const { world } = this;
    const isGood = [
      target.buildHash,
      ...tasks.filter(({ direction }) => direction === 'forward').map(({ to }) => to),
    ].every((hash) => !world.releases.get(hash)?.flaw && ![world.errors, world.smoke].some((one) => one.mayFail(hash)));
    const hasCause =
      isWrongPassword(this.requestOf(id)?.password ?? world.secrets.committed(service)) ||
      world.jobs.runs.some(
        ({ updateId, kind, result }) => updateId === id && kind === 'releaseCommand' && result === 'failed',
      );
    if (isGood && !hasCause && outcome !== 'committed') {
      const isPlaced = (nodeId: string): boolean =>
        !deployment || matchesPlacement(deployment.hosts, world.host(nodeId).asMember());
      const hasHost = world.hosts.some((host) => isPlaced(host.id));
      if (!hasHost && failure?.seen.includes('no node matches'))
        world.exempt('progress', 'the last host has lost its label');
      else if (failure?.seen.endsWith('so it gets no secrets') && !isPlaced(failure.nodeId))
        world.exempt('progress', 'a host has lost its label before it got the secrets');
      else if (failure?.seen === `${service} is stopped` && this.followsAbortedStop(service, id))
        world.exempt('progress', 'an aborted stop has still stopped the host');
      else if (failure?.excused && this.beforeOutage.has(id))
        world.exempt('progress', 'the other members have failed during a trial');
      else if (failure?.kind === 'quorum' && world.host(failure.nodeId).instance(service).app?.flaw === 'no status')
        world.exempt('progress', 'a running member without a status must not stop');
      else if (this.mistaken.get(target.buildHash) === undeclaredQuorum) world.exempt('progress', undeclaredQuorum);
      else world.violateIfCalm({ service, id }, 'progress', `${id} ends ${outcome} without a fault: ${failure?.seen}`);
    }
    // A host sees a leak only by comparison with the old process.
    const leaksAlready = tasks.some(({ from }) => world.releases.get(from?.buildHash ?? '')?.greed === 'memory');
    if (leaksAlready && failure?.cause === 'overlap-memory')
      world.exempt('P10', 'the previous release leaks memory too');
    else if (failure?.cause !== undefined && ofSurroundings.includes(failure.cause))
      world.violateIfCalm({ service, id }, 'P10', `${id} is excused for what its release has caused: ${failure.seen}`);
    // A host cannot tell a previous release that has just begun to fail from a dependency that is down.
    const looksLikeOutage = tasks.some(
      ({ from, failure: own }) => own?.errors === 'dependency' && world.errors.mayFail(from?.buildHash ?? ''),
    );
    // Nor can it tell a slow start from one that waits for the dependency which kept the new release from listening.
    const returnedSlowly = tasks.some(
      ({ nodeId, failure: own }) =>
        own?.cause === 'dependency' &&
        own.seen.includes('nothing listens') &&
        (world.host(nodeId).instance(service).app?.startMs ?? 0) > 5_000,
    );
    const wasUnchecked = tasks.some(
      ({ nodeId, phase, stateBefore, webBefore = stateBefore }) =>
        phase === 'rolled-back' && webBefore === 'starting' && this.justListening.has(`${id} ${nodeId}`),
    );
    if (!this.mustBlock.has(id) || world.smoke.brokeBoth(id) || world.shared.spares(record)) return;
    if (outcome !== 'committed') {
      if (this.blocked.has(target.buildHash)) return;
      if (looksLikeOutage) return void world.exempt('P10', 'the previous release fails requests too');
      if (returnedSlowly) return void world.exempt('P10', 'the previous release took unusually long to listen');
    }
    // To the leader that host was down, so the success of another one with `web` decides.
    const servesElsewhere = tasks.some(
      ({ nodeId, phase, webBefore }) =>
        phase === 'committed' && (webBefore !== 'absent' || world.host(nodeId).instance(service).app !== null),
    );
    if (wasUnchecked && (outcome !== 'committed' || servesElsewhere))
      return void world.exempt('P10', 'the old process had passed no check yet');
    world.violateIfCalm({ service, id }, 'P10', `${id} failed on a healthy host, but its release is not blocked`);
  }
}
