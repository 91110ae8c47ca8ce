/** Compares the jobs that really ran with the requests of users, the changes of hosts, and the records. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { JobPlan } from '../../src/guard/service/ports.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { Instance, JobChecker, JobRun, World } from './types.ts';

export class SimJobChecker implements JobChecker {
  readonly runs: JobRun[] = [];
  readonly migrated = new Set<string>();
  private readonly world: World;
  /** The services with a migration that has started, and that has neither a recorded result nor an answer. */
  private readonly inDoubt = new Set<string>();

  constructor(world: World) {
    this.world = world;
  }

  started(instance: Instance, { name: command, release, secrets }: JobPlan): JobRun {
    const kind = command as JobRun['kind'];
    const { world } = this;
    const { name, service, checker } = instance;
    const updateId = checker.request?.verb === 'start-job' ? checker.request.updateId : '';
    const request = world.checker.requestOf(updateId);
    const what = `${name} starts the ${kind} of ${world.label(release)}`;
    const violate = (when: string): void => world.violate('job once', `${what} ${when}`);
    world.trace.line(what);
    if (this.find(updateId, kind) !== undefined) violate('a second time');
    if (request?.action !== 'deploy') violate("outside a user's deploy");
    if (secrets.PASSWORD !== world.secrets.committed(service)) world.violate('secrets', `${what} with other secrets`);
    world.snapshots.migrates(instance, updateId);
    if (kind === 'releaseCommand') {
      if (this.inDoubt.has(service)) violate('while the result of an earlier one is unknown');
      if (request?.options?.answer === 'done') violate('after the answer "done"');
      this.inDoubt.add(service);
    } else {
      world.overlap.afterCommandStarts(instance, release);
      const old = world.instancesOf(service).find((one) => ![release, emptyRelease].includes(one.checker.committed));
      if (old !== undefined) world.violate('job order', `${what} while ${old.name} has another release`);
    }
    const run: JobRun = { updateId, kind, release, result: 'unknown' };
    this.runs.push(run);
    return run;
  }

  begins({ id, service, target }: UpdateRecord): void {
    const answer = this.world.checker.requestOf(id)?.options?.answer;
    if (answer === undefined) return;
    this.world.count(`answer ${answer}`);
    this.inDoubt.delete(service);
    if (answer === 'done') this.migrated.add(target.buildHash);
  }

  trialBegins({ name }: Instance, { release, updateId }: Trial): void {
    const { world } = this;
    if (world.releases.get(release)?.spec.releaseCommand === undefined) return;
    const own = this.find(updateId, 'releaseCommand');
    if (own === undefined ? !this.migrated.has(release) : own.result !== 'succeeded')
      world.violate('job order', `${name} changes to ${world.label(release)} before the releaseCommand has succeeded`);
  }

  ends({ id, service, deployment, outcome, operatorMust }: UpdateRecord): void {
    const { world } = this;
    if (deployment?.action === 'remove' && outcome === 'committed') this.inDoubt.delete(service);
    for (const [kind, { state }] of Object.entries(deployment?.jobs ?? {})) {
      const { result = 'failed', release = '' } = this.find(id, kind) ?? {};
      world.count(`${kind} ${state}`);
      if (state !== 'unknown' && state !== result)
        world.violate('record', `${id} records its ${kind} as ${state}, but the result is ${result}`);
      if (kind !== 'releaseCommand') continue;
      if (result === 'succeeded') this.migrated.add(release);
      if (state !== 'unknown') this.inDoubt.delete(service);
      else if (operatorMust === null) world.violate('record', `${id} does not ask about its unknown ${kind}`);
    }
  }

  private find(updateId: string, kind: string): JobRun | undefined {
    return this.runs.find((run) => run.updateId === updateId && run.kind === kind);
  }
}
