/** The steady load on one instance, as the workers of its proxy count it. It is counted in bulk and has no noise. */

import type { Tally } from '../../src/ports/traffic.ts';
import type { Counters, Upstream } from '../../src/services/service-host.ts';
import type { Instance, Load } from './types.ts';

interface Worker {
  name: string;
  /** With fractions. */
  tallies: Partial<Record<Upstream, Tally>>;
  endsAtMs: number;
}

export class SimLoad implements Load {
  private readonly instance: Instance;
  /** The last one gets the requests. */
  private workers: Worker[] = [];
  private started = 0;
  private countedUntilMs = 0;

  constructor(instance: Instance) {
    this.instance = instance;
  }

  boot(): void {
    this.countedUntilMs = this.instance.world.sched.now();
    // The free slot has the failures of an earlier release.
    const tallies = this.countedUntilMs === 0 ? { 'web.2': { requests: 900, failures: 700 } } : {};
    this.workers = [this.newWorker(tallies)];
  }

  advance(): void {
    const { world, host, proxy } = this.instance;
    if (!world.features.errors || !host.isUp) return;
    const [fromMs, nowMs] = [this.countedUntilMs, world.sched.now()];
    this.countedUntilMs = nowMs;
    const tallies = this.workers.at(-1)?.tallies;
    if (tallies === undefined || fromMs === nowMs) return;
    for (const [app, part] of proxy.receivers()) {
      const requests = (part * world.errors.perSecond * (nowMs - Math.max(fromMs, app.listensAtMs))) / 1_000;
      const failures = world.errors.serve(this.instance, app, requests);
      const before = tallies[app.unit] ?? { requests: 0, failures: 0 };
      tallies[app.unit] = { requests: before.requests + requests, failures: before.failures + failures };
    }
  }

  counters(): Counters {
    const { world } = this.instance;
    if (!world.features.errors) return {};
    this.advance();
    this.workers = this.workers.filter(({ endsAtMs }) => endsAtMs > world.sched.now());
    const whole = ([upstream, { requests, failures }]: [string, Tally]) => [
      upstream,
      { requests: Math.floor(requests), failures: Math.floor(failures) },
    ];
    return Object.fromEntries(
      this.workers.map(({ name, tallies }) => [name, Object.fromEntries(Object.entries(tallies).map(whole))]),
    );
  }

  reload(lingersMs: number): void {
    const { world } = this.instance;
    this.advance();
    for (const worker of this.workers) worker.endsAtMs = Math.min(worker.endsAtMs, world.sched.now() + lingersMs);
    this.workers.push(this.newWorker({}));
    world.errors.countsLost(this.instance);
  }

  private newWorker(tallies: Worker['tallies']): Worker {
    this.started += 1;
    return { name: `${this.started}`, tallies, endsAtMs: Infinity };
  }
}
