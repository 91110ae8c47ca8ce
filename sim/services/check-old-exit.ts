/** Checks the time between the end of a deployment and the exit of its old processes. */
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { HostRequest } from '../../src/services/service-host.ts';
import type { App, Instance, World } from './types.ts';

/** From a stop until the end of its deployment, and from a kill until a heartbeat has it. */
const noticeMs = 2_500;
const changes: HostRequest['verb'][] = ['start-job', 'start-beside', 'activate', 'restart', 'stop'];

const besideOn = ({ web, app }: Instance): App | undefined => [...web.apps.values()].find((one) => one !== app);

export class OldExitChecker {
  private readonly world: World;
  /** By deployment: when it last told a process to stop. */
  private readonly toldAtMs = new Map<string, number>();
  /** The processes that have outlived their deployment. */
  private readonly exiting = new WeakSet<App>();

  constructor(world: World) {
    this.world = world;
  }

  stops({ service }: Instance): void {
    this.toldAtMs.set(this.world.checker.running.get(service)?.id ?? '', this.world.sched.now());
  }

  /** @param old the process that served on each host at the start of the deployment */
  ends(record: UpdateRecord, old: Map<Instance, App>): void {
    const { world } = this;
    const { id, outcome, deployment, failure } = record;
    if (outcome !== 'committed' || failure !== null) return;
    // A rollback across a migration requests the pages at its end, and repeats one that fails.
    const checksPages = deployment?.action === 'rollback' && deployment.pages !== undefined;
    const hasMoreToDo = deployment?.jobs !== undefined || deployment?.oneWay !== undefined || checksPages;
    const sinceMs = world.sched.now() - (this.toldAtMs.get(id) ?? Infinity);
    if (!hasMoreToDo && sinceMs > noticeMs)
      world.violateIfCalm(record, 'old exit', `${id} ends ${sinceMs} ms after its last stop`);
    for (const [instance, app] of old) {
      if (besideOn(instance) !== app || app.unit === 'web') continue;
      if (app.stopping === null)
        world.violateIfCalm(record, 'old exit', `${id} ends before ${instance.name} has told the old process to stop`);
      if (world.impact.whyDisturbed(record.service, id)) continue;
      world.count('ended before the old exit');
      this.exiting.add(app);
      if (app.release.slowToStop) this.expectReport(instance, app, record);
    }
  }

  requested({ name, service }: Instance, { verb }: HostRequest): void {
    const { world } = this;
    if (!changes.includes(verb) || world.checker.running.get(service)?.kind !== 'update') return;
    for (const other of world.instancesOf(service)) {
      const app = besideOn(other);
      if (app !== undefined && this.exiting.has(app))
        world.violateIfCalm(service, 'old exit', `${name} gets ${verb} while the old process of ${other.name} exits`);
    }
  }

  private expectReport({ host, service, name }: Instance, app: App, record: UpdateRecord): void {
    const { world } = this;
    world.finishAfter(app.release.spec.stopMs + noticeMs, () => {
      // The next old process replaces the report.
      const last = world.checker.running.get(service) ?? world.checker.ended.findLast((one) => one.service === service);
      if (last?.id === record.id && host.daemon?.heartbeat.services[service]?.oldProcess?.state !== 'killed')
        world.violateIfCalm(record, 'old exit', `${name} does not report that it has killed the old process`);
    });
  }
}
