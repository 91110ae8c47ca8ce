/** Compares the records of reboots with what the hosts do, in either world. */
import { keys } from '../../src/base/store-keys.ts';
import type { UpdateEvent, UpdateRecord } from '../../src/cluster/update/record.ts';
import { nobody } from '../world/scheduler.ts';
import { readBack } from '../world/texts.ts';
import type { SimMachines } from './machines.ts';

export class RebootChecker {
  running: Omit<UpdateRecord, 'tasks'> | null = null;
  readonly ended: UpdateRecord[] = [];
  private readonly machines: SimMachines;
  /** The hosts that the running record has rebooted. */
  private readonly rebooted = new Set<string>();
  /** The hosts that have not been healthy since root accepted their reboot. */
  private readonly away = new Set<string>();
  private bootsBefore = new Map<string, string | null>();
  private requestedAtMs = 0;

  constructor(machines: SimMachines) {
    const { store, trace } = machines.cluster.world;
    const { onPut } = store;
    this.machines = machines;
    machines.onMoment.push((moment, hostId) => moment === 'accepted' && this.accepted(hostId));
    store.onPut = (key, value, before) => {
      onPut?.(key, value, before);
      if (key === keys.update) this.write(readBack(value) as UpdateRecord);
      else if (key.startsWith(keys.updates)) this.end(readBack(value) as UpdateRecord);
      else if (key.startsWith(`${keys.root}/events/`)) trace.line(`reboot: ${(readBack(value) as UpdateEvent).text}`);
      else if (key.startsWith(`${keys.root}/quarantine/`)) this.violate('blame', 'a reboot quarantines a release');
    };
  }

  private violate(promise: string, text: string): void {
    this.machines.cluster.world.violate(promise, text);
  }

  private write(record: UpdateRecord): void {
    const { cluster, missing } = this.machines;
    if (record.requested !== this.running?.requested) this.requestedAtMs = cluster.world.sched.now();
    if (record.requested === 'revert') this.violate('record', `${record.id} is to be reverted`);
    if (this.running === null) {
      if (missing !== null && this.away.has(missing.hostId))
        this.violate('missing host', `${record.id} begins while ${missing.hostId} has not returned`);
      this.bootsBefore = new Map(cluster.hostIds.map((id) => [id, cluster.bootIdOf(id)]));
    }
    this.running = record;
  }

  private accepted(hostId: string): void {
    const { running, rebooted, away, machines } = this;
    const { cluster, installing } = machines;
    if (running === null) return void this.violate('record', `${hostId} reboots without a record`);
    if (rebooted.has(hostId)) this.violate('reboot once', `${running.id} reboots ${hostId} again`);
    if (away.size > 0) this.violate('one at a time', `${hostId} reboots before ${[...away]} is healthy again`);
    if (installing.has(hostId)) this.violate('other work', `${hostId} reboots while dpkg runs`);
    if (running.requested !== null && cluster.world.sched.now() - this.requestedAtMs > 1_000)
      machines.violateIfCalm('control', `${hostId} reboots after the request to ${running.requested}`);
    cluster.accepted(hostId, running.id);
    rebooted.add(hostId);
    away.add(hostId);
    this.awaitReturn(hostId);
  }

  private awaitReturn(hostId: string): void {
    const { cluster } = this.machines;
    if (!this.machines.isRequested(hostId) && cluster.isHealthy(hostId)) this.away.delete(hostId);
    else cluster.world.sched.after(nobody, 50, () => this.awaitReturn(hostId));
  }

  private end(record: UpdateRecord): void {
    const { machines } = this;
    const { cluster, missing } = machines;
    const { id, tasks, failure, operatorMust } = record;
    const outcome = `reboot ${failure === null ? record.outcome : `failed: ${failure.kind}`}`;
    cluster.outcomes[outcome] = (cluster.outcomes[outcome] ?? 0) + 1;
    for (const { nodeId, phase } of tasks) {
      const isBack = !this.away.has(nodeId) && this.bootsBefore.get(nodeId) !== cluster.bootIdOf(nodeId);
      if ((phase === 'committed' || failure === null) && !isBack && cluster.bootIdOf(nodeId) !== null)
        this.violate('record', `${id} records ${nodeId} as healthy after a boot`);
      // The next update would count on it.
      if (machines.isRequested(nodeId)) machines.violateIfCalm('P1', `${id} ends while ${nodeId} is about to go down`);
    }
    if (failure !== null && failure.kind !== 'operator') {
      const text = `${id} fails without a cause: ${failure.seen}`;
      if (failure.kind === 'internal') this.violate('progress', text);
      else if (missing === null) machines.violateIfCalm('progress', text);
      if (missing?.hostId === failure.nodeId && operatorMust === null)
        this.violate('missing host', `${id} does not tell the operator about ${missing.hostId}`);
    }
    this.ended.push(record);
    this.running = null;
    this.rebooted.clear();
  }
}
