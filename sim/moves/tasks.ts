/**
 * A model of the tasks of moves on one instance in one boot, by their contract in src/ports/moves.ts. Their requests, their
 * marks and the seal are the real code.
 */
import { ClusterError } from '../../src/errors.ts';
import { forgetUnstarted, recordUnstarted } from '../../src/guard/service/data/unstarted.ts';
import type { ServiceGuardDeps, SnapshotPlan, SnapshotRunner } from '../../src/guard/service/ports.ts';
import { requireSealedBy } from '../../src/guard/service/start/seal.ts';
import { afterTask, failureOf, readMark, writeProgress } from '../../src/guard/snapshots/marks.ts';
import { type DataSurvey, type Pass, partialCopyId } from '../../src/ports/moves.ts';
import type { SnapshotTask, TaskResults, TaskStatus } from '../../src/ports/snapshots.ts';
import type { Instance } from '../services/types.ts';
import type { Proc } from '../world/scheduler.ts';
import type { Directory, HostData, SimData } from './data.ts';

type Task<Does> = SnapshotTask & { does: Does };

interface Running {
  id: string;
  task: SnapshotTask;
  isStopped: boolean;
}

interface Sender {
  instance: Instance;
  proc: Proc;
  to: string;
  state: 'waits' | 'serves' | 'served' | 'broken';
  /** When it gives up, unless its receiver connects or reads on. */
  untilMs: number;
}

/** What the hosts share. */
export interface Transfers {
  data: SimData;
  /** By the id of their task. */
  senders: Map<string, Sender>;
  passMs(pass: Pass): number;
}

/** How long one end of a pass waits for the other. */
const meetMs = 30_000;
/** gRPC ends the stream of a silent host after this long. */
const keepaliveMs = 35_000;
const stepMs = 100;

const refusal = (message: string): ClusterError => new ClusterError('refused', message);

export class SimTasks implements SnapshotRunner {
  private readonly instance: Instance;
  private readonly proc: Proc;
  private readonly guard: () => ServiceGuardDeps;
  private readonly transfers: Transfers;
  private readonly running = new Map<string, Running>();
  /** The task that has the lock, which all but surveys need. */
  private holder: Running | null = null;

  constructor(instance: Instance, proc: Proc, guard: () => ServiceGuardDeps, transfers: Transfers) {
    this.instance = instance;
    this.proc = proc;
    this.guard = guard;
    this.transfers = transfers;
  }

  async start({ id, task }: SnapshotPlan): Promise<void> {
    if (task.does === 'send' || task.does === 'receive')
      for (const earlier of this.running.values()) if (earlier.task.does === task.does) earlier.isStopped = true;
    const run = { id, task, isStopped: false };
    this.running.set(id, run);
    this.instance.world.sched.after(this.proc, 0, () => void this.conduct(run));
  }

  async stop(id: string): Promise<void> {
    const run = this.running.get(id);
    if (run !== undefined) run.isStopped = true;
  }

  async isRunning(id: string): Promise<boolean> {
    return this.running.has(id);
  }

  private get data(): HostData {
    return this.transfers.data.on(this.instance);
  }

  private async conduct(run: Running): Promise<void> {
    const { world, name } = this.instance;
    const { id, task } = run;
    let status: TaskStatus;
    try {
      await this.wait(run, world.random.pick([5, 5, 60, 300]));
      while (task.does !== 'survey' && this.holder !== null) await this.wait(run, stepMs);
      if (task.does !== 'survey') this.holder = run;
      status = { state: 'succeeded', result: await this.carryOut(run) };
    } catch (thrown) {
      status = failureOf(thrown);
    }
    if (this.proc.dead) return;
    const what = 'pass' in task ? `${task.does} (${task.pass})` : task.does;
    world.trace.line(`${name} ends its ${what}: ${'why' in status ? status.why : status.state}`);
    afterTask(this.guard(), id, status);
    if (this.holder === run) this.holder = null;
    this.running.delete(id);
  }

  private async wait(run: Running, ms: number): Promise<void> {
    await this.instance.world.sched.later(this.proc, ms, () => {});
    if (run.isStopped) throw refusal('stopped before it finished');
  }

  private async carryOut(run: Running): Promise<TaskResults[keyof TaskResults]> {
    const { task } = run;
    switch (task.does) {
      case 'survey':
        return this.survey();
      case 'send':
        return this.send(run, task);
      case 'receive':
        return this.receive(run, task);
      case 'set-aside':
        return this.setAside(task);
      case 'swap':
        return this.swap(run, task);
      case 'discard':
        if (task.aside === partialCopyId) this.data.partial = null;
        this.data.aside.delete(task.aside);
        return {};
      default:
        throw new Error(`${task.does} is not simulated`);
    }
  }

  private survey(): DataSurvey {
    const { state, obstacle } = this.data;
    return {
      directory: 'state',
      bytes: state.size,
      files: state.size,
      spareBytes: obstacle === 'no space' || this.instance.disk.full ? 0 : 1e9,
      partialBytes: 0,
      notes: [],
      environment: { file: 'env', digest: obstacle === 'other variables' ? 'other' : '' },
      obstacles: [],
      data: {},
      installed: { postgres: [] },
    };
  }

  private async send(run: Running, { move, pass, to }: Task<'send'>): Promise<TaskResults['send']> {
    const { instance, proc } = this;
    const { sched } = instance.world;
    if (pass === 'last') requireSealedBy(this.guard(), move);
    const sender: Sender = { instance, proc, to, state: 'waits', untilMs: sched.now() + meetMs };
    this.transfers.senders.set(run.id, sender);
    try {
      while ((sender.state === 'serves' || sender.state === 'waits') && sched.now() < sender.untilMs)
        await this.wait(run, stepMs);
      if (sender.state !== 'served') throw refusal(`${to} has not read the data`);
      return {};
    } finally {
      sender.state = 'broken';
    }
  }

  private async receive(run: Running, task: Task<'receive'>): Promise<TaskResults['receive']> {
    const { data } = this;
    const { move, pass } = task;
    if (data.aside.has(move)) return { copiedBytes: 0, totalBytes: 0 };
    const sender = await this.meet(run, task);
    // A pass may miss every write that follows its start.
    const copy: Directory = new Set(this.transfers.data.on(sender.instance).state);
    try {
      await this.stream(run, sender, this.transfers.passMs(pass));
    } catch (thrown) {
      sender.state = 'broken';
      throw thrown;
    }
    sender.state = 'served';
    const result = { copiedBytes: Math.max(0, copy.size - (data.partial?.size ?? 0)), totalBytes: copy.size };
    data.partial = pass === 'hot' ? copy : null;
    if (pass === 'hot') return result;
    data.aside.set(move, { directory: copy, restored: copy });
    this.instance.world.reach('last pass ends', this.instance);
    return result;
  }

  private async meet(run: Running, { from, sender: id }: Task<'receive'>): Promise<Sender> {
    const { world, host } = this.instance;
    for (const untilMs = world.sched.now() + meetMs; world.sched.now() < untilMs; await this.wait(run, stepMs)) {
      const sender = this.transfers.senders.get(id);
      if (sender?.state !== 'waits' || sender.to !== host.id || !this.isLinked(sender)) continue;
      sender.state = 'serves';
      return sender;
    }
    throw refusal(`${from.nodeId} has not served the data`);
  }

  /** The stream passes through both daemons. */
  private isLinked({ instance: other, proc }: Sender): boolean {
    const { world, host } = this.instance;
    return !proc.dead && host.daemon !== null && other.host.daemon !== null && world.net.both(host.id, other.host.id);
  }

  private async stream(run: Running, sender: Sender, forMs: number): Promise<void> {
    for (let doneMs = 0; doneMs < forMs; doneMs += stepMs) {
      sender.untilMs = this.instance.world.sched.now() + keepaliveMs;
      await this.wait(run, stepMs);
      if (sender.state !== 'serves' || !this.isLinked(sender)) throw refusal('the connection closed');
      if (this.instance.disk.full) throw new ClusterError('disk', 'not enough disk space');
      if (doneMs % 2_000 === 0) writeProgress(this.guard(), run.id, { step: 'copying', bytes: doneMs + 1 });
    }
  }

  private setAside({ move }: Task<'set-aside'>): TaskResults['set-aside'] {
    const { data } = this;
    if (!data.aside.has(move)) {
      requireSealedBy(this.guard(), move);
      const empty: Directory = new Set();
      data.aside.set(move, { directory: data.state, restored: empty });
      data.state = empty;
      forgetUnstarted(this.guard());
    }
    return { path: data.aside.get(move)?.directory.size ? move : null };
  }

  /** It follows `swap` in src/guard/snapshots/aside.ts. */
  private swap({ id }: Running, task: Task<'swap'>): TaskResults['swap'] {
    const { data } = this;
    const aside = data.aside.get(task.aside);
    if (aside === undefined) throw new ClusterError('not-found', `the ${task.to} data is no longer there`);
    if (![data.state, aside.directory].includes(aside.restored)) aside.restored = data.state;
    if ((data.state === aside.restored) !== (task.to === 'restored')) {
      if (readMark(this.guard(), id)?.fields.isDown !== true) throw refusal('it is not stopped on this host');
      [data.state, aside.directory] = [aside.directory, data.state];
    }
    if (task.unstarted) recordUnstarted(this.guard(), task.unstarted);
    else forgetUnstarted(this.guard());
    return { path: aside.directory.size > 0 ? task.aside : null };
  }
}
