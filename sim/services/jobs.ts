/** A model of the service manager's jobs, for one instance in one boot. A job prints its secrets. */

import type { JobPlan, JobRunner } from '../../src/guard/service/ports.ts';
import type { ServiceExit } from '../../src/guard/service/start/exit.ts';
import type { JobStatus } from '../../src/services/messages.ts';
import type { Proc } from '../world/scheduler.ts';
import type { Instance, JobRun } from './types.ts';

type OnExit = (id: string, exit: ServiceExit) => void;

export class SimJobRunner implements JobRunner {
  private readonly instance: Instance;
  private readonly proc: Proc;
  private readonly onExit: OnExit;
  private readonly running = new Map<string, JobRun>();
  private readonly lines = new Map<string, string[]>();

  constructor(instance: Instance, proc: Proc, onExit: OnExit) {
    this.instance = instance;
    this.proc = proc;
    this.onExit = onExit;
  }

  async start(plan: JobPlan): Promise<void> {
    if (this.proc.dead) return;
    const { world } = this.instance;
    const { random, sched } = world;
    this.running.set(plan.id, world.jobs.started(this.instance, plan));
    world.oneWay.starts(this.instance, world.release(plan.release), plan.name);
    world.moves?.starts(this.instance, plan.name);
    this.lines.set(plan.id, [`migrating with ${plan.secrets.PASSWORD}`]);
    // A few jobs outlast every deadline of the leader.
    const ms = random.chance(0.01) ? 130_000 : random.pick([10, 100, 700, 1_500]);
    sched.after(this.proc, ms, () => this.end(plan.id, 'itself', Number(random.chance(0.12))));
    world.reach('job runs', this.instance);
  }

  async stop(id: string): Promise<void> {
    this.instance.world.sched.after(this.proc, 20, () => this.end(id, 'requested', 0));
  }

  async isRunning(id: string): Promise<boolean> {
    return this.running.has(id);
  }

  output(id: string): Pick<JobStatus, 'lines' | 'lineCount'> {
    const lines = this.lines.get(id) ?? [];
    return { lines, lineCount: lines.length };
  }

  /** On SIGTERM a job exits with code 0, although its work is not done. */
  shutDown(): void {
    for (const id of this.running.keys()) this.end(id, 'by-hand', 0);
  }

  private end(id: string, how: ServiceExit['how'], exitCode: number): void {
    const run = this.running.get(id);
    if (run === undefined) return;
    this.running.delete(id);
    if (how !== 'by-hand') run.result = how === 'itself' && exitCode === 0 ? 'succeeded' : 'failed';
    this.instance.world.trace.line(`${this.instance.name} ends its ${run.kind}: ${run.result}`);
    this.onExit(id, { how, exitCode, signal: null });
  }
}
