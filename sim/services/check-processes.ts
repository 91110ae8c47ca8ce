/** Checks the processes other than `web`: that one trial covers them, and that a singleton never runs twice. */
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import type { Assignment, Placement, ServiceSpec } from '../../src/ports/services.ts';
import { readAssignment } from '../../src/services/assignment.ts';
import { matchesPlacement } from '../../src/services/spec.ts';
import { timing } from './applications.ts';
import type { Instance, ProcessChecker, ReplicaApp, World } from './types.ts';

/** The watcher's poll, and a start. */
const slackMs = 1_000;

/** What a host should run. It repeats the product's rule on purpose. */
function select(spec: ServiceSpec | undefined, node: Assignment['node'] | undefined, singletons: string[] = []) {
  const isHere = (hosts?: Placement): boolean => hosts === undefined || (!!node && matchesPlacement(hosts, node));
  const replicas = Object.entries(spec?.processes ?? {})
    .filter(([process, { hosts, singleton }]) => isHere(hosts) && (!singleton || singletons.includes(process)))
    .flatMap(([process, { count }]) => Array.from({ length: count }, (_, at) => `${process}.${at + 1}`));
  return { web: spec !== undefined && spec.run.length > 0 && isHere(spec.web?.hosts), replicas };
}

/** The processes of a release that the host's own assignment selects. */
export function assignedProcesses({ world, base }: Instance, release: string): ReturnType<typeof select> {
  const assignment = world.features.processes ? readAssignment(base) : null;
  return select(world.releases.get(release)?.spec, assignment?.node, assignment?.singletons);
}

/** Whether the host's present labels select `web`. */
export const hasWebLabel = ({ world, host, checker }: Instance): boolean =>
  select(world.releases.get(checker.committed)?.spec, host.asMember()).web;

/** A host keeps its assignment, and so its singletons, while its labels would stop the last `web`. */
function keepsLastWeb(instances: Instance[]): boolean {
  return (
    instances.some((one) => assignedProcesses(one, one.checker.committed).web && !hasWebLabel(one)) &&
    !instances.some((one) => hasWebLabel(one) && one.app?.flaw === null && one.illness() === '')
  );
}

export class SimProcessChecker implements ProcessChecker {
  private readonly world: World;
  /** When a manual stop last kept the replicas of each instance on the old release. */
  private readonly untouchedAtMs = new Map<Instance, number>();
  /** By instance, boot, trial and replica. */
  private readonly crashCounts = new Map<string, number>();

  constructor(world: World) {
    this.world = world;
  }

  started(instance: Instance, name: string, app: ReplicaApp): void {
    const { world } = this;
    const { trial, committed } = instance.checker;
    const { hash } = app.release;
    if (world.features.domains && !instance.checker.everInstalled.has(hash))
      world.violate('not side by side', `${instance.name} starts ${name} of ${world.label(hash)} before it switches`);
    if (app.flaw !== null && hash === trial?.release && hash !== committed) world.checker.suspects.add(hash);
    if (!app.isSingleton) return;
    world.count('singleton started');
    for (const other of world.instancesOf(instance.service)) {
      if (
        [...other.replicas.running.values()].some(
          (one) => one !== app && one.isSingleton && one.process === app.process,
        )
      )
        world.violate('one singleton', `${instance.name} starts ${name} while it runs on ${other.host.id}`);
    }
    world.reach('singleton starts', instance);
  }

  crashes(instance: Instance, name: string): void {
    const { world } = this;
    const { host, checker, replicas } = instance;
    const { trial } = checker;
    const { bootId } = host;
    // In a trial of secrets alone, the old replica has the same release.
    if (trial === null || replicas.running.get(name)?.release.hash !== trial.release) return;
    if (trial.release === trial.knownGood) return;
    world.checker.mistaken.set(trial.release, 'a process was killed');
    const key = `${instance.name} ${bootId} ${trial.id} ${name}`;
    const count = (this.crashCounts.get(key) ?? 0) + 1;
    this.crashCounts.set(key, count);
    if (count !== trial.bootsMax) return;
    world.count('worker failed a trial');
    world.after(slackMs, () => {
      if (host.isUp && host.bootId === bootId && checker.trial?.id === trial.id)
        world.violate('one trial', `${instance.name} is still on trial after ${count} crashes of ${name}`);
    });
  }

  commits(instance: Instance, { release }: Trial, password: string | undefined): void {
    const { world } = this;
    const { running, recycling } = instance.replicas;
    const violate = (why: string): void => world.violate('one trial', `${instance.name} commits although ${why}`);
    for (const [name, app] of running) {
      if (app.release.hash !== release) violate(`${name} runs ${app.release.spec.version}`);
      else if (app.password !== password) violate(`${name} has other secrets`);
    }
    for (const name of assignedProcesses(instance, release).replicas) {
      const app = running.get(name) ?? recycling.get(name);
      if (app === undefined) violate(`${name} does not run`);
      else if (app.failsAtMs === app.startedAtMs && app.flaw !== 'crashes') violate(`${name} has never been healthy`);
      else if (world.sched.now() - app.startedAtMs < app.release.spec.soakMs) violate(`${name} has had no whole soak`);
    }
  }

  tick(instance: Instance, installed: string | null, sinceMs: number): void {
    const { stoppedManually, checker } = instance;
    const nowMs = this.world.sched.now();
    for (const [name, { release, stopMs }] of instance.replicas.running) {
      const isUntouched = stoppedManually && checker.trial !== null && release.hash === checker.committed;
      if (isUntouched) this.untouchedAtMs.set(instance, nowMs);
      // The start that follows a manual stop begins the replica's `stop`.
      const wasUntouched = nowMs - (this.untouchedAtMs.get(instance) ?? -Infinity) <= stopMs + slackMs;
      // The replicas stop after `web`.
      if (release.hash !== installed && sinceMs > timing.stopMs + stopMs + slackMs)
        this.world.violate(
          'one trial',
          `${instance.name} still runs ${name} of ${release.spec.version}`,
          wasUntouched && 'a manual stop has cancelled the start',
        );
    }
  }

  findDrift(instance: Instance, mayLackSome: boolean): string {
    const { world, host, checker, replicas, service } = instance;
    if (keepsLastWeb(world.instancesOf(service))) return '';
    const release = world.releases.get(checker.committed);
    const processes = Object.entries(release?.spec.processes ?? {});
    const singletons = processes.flatMap(([name, { singleton }]) => (singleton ? name : []));
    const allowed = select(release?.spec, host.asMember(), singletons);
    if (instance.app !== null && !allowed.web) return 'runs web, which belongs on other hosts';
    const extra = [...replicas.running].find(([name, app]) => !allowed.replicas.includes(name) || app.isStopping);
    if (extra !== undefined) return `still runs ${extra[0]}`;
    if (mayLackSome) return '';
    const runsAnywhere = (name: string): boolean =>
      world.instancesOf(service).some((one) => one.replicas.running.has(name));
    const missing = allowed.replicas.find((name) =>
      singletons.some((one) => name === `${one}.1`) ? !runsAnywhere(name) : replicas.illness(name) !== '',
    );
    if (missing !== undefined) return `does not run ${missing}`;
    return allowed.web && instance.app === null ? 'does not run web' : '';
  }
}
