/** Decides whether the processes of a host have long been waiting for something, and who uses the most of it. */

import { sumBy } from '../../base/sum.ts';
import { type Pressure, type PressureResource, pressureResources } from '../../ports/conditions.ts';
import type { HostFigures, ProcessUse } from '../../services/messages/top.ts';
import { minuteMs } from '../../services/messages/traffic.ts';
import { sumFigures } from '../../services/top/sums.ts';
import { unnamedProcess } from './readings.ts';

/** It begins when every step of this time has reached the limit, and ends when every one has stayed below its half. */
const lastingMs = { begin: 5 * minuteMs, end: 2 * minuteMs };
/** A step may be a moment shorter than its minute. */
const slackMs = 5_000;

const rules: Record<PressureResource, { share: number; useOf(one: ProcessUse): number }> = {
  cpu: { share: 0.8, useOf: ({ cpuMs }) => cpuMs },
  memory: { share: 0.1, useOf: ({ memoryBytes }) => memoryBytes },
  // Only root can count the bytes of another user's processes. The one that moves the most also waits the longest.
  disk: { share: 0.3, useOf: ({ diskWaitMs }) => diskWaitMs },
};

const shareOf = ({ waitedMs, observedMs }: HostFigures, resource: PressureResource): number =>
  Math.min(1, (waitedMs?.[resource] ?? 0) / observedMs);

/** Returns the latest steps that last `forMs` together, or null if there are too few. */
function latest(steps: HostFigures[], forMs: number): HostFigures[] | null {
  const from = steps.findLastIndex(
    (_, at) => sumBy(steps.slice(at), ({ observedMs }) => observedMs) >= forMs - slackMs,
  );
  return from < 0 ? null : steps.slice(from);
}

/** Returns `before` while its largest user stays, because a worker's changed record is a write to the store. */
function judge(resource: PressureResource, steps: HostFigures[], before: Pressure | undefined): Pressure | undefined {
  const { share, useOf } = rules[resource];
  if (before !== undefined && latest(steps, lastingMs.end)?.every((step) => shareOf(step, resource) < share / 2))
    return undefined;
  const lasting = latest(steps, lastingMs.begin) ?? [];
  const sum = lasting.every((step) => shareOf(step, resource) >= share) ? sumFigures(lasting) : null;
  const named = sum?.processes.filter(({ process }) => process !== unnamedProcess) ?? [];
  const [largest] = named.toSorted((one, other) => useOf(other) - useOf(one));
  if (sum === null || largest === undefined) return before;
  const { service, process } = largest;
  if (before?.process === process && before.service === service) return before;
  return { resource, percent: Math.round(100 * shareOf(sum, resource)), ...(service && { service }), process };
}

export class PressureWatch {
  private steps: HostFigures[] = [];
  private found: Pressure[] = [];

  /** @param step the one after the previous. A restart of the daemon may lie between them, but no longer gap */
  add(step: HostFigures): void {
    if (step.fromMs - (this.steps.at(-1)?.toMs ?? 0) > lastingMs.end) {
      this.steps = [];
      this.found = [];
    }
    const all = [...this.steps, step];
    this.steps = latest(all, lastingMs.begin) ?? all;
    const before = new Map(this.found.map((one) => [one.resource, one]));
    this.found = pressureResources.flatMap((resource) => judge(resource, this.steps, before.get(resource)) ?? []);
  }

  /** @param nowMs on the wall clock */
  current(nowMs: number): Pressure[] {
    return nowMs - (this.steps.at(-1)?.toMs ?? 0) > lastingMs.begin ? [] : this.found;
  }
}
