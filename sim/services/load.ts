/** The steady load on one instance, as the workers of its proxy count it. It is counted in bulk and has no noise. */

import type { Outcomes, WaitingStreams } from '../../src/ports/traffic.ts';
import { addTallies, noRequests, outcomesFrom } from '../../src/services/errors.ts';
import type { Counters, Upstream } from '../../src/services/service-host.ts';
import type { Instance, Load } from './types.ts';

interface Worker {
  name: string;
  /** With fractions. */
  tallies: Partial<Record<Upstream, Outcomes>>;
  endsAtMs: number;
}

export class SimLoad implements Load {
  private readonly instance: Instance;
  /** The last one gets the requests. */
  private workers: Worker[] = [];
  private started = 0;
  private countedUntilMs = 0;
  /** The number of silent streams. All of them end before the next list. */
  private readonly silent = new Map<Upstream, number>();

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
    this.silent.clear();
    for (const [app, part] of proxy.receivers()) {
      const requests = (part * world.errors.perSecond * (nowMs - Math.max(fromMs, app.listensAtMs))) / 1_000;
      const failures = world.errors.serve(this.instance, app, requests);
      const { visitors, perSecond, usualShare } = world.errors;
      const { hash, failing } = app.release;
      const isLate = failing?.how === 'when live' && this.instance.checker.committed === hash;
      const hangs = visitors === 'give up' && isLate && failures > requests / 2;
      if (hangs) this.silent.set(app.unit, Math.ceil(perSecond / 2));
      // The hash picks half of the releases, so that the previous one often had no such visitor.
      const added = hangs
        ? { requests: requests - failures, failures: (requests - failures) * usualShare, abandoned: failures }
        : { requests, failures, abandoned: visitors === 'cancel' && hash < '8' ? requests : 0 };
      tallies[app.unit] = addTallies(tallies[app.unit] ?? noRequests, added);
    }
  }

  streams(upstream: Upstream): WaitingStreams {
    const waiting = this.silent.get(upstream) ?? 0;
    return { waiting, silent: Array.from({ length: waiting }, (_, at) => `${this.countedUntilMs}/${at}`), overdue: 0 };
  }

  counters(): Counters {
    const { world } = this.instance;
    if (!world.features.errors) return {};
    this.advance();
    this.workers = this.workers.filter(({ endsAtMs }) => endsAtMs > world.sched.now());
    const whole = ([upstream, tally]: [string, Outcomes]) => [
      upstream,
      outcomesFrom((name) => Math.floor(tally[name] ?? 0)),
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
