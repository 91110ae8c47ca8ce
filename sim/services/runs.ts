/** A model of the service manager's runs of schedules and one-off commands, for one instance in one boot. */

import type { RunPlan, RunRunner } from '../../src/guard/service/ports.ts';
import { runStopMs, timedOut } from '../../src/guard/service/requests/runs.ts';
import type { ServiceExit } from '../../src/guard/service/start/exit.ts';
import type { Proc } from '../world/scheduler.ts';
import type { Instance, Run } from './types.ts';

type OnExit = (id: string, exit: ServiceExit) => void;

const exitWith = (how: ServiceExit['how'], exitCode = 0): ServiceExit => ({ how, exitCode, signal: null });

export class SimRunRunner implements RunRunner {
  readonly running = new Map<string, Run>();
  private readonly instance: Instance;
  private readonly proc: Proc;
  private readonly onExit: OnExit;

  constructor(instance: Instance, proc: Proc, onExit: OnExit) {
    this.instance = instance;
    this.proc = proc;
    this.onExit = onExit;
  }

  async start(plan: RunPlan): Promise<void> {
    if (this.proc.dead) return;
    const { world } = this.instance;
    const { random, sched } = world;
    const oneOff: Run = {
      schedule: plan.name,
      release: plan.release,
      hostId: this.instance.host.id,
      result: 'unknown',
    };
    this.running.set(plan.id, plan.schedule === null ? oneOff : world.schedules.started(this.instance, plan));
    world.oneWay.starts(this.instance, world.release(plan.release), plan.name);
    world.moves?.starts(this.instance, plan.name);
    // The long ones last through a deployment, the next due time, or their timeout.
    const ms = random.pick(plan.schedule === null ? [10, 700, 15_000] : [10, 700, 700, 5_000, 5_000, 70_000, 200_000]);
    const timeoutMs = plan.schedule?.timeoutMs ?? Infinity;
    const exit = ms > timeoutMs ? timedOut : exitWith('itself', Number(random.chance(0.15)));
    sched.after(this.proc, Math.min(ms, timeoutMs + runStopMs), () => this.end(plan.id, exit));
    world.reach('run runs', this.instance);
  }

  async stop(id: string): Promise<void> {
    const { sched, random } = this.instance.world;
    sched.after(this.proc, random.pick([20, 20, runStopMs]), () => this.end(id, exitWith('requested')));
  }

  async isRunning(id: string): Promise<boolean> {
    return this.running.has(id);
  }

  /** On SIGTERM a run exits with code 0, although its work is not done. */
  shutDown(isOrderly: boolean): void {
    if (isOrderly) for (const id of this.running.keys()) this.end(id, exitWith('by-hand'));
    this.running.clear();
  }

  private end(id: string, exit: ServiceExit): void {
    const run = this.running.get(id);
    if (run === undefined) return;
    this.running.delete(id);
    if (exit.how !== 'by-hand') run.result = exit.how === 'itself' && exit.exitCode === 0 ? 'succeeded' : 'failed';
    this.instance.world.trace.line(`${this.instance.name} ends run ${id} of ${run.schedule}: ${run.result}`);
    this.onExit(id, exit);
  }
}
